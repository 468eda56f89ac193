//! The names of the files and folders in a log directory of Kafka.
use record::{TopicId, TopicPartition};

pub(super) const CLEAN_SHUTDOWN: &str = ".kafka_cleanshutdown";
pub(super) const LOG_STARTS: &str = "log-start-offset-checkpoint";
pub(super) const HIGH_WATERMARKS: &str = "replication-offset-checkpoint";
pub(super) const RECOVERY_POINTS: &str = "recovery-point-offset-checkpoint";
pub(super) const CLEANER_OFFSETS: &str = "cleaner-offset-checkpoint";
pub(super) const OFFSET_CHECKPOINTS: [&str; 4] = [LOG_STARTS, HIGH_WATERMARKS, RECOVERY_POINTS, CLEANER_OFFSETS];
pub(super) const PARTITION_METADATA: &str = "partition.metadata";
pub(super) const LEADER_EPOCHS: &str = "leader-epoch-checkpoint";
/// The suffix of a compacted segment that is complete, but not in place yet.
pub(super) const SWAP: &str = ".swap";
/// The suffixes of files that Kafka would delete or overwrite without reading them.
pub(super) const LEFTOVERS: [&str; 3] = [".deleted", ".cleaned", ".tmp"];
/// The suffix of a file that is written for Kafka while the directory is still Ottla's.
pub(super) const STAGED: &str = ".staged";
pub(super) const NAME_BYTES_MAX: usize = 255;
/// The folders in which Ottla and the conversion of a node keep a metadata log.
const METADATA_FOLDERS: [&str; 5] =
    ["metadata", "metadata.next", "metadata.recovering", "__cluster_metadata-0.kafka", "__cluster_metadata-0.next"];

/// What a folder in a log directory is to Kafka (`LocalLog.parseTopicPartitionName`).
#[derive(Clone, Debug, Eq, PartialEq)]
pub(super) enum Folder {
    Deleted,
    Future,
    /// The metadata log of either program, which the caller converts.
    Metadata,
    Partition(TopicPartition),
    RemoteIndexCache,
    Stray,
    Unknown,
}

impl Folder {
    pub fn of(name: &str) -> Folder {
        let marked = |suffix| {
            let (front, _unique_id) = name.strip_suffix(suffix)?.rsplit_once('.')?;
            parse_partition(front)
        };
        let is_old_metadata = name.strip_prefix("metadata.old.").is_some_and(|number| number.parse::<u64>().is_ok());
        match parse_partition(name) {
            _ if is_old_metadata || METADATA_FOLDERS.contains(&name) => Folder::Metadata,
            Some(partition) if &*partition.topic == "__cluster_metadata" => Folder::Metadata,
            Some(partition) => Folder::Partition(partition),
            None if marked("-delete").is_some() => Folder::Deleted,
            None if marked("-future").is_some() => Folder::Future,
            None if marked("-stray").is_some() => Folder::Stray,
            None if name == "remote-log-index-cache" => Folder::RemoteIndexCache,
            None => Folder::Unknown,
        }
    }
}

/// Whether Kafka's transaction coordinator loads this log.
pub(crate) fn is_transaction_state(name: &TopicPartition) -> bool {
    &*name.topic == "__transaction_state"
}

pub(crate) fn is_stray_folder(name: &str) -> bool {
    Folder::of(name) == Folder::Stray
}

fn parse_partition(name: &str) -> Option<TopicPartition> {
    let (topic, number) = name.rsplit_once('-')?;
    let partition = number.parse::<i32>().ok().filter(|partition| partition.to_string() == number)?;
    let is_legal = topic.bytes().all(|letter| letter.is_ascii_alphanumeric() || b"._-".contains(&letter));
    (is_legal && !topic.is_empty()).then(|| TopicPartition::new(topic, partition))
}

/// The name under which Kafka keeps a log without serving it. As in Kafka, a long topic name is shortened.
pub(super) fn stray_folder(name: &TopicPartition, topic_id: TopicId, log_id: u64) -> String {
    let unique_id = u128::from_be_bytes(topic_id.0) ^ u128::from(log_id);
    let suffix = format!("-{}.{unique_id:032x}-stray", name.partition);
    format!("{}{suffix}", &name.topic[..name.topic.floor_char_boundary(NAME_BYTES_MAX - suffix.len())])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_topic_may_be_named_like_any_special_folder() {
        for topic in ["metadata", "metadata.old", "lane", "a-delete", "a-0.b-future", "__cluster_metadata-0.next"] {
            assert_eq!(Folder::of(&format!("{topic}-7")), Folder::Partition(TopicPartition::new(topic, 7)));
        }
        for name in ["metadata", "metadata.old.2", "__cluster_metadata-0", "__cluster_metadata-0.next"] {
            assert_eq!(Folder::of(name), Folder::Metadata, "{name}");
        }
        for name in [
            "lost+found",
            "metadata.bak",
            "__cluster_metadata-0.bak",
            "a-07",
            "a-+7",
            "-7",
            "a b-7",
            "a-7.1f",
            "a-delete",
            "set-aside",
        ] {
            assert_eq!(Folder::of(name), Folder::Unknown, "{name}");
        }
        let stray = stray_folder(&TopicPartition::new("x".repeat(249), 12), TopicId([9; 16]), 3);
        assert_eq!((stray.len(), Folder::of(&stray)), (NAME_BYTES_MAX, Folder::Stray));
    }
}
