//! What the check has learned about a cluster. The rules read only this, and `survey` fills it.
use std::collections::BTreeMap;

use client::Topic;
use client::admin::quorum::Quorum;
use config_keys::providers::Host;
use metadata::MetadataVersion;
use metadata::configs::Source;
use node_config::{Profile, Review, Sources};
use protocol::describe_configs_response::DescribeConfigsResourceResult;

#[derive(Default)]
pub(super) struct Description {
    pub cluster_id: Option<String>,
    pub nodes: BTreeMap<i32, NodeDescription>,
    /// The versions of a controller whose id is unknown. One of an old release tells nothing else.
    pub unnamed: Option<NodeVersions>,
    pub quorum: Option<Quorum>,
    /// The ids of the registered controllers, if a controller has listed them.
    pub registered_controllers: Option<Vec<i32>>,
    pub topics: Vec<Topic>,
    pub topic_configs: BTreeMap<String, TopicConfigs>,
    /// The replicas that each reassignment is adding, by topic and partition.
    pub reassignments: BTreeMap<String, BTreeMap<i32, Vec<i32>>>,
    pub gaps: Vec<Gap>,
}

#[derive(Default)]
pub(super) struct NodeDescription {
    pub is_broker: bool,
    pub is_controller: bool,
    /// `None` if the node has not responded.
    pub versions: Option<NodeVersions>,
    pub configs: Option<NodeConfigs>,
    pub directories: Vec<Directory>,
}

/// What an ApiVersions response says.
#[derive(Clone, Debug, Default)]
pub(super) struct NodeVersions {
    pub is_ottla: bool,
    /// The highest level of `metadata.version` that the node supports, which tells its release.
    pub metadata_version_max: Option<i16>,
    pub finalized: BTreeMap<String, i16>,
    /// Whether the node serves LeaderAndIsr, as only a broker in ZooKeeper mode does.
    pub uses_zookeeper: bool,
    pub is_migrating: bool,
}

/// The configs of a node. A value is `None` if the node hides it, as Kafka does with secrets and unknown keys.
#[derive(Default)]
pub(super) struct NodeConfigs {
    pub in_file: BTreeMap<String, Option<String>>,
    pub dynamic: BTreeMap<String, Option<String>>,
    /// The values of the keys that are set nowhere.
    pub defaults: BTreeMap<String, String>,
}

#[derive(Default)]
pub(crate) struct TopicConfigs {
    pub overrides: Vec<(String, Option<String>)>,
    pub min_isr: Option<usize>,
}

#[derive(Default)]
pub(super) struct Directory {
    pub path: String,
    pub is_offline: bool,
    /// The total and the usable bytes of its file system.
    pub space: Option<(u64, u64)>,
    /// The partitions that are being moved into it.
    pub future_replicas: Vec<String>,
    /// The topics that have replicas in it and are missing from the Metadata response.
    pub unlisted_topics: Vec<String>,
}

/// A request that has failed.
pub(super) struct Gap {
    pub subject: Subject,
    pub node: Option<i32>,
    pub error: String,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Subject {
    Broker,
    Cluster,
    Controller,
    LogDirs,
    NodeConfigs,
    Quorum,
    Reassignments,
    Registrations,
    TopicConfigs,
}

impl Description {
    pub fn versions(&self) -> impl Iterator<Item = (Option<i32>, &NodeVersions)> {
        let named = self.nodes.iter().filter_map(|(id, node)| Some((Some(*id), node.versions.as_ref()?)));
        named.chain(self.unnamed.iter().map(|versions| (None, versions)))
    }

    /// The finalized level of a feature. A node that lags behind the metadata may report a lower one.
    pub fn level(&self, feature: &str) -> Option<i16> {
        self.versions().filter_map(|(_, versions)| versions.finalized.get(feature).copied()).max()
    }

    pub fn metadata_version(&self) -> Option<i16> {
        self.level(MetadataVersion::FEATURE)
    }

    /// The nodes that are not known to run Ottla.
    pub fn kafka_nodes(&self) -> impl Iterator<Item = (i32, &NodeDescription)> {
        self.nodes.iter().filter(|(_, node)| !node.is_ottla()).map(|(id, node)| (*id, node))
    }

    pub fn kafka_configs(&self) -> impl Iterator<Item = (i32, &NodeConfigs)> {
        self.kafka_nodes().filter_map(|(id, node)| Some((id, node.configs.as_ref()?)))
    }

    pub fn gap(&mut self, subject: Subject, node: Option<i32>, error: impl ToString) {
        self.gaps.push(Gap { subject, node, error: error.to_string() });
    }
}

impl TopicConfigs {
    pub fn is_tiered(&self) -> bool {
        self.is_true("remote.storage.enable")
    }

    pub fn is_copy_disabled(&self) -> bool {
        self.is_true("remote.log.copy.disable")
    }

    fn is_true(&self, key: &str) -> bool {
        let value = self.overrides.iter().find(|(name, _)| name == key).and_then(|(_, value)| value.as_deref());
        value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true"))
    }
}

impl NodeDescription {
    pub fn is_ottla(&self) -> bool {
        self.versions.as_ref().is_some_and(|versions| versions.is_ottla)
    }
}

impl NodeConfigs {
    /// Reads a response that has synonyms. An entry's own source may be that of another key, such as `log.roll.hours`.
    pub fn of(entries: Vec<DescribeConfigsResourceResult>) -> NodeConfigs {
        let mut configs = NodeConfigs::default();
        for DescribeConfigsResourceResult { name, value, synonyms, config_source, .. } in entries {
            let of = |source: Source| {
                let own = synonyms.iter().find(|synonym| synonym.name == name && synonym.source == source as i8)?;
                Some((name.clone(), own.value.clone()))
            };
            configs.in_file.extend(of(Source::Static));
            configs.dynamic.extend(of(Source::DynamicBroker).or_else(|| of(Source::DynamicDefault)));
            configs
                .defaults
                .extend(value.filter(|_| config_source == Source::Default as i8).map(|value| (name, value)));
        }
        configs
    }

    /// Validates the node's file as Ottla would. Secrets get a stand-in, and other hidden values are left out.
    pub fn review(&self) -> Review {
        let line = |(name, value): (&String, &Option<String>)| {
            let key = config_keys::broker_key(name).or_else(|| config_keys::listener_override_key(name));
            let has_stand_in = key.is_none_or(|key| key.is_sensitive() && key.name != JAAS_CONFIG);
            Some(format!("{name}={}", value.as_deref().or(has_stand_in.then_some("hidden"))?))
        };
        // Kafka has resolved the placeholders, and hides the classes of the providers.
        let in_file = self.in_file.iter().filter(|(name, _)| !name.starts_with("config.providers"));
        let overrides: Vec<String> = in_file.filter_map(line).chain([TAKEOVER.to_owned()]).collect();
        let sources = Sources {
            profile: Profile::Server,
            file: None,
            variables: &[],
            overrides: &overrides,
            strict: false,
            ephemeral: false,
        };
        Review::of(&sources, Host::new(None, &[]))
    }

    pub fn value(&self, name: &str) -> Option<&str> {
        self.dynamic.get(name).or(self.in_file.get(name))?.as_deref()
    }
}

/// The override with which the check loads every configuration, since the node will be started with it.
pub(super) const TAKEOVER: &str = "ottla.takeover=true";
pub(super) const JAAS_CONFIG: &str = "sasl.jaas.config";
