//! Summaries of groups and their committed offsets, for monitoring.
use std::collections::BTreeSet;
use std::sync::Arc;

use env::collections::Collect;
use private_api::groups::GroupKind;
use private_api::links::RESERVED_PREFIX;

use super::classic::ClassicState;
use super::consumer::ConsumerGroupState;
use super::streams::StreamsGroupState;
use super::{Groups, SharePartitions};

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct GroupSummary {
    pub group_id: Arc<str>,
    pub kind: GroupKind,
    pub state: GroupState,
    pub members: usize,
    pub committed: Vec<CommittedOffset>,
    /// The topics of `committed` that a running classic or consumer group no longer subscribes to.
    pub unsubscribed_topics: BTreeSet<Box<str>>,
    /// The partitions of a share group. Their offsets are stored by the share coordinators.
    pub share_partitions: SharePartitions,
}

/// The union of Kafka's `ClassicGroupState`, `ConsumerGroupState` and `StreamsGroupState`, without Dead. The names of
/// the variants are those of the protocol.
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
    /// The groups in which a link keeps its own state have no consumers, and their lag would raise alerts.
    pub(super) fn is_listed(&self, group_id: &str) -> bool {
        !self.unrecorded.contains(group_id) && !group_id.starts_with(RESERVED_PREFIX)
    }

    /// The ids of the groups that ListGroups reports.
    fn ids(&self) -> impl Iterator<Item = &Arc<str>> {
        let classic = self.groups.keys().filter(|group_id| self.is_listed(group_id));
        let shares = self.shares.iter().map(|(group_id, _)| group_id);
        classic.chain(self.consumers.keys()).chain(shares).chain(self.streams.ids())
    }

    pub(super) fn summaries(&self) -> impl Iterator<Item = GroupSummary> {
        self.ids().filter_map(|group_id| self.summary(group_id))
    }

    pub(super) fn summary(&self, group_id: &str) -> Option<GroupSummary> {
        let (kind, state, members) = self.kind_state_and_members(group_id)?;
        let committed = self.offsets.committed(group_id, &self.image);
        let committed =
            committed.map(|(topic, partition, offset)| CommittedOffset { topic: topic.into(), partition, offset });
        let (committed, share_partitions): (Vec<_>, _) = (committed.collect(), self.share_partitions(group_id));
        let unsubscribed_topics = self.unsubscribed_topics(group_id, &committed);
        let group_id = group_id.into();
        Some(GroupSummary { group_id, kind, state, members, committed, unsubscribed_topics, share_partitions })
    }

    fn unsubscribed_topics(&self, group_id: &str, committed: &[CommittedOffset]) -> BTreeSet<Box<str>> {
        let subscribed = match (self.groups.get(group_id), self.consumers.get(group_id)) {
            (Some(group), _) => group.known_subscribed_topics(),
            (None, Some(group)) => group.subscribed_topics(),
            (None, None) => BTreeSet::new(),
        };
        // A group without a subscription is stopped, is just starting, or assigns its partitions itself.
        let is_left = |offset: &&CommittedOffset| !subscribed.is_empty() && !subscribed.contains(&*offset.topic);
        committed.iter().filter(is_left).map(|offset| offset.topic.clone()).collect_set()
    }

    pub(super) fn kind_state_and_members(&self, group_id: &str) -> Option<(GroupKind, GroupState, usize)> {
        if let Some(group) = self.groups.get(group_id) {
            let state = match group.state {
                ClassicState::CompletingRebalance => GroupState::CompletingRebalance,
                ClassicState::Empty => GroupState::Empty,
                ClassicState::PreparingRebalance { .. } => GroupState::PreparingRebalance,
                ClassicState::Stable => GroupState::Stable,
            };
            return Some((GroupKind::Classic, state, group.members.len()));
        }
        if let Some(group) = self.consumers.get(group_id) {
            let state = match group.state() {
                ConsumerGroupState::Assigning => GroupState::Assigning,
                ConsumerGroupState::Empty => GroupState::Empty,
                ConsumerGroupState::Reconciling => GroupState::Reconciling,
                ConsumerGroupState::Stable => GroupState::Stable,
            };
            return Some((GroupKind::Consumer, state, group.members.len()));
        }
        if let Some(group) = self.shares.get(group_id) {
            let state = if group.members.is_empty() { GroupState::Empty } else { GroupState::Stable };
            return Some((GroupKind::Share, state, group.members.len()));
        }
        let group = self.streams.get(group_id)?;
        let state = match group.state() {
            StreamsGroupState::Assigning => GroupState::Assigning,
            StreamsGroupState::Empty => GroupState::Empty,
            StreamsGroupState::NotReady => GroupState::NotReady,
            StreamsGroupState::Reconciling => GroupState::Reconciling,
            StreamsGroupState::Stable => GroupState::Stable,
        };
        Some((GroupKind::Streams, state, group.members.len()))
    }
}
