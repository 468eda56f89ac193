//! The invariants of all that nodes hold besides logs: epochs, and images of the metadata.
use std::collections::BTreeMap;

use record::{BrokerId, OffsetAndEpoch};

use super::{Broken, Invariant};
use crate::checks::partition_state::{Standings, TopicIdPartition};

/// An epoch that must never go back.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum EpochOf {
    Broker(BrokerId),
    Leader(TopicIdPartition),
    Partition(TopicIdPartition),
}

#[derive(Default)]
pub struct Nodes {
    epochs: BTreeMap<EpochOf, i64>,
    /// The first image that was seen at each position of the metadata log: its owner and its digest.
    images: BTreeMap<(i32, i64), (BrokerId, u64)>,
}

impl Nodes {
    pub fn see_image(&mut self, broker: BrokerId, position: OffsetAndEpoch, digest: u64) -> Result<(), Broken> {
        let key = (position.epoch.value(), position.offset.value());
        let (first, before) = *self.images.entry(key).or_insert((broker, digest));
        Invariant::MetadataMatching.check(before == digest, || format!("{first} and {broker} differ at {position:?}"))
    }

    pub fn see_epochs(&mut self, standings: &Standings<'_>) -> Result<(), Broken> {
        let (place, decided) = (standings.place, standings.decided);
        self.epoch(EpochOf::Leader(place), decided.leader_epoch.into())?;
        self.epoch(EpochOf::Partition(place), decided.partition_epoch.into())?;
        let mut replicas = standings.replicas.iter();
        replicas.try_for_each(|replica| self.epoch(EpochOf::Broker(replica.broker), replica.broker_epoch))
    }

    fn epoch(&mut self, of: EpochOf, value: i64) -> Result<(), Broken> {
        let before = self.epochs.insert(of, value).unwrap_or(i64::MIN);
        Invariant::OneLeader
            .check(value >= before, || format!("the epoch of {of:?} goes back from {before} to {value}"))
    }
}

#[cfg(test)]
mod tests {
    use record::{LeaderEpoch, Offset};

    use super::super::sketch::told;
    use super::super::{Fact, Invariant};
    use super::*;

    #[test]
    fn images_of_one_log_that_differ_are_noticed() {
        let image = |broker, end, digest| Fact::Image {
            broker: BrokerId(broker),
            position: OffsetAndEpoch { offset: Offset(end), epoch: LeaderEpoch(2) },
            digest,
        };
        assert_eq!(told([image(1, 10, 1), image(1, 11, 2), image(2, 10, 1)]), None);
        assert_eq!(told([image(1, 10, 1), image(2, 10, 2)]), Some(Invariant::MetadataMatching));
    }
}
