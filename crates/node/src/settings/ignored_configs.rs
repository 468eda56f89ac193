//! Warns about dynamic configs that have no effect in Ottla, such as numbers of threads. They are accepted because
//! Kafka's tools set them. `node-config` warns about such keys in the static configuration.
use std::collections::BTreeSet;

use config_keys::nearest;
use config_keys::{
    ConfigKey, Effect, broker_key, broker_keys, client_metrics_keys, group_keys, listener_override_key,
    split_listener_key, topic_key,
};
use metadata::{Resource, Update};
use record::BrokerId;

pub(crate) struct IgnoredConfigWarnings {
    node_id: BrokerId,
    /// The resource types and keys already warned about. The number of known keys bounds this set.
    reported: BTreeSet<(i8, &'static str)>,
    /// The unknown broker keys that were warned about, at most `UNKNOWN_MAX`.
    unknown: BTreeSet<String>,
}

const UNKNOWN_MAX: usize = 100;

impl IgnoredConfigWarnings {
    pub fn new(node_id: BrokerId) -> Self {
        Self { node_id, reported: BTreeSet::new(), unknown: BTreeSet::new() }
    }

    /// Logs a warning for each key without effect, once per key, however many topics or groups set it.
    pub fn warn(&mut self, update: &Update) {
        let is_of_other_broker = |resource: &Resource| matches!(resource, Resource::Broker(id) if *id != self.node_id);
        for resource in update.delta.configs.iter().filter(|resource| !is_of_other_broker(resource)) {
            for (name, _) in update.image.configs.of(resource).into_iter().flat_map(|configs| configs.iter()) {
                if let Some((key, reason)) = without_effect(resource, name)
                    && self.reported.insert((resource.type_code(), key.name))
                {
                    tracing::warn!("{name} is set for {}, and has no effect: {reason}", subject(resource));
                }
                if is_unknown(resource, name)
                    && self.unknown.len() < UNKNOWN_MAX
                    && self.unknown.insert(name.to_owned())
                {
                    let names = broker_keys().iter().map(|key| key.name);
                    let (nearest, subject) = (nearest(name, names), subject(resource));
                    tracing::warn!(key = ?name, nearest, "an unknown key is set for {subject}; correct or delete it");
                }
            }
        }
    }
}

/// Kafka accepts unknown broker keys for plugins. Ottla has none, so such a key is most likely a typing mistake.
fn is_unknown(resource: &Resource, name: &str) -> bool {
    matches!(resource, Resource::Broker(_) | Resource::BrokerDefault)
        && !name.starts_with("ottla.scram.")
        && broker_key(split_listener_key(name).map_or(name, |(_, key)| key)).is_none()
        && listener_override_key(name).is_none()
}

/// Returns the key's definition and the reason, if setting this config has no effect.
fn without_effect(resource: &Resource, name: &str) -> Option<(&'static ConfigKey, &'static str)> {
    let listener_key = split_listener_key(name).map(|(_, key)| key);
    let key = match resource {
        Resource::Broker(_) | Resource::BrokerDefault => broker_key(listener_key.unwrap_or(name)),
        Resource::ClientMetrics(_) => client_metrics_keys().iter().find(|key| key.name == name),
        Resource::Group(_) => group_keys().iter().find(|key| key.name == name),
        Resource::Topic(_) => topic_key(name),
    }?;
    match key.effect {
        Effect::WithoutEffect(reason) => Some((key, reason)),
        _ if listener_key.is_some() && listener_override_key(name).is_none() => {
            Some((key, "this key cannot be set per listener"))
        }
        Effect::Served | Effect::Refused(_) => None,
    }
}

fn subject(resource: &Resource) -> String {
    match resource {
        Resource::Broker(id) => format!("broker {id}"),
        Resource::BrokerDefault => "all brokers".to_owned(),
        Resource::ClientMetrics(name) => format!("the client metrics subscription {name:?}"),
        Resource::Group(name) => format!("the group {name:?}"),
        Resource::Topic(name) => format!("the topic {name:?}"),
    }
}
