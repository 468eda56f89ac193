//! Topics and their partitions, by name and by id.

use std::collections::BTreeSet;
use std::sync::Arc;

use record::{BrokerId, TopicId};

use crate::Partition;
use crate::copy_on_write_map::PersistentMap;
use crate::partition_lookup_tables::{PartitionId, PartitionIndexes, ReplicaMembership};
use crate::replica_counts::ReplicaCounts;

pub const GROUP_METADATA_TOPIC: &str = "__consumer_offsets";
pub const TRANSACTION_STATE_TOPIC: &str = "__transaction_state";
pub const SHARE_GROUP_STATE_TOPIC: &str = "__share_group_state";

/// Whether this is one of Kafka's internal topics, which clients may not write to (`Topic.isInternal`).
pub fn is_internal(topic: &str) -> bool {
    [GROUP_METADATA_TOPIC, TRANSACTION_STATE_TOPIC, SHARE_GROUP_STATE_TOPIC].contains(&topic)
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Topic {
    pub id: TopicId,
    pub name: Arc<str>,
    pub partitions: Partitions,
}

impl Topic {
    pub fn is_internal(&self) -> bool {
        is_internal(&self.name)
    }
}

/// The partitions of a topic. They are numbered from 0 without a gap once the topic's creation has been applied whole.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Partitions(PersistentMap<i32, Arc<Partition>>);

impl Eq for Partitions {}

impl Partitions {
    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn find(&self, index: i32) -> Option<&Arc<Partition>> {
        self.0.get(&index)
    }

    pub fn iter(&self) -> impl Iterator<Item = (i32, &Arc<Partition>)> + use<'_> {
        self.0.iter().map(|(index, partition)| (*index, partition))
    }

    /// Iterates over the partitions in order, starting at `index`.
    pub fn iter_from(&self, index: i32) -> impl Iterator<Item = (i32, &Arc<Partition>)> + use<'_> {
        self.0.range_from(&index).map(|(index, partition)| (*index, partition))
    }
}

#[derive(Clone, Debug, Default)]
pub struct Topics {
    // Only `by_id` holds the topics, so that a partition change does not copy the index by name.
    by_id: PersistentMap<TopicId, Arc<Topic>>,
    ids: PersistentMap<Arc<str>, TopicId>,
    /// The topic names that contain `.` or `_`, grouped by their form in metric names, to detect collisions.
    colliding: PersistentMap<Arc<str>, BTreeSet<Arc<str>>>,
    partitions: usize,
    sets: PartitionIndexes,
    counts: ReplicaCounts,
}

impl Topics {
    pub fn by_name(&self, name: &str) -> Option<&Arc<Topic>> {
        self.by_id.get(self.ids.get(name)?)
    }

    pub fn by_id(&self, id: TopicId) -> Option<&Arc<Topic>> {
        self.by_id.get(&id)
    }

    /// All topics, ordered by name.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Topic>> + use<'_> {
        self.ids.iter().filter_map(|(_, id)| self.by_id.get(id))
    }

    /// Iterates over the topics in name order, starting at `name`.
    pub fn iter_from(&self, name: &str) -> impl Iterator<Item = &Arc<Topic>> + use<'_> {
        self.ids.range_from(name).filter_map(|(_, id)| self.by_id.get(id))
    }

    pub fn len(&self) -> usize {
        self.ids.len()
    }

    pub fn is_empty(&self) -> bool {
        self.ids.is_empty()
    }

    pub fn partitions_count(&self) -> usize {
        self.partitions
    }

    /// How many replicas are assigned to this broker, including those that a reassignment adds or removes.
    pub fn replica_count(&self, broker: BrokerId) -> usize {
        self.counts.of(broker).replicas
    }

    /// For how many partitions [`Partition::is_out_of_sync`] holds.
    pub fn out_of_sync_count(&self, broker: BrokerId) -> usize {
        self.counts.of(broker).out_of_sync
    }

    /// The partitions whose ISR or ELR contains this broker, ordered by topic id and partition index.
    pub fn of_broker(&self, broker: BrokerId) -> impl Iterator<Item = (PartitionId, ReplicaMembership)> + use<'_> {
        self.sets.of_broker(broker)
    }

    /// The partitions whose ISR lacks this broker's replica, including those that a reassignment is adding it to.
    pub fn outside_isr(&self, broker: BrokerId) -> impl Iterator<Item = PartitionId> + use<'_> {
        self.sets.outside_isr(broker)
    }

    /// The partitions that have a replica on this broker, in no particular order.
    pub fn hosted_by(&self, broker: BrokerId) -> impl Iterator<Item = PartitionId> + use<'_> {
        self.sets.in_sync(broker).chain(self.outside_isr(broker))
    }

    pub fn leader_count(&self, broker: BrokerId) -> usize {
        self.counts.of(broker).leaders
    }

    /// The brokers that have any replica, ordered by id. They need not be registered.
    pub fn hosting_brokers(&self) -> impl Iterator<Item = BrokerId> + use<'_> {
        self.counts.brokers()
    }

    /// All partitions, ordered by topic id and partition index.
    pub(crate) fn partitions(&self) -> impl Iterator<Item = (PartitionId, &Arc<Partition>)> {
        self.by_id.values().flat_map(|topic| topic.partitions.iter().map(|(index, one)| ((topic.id, index), one)))
    }

    /// The partitions without a leader, ordered by topic id and partition index.
    pub fn leaderless(&self) -> impl Iterator<Item = PartitionId> + use<'_> {
        self.sets.leaderless()
    }

    /// Continues [`Self::leaderless`] after this partition, without a pass over the earlier ones.
    pub fn leaderless_after(&self, last: Option<PartitionId>) -> impl Iterator<Item = PartitionId> + use<'_> {
        self.sets.leaderless_after(last)
    }

    /// The partitions that are not led by their preferred replica, including leaderless ones.
    pub fn imbalanced(&self) -> impl Iterator<Item = PartitionId> + use<'_> {
        self.sets.imbalanced()
    }

    /// The partitions that are being reassigned, ordered by topic id and partition index.
    pub fn reassigning(&self) -> impl Iterator<Item = PartitionId> + use<'_> {
        self.sets.reassigning()
    }

    pub fn partition(&self, (topic, index): PartitionId) -> Option<&Arc<Partition>> {
        self.by_id(topic)?.partitions.find(index)
    }

    /// A topic whose metrics would have the same names as those of a topic called `name` (Kafka's
    /// `Topic.hasCollision`).
    pub fn colliding_with(&self, name: &str) -> Option<&Arc<str>> {
        self.colliding.get(&*unified(name)?)?.first()
    }

    pub fn insert(&mut self, id: TopicId, name: Arc<str>) {
        // No controller creates a topic that exists. If a record does so all the same, it replaces the topic whole.
        for known in [Some(id), self.ids.get(&*name).copied()].into_iter().flatten() {
            self.remove(known);
        }
        self.ids.insert(name.clone(), id);
        if let Some(unified) = unified(&name) {
            let mut names = self.colliding.get(&*unified).cloned().unwrap_or_default();
            names.insert(name.clone());
            self.colliding.insert(unified, names);
        }
        self.by_id.insert(id, Arc::new(Topic { id, name, partitions: Partitions::default() }));
    }

    pub fn remove(&mut self, id: TopicId) -> Option<Arc<Topic>> {
        let topic = self.by_id.remove(&id)?;
        self.ids.remove(&*topic.name);
        self.partitions -= topic.partitions.len();
        topic.partitions.iter().for_each(|(index, partition)| self.sets.update((id, index), Some(partition), None));
        topic.partitions.iter().for_each(|(_, partition)| self.counts.update(Some(partition), None));
        if let Some(unified) = unified(&topic.name)
            && let Some(names) = self.colliding.get_mut(&*unified)
        {
            names.remove(&topic.name);
            if names.is_empty() {
                self.colliding.remove(&*unified);
            }
        }
        Some(topic)
    }

    /// Returns false if there is no such topic.
    pub fn set_partition(&mut self, id: TopicId, index: i32, partition: Partition) -> bool {
        let Some(topic) = self.by_id.get_mut_for_write(&id) else { return false };
        let partition = Arc::new(partition);
        let before = Arc::make_mut(topic).partitions.0.insert(index, partition.clone());
        self.counts.update(before.as_deref(), Some(&partition));
        self.partitions += usize::from(before.is_none());
        self.sets.update((id, index), before.as_deref(), Some(&partition));
        true
    }
}

/// The topic name as it appears in metric names, with `.` replaced by `_`. `None` if it has neither character, and so
/// cannot collide.
fn unified(name: &str) -> Option<Arc<str>> {
    name.contains(['.', '_']).then(|| name.replace('.', "_").into())
}
