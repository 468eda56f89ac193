//! Summaries of groups and their committed offsets, for monitoring.
use std::sync::Arc;

use super::Groups;
use super::classic::ClassicState;
use super::consumer::ConsumerGroupState;
use super::streams::StreamsGroupState;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct GroupSummary {
    pub group_id: Arc<str>,
    pub state: GroupState,
    pub members: usize,
    pub committed: Vec<CommittedOffset>,
}

/// The union of Kafka's `ClassicGroupState`, `ConsumerGroupState` and `StreamsGroupState`, without Dead.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum GroupState {
    Assigning,
    CompletingRebalance,
    Empty,
    NotReady,
    PreparingRebalance,
    Reconciling,
    Stable,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct CommittedOffset {
    pub topic: Box<str>,
    pub partition: i32,
    pub offset: i64,
}

impl<T> Groups<T> {
    pub(super) fn summaries(&self) -> impl Iterator<Item = GroupSummary> {
        let classic = self.groups.values().map(|group| GroupSummary {
            group_id: group.id.clone(),
            state: match group.state {
                ClassicState::CompletingRebalance => GroupState::CompletingRebalance,
                ClassicState::Empty => GroupState::Empty,
                ClassicState::PreparingRebalance { .. } => GroupState::PreparingRebalance,
                ClassicState::Stable => GroupState::Stable,
            },
            members: group.members.len(),
            committed: self.committed(&group.id),
        });
        let consumers = self.consumers.iter().map(|(group_id, group)| GroupSummary {
            group_id: group_id.clone(),
            state: match group.state() {
                ConsumerGroupState::Assigning => GroupState::Assigning,
                ConsumerGroupState::Empty => GroupState::Empty,
                ConsumerGroupState::Reconciling => GroupState::Reconciling,
                ConsumerGroupState::Stable => GroupState::Stable,
            },
            members: group.members.len(),
            committed: self.committed(group_id),
        });
        let streams = self.streams.iter().map(|(group_id, group)| GroupSummary {
            group_id: group_id.clone(),
            state: match group.state() {
                StreamsGroupState::Assigning => GroupState::Assigning,
                StreamsGroupState::Empty => GroupState::Empty,
                StreamsGroupState::NotReady => GroupState::NotReady,
                StreamsGroupState::Reconciling => GroupState::Reconciling,
                StreamsGroupState::Stable => GroupState::Stable,
            },
            members: group.members.len(),
            committed: self.committed(group_id),
        });
        classic.chain(consumers).chain(self.shares.summaries()).chain(streams)
    }

    fn committed(&self, group_id: &str) -> Vec<CommittedOffset> {
        let committed = self.offsets.committed(group_id);
        committed.map(|(topic, partition, offset)| CommittedOffset { topic: topic.into(), partition, offset }).collect()
    }
}
