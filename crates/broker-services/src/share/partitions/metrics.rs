//! The metrics of share partitions, like Kafka's `SharePartitionMetrics` and `ShareGroupMetrics`.
use std::sync::Arc;

use coordinator::share_partition::{AcknowledgeType, Acknowledgement};
use env::counters::Counter;
use record::TopicPartition;

use super::share_partition::LeaderSharePartition;

/// The acknowledge types, with their names in Kafka's metrics.
pub(super) const KINDS: [(AcknowledgeType, &str); 4] = [
    (AcknowledgeType::Accept, "Accept"),
    (AcknowledgeType::Release, "Release"),
    (AcknowledgeType::Reject, "Reject"),
    (AcknowledgeType::Renew, "Renew"),
];

/// A snapshot of the metrics of one share partition.
pub struct SharePartitionMetrics {
    pub group_id: Arc<str>,
    pub partition: TopicPartition,
    pub in_flight: u64,
    pub batches: u64,
    /// The number of records whose acquisition lock has timed out.
    pub expired: u64,
}

impl SharePartitionMetrics {
    /// Returns `None` unless the share partition is active.
    pub(super) fn of(led: &LeaderSharePartition) -> Option<Self> {
        let (in_flight, batches) = led.with(|machine| (machine.in_flight(), machine.batches_in_flight()))?;
        Some(Self {
            group_id: led.key.group_id.clone(),
            partition: led.partition.name().clone(),
            in_flight: in_flight.unsigned_abs(),
            batches: batches as u64,
            expired: led.expired.value(),
        })
    }
}

/// The number of acknowledged records for each acknowledge type.
#[derive(Default)]
pub(super) struct AcknowledgementCounts([Counter; KINDS.len()]);

impl AcknowledgementCounts {
    pub fn read(&self) -> [(&'static str, u64); KINDS.len()] {
        std::array::from_fn(|index| (KINDS[index].1, self.0[index].value()))
    }

    pub fn add(&self, acknowledgements: &[Acknowledgement]) {
        for Acknowledgement { offsets, kinds } in acknowledgements {
            let each = if kinds.len() == 1 { offsets.end.0 - offsets.start.0 } else { 1 };
            for (known, counter) in KINDS.iter().zip(&self.0) {
                let times = kinds.iter().filter(|kind| **kind == known.0).count() as u64;
                counter.add(times * each.unsigned_abs());
            }
        }
    }
}
