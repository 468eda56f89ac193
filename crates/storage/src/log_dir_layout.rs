//! The names of the files and subdirectories in a log directory.
use std::path::{Path, PathBuf};

use record::TopicPartition;

pub const LOCK: &str = ".lock";
pub const META: &str = "meta.properties";
pub(crate) const CHECKPOINTS: [&str; 2] = ["checkpoint-0", "checkpoint-1"];
/// The file with the number of a recent commit, which the journal must reach.
pub(crate) const LAST_COMMIT: &str = "last-commit";
/// The file with the broker epoch under which the directory was last used.
pub(crate) const BROKER_EPOCH: &str = "broker-epoch";
/// The operator creates this file to let logs that may have lost their last records accept appends again.
pub(crate) const ACCEPT_LOSS: &str = "accept-loss";
/// Recovery creates this file if damage to the journal may have erased whole logs. It stays until they are accounted for.
pub(crate) const MAY_LACK_LOGS: &str = "may-lack-logs";
/// The operator creates this file to delete logs that the cluster metadata does not know.
pub(crate) const DROP_STRAYS: &str = "drop-strays";
/// The file with the ids of the stray logs that only the operator may delete.
pub(crate) const KEPT_STRAYS: &str = "kept-strays";
/// The file with the offsets below which the logs may have lost tombstones or transaction markers.
pub(crate) const REMOVAL_HORIZONS: &str = "removal-horizons";
/// What an interrupted replacement of that file leaves.
pub(crate) const REMOVAL_HORIZONS_NEXT: &str = "removal-horizons.tmp";
/// The file with the metadata offset and the retention that the broker has last applied.
pub(crate) const APPLIED_METADATA: &str = "applied-metadata";
/// What an interrupted replacement of that file leaves.
pub(crate) const APPLIED_METADATA_NEXT: &str = "applied-metadata.tmp";
/// The file with the checksums of the direct writes that recovery has not found.
pub(crate) const MISSING_WRITES: &str = "missing-writes";
/// What an interrupted replacement of that file leaves.
pub(crate) const MISSING_WRITES_NEXT: &str = "missing-writes.tmp";
/// The file with the place at which the scrubber goes on.
pub(crate) const SCRUB_POSITION: &str = "scrub-position";
/// The subdirectory with the files of the journal, the write-ahead log shared by all partitions.
pub const JOURNAL: &str = "lane";
/// An empty file in the journal's directory, which becomes `may-lack-logs` or `kept-strays` if no file can be created.
pub(crate) const SPARE_MARKER: &str = "marker.new";
/// The marker file of a future log, which is being copied from another log directory.
pub(crate) const COPY: &str = "copy";
/// The marker file of a log that was written to beyond the end of a truncated or lost segment file.
pub(crate) const MAY_HAVE_HOLES: &str = "may-have-holes";
/// The file with the segment files that a log had when it was searched for restored batches, before its deletion.
pub(crate) const SEARCHED_FILES: &str = "searched-files";
/// The start of the name of a deleted log's directory, until that is removed. No topic's name has a tilde.
pub(crate) const DELETED_PREFIX: &str = "deleted~";
/// The subdirectory for orphaned logs and for committed records removed by truncation. Only operators read it.
pub(crate) const SET_ASIDE: &str = "set-aside";
/// The directory of Kafka's metadata log. In a directory of Ottla's it is a regular file, which stops Kafka's start.
pub const KAFKA_METADATA: &str = "__cluster_metadata-0";
/// What Kafka had under that name: the snapshot of `kafka-storage.sh format`, or its log during an adoption.
pub const KAFKA_METADATA_MOVED: &str = "__cluster_metadata-0.kafka";

/// Topic names in directory names are cut to this length: a file name has at most 255 bytes, a topic name up to 249.
const TOPIC_BYTES_MAX: usize = 200;

/// The name of a log's directory. Only the log id after the last dot identifies the log; the topic is informational.
pub(crate) fn log_dir_name(name: &TopicPartition, log_id: u64) -> String {
    format!("{}{log_id:x}", log_dir_prefix(name))
}

/// The prefix shared by the directory names of all logs of this partition.
pub(crate) fn log_dir_prefix(name: &TopicPartition) -> String {
    // Topic names are ASCII, but any other name would be shortened at a character boundary.
    let topic = &name.topic[..name.topic.floor_char_boundary(TOPIC_BYTES_MAX)];
    format!("{topic}-{}.", name.partition)
}

/// The directory in `set-aside/` for the backup of committed records that were truncated from this log.
pub(crate) fn set_aside_dir(log_directory: &Path, number: u32) -> PathBuf {
    let name = log_directory.file_name().expect("a log's directory has a name").to_string_lossy();
    log_directory.with_file_name(SET_ASIDE).join(format!("{name}.cut-{number}"))
}

/// Parses the log id from the name of a log's directory.
pub(crate) fn parse_log_dir(name: &str) -> Option<u64> {
    let (front, id) = name.rsplit_once('.')?;
    let (topic, partition) = front.rsplit_once('-')?;
    let canonical =
        !id.is_empty() && !id.starts_with('0') && id.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'));
    let is_log = !topic.is_empty() && partition.parse::<u32>().is_ok() && canonical;
    is_log.then(|| u64::from_str_radix(id, 16).ok())?
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_log_s_identity_survives_in_its_directory_s_name() {
        for (topic, partition, id) in [("flights", 3, 1), ("a.b-c", 0, 0xabc), (&"x".repeat(249), i32::MAX, u64::MAX)] {
            let name = log_dir_name(&TopicPartition::new(topic, partition), id);
            assert!(name.len() <= 255);
            assert_eq!(parse_log_dir(&name), Some(id), "{name}");
        }
        for other in
            ["meta.properties", "flights-3", "flights-3.", "flights-3.0f", "flights.1", "-1.1", "a-b.1", JOURNAL]
        {
            assert_eq!(parse_log_dir(other), None, "{other}");
        }
    }
}
