//! Indexes of partitions: by the brokers in their ISR, in their ELR and outside their ISR, and by whether they are
//! leaderless, not on their preferred leader, or being reassigned. They spare the controller a scan of all partitions,
//! like Kafka's `BrokersToIsrs` and `BrokersToElrs`.

use record::{BrokerId, TopicId};

use crate::partition_set::PartitionSets;
use crate::{Partition, Replicas};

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
    in_sync: PartitionSets<BrokerId>,
    eligible: PartitionSets<BrokerId>,
    outside_isr: PartitionSets<BrokerId>,
    leaderless: PartitionSets<()>,
    /// The partitions that are not led by their preferred replica.
    imbalanced: PartitionSets<()>,
    reassigning: PartitionSets<()>,
}

impl PartitionIndexes {
    /// Updates the indexes for a changed partition. `before` is `None` if it is new, and `after` if it was deleted.
    pub fn update(&mut self, id: PartitionId, before: Option<&Partition>, after: Option<&Partition>) {
        let of_brokers = |sets: &mut PartitionSets<BrokerId>, list: fn(&Partition) -> &Replicas, is_isr: bool| {
            let belongs =
                |it: &Partition, broker: &BrokerId| list(it).contains(broker) && (is_isr || !it.isr.contains(broker));
            for broker in before.into_iter().chain(after).flat_map(list) {
                let [was, is] = [before, after].map(|partition| partition.is_some_and(|it| belongs(it, broker)));
                sets.update(*broker, id, was, is);
            }
        };
        of_brokers(&mut self.in_sync, |partition| &partition.isr, true);
        of_brokers(&mut self.eligible, |partition| &partition.elr, false);
        of_brokers(&mut self.outside_isr, |partition| &partition.replicas, false);
        let of_cluster = |set: &mut PartitionSets<()>, belongs: fn(&Partition) -> bool| {
            set.update((), id, before.is_some_and(belongs), after.is_some_and(belongs));
        };
        of_cluster(&mut self.leaderless, |partition| partition.leader.is_none());
        of_cluster(&mut self.imbalanced, |partition| partition.leader != partition.preferred_leader());
        of_cluster(&mut self.reassigning, Partition::is_reassigning);
    }

    pub fn of_broker(&self, broker: BrokerId) -> impl Iterator<Item = (PartitionId, ReplicaMembership)> + use<'_> {
        let (mut in_sync, mut eligible) = (self.in_sync(broker).peekable(), self.eligible.of(broker).peekable());
        std::iter::from_fn(move || match eligible.next_if(|id| in_sync.peek().is_none_or(|other| id < other)) {
            Some(id) => Some((id, ReplicaMembership::Eligible)),
            None => Some((in_sync.next()?, ReplicaMembership::InSync)),
        })
    }

    pub fn in_sync(&self, broker: BrokerId) -> impl Iterator<Item = PartitionId> + use<'_> {
        self.in_sync.of(broker)
    }

    pub fn outside_isr(&self, broker: BrokerId) -> impl Iterator<Item = PartitionId> + use<'_> {
        self.outside_isr.of(broker)
    }

    pub fn leaderless(&self) -> impl Iterator<Item = PartitionId> + use<'_> {
        self.leaderless.of(())
    }

    pub fn leaderless_after(&self, last: Option<PartitionId>) -> impl Iterator<Item = PartitionId> + use<'_> {
        self.leaderless.after((), last)
    }

    pub fn imbalanced(&self) -> impl Iterator<Item = PartitionId> + use<'_> {
        self.imbalanced.of(())
    }

    pub fn reassigning(&self) -> impl Iterator<Item = PartitionId> + use<'_> {
        self.reassigning.of(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use proptest::prelude::*;

    use super::*;
    use crate::Topics;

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
            steps in proptest::collection::vec((0u8..10, 0u8..3, prop::sample::select(&[0, 64, 255, 256, i32::MAX][..]), any::<[u8; 5]>()), 1..200),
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
                    prop_assert!(topics.of_broker(broker).map(|(id, _)| id).is_sorted());
                    let outside = found(&|p| p.replicas.contains(&broker) && !p.isr.contains(&broker));
                    prop_assert!(topics.outside_isr(broker).eq(outside));
                    let led = found(&|p| p.replicas.contains(&broker) && p.leader == Some(broker));
                    prop_assert_eq!(topics.leader_count(broker), led.len());
                }
                prop_assert_eq!(topics.leaderless().collect::<BTreeSet<_>>(), found(&|p| p.leader.is_none()));
                prop_assert_eq!(
                    topics.imbalanced().collect::<BTreeSet<_>>(),
                    found(&|p| p.leader != p.preferred_leader())
                );
                prop_assert_eq!(topics.reassigning().collect::<BTreeSet<_>>(), found(&|p| p.is_reassigning()));
                for broker in (0..4).map(BrokerId) {
                    prop_assert_eq!(topics.replica_count(broker), found(&|p| p.replicas.contains(&broker)).len());
                    prop_assert_eq!(topics.out_of_sync_count(broker), found(&|p| p.is_out_of_sync(broker)).len());
                }
            }
        }
    }
}
