//! The configs that a new owner of the bucket inherits from the last one, so that it deletes nothing which that one would
//! have kept. A metadata backup has the defaults of the brokers' files in their registrations.
//!
//! An inherited default is a dynamic default of all brokers, and so is in force whatever their files say. An entry
//! `inherited.<key>` of the [`OperationState`] marks it, and the controller removes both once no file deletes more.

use std::collections::BTreeSet;

use config_keys::{ConfigKey, broker_key, topic_key};
use protocol::config_record::ConfigRecord;
use record::{BrokerId, TopicId};

use crate::configs::{BrokerConfigs, Layers, TopicConfig};
use crate::ottla_configs::config_record;
use crate::shared_configs::{DELETE_DELAY, OFFSETS_RETENTION, canonical, deleting_less};
use crate::{Broker, Delta, Image, OperationState, Resource};

const INHERITED: &str = "inherited.";
/// Only a backup has this entry. It is the delete delay of the controller, which has no registration to state it in.
const CONTROLLER_DELAY: &str = "backup.delete.delay.ms";
const POLICY: &str = "log.cleanup.policy";
/// The topic configs of which a greater value keeps more, and a negative one everything.
const LIMITS: [&str; 4] = ["delete.retention.ms", "min.compaction.lag.ms", "retention.bytes", "retention.ms"];

/// The metadata of a new owner, and the changes that it has got so far.
pub struct Inheritance {
    pub image: Image,
    pub records: Vec<ConfigRecord>,
    pub configs: Vec<InheritedConfig>,
    /// The topics of which the last owner had a backup, and which are not compacted here.
    pub uncompacted: Vec<String>,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct InheritedConfig {
    pub resource: Resource,
    pub key: &'static str,
    pub value: String,
}

/// Strimzi removes or replaces each dynamic default of Kafka's keys that its resource lacks, so under it no inherited one
/// would last. Returns the reason if there is one among `configs`.
pub fn refusal_under_strimzi(configs: &[InheritedConfig]) -> Option<String> {
    let is_removed = |it: &&InheritedConfig| it.resource == Resource::BrokerDefault && !it.key.starts_with("ottla.");
    let lines: Vec<String> = configs.iter().filter(is_removed).map(|it| format!("{}: {}", it.key, it.value)).collect();
    (!lines.is_empty()).then(|| {
        format!(
            "The bucket's last owner has kept more records than this cluster would, and Strimzi would remove the defaults \
             that protect them. First put these into spec.kafka.config: {}.",
            lines.join(", ")
        )
    })
}

impl Inheritance {
    pub fn new(image: Image) -> Self {
        Self { image, records: Vec::new(), configs: Vec::new(), uncompacted: Vec::new() }
    }

    /// Raises each default that would delete more than that of the `last` owner. Without brokers that may be any.
    pub fn inherit_defaults(&mut self, last: &Image) {
        // A cluster without topics has nothing to keep but the topics that it has deleted.
        for name in default_names().filter(|name| *name == DELETE_DELAY || last.topics.iter().next().is_some()) {
            let (theirs, ours) = (last.effective_default(name), self.image.default_values(name));
            if name == POLICY {
                // Neither policy keeps all that the other does, so that of running brokers stays.
                if ours.is_empty() {
                    self.set_default(name, theirs);
                }
                continue;
            }

            for (resource, configs) in self.image.configs.clone().iter() {
                let Some(own) = configs.value(name).filter(|_| matches!(resource, Resource::Broker(_))) else {
                    continue;
                };
                if !keeps_all(name, own, &theirs) && last.configs.value(resource, name) != Some(own) {
                    self.set(resource, None, name, &theirs);
                }
            }
            if ours.is_empty() || ours.iter().any(|ours| !keeps_all(name, ours, &theirs)) {
                self.set_default(name, longest(name, theirs, &ours));
            }
        }
    }

    /// Compacts each topic that the `last` owner has backed up. Only a cluster without records of its own may do that.
    pub fn inherit_compaction(&mut self, last: &Image) {
        let (their_defaults, our_defaults) = (last.effective_defaults(), self.image.effective_defaults());
        for topic in last.topics.iter() {
            let theirs = last.effective_config(&topic.name, &their_defaults);
            let Some(own) = self.image.topics.by_id(topic.id).filter(|_| theirs.is_backed_up) else { continue };
            let ours = self.image.effective_config(&own.name, &our_defaults);
            self.keep_backed_up(topic.id, &ours, theirs.cleanup.delete);
        }
    }

    /// Gives each topic of which the `last` owner had records in the bucket the configs that keep them. It neither begins
    /// compaction nor ends tiering, since either would delete records that this cluster has kept.
    pub fn inherit_topics(&mut self, last: &Image) {
        let (their_defaults, our_defaults) = (last.effective_defaults(), self.image.effective_defaults());
        let limits = limit_keys().map(|key| (key, self.image.default_values(key.synonyms[0])));
        for topic in last.topics.iter() {
            let Some(name) = self.image.topics.by_id(topic.id).map(|own| own.name.clone()) else { continue };
            let theirs = last.effective_config(&topic.name, &their_defaults);
            let ours = self.image.effective_config(&name, &our_defaults);
            self.keep_rows(topic.id, &ours, &theirs);
            match theirs.remote {
                Some(_) => self.keep_tiered(topic.id, &ours),
                None if !theirs.is_backed_up => continue,
                None if ours.is_backed_up => {}
                None if theirs.cleanup.compact && !ours.cleanup.compact => self.uncompacted.push(name.to_string()),
                None => self.set_of_topic(topic.id, "ottla.backup", "true"),
            }
            let begins_retention = ours.cleanup.delete && !theirs.cleanup.delete;

            let overrides = last.configs.of(&Resource::Topic(topic.name.clone()));
            let layers = Layers { topic: overrides, ..Layers::of_brokers(&their_defaults) };
            for (key, defaults) in &limits {
                let synonym = key.synonyms[0];
                let is_unlimited = begins_retention && key.name.starts_with("retention.");
                let theirs = if is_unlimited { "-1".to_owned() } else { canonical(layers.resolve(key).0) };
                let own = self.image.configs.value(&Resource::Topic(name.clone()), key.name);
                let ours = own.map_or_else(|| defaults.clone(), |own| BTreeSet::from([own.to_owned()]));
                if ours.iter().any(|ours| !keeps_all(synonym, ours, &theirs)) {
                    self.set_of_topic(topic.id, key.name, &longest(synonym, theirs, &ours));
                }
            }
        }
    }

    /// Lets no row of the topic's table expire that the last owner would have kept.
    fn keep_rows(&mut self, topic: TopicId, ours: &TopicConfig, theirs: &TopicConfig) {
        let [our_ms, their_ms] = [ours, theirs].map(|config| config.table.and_then(|table| table.retention_ms));
        if our_ms.is_some_and(|our_ms| their_ms.is_none_or(|their_ms| our_ms < their_ms)) {
            self.set_of_topic(topic, "ottla.table.retention.ms", &their_ms.unwrap_or(-1).to_string());
        }
    }

    /// Makes a topic with this `config` tiered, unless it is.
    pub fn keep_tiered(&mut self, topic: TopicId, config: &TopicConfig) {
        if config.remote.is_none() {
            self.set_of_topic(topic, "remote.storage.enable", "true");
        }
        if config.cleanup.compact {
            self.set_of_topic(topic, "cleanup.policy", if config.cleanup.delete { "delete" } else { "" });
        }
    }

    /// Makes a topic with this `config` compacted and backed up, unless it is.
    pub fn keep_backed_up(&mut self, topic: TopicId, config: &TopicConfig, deletes: bool) {
        if config.is_backed_up {
            return;
        }
        if config.remote.is_some() {
            self.set_of_topic(topic, "remote.storage.enable", "false");
        }

        let Some(name) = self.image.topics.by_id(topic).map(|topic| topic.name.clone()) else { return };
        if !config.cleanup.compact && *name != *crate::SHARE_GROUP_STATE_TOPIC {
            let deletes = deletes && config.cleanup.delete;
            self.set_of_topic(topic, "cleanup.policy", if deletes { "compact,delete" } else { "compact" });
        }
        if self.image.configs.value(&Resource::Topic(name), "ottla.backup").is_some() {
            self.set_of_topic(topic, "ottla.backup", "true");
        }
    }

    pub fn set_of_topic(&mut self, topic: TopicId, key: &'static str, value: &str) {
        if let Some(name) = self.image.topics.by_id(topic).map(|topic| topic.name.clone()) {
            self.set(&Resource::Topic(name), Some(topic), key, value);
        }
    }

    fn set_default(&mut self, name: &'static str, value: String) {
        let entry = format!("{INHERITED}{name}");
        if self.image.configs.value(&Resource::BrokerDefault, name).is_none()
            || self.image.operations.get(&entry).is_some()
        {
            self.apply(OperationState::record(&entry, Some(&value)));
        }
        self.set(&Resource::BrokerDefault, None, name, &value);
    }

    fn set(&mut self, resource: &Resource, topic: Option<TopicId>, key: &'static str, value: &str) {
        // This key cannot be dynamic, so the group coordinator follows its entry.
        if key != OFFSETS_RETENTION {
            self.apply(config_record(resource, topic, key, Some(value)));
        }
        self.configs.retain(|earlier| (&earlier.resource, earlier.key) != (resource, key));
        self.configs.push(InheritedConfig { resource: resource.clone(), key, value: value.to_owned() });
    }

    pub fn apply(&mut self, record: ConfigRecord) {
        self.image.apply(record.clone().into(), &mut Delta::default()).expect("the config's resource exists");
        self.records.push(record);
    }
}

impl Image {
    /// The defaults that decide what is deleted. Where brokers differ, they are the ones that delete least.
    pub fn effective_defaults(&self) -> BrokerConfigs {
        default_names().map(|name| (name, self.effective_default(name))).collect()
    }

    /// The configs of a topic by the [`Self::effective_defaults`].
    pub fn effective_config(&self, topic: &str, defaults: &BrokerConfigs) -> TopicConfig {
        self.topic_config(topic, BrokerId::NONE, defaults)
    }

    /// The `offsets.retention.minutes` that a broker follows in place of its own, which is shorter.
    pub fn inherited_offsets_retention(&self, broker: BrokerId) -> Option<u64> {
        let value = self.operations.get(&format!("{INHERITED}{OFFSETS_RETENTION}"))?;
        let is_held = self.brokers.find(broker).is_none_or(|broker| self.is_held(broker, OFFSETS_RETENTION, value));
        value.parse().ok().filter(|_| is_held)
    }

    /// The records that remove the inherited defaults which are no longer needed. `fixed` is the controller's file.
    pub fn released_defaults(&self, fixed: &BrokerConfigs) -> Vec<ConfigRecord> {
        let mut records = Vec::new();
        for (name, value) in self.operations.with_prefix(INHERITED) {
            let is_dynamic = self.configs.value(&Resource::BrokerDefault, name) == Some(value);
            let is_needed = self.brokers.iter().next().is_none()
                || self.topics.hosting_brokers().any(|id| self.brokers.find(id).is_none())
                || self.brokers.iter().any(|broker| self.is_held(broker, name, value))
                || name == DELETE_DELAY && !keeps_all(name, &default_in(fixed, name), value);

            // An operator has changed or removed a default that is not dynamic any more.
            if !is_needed || !is_dynamic && name != OFFSETS_RETENTION {
                records.push(OperationState::record(&format!("{INHERITED}{name}"), None));
                records.extend(is_dynamic.then(|| config_record(&Resource::BrokerDefault, None, name, None)));
            }
        }
        records
    }

    /// The dynamic defaults that keep records which the file `fixed` would delete.
    pub fn defaults_beyond(&self, fixed: &BrokerConfigs) -> Vec<InheritedConfig> {
        let beyond = |key: &'static str| {
            let value = self.configs.value(&Resource::BrokerDefault, key)?.to_owned();
            let is_beyond = !keeps_all(key, &default_in(fixed, key), &value);
            is_beyond.then_some(InheritedConfig { resource: Resource::BrokerDefault, key, value })
        };
        default_names().filter_map(beyond).collect()
    }

    /// A sentence for each inherited default that overrides the file of a broker.
    pub fn inherited_default_notices(&self) -> Vec<String> {
        let notice = |(name, value): (&str, &str)| {
            let broker = self.brokers.iter().find(|broker| self.is_held(broker, name, value))?;
            let command = match name {
                OFFSETS_RETENTION => {
                    format!("set broker default {}={name}", crate::shared_configs::ACCEPTED_DIFFERENCES)
                }
                _ => format!("unset broker default {name}"),
            };
            Some(format!(
                "The brokers follow {name}={value} of the bucket's last owner, although broker {} has {}. Put that value \
                 into their files, or let them delete by their own with `ottla config {command}`.",
                broker.id,
                broker.stated_config(name)?
            ))
        };
        self.operations.with_prefix(INHERITED).filter_map(notice).collect()
    }

    fn is_held(&self, broker: &Broker, name: &str, value: &str) -> bool {
        let is_accepted = name == OFFSETS_RETENTION && self.accepted_differences(broker.id).contains(name);
        !is_accepted && broker.stated_config(name).is_none_or(|own| !keeps_all(name, own, value))
    }

    /// Metadata that lacks a retention keeps everything, and has the built-in value of any other default.
    fn effective_default(&self, name: &str) -> String {
        let values = self.default_values(name);
        let count = |value: &&String| self.brokers.iter().filter(|it| it.stated_config(name) == Some(value)).count();
        match values.iter().max_by_key(count).cloned() {
            Some(common) if name == POLICY => common,
            Some(common) => longest(name, common, &values),
            None if name.starts_with("log.retention.") => "-1".to_owned(),
            None => default_in(&BrokerConfigs::default(), name),
        }
    }

    /// The values of a default that are in force on some node, as far as the metadata shows them.
    fn default_values(&self, name: &str) -> BTreeSet<String> {
        let of_brokers = self
            .brokers
            .iter()
            .filter_map(|it| self.configs.dynamic_broker_value(it.id, name).or(it.stated_config(name)));
        let of_all = self.configs.value(&Resource::BrokerDefault, name).or(match name {
            DELETE_DELAY => self.operations.get(CONTROLLER_DELAY),
            OFFSETS_RETENTION => self.operations.get(&format!("{INHERITED}{name}")),
            _ => None,
        });

        let mut values = BTreeSet::new();
        values
            .extend(of_brokers.chain(of_all).filter_map(|text| Some(canonical(broker_key(name)?.parse_stored(text)?))));
        values
    }
}

/// Builds the record that adds the controller's delete delay to a backup, or removes it from restored metadata.
pub fn controller_delay_record(delay_ms: Option<u128>) -> ConfigRecord {
    OperationState::record(CONTROLLER_DELAY, delay_ms.map(|ms| ms.to_string()).as_deref())
}

/// The value of one of the inherited defaults in a node's file.
pub fn default_in(fixed: &BrokerConfigs, name: &str) -> String {
    let layers = Layers::of_brokers(fixed);
    match limit_keys().into_iter().chain(topic_key("cleanup.policy")).find(|key| key.synonyms[0] == name) {
        Some(key) => canonical(layers.resolve(key).0),
        None => layers.broker_value(name).unwrap_or_default().to_owned(),
    }
}

fn limit_keys() -> [&'static ConfigKey; 4] {
    LIMITS.map(|name| topic_key(name).expect("the name is in the table"))
}

fn default_names() -> impl Iterator<Item = &'static str> {
    limit_keys().into_iter().map(|key| key.synonyms[0]).chain([POLICY, OFFSETS_RETENTION, DELETE_DELAY])
}

/// Whether the value `one` of a broker config keeps all that `other` keeps.
fn keeps_all(name: &str, one: &str, other: &str) -> bool {
    match broker_key(name).filter(|_| name != POLICY) {
        Some(key) => deleting_less(key, one, other) == deleting_less(key, one, one),
        None => one == other,
    }
}

fn longest(name: &str, first: String, others: &BTreeSet<String>) -> String {
    others.iter().fold(first, |kept, other| if keeps_all(name, &kept, other) { kept } else { other.clone() })
}

impl std::fmt::Display for InheritedConfig {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Self { resource, key, value } = self;
        match resource {
            Resource::Broker(id) => write!(f, "{key}={value} of broker {id}"),
            Resource::BrokerDefault => write!(f, "{key}={value} of all brokers"),
            topic => write!(f, "{key}={value} of {}", topic.name()),
        }
    }
}
