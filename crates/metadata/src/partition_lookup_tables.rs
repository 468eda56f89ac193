//! Indexes of partitions: by the brokers in their ISR or ELR, and by whether they are leaderless, not on their
//! preferred leader, or being reassigned. They spare the controller a scan of all partitions, like Kafka's
//! `BrokersToIsrs` and `BrokersToElrs`.

use record::{BrokerId, TopicId};

use crate::Partition;
use crate::copy_on_write_map::PersistentMap;

/// A topic id and a partition index.
pub type PartitionId = (TopicId, i32);

/// Whether a broker is in a partition's ISR or in its ELR.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ReplicaMembership {
    InSync,
    Eligible,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct PartitionIndexes {
    of_brokers: PersistentMap<(BrokerId, TopicId, i32), ReplicaMembership>,
    leaderless: PersistentMap<PartitionId, ()>,
    /// The partitions that are not led by their preferred replica.
    imbalanced: PersistentMap<PartitionId, ()>,
    reassigning: PersistentMap<PartitionId, ()>,
}

impl PartitionIndexes {
    /// Updates the indexes for a changed partition. `before` is `None` if it is new, and `after` if it was deleted.
    pub fn update(&mut self, id: PartitionId, before: Option<&Partition>, after: Option<&Partition>) {
        let of =
            |partition: Option<&Partition>, broker: BrokerId| partition.and_then(|known| membership(known, broker));
        let members = |partition: &Partition| -> Vec<BrokerId> {
            partition.isr.iter().chain(&partition.elr).copied().collect() // Both lists are short, so this is cheap.
        };
        for broker in before.map(members).into_iter().chain(after.map(members)).flatten() {
            match (of(before, broker), of(after, broker)) {
                (before, after) if before == after => {}
                (_, None) => drop(self.of_brokers.remove(&(broker, id.0, id.1))),
                (_, Some(membership)) => drop(self.of_brokers.insert((broker, id.0, id.1), membership)),
            }
        }
        let mut note =
            |set: fn(&mut Self) -> &mut PersistentMap<PartitionId, ()>, belongs: fn(&Partition) -> bool| match (
                before.is_some_and(belongs),
                after.is_some_and(belongs),
            ) {
                (false, true) => drop(set(self).insert(id, ())),
                (true, false) => drop(set(self).remove(&id)),
                _ => {}
            };
        note(|sets| &mut sets.leaderless, |partition| partition.leader.is_none());
        note(|sets| &mut sets.imbalanced, |partition| partition.leader != partition.preferred_leader());
        note(|sets| &mut sets.reassigning, Partition::is_reassigning);
    }

    pub fn of_broker(&self, broker: BrokerId) -> impl Iterator<Item = (PartitionId, ReplicaMembership)> + use<'_> {
        let from = (broker, TopicId([0; 16]), i32::MIN);
        let all = self.of_brokers.range_from(&from).take_while(move |((of, ..), _)| *of == broker);
        all.map(|((_, topic, index), membership)| ((*topic, *index), *membership))
    }

    pub fn leaderless(&self) -> impl Iterator<Item = PartitionId> + use<'_> {
        self.leaderless.iter().map(|(id, ())| *id)
    }

    pub fn imbalanced(&self) -> impl Iterator<Item = PartitionId> + use<'_> {
        self.imbalanced.iter().map(|(id, ())| *id)
    }

    pub fn reassigning(&self) -> impl Iterator<Item = PartitionId> + use<'_> {
        self.reassigning.iter().map(|(id, ())| *id)
    }
}

fn membership(partition: &Partition, broker: BrokerId) -> Option<ReplicaMembership> {
    match partition {
        partition if partition.isr.contains(&broker) => Some(ReplicaMembership::InSync),
        partition if partition.elr.contains(&broker) => Some(ReplicaMembership::Eligible),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::{Replicas, Topics};

    fn partition(numbers: [u8; 5]) -> Partition {
        let brokers = |bits: u8| -> Replicas { (0..4).filter(|bit| bits >> bit & 1 == 1).map(BrokerId).collect() };
        Partition {
            replicas: brokers(numbers[0] | 1),
            isr: brokers(numbers[1]),
            elr: brokers(numbers[2] & !numbers[1]),
            adding: brokers(numbers[3] & 1),
            leader: (numbers[4] < 4).then_some(BrokerId(numbers[4].into())),
            ..Partition::default()
        }
    }

    proptest! {
        #![proptest_config(ProptestConfig::with_cases(64))]

        #[test]
        fn the_indexes_agree_with_a_scan_of_all_partitions(
            steps in proptest::collection::vec((0u8..10, 0u8..3, 0i32..3, any::<[u8; 5]>()), 1..200),
        ) {
            let mut topics = Topics::default();
            for (action, topic, index, numbers) in steps {
                let id = TopicId([topic; 16]);
                match action {
                    0 => drop(topics.remove(id)),
                    1 => topics.insert(id, format!("topic-{topic}").into()),
                    _ => drop(topics.set_partition(id, index, partition(numbers.map(|number| number % 16)))),
                }
                let all = || topics.iter().flat_map(|topic| topic.partitions.iter().map(|(i, p)| ((topic.id, i), &**p)));
                let found = |belongs: &dyn Fn(&Partition) -> bool| -> BTreeSet<PartitionId> {
                    all().filter(|(_, partition)| belongs(partition)).map(|(id, _)| id).collect()
                };
                for broker in (0..4).map(BrokerId) {
                    let of = |wanted| {
                        let all = topics.of_broker(broker).filter(|(_, membership)| *membership == wanted);
                        all.map(|(id, _)| id).collect::<BTreeSet<_>>()
                    };
                    prop_assert_eq!(of(ReplicaMembership::InSync), found(&|p| p.isr.contains(&broker)));
                    prop_assert_eq!(of(ReplicaMembership::Eligible), found(&|p| p.elr.contains(&broker)));
                }
                prop_assert_eq!(topics.leaderless().collect::<BTreeSet<_>>(), found(&|p| p.leader.is_none()));
                prop_assert_eq!(
                    topics.imbalanced().collect::<BTreeSet<_>>(),
                    found(&|p| p.leader != p.preferred_leader())
                );
                prop_assert_eq!(topics.reassigning().collect::<BTreeSet<_>>(), found(&|p| p.is_reassigning()));
            }
        }
    }
}
