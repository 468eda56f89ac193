//! What a node's own metadata log says about the cluster, as far as it decides whether the node may be converted.
//! Uncommitted records count too, since they may be committed elsewhere.
use std::collections::BTreeSet;
use std::path::Path;

use metadata::tier::BucketOwnership;
use metadata::{Features, MetadataVersion, OperationState, Resource};
use protocol::MetadataRecord;
use quorum::kraft::LogCopy;

use super::refusal::Refusal;

/// The `metadata.version` of Kafka 3.9, the oldest release that can be replaced.
const METADATA_VERSION_MIN: i16 = 21;
/// The states of `ZkMigrationStateRecord` in which ZooKeeper has no part: no migration, and a finalized one.
const WITHOUT_ZOOKEEPER: [i8; 2] = [0, 3];
const TOPICS_SHOWN_MAX: usize = 5;
/// Each release of Kafka with the highest levels that it has brought.
const RELEASES: [(&str, &[(&str, i16)]); 6] = [
    ("3.9", &[("metadata.version", 21), ("kraft.version", 1)]),
    ("4.0", &[("metadata.version", 25), ("group.version", 1), ("transaction.version", 2), (ELR_VERSION, 1)]),
    ("4.1", &[("metadata.version", 27), ("share.version", 1)]),
    ("4.2", &[("metadata.version", 29), ("streams.version", 1)]),
    ("4.3", &[("metadata.version", 30)]),
    ("4.4", &[("metadata.version", 33), ("share.version", 2)]),
];
const ELR_VERSION: &str = "eligible.leader.replicas.version";

#[derive(Default)]
pub(super) struct MetadataSummary {
    pub features: Features,
    pub is_finished: bool,
    pub is_created_by_ottla: bool,
    is_migrating: bool,
    /// Whether Ottla has used a bucket, whose records Kafka could not read.
    pub has_bucket: bool,
    pub tiered_topics: BTreeSet<String>,
    /// The topics with `remote.log.copy.disable`.
    not_copied_topics: BTreeSet<String>,
    /// The first record that this build cannot decode.
    unreadable: Option<String>,
}

impl MetadataSummary {
    pub fn of(log: &LogCopy) -> MetadataSummary {
        let mut summary = MetadataSummary::default();
        let (mut topic_names, created) = (std::collections::BTreeMap::new(), OperationState::created_record().name);
        let ownership = BucketOwnership::default().record().name;
        summary.features.set("kraft.version".to_owned(), log.kraft_version);
        for value in &log.records {
            match MetadataRecord::decode(value) {
                Ok(MetadataRecord::FeatureLevel(record)) => summary.features.set(record.name, record.feature_level),
                Ok(MetadataRecord::ZkMigrationState(record)) => {
                    summary.is_migrating = !WITHOUT_ZOOKEEPER.contains(&record.zk_migration_state);
                }
                Ok(MetadataRecord::Topic(record)) => drop(topic_names.insert(record.topic_id, record.name)),
                Ok(MetadataRecord::RemoveTopic(record)) => {
                    let name = topic_names.remove(&record.topic_id).unwrap_or_default();
                    summary.tiered_topics.remove(&name);
                    summary.not_copied_topics.remove(&name);
                }
                Ok(MetadataRecord::Config(record)) if record.resource_type == Resource::BROKER_TYPE => {
                    summary.is_finished |= record.name == metadata::takeover::MARKER_NAME && record.value.is_some();
                    summary.is_created_by_ottla |= record.name == created;
                    summary.has_bucket |= record.name == ownership;
                }
                Ok(MetadataRecord::Config(record)) => {
                    let topics = match &*record.name {
                        "remote.storage.enable" => &mut summary.tiered_topics,
                        "remote.log.copy.disable" => &mut summary.not_copied_topics,
                        _ => continue,
                    };
                    match record.value.is_some_and(|value| value.trim().eq_ignore_ascii_case("true")) {
                        true => topics.insert(record.resource_name),
                        false => topics.remove(&record.resource_name),
                    };
                }
                Ok(_) => {}
                Err(error) => drop(summary.unreadable.get_or_insert_with(|| error.to_string())),
            }
        }
        summary
    }

    pub fn has_metadata_version(&self) -> bool {
        self.features.level(MetadataVersion::FEATURE).is_some()
    }

    /// The oldest release of Kafka that supports all finalized levels, if any does.
    pub fn kafka_release(&self) -> Option<&'static str> {
        let first_release = |(name, level)| first_release_with(name, level);
        let needed = self.features.iter().map(first_release).try_fold(0, |oldest, first| Some(oldest.max(first?)));
        needed.map(|index| RELEASES[index].0)
    }

    /// Why Ottla cannot join this cluster. `path` is that of the log.
    pub fn adoption_refusals(&self, path: &Path, has_store: bool) -> Vec<Refusal> {
        let mut refusals = Vec::new();
        let mut refuse = |code, problem: String, remedy: &str| refusals.push(Refusal::new(code, path, problem, remedy));
        match self.features.level(MetadataVersion::FEATURE) {
            None => refuse(
                "no-metadata",
                "the metadata log has no metadata.version, so this node has never joined its cluster".to_owned(),
                "start Kafka, wait until it has joined, and stop it; or give Ottla empty directories",
            ),
            Some(level) if level < METADATA_VERSION_MIN => refuse(
                "old-release",
                format!("metadata.version is {level}, and Ottla needs {METADATA_VERSION_MIN} (3.9) or higher"),
                "with all nodes running Kafka 3.9 or later, run `kafka-features.sh upgrade --metadata 3.9`",
            ),
            Some(_) => {}
        }
        let newer = "use a release of Ottla that supports this release of Kafka";
        for (name, level) in self.features.iter().filter(|(name, level)| first_release_with(name, *level).is_none()) {
            refuse("unknown-feature", format!("{name} has level {level}, which this build does not support"), newer);
        }
        if let Some(error) = &self.unreadable {
            refuse("unknown-feature", format!("the metadata log has a record that cannot be read ({error})"), newer);
        }
        if self.is_migrating {
            let problem = "the migration from ZooKeeper is not finalized".to_owned();
            refuse("zookeeper", problem, "finalize it with Kafka 3.9 first, while this node runs");
        }
        if !self.tiered_topics.is_empty() && !has_store {
            let problem = "topics are tiered, and this node has no bucket".to_owned();
            refuse("tiered-storage", problem, "set ottla.tier.url on every broker and controller");
        }
        let copied: Vec<&str> = self.tiered_topics.difference(&self.not_copied_topics).map(String::as_str).collect();
        if !copied.is_empty() {
            let more = if copied.len() > TOPICS_SHOWN_MAX { " and more" } else { "" };
            let shown = copied[..copied.len().min(TOPICS_SHOWN_MAX)].join(", ");
            refuse(
                "tiered-topics",
                format!("Kafka still moves records of these topics to its own tiered storage: {shown}{more}"),
                "with Kafka running on this node, set remote.log.copy.disable=true on them, and run `ottla takeover \
                 copy-tier`",
            );
        }
        refusals
    }
}

/// The index in [`RELEASES`] of the first one that supports this level. Ottla supports what the last one does.
fn first_release_with(name: &str, level: i16) -> Option<usize> {
    RELEASES.iter().position(|(_, levels)| levels.iter().any(|(known, highest)| *known == name && level <= *highest))
}
