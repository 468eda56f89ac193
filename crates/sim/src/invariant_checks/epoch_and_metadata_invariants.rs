//! Checks that broker, leader and partition epochs never decrease, and that all nodes build the same metadata image.
use std::collections::BTreeMap;

use record::{BrokerId, OffsetAndEpoch};

use super::{Invariant, Violation};
use crate::invariant_checks::partition_snapshots::{PartitionSnapshot, TopicIdPartition};

/// Identifies an epoch that must never decrease.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum EpochOf {
    Broker(BrokerId),
    Leader(TopicIdPartition),
    Partition(TopicIdPartition),
}

#[derive(Default)]
pub struct EpochChecker {
    epochs: BTreeMap<EpochOf, i64>,
    /// For each position of the metadata log, the first broker seen there and the hash of its image.
    images: BTreeMap<(i32, i64), (BrokerId, u64)>,
}

impl EpochChecker {
    pub fn check_image(&mut self, broker: BrokerId, position: OffsetAndEpoch, digest: u64) -> Result<(), Violation> {
        let key = (position.epoch.value(), position.offset.value());
        let (first, before) = *self.images.entry(key).or_insert((broker, digest));
        Invariant::MetadataMatching.check(before == digest, || format!("{first} and {broker} differ at {position:?}"))
    }

    pub fn check_epochs(&mut self, snapshot: &PartitionSnapshot<'_>) -> Result<(), Violation> {
        let (place, partition_metadata) = (snapshot.place, snapshot.partition_metadata);
        self.epoch(EpochOf::Leader(place), partition_metadata.leader_epoch.into())?;
        self.epoch(EpochOf::Partition(place), partition_metadata.partition_epoch.into())?;
        let mut replicas = snapshot.replicas.iter();
        replicas.try_for_each(|replica| self.epoch(EpochOf::Broker(replica.broker), replica.broker_epoch))
    }

    fn epoch(&mut self, of: EpochOf, value: i64) -> Result<(), Violation> {
        let before = self.epochs.insert(of, value).unwrap_or(i64::MIN);
        Invariant::OneLeader
            .check(value >= before, || format!("the epoch of {of:?} goes back from {before} to {value}"))
    }
}

#[cfg(test)]
mod tests {
    use record::{LeaderEpoch, Offset};

    use super::super::test_fixtures::first_violation_of;
    use super::super::{Invariant, Observation};
    use super::*;

    #[test]
    fn images_of_one_log_that_differ_are_noticed() {
        let image = |broker, end, digest| Observation::Image {
            broker: BrokerId(broker),
            position: OffsetAndEpoch { offset: Offset(end), epoch: LeaderEpoch(2) },
            digest,
        };
        assert_eq!(first_violation_of([image(1, 10, 1), image(1, 11, 2), image(2, 10, 1)]), None);
        assert_eq!(first_violation_of([image(1, 10, 1), image(2, 10, 2)]), Some(Invariant::MetadataMatching));
    }
}
