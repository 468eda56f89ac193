//! Keeps the differences between in-sync replicas that `ottla topic verify` or `metadata_rollback` has found, for the log
//! and for health. Nothing repairs them, since the batches on both sides are valid. They are in memory only.
use std::collections::BTreeMap;

use env::sync::Mutex;
use metadata::PartitionId;
use private_api::verification::{Difference, Span};
use record::BrokerId;
use storage::VerifiedBatch;

use crate::damage_reports::id_of;
use crate::{Partition, Replicas};

/// It has at most one entry for each local replica and each other replica of that partition.
#[derive(Default)]
pub(crate) struct ReplicaDifferences(Mutex<BTreeMap<(PartitionId, BrokerId), Difference>>);

impl Replicas {
    /// Replaces the differences of a replica with those of a new comparison.
    pub fn note_differences(&self, partition: &Partition, differences: &[Difference]) {
        let id = id_of(&partition.log());
        let current = differences.iter().filter(|it| self.describe_difference(id, it).is_some());
        let found: BTreeMap<_, _> = current.map(|it| ((id, BrokerId(it.broker)), it.clone())).collect();
        for description in found.values().filter_map(|it| self.describe_difference(id, it)) {
            tracing::warn!("{description}");
        }

        let mut all = self.differences.0.lock();
        all.retain(|(other, _), _| *other != id);
        all.extend(found);
    }

    pub(crate) fn add_difference(&self, partition: &Partition, difference: Difference) {
        let id = id_of(&partition.log());
        if let Some(description) = self.describe_difference(id, &difference) {
            tracing::warn!("{description}");
            self.differences.0.lock().insert((id, BrokerId(difference.broker)), difference);
        }
    }

    pub fn has_differences(&self, partition: &Partition) -> bool {
        let id = id_of(&partition.log());
        self.differences.0.lock().keys().any(|(other, _)| *other == id)
    }

    /// The health notice about the first difference that still exists.
    pub fn difference_notice(&self) -> Option<String> {
        loop {
            let (key, difference) = self.differences.0.lock().first_key_value().map(|(key, it)| (*key, it.clone()))?;
            if let Some(description) = self.describe_difference(key.0, &difference) {
                return Some(description);
            }
            self.differences.0.lock().remove(&key);
        }
    }

    /// Returns `None` once one of the two replicas has moved away, or the records are deleted.
    fn describe_difference(&self, id: PartitionId, &Difference { broker, start, end }: &Difference) -> Option<String> {
        let partition = self.served(id)?;
        let is_replica = self.image().topics.partition(id)?.replicas.contains(&BrokerId(broker));
        if !is_replica || end <= partition.log().ends().log_start.0 {
            return None;
        }

        let name = partition.name();
        Some(format!(
            "the replica of {name} differs from that of broker {broker} at offsets {start} to {}, and no checksum tells \
             which is right. Both may have acknowledged records, so save them with `ottla log dump`. While a right \
             replica leads and is intact, stop all brokers with wrong records, move the wrong replica's directory out of \
             their log directories, and start them. Keep it until \
             `ottla topic verify {} --partition {}` finds no difference",
            end - 1,
            name.topic,
            name.partition
        ))
    }
}

/// What replicas compare of a batch.
pub fn span_of(batch: &VerifiedBatch) -> Span {
    Span(batch.offsets.start.0, batch.offsets.end.0, Some((batch.leader_epoch.0, batch.crc)), batch.is_rewritten)
}
