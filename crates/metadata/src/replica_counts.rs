//! Counts the replicas of each broker as partitions change, so that limits and health checks need no scan.

use record::BrokerId;

use crate::Partition;
use crate::copy_on_write_map::PersistentMap;

#[derive(Clone, Debug, Default)]
pub(crate) struct ReplicaCounts(PersistentMap<BrokerId, BrokerCounts>);

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct BrokerCounts {
    pub replicas: usize,
    pub out_of_sync: usize,
    pub leaders: usize,
}

impl ReplicaCounts {
    pub fn of(&self, broker: BrokerId) -> BrokerCounts {
        self.0.get(&broker).copied().unwrap_or_default()
    }

    /// The brokers that have any replica, ordered by id.
    pub fn brokers(&self) -> impl Iterator<Item = BrokerId> + use<'_> {
        self.0.keys().copied()
    }

    /// `before` is `None` if the partition is new, and `after` if it was deleted.
    pub fn update(&mut self, before: Option<&Partition>, after: Option<&Partition>) {
        let [old, new] = [before, after].map(|partition| partition.map_or(&[][..], |it| &it.replicas[..]));
        let brokers = || old.iter().chain(new).copied();
        for (place, broker) in brokers().enumerate() {
            let (was, is) = (share(before, broker), share(after, broker));
            if was == is || brokers().take(place).any(|earlier| earlier == broker) {
                continue;
            }
            let known = self.of(broker);
            let replicas = known.replicas + is.replicas - was.replicas;
            let out_of_sync = known.out_of_sync + is.out_of_sync - was.out_of_sync;
            let leaders = known.leaders + is.leaders - was.leaders;
            match replicas {
                0 => self.0.remove(&broker),
                _ => self.0.insert(broker, BrokerCounts { replicas, out_of_sync, leaders }),
            };
        }
    }
}

/// What one partition adds to a broker's counts.
fn share(partition: Option<&Partition>, broker: BrokerId) -> BrokerCounts {
    partition.map_or_else(BrokerCounts::default, |partition| BrokerCounts {
        replicas: partition.replicas.contains(&broker).into(),
        out_of_sync: partition.is_out_of_sync(broker).into(),
        leaders: (partition.leader == Some(broker) && partition.replicas.contains(&broker)).into(),
    })
}

impl Partition {
    /// Whether the broker has a replica outside the ISR, other than one that a reassignment is adding.
    pub fn is_out_of_sync(&self, broker: BrokerId) -> bool {
        self.replicas.contains(&broker) && !self.isr.contains(&broker) && !self.adding.contains(&broker)
    }
}
