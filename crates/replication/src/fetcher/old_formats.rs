//! The followers that cannot go on because their leader, a node of Kafka, still has messages of the format v0 or v1.
use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use env::sync::Mutex;
use record::Offset;

use super::{PartitionKey, key_of};
use crate::Partition;

const REMEDY: &str = "remove those records by retention or with `ottla topic trim`, let Kafka 4.0 or later \
                      compact the topic, or move the replica to a Kafka broker";

/// Each such replica, with the log end offset at which it has stopped.
#[derive(Default)]
pub(super) struct OldFormats(Mutex<BTreeMap<PartitionKey, (Weak<Partition>, Offset)>>);

impl OldFormats {
    /// Logs the failure once for each offset, however often the follower tries again.
    pub fn note(&self, partition: &Arc<Partition>, log_end: Offset, magic: i8) {
        let before = self.0.lock().insert(key_of(partition), (Arc::downgrade(partition), log_end));
        if before.is_none_or(|(_, offset)| offset != log_end) {
            tracing::error!(
                partition = %partition.name(), offset = log_end.0,
                "this replica cannot catch up: its leader has records in the message format v{magic}, and Ottla reads \
                 only v2; {REMEDY}"
            );
        }
    }

    /// Describes the replicas that have neither moved on nor been deleted since.
    pub fn notice(&self) -> Option<String> {
        let mut stopped = self.0.lock();
        stopped.retain(|_, (partition, end)| partition.upgrade().is_some_and(|it| it.log().ends().log_end == *end));
        let first = stopped.values().find_map(|(partition, _)| partition.upgrade())?;
        let replicas = match stopped.len() - 1 {
            0 => format!("the replica of {}", first.name()),
            more => format!("the replicas of {} and {more} more partitions", first.name()),
        };
        Some(format!("{replicas} cannot catch up, because Ottla does not read the message formats v0 and v1: {REMEDY}"))
    }
}
