//! Names in a log directory: what lies where, and how a name is read back.
use std::path::{Path, PathBuf};

use record::TopicPartition;

pub(crate) const LOCK: &str = ".lock";
pub(crate) const META: &str = "meta.properties";
pub(crate) const CHECKPOINTS: [&str; 2] = ["checkpoint-0", "checkpoint-1"];
/// The epoch of the registration under which a broker last used the directory.
pub(crate) const BROKER_EPOCH: &str = "broker-epoch";
/// Made by people: logs that may have lost their ends go on where they are known to end.
pub(crate) const ACCEPT_LOSS: &str = "accept-loss";
/// Made by people: logs of which the metadata has never heard are deleted.
pub(crate) const DROP_STRAYS: &str = "drop-strays";
/// The directory of the journal's files.
pub(crate) const JOURNAL: &str = "lane";
/// A file in a log's directory: the log is being filled from another log directory, and is no replica yet.
pub(crate) const COPY: &str = "copy";
/// Logs that no record accounts for are moved here, and committed records that a log has lost to its leader. Nothing
/// here is ever used again.
pub(crate) const SET_ASIDE: &str = "set-aside";

/// A name in a directory has at most 255 bytes, a topic's up to 249.
const TOPIC_BYTES_MAX: usize = 200;

/// The topic's name is for people; the number behind the last dot is the log's identity.
pub(crate) fn log_dir_name(name: &TopicPartition, log_id: u64) -> String {
    format!("{}{log_id:x}", log_dir_prefix(name))
}

/// What the directory names of all logs of this partition begin with.
pub(crate) fn log_dir_prefix(name: &TopicPartition) -> String {
    // Topic names are ASCII; anything else would be cut at a character.
    let topic = &name.topic[..name.topic.floor_char_boundary(TOPIC_BYTES_MAX)];
    format!("{topic}-{}.", name.partition)
}

/// Where committed records are kept that the log in this directory has lost: below `set-aside` beside it.
pub(crate) fn set_aside_dir(log_directory: &Path, number: u32) -> PathBuf {
    let name = log_directory.file_name().expect("a log's directory has a name").to_string_lossy();
    log_directory.with_file_name(SET_ASIDE).join(format!("{name}.cut-{number}"))
}

/// The identity in a log's directory name.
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
