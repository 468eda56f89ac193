//! Counts the replicas of each broker, and the offline ones. Only partitions that lack a leader, or a running broker in
//! their ISR, are looked at one by one.

use std::collections::BTreeMap;

use metadata::{Image, PartitionId};
use record::BrokerId;

use crate::absences::Location;
use crate::lost_racks::LostRacks;

#[derive(Clone, Debug, Default)]
pub struct ReplicaCounts {
    /// The replicas and leaderships of each broker that has any. It may be unregistered.
    brokers: BTreeMap<BrokerId, (u64, u64)>,
    pub offline: BTreeMap<Location, u64>,
    /// For each offline log directory, one of its partitions that has a leader.
    pub examples: BTreeMap<Location, PartitionId>,
    /// Whether some online replica is not in the ISR.
    pub has_lagging: bool,
    pub lost_racks: LostRacks,
}

impl ReplicaCounts {
    pub fn of(image: &Image) -> Self {
        let (topics, mut counts) = (&image.topics, Self { lost_racks: LostRacks::of(image), ..Self::default() });
        for broker in topics.hosting_brokers() {
            counts.brokers.insert(broker, (topics.replica_count(broker) as u64, topics.leader_count(broker) as u64));
            if image.brokers.find(broker).is_some_and(|known| !known.fenced) {
                topics.outside_isr(broker).for_each(|id| counts.add_unavailable(image, id, broker));
            } else if let offline @ 1.. = topics.outside_isr(broker).count() {
                counts.offline.insert(Location::of_broker(broker), offline as u64);
            }
        }
        for id in topics.leaderless() {
            let isr = topics.partition(id).into_iter().flat_map(|partition| &partition.isr);
            isr.for_each(|broker| counts.add_unavailable(image, id, *broker));
        }
        counts
    }

    /// Counts a replica that is outside the ISR or has no leader.
    fn add_unavailable(&mut self, image: &Image, id: PartitionId, broker: BrokerId) {
        let Some(partition) = image.topics.partition(id) else { return };
        match Location::of_offline_replica(image, partition, broker) {
            Some(location) => {
                *self.offline.entry(location).or_default() += 1;
                self.examples.extend(partition.leader.map(|_| (location, id)));
            }
            None => self.has_lagging = true,
        }
    }

    pub fn replicas(&self, broker: BrokerId) -> u64 {
        self.brokers.get(&broker).map_or(0, |(replicas, _)| *replicas)
    }

    pub fn leaders(&self, broker: BrokerId) -> u64 {
        self.brokers.get(&broker).map_or(0, |(_, leaders)| *leaders)
    }
}
