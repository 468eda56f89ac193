//! The keys of those entries of the operation state that belong to one partition.

use metadata::PartitionId;

pub fn key_of(prefix: &str, (topic, index): PartitionId) -> String {
    format!("{prefix}{topic}.{index}")
}

pub fn parse_id(key: &str) -> Option<PartitionId> {
    let (topic, index) = key.split_once('.')?;
    Some((topic.parse().ok()?, index.parse().ok()?))
}
