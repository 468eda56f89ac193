//! The groups whose offsets a cluster link copies. Such a group is held: it runs in the other cluster, and only the link
//! commits its offsets here. Its clients wait as for a coordinator, and so go on by themselves after the promotion.
use std::collections::BTreeMap;

use planted_bugs::planted;
use private_api::links::{GroupOffsets, GroupState, LinkedGroup, Phase, RESERVED_PREFIX, SourceGroup, TopicState};
use protocol::ErrorCode;
use protocol::txn_offset_commit_request::TxnOffsetCommitRequest;

use super::{GroupRequest, Groups};

impl<T> Groups<T> {
    pub(super) fn is_held(&self, group_id: &str) -> bool {
        let operations = &self.image.operations;
        operations.is_reserved_by_link(group_id)
            || operations.linked_group(group_id).is_some_and(|group| group.state.is_held())
            || self.demoted.iter().any(|selection| selection.has_group(group_id))
    }

    /// The error for a request that a link forbids.
    pub(super) fn check_link_hold(&self, request: &GroupRequest) -> Option<ErrorCode> {
        if !self.image.operations.has_links() {
            return None;
        }

        let group_id = match request {
            GroupRequest::TxnOffsetCommit { request, .. }
                if self.image.operations.is_reserved_by_link(&request.transactional_id) =>
            {
                // A late commit of the link must not move a group that it has opened. It does lower local groups.
                let opened = self.image.operations.linked_group(&request.group_id).filter(|it| !it.state.is_held());
                let is_late = opened.is_some_and(|group| !self.is_being_lowered(&group, request));
                return is_late.then_some(ErrorCode::CoordinatorNotAvailable);
            }
            GroupRequest::DeleteGroups(groups) => {
                return groups.iter().any(|group_id| self.is_held(group_id)).then_some(ErrorCode::NonEmptyGroup);
            }
            GroupRequest::OffsetDelete(request) => {
                return self.is_held(&request.group_id).then_some(ErrorCode::NonEmptyGroup);
            }
            GroupRequest::ConsumerGroupHeartbeat(request) => &request.group_id,
            GroupRequest::Heartbeat(request) => &request.group_id,
            GroupRequest::JoinGroup(request) => &request.group_id,
            GroupRequest::OffsetCommit(request) => &request.group_id,
            GroupRequest::StreamsGroupHeartbeat(request) => &request.group_id,
            GroupRequest::SyncGroup(request) => &request.group_id,
            GroupRequest::TxnOffsetCommit { request, .. } => &request.group_id,
            _ => return None,
        };
        planted!(ServeHeldGroups => return None);
        self.is_held(group_id).then_some(ErrorCode::CoordinatorNotAvailable)
    }

    /// Whether the link's commit for an opened group follows a truncation, and so has none of the source's offsets.
    fn is_being_lowered(&self, group: &LinkedGroup, request: &TxnOffsetCommitRequest) -> bool {
        let phase = self.image.operations.link(&group.link).map(|link| link.phase);
        let is_truncating = |name: &str| {
            self.image.linked_topic_by_name(name).is_some_and(|(_, it)| matches!(it.state, TopicState::Truncating(_)))
        };

        let follows_truncation =
            matches!(phase, Some(Phase::FailingOver | Phase::FailingOverToLatest | Phase::StoppingDrill))
                || request.topics.iter().all(|topic| is_truncating(&topic.name));
        group.state == GroupState::Promoted && follows_truncation
    }

    /// Whether an unknown member may have come from the source of a link. GROUP_ID_NOT_FOUND would end its consumer.
    /// The link may be deleted before the last consumer arrives.
    pub(super) fn may_have_moved_here(&self) -> bool {
        self.image.operations.has_link_state()
    }

    /// The retention of a group's offsets begins no earlier than this. A link does not rewrite those that are unchanged.
    pub(super) fn link_retention_start_ms(&self, group_id: &str) -> i64 {
        match self.image.operations.linked_group(group_id) {
            Some(group) if matches!(group.state, GroupState::Expiring | GroupState::Promoted) => group.since_ms,
            Some(_) => i64::MAX,
            None if self.image.operations.has_links() && self.is_held(group_id) => i64::MAX,
            None => self.image.operations.link_retention_start_ms().unwrap_or(i64::MIN),
        }
    }

    /// The groups that have offsets and that `is_wanted` selects, for the link of another cluster.
    pub(super) fn read_for_link(&self, is_wanted: &dyn Fn(&str) -> bool) -> BTreeMap<String, SourceGroup> {
        let mut groups = BTreeMap::new();
        for group_id in self.offsets.group_ids().filter(|id| !id.starts_with(RESERVED_PREFIX) && is_wanted(id)) {
            let (offsets, is_unstable): (GroupOffsets, bool) = self.offsets.with_metadata(group_id, &self.image);
            let has_members = self.kind_state_and_members(group_id).is_some_and(|(_, _, members)| members > 0);
            let is_active = has_members && !self.is_held(group_id);
            groups.insert(group_id.to_string(), SourceGroup { offsets, is_active, is_unstable });
        }
        groups
    }
}
