//! The persistent state of one consumer group, as replayed from its records.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use env::collections::Collect;
use metadata::PersistentMap;

use super::member::{CurrentAssignment, Member, Partition, Partitions};
use super::member_counts::MemberCounts;
use super::record::ConsumerChange;
use crate::group::modern::{MemberState, Members};

/// A consumer group. Cloning must be cheap, because every heartbeat that changes the group clones it.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct ConsumerGroup {
    /// The group epoch. It is bumped by every change that may affect the assignment.
    pub epoch: i32,
    /// The metadata hash of the subscribed topics at `epoch`, or 0 if none of them exists.
    pub metadata_hash: u64,
    /// Whether the log has a record of Kafka 4.0 with the subscribed topics. If that outlived the group's other records,
    /// Kafka would load it as a consumer group.
    pub(super) has_partition_metadata: bool,
    pub members: Members<Member>,
    pub(super) counts: MemberCounts,
    /// The group epoch that the target assignment was computed for: `assignment_epoch <= epoch`.
    pub assignment_epoch: i32,
    /// When the target assignment was computed, or 0 if the next one need not wait for the assignment interval.
    pub assignment_ms: i64,
    targets: PersistentMap<Arc<str>, Arc<Partitions>>,
    pub patterns: BTreeMap<Box<str>, Arc<ResolvedPattern>>,
}

/// The topics that matched a subscription regex when it was last resolved.
#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ResolvedPattern {
    pub topics: BTreeSet<Box<str>>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum ConsumerGroupState {
    Assigning,
    Empty,
    Reconciling,
    Stable,
}

impl ConsumerGroupState {
    pub fn name(self) -> &'static str {
        match self {
            ConsumerGroupState::Assigning => "Assigning",
            ConsumerGroupState::Empty => "Empty",
            ConsumerGroupState::Reconciling => "Reconciling",
            ConsumerGroupState::Stable => "Stable",
        }
    }
}

impl Default for ConsumerGroup {
    fn default() -> Self {
        ConsumerGroup {
            epoch: 1, // The first member therefore gets epoch 2 (KAFKA-20268).
            metadata_hash: 0,
            has_partition_metadata: false,
            members: Members::default(),
            counts: MemberCounts::default(),
            assignment_epoch: 0,
            assignment_ms: 0,
            targets: PersistentMap::default(),
            patterns: BTreeMap::new(),
        }
    }
}

impl ConsumerGroup {
    pub fn state(&self) -> ConsumerGroupState {
        let is_there = |current: &CurrentAssignment| {
            current.state == MemberState::Stable && current.epoch == self.assignment_epoch
        };
        match () {
            () if self.members.is_empty() => ConsumerGroupState::Empty,
            () if self.epoch > self.assignment_epoch => ConsumerGroupState::Assigning,
            () if self.members.values().all(|member| is_there(&member.current)) => ConsumerGroupState::Stable,
            () => ConsumerGroupState::Reconciling,
        }
    }

    /// The target assignment of a member. It is empty until one is computed.
    pub fn target(&self, member_id: &str) -> Arc<Partitions> {
        self.targets.get(member_id).cloned().unwrap_or_default()
    }

    /// Whether a member other than `but_for` owns the partition or has not yet acknowledged its revocation.
    pub fn is_taken(&self, partition: &Partition, but_for: &str) -> bool {
        let holds_it = self.members.get(but_for).is_some_and(|member| member.current.holds(partition));
        self.counts.holders.of(partition) > usize::from(holds_it)
    }

    /// The names of the topics that a member subscribes to, even if they do not exist.
    pub fn topics_of<'g>(&'g self, member: &'g Member) -> BTreeSet<&'g str> {
        let resolved = member.pattern().and_then(|pattern| self.patterns.get(pattern));
        let matching = resolved.into_iter().flat_map(|resolved| resolved.topics.iter().map(|name| &**name));
        member.metadata.subscribed_topic_names.iter().map(String::as_str).chain(matching).collect_set()
    }

    pub fn subscribed_topics(&self) -> BTreeSet<&str> {
        let resolved = self.counts.patterns.keys().filter_map(|pattern| self.patterns.get(&**pattern));
        let matching = resolved.flat_map(|resolved| resolved.topics.iter().map(|name| &**name));
        self.counts.topics.keys().map(|name| &**name).chain(matching).collect_set()
    }

    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        let mut resolved = self.counts.patterns.keys().filter_map(|pattern| self.patterns.get(&**pattern));
        self.counts.topics.of(topic) > 0 || resolved.any(|resolved| resolved.topics.contains(topic))
    }

    /// Applies a record. A compacted log may begin with any record, and may have tombstones for records that are gone.
    pub fn apply(&mut self, change: &ConsumerChange) {
        match change {
            ConsumerChange::Group(Some(value)) => {
                (self.epoch, self.metadata_hash) = (value.epoch, value.metadata_hash.cast_unsigned());
            }
            ConsumerChange::Group(None) => *self = ConsumerGroup::default(),
            ConsumerChange::Member { member_id, value: Some(value) } => {
                self.members.change(member_id, |member| {
                    self.counts.count_subscription(&member.metadata, -1);
                    self.counts.count_subscription(value, 1);
                    member.metadata = value.clone();
                });
            }
            ConsumerChange::Member { member_id, value: None } => {
                if let Some(member) = self.members.get(member_id.as_str()) {
                    self.counts.count_subscription(&member.metadata, -1);
                    self.counts.count_assignment(&member.current, &CurrentAssignment::default());
                }
                self.members.remove(member_id);
            }
            ConsumerChange::PartitionMetadata(value) => self.has_partition_metadata = value.is_some(),
            ConsumerChange::Pattern { pattern, value: Some(value) } => {
                let topics = value.topics.iter().map(|topic| topic.as_str().into()).collect();
                let resolved = ResolvedPattern { topics };
                self.patterns.insert(pattern.as_str().into(), Arc::new(resolved));
            }
            ConsumerChange::Pattern { pattern, value: None } => _ = self.patterns.remove(pattern.as_str()),
            ConsumerChange::Progress { member_id, value: Some(value) } => {
                self.set_current(member_id, CurrentAssignment::from_record(value));
            }
            ConsumerChange::Progress { member_id, value: None } => {
                if self.members.contains_key(member_id.as_str()) {
                    self.set_current(member_id, CurrentAssignment::default());
                }
            }
            ConsumerChange::Target { member_id, value: Some(value) } => {
                let topics = value.topic_partitions.iter();
                let partitions = topics.flat_map(|topic| topic.partitions.iter().map(|&index| (topic.topic_id, index)));
                let (id, target) = (self.members.id_of(member_id), Arc::new(partitions.collect()));
                self.targets.insert(id, target);
            }
            ConsumerChange::Target { member_id, value: None } => {
                self.targets.remove(member_id.as_str());
            }
            ConsumerChange::TargetEpoch(Some(value)) => {
                (self.assignment_epoch, self.assignment_ms) = (value.assignment_epoch, value.assignment_timestamp);
            }
            ConsumerChange::TargetEpoch(None) => (self.assignment_epoch, self.assignment_ms) = (0, 0),
        }
    }

    fn set_current(&mut self, member_id: &str, current: CurrentAssignment) {
        self.members.change(member_id, |member| {
            self.counts.count_assignment(&member.current, &current);
            member.current = current;
        });
    }
}
