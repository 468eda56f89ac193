//! Counts the replicas of each broker, and the offline ones, in one pass over all partitions.

use std::collections::BTreeMap;

use metadata::{Image, PartitionId};
use record::BrokerId;

use super::absences::Location;

#[derive(Clone, Debug, Default)]
pub struct ReplicaCounts {
    /// The replicas and leaderships of each broker that has any. It may be unregistered.
    brokers: BTreeMap<BrokerId, (u64, u64)>,
    pub offline: BTreeMap<Location, u64>,
    /// For each of those locations, one of its partitions that has a leader.
    pub examples: BTreeMap<Location, PartitionId>,
    /// Whether some online replica is not in the ISR.
    pub has_lagging: bool,
}

impl ReplicaCounts {
    pub fn of(image: &Image) -> Self {
        let mut counts = Self::default();
        let topics = image.topics.iter();
        for (id, partition) in topics.flat_map(|it| it.partitions.iter().map(|(index, one)| ((it.id, index), one))) {
            for broker in &partition.replicas {
                let (replicas, leaders) = counts.brokers.entry(*broker).or_default();
                *replicas += 1;
                *leaders += u64::from(partition.leader == Some(*broker));
                if partition.leader.is_none() || !partition.isr.contains(broker) {
                    match Location::of_offline_replica(image, partition, *broker) {
                        Some(location) => {
                            *counts.offline.entry(location).or_default() += 1;
                            counts.examples.extend(partition.leader.map(|_| (location, id)));
                        }
                        None => counts.has_lagging = true,
                    }
                }
            }
        }
        counts
    }

    pub fn replicas(&self, broker: BrokerId) -> u64 {
        self.brokers.get(&broker).map_or(0, |(replicas, _)| *replicas)
    }

    pub fn leaders(&self, broker: BrokerId) -> u64 {
        self.brokers.get(&broker).map_or(0, |(_, leaders)| *leaders)
    }
}
