//! Looks up the effective values of this broker's configs, combining its static configuration with dynamic configs.
use std::collections::BTreeSet;
use std::path::PathBuf;
use std::sync::Arc;

use config_keys::{Value, broker_key};
use env::collections::Collect;
use metadata::configs::{BrokerConfigs, Layers, check_tiering_defaults};
use metadata::{Image, Overrides, Resource, Update};
use node_config::Config;
use record::BrokerId;

use crate::auth::renewable_credentials::RenewableCredentials;
use crate::settings::component_settings;

pub(crate) struct NodeConfigs {
    node_id: BrokerId,
    fixed: BrokerConfigs,
    /// The names of this broker's listeners in lower case.
    listeners: Vec<String>,
    log_dirs: Vec<PathBuf>,
    pub credentials: Arc<RenewableCredentials>,
    config: Config,
}

impl NodeConfigs {
    pub fn new(config: &Config) -> Self {
        Self {
            node_id: BrokerId(config.node_id),
            fixed: component_settings::broker_configs(config),
            listeners: config.listeners.iter().map(|listener| listener.name.to_lowercase()).collect(),
            log_dirs: config.log_dirs.clone(),
            credentials: RenewableCredentials::new(),
            config: config.clone(),
        }
    }

    /// The configuration that the broker was started with.
    pub fn config(&self) -> &Config {
        &self.config
    }

    /// The dynamic configs that are set for this broker alone.
    pub fn dynamic(&self, image: &Image) -> Overrides {
        image.configs.of(&Resource::Broker(self.node_id)).cloned().unwrap_or_default()
    }

    pub fn log_dirs(&self) -> &[PathBuf] {
        &self.log_dirs
    }

    /// The log directories that get no new replicas (KIP-1066).
    pub fn cordoned_log_dirs(&self, image: &Image) -> BTreeSet<PathBuf> {
        let value = self.value(image, "cordoned.log.dirs").unwrap_or_default();
        let named: BTreeSet<&str> = value.split(',').map(str::trim).collect_set();
        let is_named = |path: &&PathBuf| named.contains("*") || path.to_str().is_some_and(|path| named.contains(path));
        self.log_dirs.iter().filter(is_named).cloned().collect_set()
    }

    pub fn has_listener(&self, lower_case: &str) -> bool {
        self.listeners.iter().any(|known| known == lower_case)
    }

    /// The value of a key in the static configuration.
    pub fn static_value(&self, name: &str) -> Option<&str> {
        self.fixed.value(name)
    }

    /// The effective value of a key: the per-broker dynamic value, else the cluster-wide one, else the static one.
    pub fn value(&self, image: &Image, name: &str) -> Option<String> {
        let layers = Layers::of_broker(&image.configs, self.node_id, &self.fixed);
        layers.broker_value(name).map(str::to_owned)
    }

    /// The per-broker or cluster-wide dynamic value of a key. A value that does not parse is skipped.
    pub fn dynamic_value(&self, image: &Image, name: &str) -> Option<Value> {
        let key = broker_key(name)?;
        let resources = [Resource::Broker(self.node_id), Resource::BrokerDefault];
        resources.iter().find_map(|resource| key.parse(image.configs.value(resource, name)?).ok())
    }

    /// The effective value of a key for one listener: the listener-prefixed value, or else the general one.
    pub fn value_of_listener(&self, image: &Image, listener: &str, name: &str) -> Option<String> {
        self.changed_value_of_listener(image, &[], listener, name)
    }

    /// The value that a key would have for one listener after changes that are not yet in the metadata image.
    pub fn changed_value_of_listener(
        &self,
        image: &Image,
        changes: &[(&str, Option<&str>)],
        listener: &str,
        name: &str,
    ) -> Option<String> {
        let own = format!("listener.name.{}.{name}", listener.to_lowercase());
        match changes.iter().find(|(name, _)| *name == own) {
            Some((_, Some(value))) => Some((*value).to_owned()),
            Some((_, None)) => self.fixed.value(&own).map(str::to_owned).or_else(|| self.value(image, name)),
            None => self.value(image, &own).or_else(|| self.value(image, name)),
        }
    }

    /// Validates the defaults of tiered topics after changes of this broker's or the cluster's dynamic configs. What is
    /// invalid already does not count, since earlier releases have accepted it.
    pub fn check_tiering(
        &self,
        image: &Image,
        changes: &[(&str, Option<&str>)],
        cluster_wide: bool,
    ) -> Result<(), String> {
        let resource = if cluster_wide { Resource::BrokerDefault } else { Resource::Broker(self.node_id) };
        let mut changed = image.configs.clone();
        for (name, value) in changes.iter().filter(|(name, _)| broker_key(name).is_some()) {
            changed.set(&resource, (*name).to_owned(), value.map(str::to_owned));
        }
        let check = |configs| check_tiering_defaults(&Layers::of_broker(configs, self.node_id, &self.fixed));
        check(&image.configs).map_or(Ok(()), |()| check(&changed))
    }

    /// Reads the certificates of all listeners again if this broker's configs were altered.
    pub fn renew_certificates(&self, update: &Update) {
        if update.delta.configs.contains(&Resource::Broker(self.node_id)) {
            self.credentials
                .certificates
                .renew(&|listener: &str, name: &str| self.value_of_listener(&update.image, listener, name));
        }
    }
}
