//! Where each partition ended when `ottla cluster restore` brought it back. Consumers may have been further ahead, and
//! new records reuse those offsets, so the coordinators lower what was committed before the restore. The entries of the
//! [`OperationState`] are `restored.epochs`, and `restored.<epoch>.<topic id>.<run>` with the ends of a run of partitions.

use std::collections::BTreeMap;

use protocol::config_record::ConfigRecord;
use record::{LeaderEpoch, Offset};

use crate::{Image, OperationState, PartitionId, partition_ends};

const EPOCHS: &str = "restored.epochs";
const PREFIX: &str = "restored.";
/// A deleted topic has an entry with this in the place of a run.
const DELETED: &str = "deleted";
/// How many restores the metadata remembers.
const RESTORES_MAX: usize = 8;

/// One restore of the cluster.
#[derive(Clone, Copy)]
pub struct RestoredEnds<'a> {
    pub image: &'a Image,
    /// In a restored partition, the records from before the restore have lower leader epochs, and all others higher ones.
    pub epoch: LeaderEpoch,
}

impl RestoredEnds<'_> {
    /// The end is 0 for a partition that came back empty, or did not come back. A deleted topic that could still be
    /// restored has no end, since its own restore lowers its offsets.
    pub fn of(&self, (topic, index): PartitionId) -> Offset {
        if self.image.operations.get(&format!("{PREFIX}{}.{topic}.{DELETED}", self.epoch.0)).is_some() {
            return Offset(i64::MAX);
        }

        let prefix = format!("{PREFIX}{}.", self.epoch.0);
        partition_ends::find(&self.image.operations, &prefix, (topic, index)).map_or(Offset::ZERO, Offset)
    }
}

impl Image {
    /// The restores of this cluster, oldest first.
    pub fn restores(&self) -> Vec<RestoredEnds<'_>> {
        let epochs = self.operations.get(EPOCHS).into_iter().flat_map(|epochs| epochs.split(','));
        epochs.filter_map(|epoch| Some(RestoredEnds { image: self, epoch: LeaderEpoch(epoch.parse().ok()?) })).collect()
    }
}

/// The records that add a restore. They delete the ends of deleted topics, and of restores that are no longer remembered.
pub fn records(image: &Image, epoch: LeaderEpoch, ends: &BTreeMap<PartitionId, Offset>) -> Vec<ConfigRecord> {
    let mut epochs: Vec<String> = image.restores().iter().map(|restore| restore.epoch.0.to_string()).collect();
    epochs.push(epoch.0.to_string());
    epochs.drain(..epochs.len().saturating_sub(RESTORES_MAX));
    let mut records = vec![OperationState::record(EPOCHS, Some(&epochs.join(",")))];
    for (key, _) in image.operations.with_prefix(PREFIX) {
        let mut parts = key.split('.');
        let (Some(epoch), Some(topic)) = (parts.next(), parts.next()) else { continue };
        let exists = topic
            .parse()
            .is_ok_and(|topic| image.topics.by_id(topic).is_some() || image.operations.is_restorable(topic));
        if !exists || !epochs.iter().any(|known| known == epoch) {
            records.push(OperationState::record(&format!("{PREFIX}{key}"), None));
        }
    }
    for kept in image.operations.kept_topics().filter(|kept| kept.is_uploaded) {
        records.push(OperationState::record(&format!("{PREFIX}{}.{}.{DELETED}", epoch.0, kept.id), Some("")));
    }

    let ends = ends.iter().map(|(id, end)| (*id, end.0)).filter(|(_, end)| *end > 0);
    records.extend(partition_ends::records(&format!("{PREFIX}{}.", epoch.0), ends));
    records
}

#[cfg(test)]
mod tests {
    use record::TopicId;

    use super::*;
    use crate::Delta;
    use crate::operation_state::VALUE_BYTES_MAX;

    const TOPIC: TopicId = TopicId([7; 16]);

    fn restore(image: &mut Image, epoch: i32, ends: impl IntoIterator<Item = (i32, i64)>) {
        let ends = ends.into_iter().map(|(index, end)| ((TOPIC, index), Offset(end))).collect();
        for record in records(image, LeaderEpoch(epoch), &ends) {
            assert!(record.value.as_ref().is_none_or(|value| value.len() <= VALUE_BYTES_MAX));
            image.apply(record.into(), &mut Delta::default()).unwrap();
        }
    }

    #[test]
    fn the_ends_of_a_hundred_thousand_partitions_fit_into_records() {
        let end = |index: i32| if index % 3 == 0 { 0 } else { i64::MAX - i64::from(index) };
        let mut image = Image::default();
        restore(&mut image, 9, (0..100_000).map(|index| (index, end(index))));
        let restored = image.restores()[0];
        assert!((0..100_000).all(|index| restored.of((TOPIC, index)) == Offset(end(index))));
        for unknown in [(TOPIC, 100_000), (TOPIC, -1), (TopicId([8; 16]), 1)] {
            assert_eq!(restored.of(unknown), Offset::ZERO);
        }
    }

    #[test]
    fn only_the_latest_restores_are_remembered() {
        let mut image = Image::default();
        image.topics.insert(TOPIC, "letters".into());
        (1..=10).for_each(|epoch| restore(&mut image, epoch, [(0, i64::from(epoch))]));
        let ends: Vec<i64> = image.restores().iter().map(|restore| restore.of((TOPIC, 0)).0).collect();
        assert_eq!(ends, [3, 4, 5, 6, 7, 8, 9, 10]);
        assert_eq!(image.operations.with_prefix(PREFIX).count(), RESTORES_MAX + 1);
    }
}
