//! A member of a consumer group: its subscription and its current assignment.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use protocol::Uuid;
use protocol::consumer_group_current_member_assignment_value::{
    ConsumerGroupCurrentMemberAssignmentValue, TopicPartitions as CurrentTopic,
};
use protocol::consumer_group_member_metadata_value::ConsumerGroupMemberMetadataValue;

use crate::group::modern::{MemberState, ModernMember, STATIC_LEAVE_EPOCH};

/// A topic id and a partition index.
pub(crate) type Partition = (Uuid, i32);
pub(crate) type Partitions = BTreeSet<Partition>;
/// Maps each assigned partition to the member epoch in which it was assigned.
pub(crate) type AssignedPartitions = BTreeMap<Partition, i32>;

/// The value of the member state `Stable` in records.
const STABLE: i8 = 0;

/// A member's epoch, reconciliation state and current assignment.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct CurrentAssignment {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: AssignedPartitions,
    /// The partitions pending revocation. Empty unless the state is `Unrevoked`.
    pub revoking: AssignedPartitions,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct Member {
    pub metadata: ConsumerGroupMemberMetadataValue,
    pub current: CurrentAssignment,
}

impl ModernMember for Member {
    fn instance_id(&self) -> Option<&str> {
        self.metadata.instance_id.as_deref()
    }

    /// A classic member cannot leave temporarily, so its instance id can be taken over at any time.
    fn is_replaceable(&self) -> bool {
        self.current.epoch == STATIC_LEAVE_EPOCH || self.classic().is_some()
    }
}

impl Member {
    pub fn rebalance_timeout(&self) -> Duration {
        Duration::from_millis(u64::try_from(self.metadata.rebalance_timeout_ms).unwrap_or(0))
    }

    pub fn pattern(&self) -> Option<&str> {
        pattern_of(&self.metadata)
    }

    pub fn has_subscription_of(&self, other: &Member) -> bool {
        self.metadata.subscribed_topic_names == other.metadata.subscribed_topic_names
            && self.pattern() == other.pattern()
    }
}

/// The member's subscription regex. An empty regex counts as none.
pub(crate) fn pattern_of(metadata: &ConsumerGroupMemberMetadataValue) -> Option<&str> {
    metadata.subscribed_topic_regex.as_deref().filter(|pattern| !pattern.is_empty())
}

impl CurrentAssignment {
    /// Whether the partition is assigned to the member or pending revocation, so that no other member may get it.
    pub fn holds(&self, partition: &Partition) -> bool {
        self.assigned.contains_key(partition) || self.revoking.contains_key(partition)
    }

    /// Each partition that the member holds, once.
    pub fn held(&self) -> impl Iterator<Item = &Partition> {
        self.assigned.keys().chain(self.revoking.keys().filter(|partition| !self.assigned.contains_key(partition)))
    }

    pub fn from_record(value: &ConsumerGroupCurrentMemberAssignmentValue) -> CurrentAssignment {
        let epoch = value.member_epoch;
        CurrentAssignment {
            epoch,
            previous_epoch: value.previous_member_epoch,
            state: MemberState::from_number(value.state, STABLE),
            assigned: assigned_from_record(&value.assigned_partitions, epoch),
            revoking: assigned_from_record(&value.partitions_pending_revocation, epoch),
        }
    }

    pub fn to_record(&self) -> ConsumerGroupCurrentMemberAssignmentValue {
        ConsumerGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state.number(STABLE),
            assigned_partitions: assigned_to_record(&self.assigned),
            partitions_pending_revocation: assigned_to_record(&self.revoking),
            ..Default::default()
        }
    }
}

/// Decodes assigned partitions. Records from before Kafka 4.3 lack the assignment epochs, so the member epoch is used.
fn assigned_from_record(topics: &[CurrentTopic], member_epoch: i32) -> AssignedPartitions {
    let partitions = topics.iter().flat_map(|topic| {
        let epochs = topic.assignment_epochs.as_deref().unwrap_or_default();
        let epoch_of = move |at: usize| epochs.get(at).copied().unwrap_or(member_epoch.max(0));
        topic.partitions.iter().enumerate().map(move |(at, &index)| ((topic.topic_id, index), epoch_of(at)))
    });
    partitions.collect()
}

fn assigned_to_record(assigned: &AssignedPartitions) -> Vec<CurrentTopic> {
    let mut topics: Vec<CurrentTopic> = Vec::new();
    for (&(topic_id, index), &epoch) in assigned {
        if topics.last().is_none_or(|topic| topic.topic_id != topic_id) {
            topics.push(CurrentTopic { topic_id, assignment_epochs: Some(Vec::new()), ..Default::default() });
        }
        let topic = topics.last_mut().expect("one is there, or has been pushed");
        topic.partitions.push(index);
        topic.assignment_epochs.get_or_insert_default().push(epoch);
    }
    topics
}

/// Groups sorted partitions by topic, which is the layout of responses and records.
pub(crate) fn by_topic<'p>(partitions: impl IntoIterator<Item = &'p Partition>) -> Vec<(Uuid, Vec<i32>)> {
    let mut topics: Vec<(Uuid, Vec<i32>)> = Vec::new();
    for &(topic_id, index) in partitions {
        match topics.last_mut() {
            Some((last, indexes)) if *last == topic_id => indexes.push(index),
            _ => topics.push((topic_id, vec![index])),
        }
    }
    topics
}
