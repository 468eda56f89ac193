//! Describes how this node is set up, for `ottla cluster check`. The client judges it.
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use config_keys::{Effect, broker_keys};
use env::Clock;
use env::collections::Collect;
use metadata::Image;
use metadata::configs::{TIER_URL, TIERING_ENABLE};
use node_config::listener_warnings::is_loopback;
use node_config::{Config, HttpListener, ListenerSecurity};
use private_api::advertised_addresses::EndpointType;
use private_api::node_setup::{
    AuthorizerSetup, DescribeSetup, ExposedListener, KeyReader, NodeSettings, NodeSetup, SettingValue, UnappliedSetting,
};
use record::BrokerId;
use security::Principal;

use super::peer_queries::PeerQueries;
use crate::cluster_time::clock;
use crate::settings::broker_configs::NodeConfigs;
use crate::settings::unapplied_settings::{self, topic_key_of};

/// It is below the time for which the client waits.
const CONTROLLER_TIMEOUT: Duration = Duration::from_secs(3);
/// The keys that each node reads for itself, and that the client compares all the same.
const OWN_KEYS: [&str; 3] = ["broker.rack", TIER_URL, TIERING_ENABLE];
/// The keys that health compares among the nodes. It needs only Describe on the cluster, so it gets no others.
const DURABILITY_KEYS: [&str; 12] = [
    "default.replication.factor",
    "delete.topic.enable",
    "log.cleanup.policy",
    "log.durability",
    "log.retention.bytes",
    "log.retention.ms",
    "min.insync.replicas",
    "offsets.topic.replication.factor",
    "ottla.heal.after.ms",
    "ottla.tier.delete.delay.ms",
    "transaction.state.log.replication.factor",
    "unclean.leader.election.enable",
];
/// The words in those warnings of the start that no other field of the description covers.
const WARNING_MARKS: [&str; 7] = [
    "names users by their email",
    "accepts OAuth tokens with any",
    "are ignored",
    "cannot load",
    "has no effect",
    "of Kafka 4 any more",
    "without effect",
];

pub(crate) struct SetupSource {
    pub configs: Arc<NodeConfigs>,
    pub clock: Arc<dyn Clock>,
    pub open_files_max: u64,
}

impl SetupSource {
    pub(super) async fn respond(
        &self,
        peers: &PeerQueries,
        query: DescribeSetup,
        journal_file_bytes: Option<u64>,
    ) -> Result<NodeSetup, String> {
        let image = peers.controller.image();
        let Some(id) = query.controller.map(BrokerId).filter(|id| *id != peers.node_id) else {
            let mut setup = self.describe(peers, &image);
            setup
                .unapplied
                .extend(journal_file_bytes.and_then(|bytes| kept_journal_size(self.configs.config(), bytes)));
            return Ok(setup);
        };

        let address = peers.voter_address(id).ok_or("it is no voter")?;
        let query = DescribeSetup { controller: None };
        let response = peers.ask(EndpointType::Controller, &(id, address), &query, CONTROLLER_TIMEOUT).await?;
        response.ok_or("it runs Kafka or an earlier release")?
    }

    fn describe(&self, peers: &PeerQueries, image: &Image) -> NodeSetup {
        let config = self.configs.config();
        let (cluster, settings) = (&config.cluster, &config.settings);

        let voters: Vec<BrokerId> = peers.quorum.voters().iter().map(|voter| voter.key.id).collect();
        let voter_addresses = voters.iter().filter_map(|id| Some(peers.voter_address(*id)?.to_string()));
        let address = peers.broker_address(image, peers.node_id).filter(|_| cluster.is_broker);
        let address = address.or_else(|| peers.voter_address(peers.node_id));
        let other_voters = cluster.voters.iter().filter(|voter| voter.id != config.node_id).count();

        let mut unapplied = unapplied_settings::find(&self.configs, image);
        unapplied.extend(outdated_voters(config, &voters));
        let warnings = config.notes.iter().filter(|note| WARNING_MARKS.iter().any(|mark| note.contains(mark)));

        let backup_key = config.tier.as_ref().and_then(|tier| tier.backup_key.as_ref());
        let served = broker_keys().iter().filter(|key| key.effect == Effect::Served && !key.is_sensitive());
        let shared_keys = served.map(|key| key.name).filter(|name| KeyReader::of(name).is_some()).chain(OWN_KEYS);

        NodeSetup {
            node: config.node_id,
            host: address.map(|address| address.host).unwrap_or_default(),
            settings: self.settings(image, shared_keys),
            unapplied,
            unknown_keys: settings.unknown_keys().to_vec(),
            warnings: warnings.cloned().collect(),
            controllers_listed: other_voters.max(cluster.bootstrap_servers.len()),
            voter_addresses: voter_addresses.collect(),
            listeners: self.listeners(image),
            http_listeners: http_listeners(config),
            authorizer: config.access.as_ref().map(|access| AuthorizerSetup {
                allows_without_acls: access.allows_without_acls,
                is_anonymous_super_user: access.super_users.contains(&Principal::anonymous()),
                ignores_group_acls: ignores_group_acls(config, image),
            }),
            directories: directories(config),
            backup_key_checksum: backup_key.map(|key| record::crc32c(key.reveal().as_bytes()) as u16),
            open_files_max: self.open_files_max,
            clock_skew_ms: clock::skew_ms(&*self.clock),
            topic_count: image.topics.len(),
        }
    }

    pub(super) fn durability_settings(&self, image: &Image) -> NodeSettings {
        self.settings(image, DURABILITY_KEYS.into_iter())
    }

    /// Returns the effective values of these keys, unless they are defaults.
    fn settings(&self, image: &Image, names: impl Iterator<Item = &'static str>) -> NodeSettings {
        let config = self.configs.config();
        let value_of = |name: &'static str| {
            let own = [name];
            let topic_key = topic_key_of(name);
            let synonyms = topic_key.map_or(&own[..], |key| &key.synonyms);
            let is_dynamic = |name: &str| image.configs.dynamic_broker_value(BrokerId(config.node_id), name).is_some();
            let is_static = |name: &str| self.configs.static_value(name).is_some();
            let is_implied = name == TIERING_ENABLE && config.tier.is_some();
            let set = synonyms.iter().find(|name| is_dynamic(name) || is_static(name) || is_implied)?;

            let (key, value) = unapplied_settings::canonical(set, &self.configs.value(image, set)?);
            let source = config.settings.find(set)?.source;
            let place = (!is_dynamic(set) && source.is_written()).then(|| config.settings.place(source));
            Some((key.to_owned(), SettingValue { value, place }))
        };

        let values: BTreeMap<_, _> = names.filter_map(value_of).collect_map();
        NodeSettings { is_broker: config.cluster.is_broker, is_controller: config.cluster.is_controller, values }
    }

    /// Includes the listeners that dynamic configs have added.
    fn listeners(&self, image: &Image) -> Vec<ExposedListener> {
        let (config, dynamic) = (self.configs.config(), self.configs.dynamic(image));
        let configured = || config.listeners.iter().chain(&config.controller_listeners).cloned().collect();
        let listeners = config.dynamic_listeners(&dynamic).unwrap_or_else(|_| configured());

        let reachable = listeners.iter().filter(|listener| !listener.host.as_deref().is_some_and(is_loopback));
        let described = reachable.filter_map(|listener| {
            // A listener with invalid security settings is not open.
            let security = match config.security.get(&listener.name) {
                Some(security) => security.clone(),
                None => config.added_security(&dynamic, listener).ok()?,
            };
            Some(exposed(&listener.name, listener.port, Some(&security)))
        });
        described.collect()
    }
}

fn ignores_group_acls(config: &Config, image: &Image) -> bool {
    let mut of_tokens = config.security.values().filter_map(|security| security.sasl.as_ref()?.tokens.as_ref());
    of_tokens.any(|tokens| tokens.groups_claim.is_none())
        && image.acls.iter().any(|acl| acl.principal.starts_with("Group:"))
}

fn directories(config: &Config) -> BTreeMap<String, Vec<String>> {
    let uses_log_dirs = config.cluster.is_broker || config.metadata_log_dir.is_none();
    let log_dirs = if uses_log_dirs { &config.log_dirs[..] } else { &[] };

    let texts = |paths: &[PathBuf]| paths.iter().map(|path| path.display().to_string()).collect();
    let keys = [("log.dirs", log_dirs), ("metadata.log.dir", config.metadata_log_dir.as_slice())];
    keys.into_iter().map(|(key, paths)| (key.to_owned(), texts(paths))).collect_map()
}

fn exposed(name: &str, port: u16, security: Option<&ListenerSecurity>) -> ExposedListener {
    ExposedListener {
        name: name.to_owned(),
        port,
        has_tls: security.is_some_and(|security| security.tls.is_some()),
        needs_authentication: security.is_some_and(ListenerSecurity::needs_authentication),
    }
}

fn http_listeners(config: &Config) -> Vec<ExposedListener> {
    let is_reachable = |listener: &&HttpListener| !is_loopback(&listener.host);
    let of_metrics = config.http.as_ref().filter(is_reachable).map(|listener| ExposedListener {
        needs_authentication: listener.login.is_some(),
        ..exposed("ottla.http.listener", listener.port, None)
    });

    let security = config.http_access.security_listener.as_ref().and_then(|name| config.security.get(name));
    let with_logins = [
        ("ottla.console.listener", config.console.as_ref().map(|console| &console.listener)),
        ("ottla.registry.listener", config.registry.listener.as_ref()),
        ("ottla.proxy.listener", config.rest_proxy.listener.as_ref()),
    ];
    let others = with_logins
        .into_iter()
        .filter_map(|(key, listener)| Some(exposed(key, listener.filter(is_reachable)?.port, security)));
    of_metrics.into_iter().chain(others).collect()
}

/// In a dynamic quorum the metadata log says who votes, whatever the configuration lists.
fn outdated_voters(config: &Config, voters: &[BrokerId]) -> Option<UnappliedSetting> {
    let listed = config.cluster.voters.iter().map(|voter| voter.id).collect_set();
    let actual = voters.iter().map(|id| id.0).collect_set();
    if listed.is_empty() || actual.is_empty() || listed == actual {
        return None;
    }

    let actual: Vec<String> = actual.iter().map(i32::to_string).collect();
    let text = format!(
        "controller.quorum.voters does not apply, because the metadata log says who votes, and has the nodes {}",
        actual.join(", ")
    );
    Some(UnappliedSetting { text, ..UnappliedSetting::default() })
}

/// A log directory keeps the size with which it was created.
fn kept_journal_size(config: &Config, actual_bytes: u64) -> Option<UnappliedSetting> {
    const KEY: &str = "ottla.journal.file.bytes";
    let source = config.settings.find(KEY)?.source;
    let (wanted_bytes, place) = (config.log.journal_file_bytes, config.settings.place(source));

    let text = format!("{KEY}={wanted_bytes} ({place}) does not apply, because the log directory has {actual_bytes}");
    (source.is_written() && wanted_bytes != actual_bytes)
        .then_some(UnappliedSetting { text, ..UnappliedSetting::default() })
}
