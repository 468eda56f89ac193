//! Removes members from a streams group when they leave, or when their session or rebalance timeout expires.

use std::sync::Arc;

use crate::runtime::{Now, Step};
use protocol::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use protocol::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;

use super::StreamsHeartbeat;
use super::member::CurrentAssignment;
use super::record_helpers::GroupDraft;
use super::tasks::AssignedTasks;
use crate::group::modern::{HeartbeatError, MemberState, STATIC_LEAVE_EPOCH};
use crate::group::{Groups, Timer};

impl<T> Groups<T> {
    pub(super) fn leave_streams_group(
        &mut self,
        request: &StreamsGroupHeartbeatRequest,
        step: &mut Step<Self>,
    ) -> Result<StreamsHeartbeat, HeartbeatError> {
        let (group, soft) =
            self.streams.group_and_soft_state(&request.group_id).ok_or(HeartbeatError::GroupNotFound)?;
        if request.shutdown_application {
            soft.shutdown_requester.get_or_insert_with(|| request.member_id.as_str().into());
        }
        let is_away = request.member_epoch == STATIC_LEAVE_EPOCH;
        let (member_id, member) = group.members.leaving(&request.member_id, request.instance_id.as_deref())?;
        if is_away {
            // The session timer keeps running, and removes a static member that does not return in time.
            let mut away = CurrentAssignment {
                epoch: STATIC_LEAVE_EPOCH,
                revoking: AssignedTasks::default(),
                ..member.current.clone()
            };
            away.assigned.active.values_mut().for_each(|epoch| *epoch = 0);
            let mut draft = GroupDraft::of(&request.group_id, Some(group));
            draft.write_current_assignment(member_id, &away);
            draft.commit(step);
        } else {
            let member_id = member_id.clone();
            self.remove_streams_member(&request.group_id, &member_id, step);
        }
        let response = StreamsGroupHeartbeatResponse {
            member_id: request.member_id.clone(),
            member_epoch: request.member_epoch,
            status: Some(Vec::new()),
            ..Default::default()
        };
        Ok(StreamsHeartbeat { response, missing_topics: Vec::new() })
    }

    pub fn streams_session_timer(&mut self, group_id: &str, member_id: &Arc<str>, step: &mut Step<Self>) {
        tracing::info!(group_id, %member_id, "removing a member whose session has expired");
        self.remove_streams_member(group_id, member_id, step);
    }

    /// Removes a member that did not revoke its tasks within the rebalance timeout.
    pub fn streams_revocation_timer(&mut self, group_id: &str, member_id: &Arc<str>, step: &mut Step<Self>) {
        let member = self.streams.get(group_id).and_then(|group| group.members.get(member_id));
        if member.is_some_and(|member| member.current.state == MemberState::Unrevoked) {
            tracing::info!(group_id, %member_id, "removing a member that did not revoke its tasks in time");
            self.remove_streams_member(group_id, member_id, step);
        }
    }

    fn remove_streams_member(&mut self, group_id: &str, member_id: &Arc<str>, step: &mut Step<Self>) {
        let Some(group) = self.streams.get(group_id).filter(|group| group.members.contains_key(member_id)) else {
            return;
        };
        self.timers.cancel(&Timer::StreamsSession(group_id.into(), member_id.clone()));
        self.timers.cancel(&Timer::StreamsRevocation(group_id.into(), member_id.clone()));
        let mut draft = GroupDraft::of(group_id, Some(group));
        draft.remove_member(member_id);
        draft.write_next_epoch(group.metadata_hash, group.validated_topology_epoch, &group.configs);
        if draft.members.is_empty() {
            draft.write_target_epoch(0); // The next member need not wait for the assignment interval.
        }
        draft.commit(step);
    }

    /// Restarts the timers of all members, after the partition is loaded or a write of the group has failed.
    pub fn restart_streams_timers(&mut self, group_id: &Arc<str>, now: Now) {
        let Some(group) = self.streams.get(group_id) else { return };
        let session_timeout = self.config.of_streams_group(&self.image, group_id).session_timeout;
        for (member_id, member) in group.members.iter() {
            self.timers.set(Timer::StreamsSession(group_id.clone(), member_id.clone()), now.at + session_timeout);
            if member.current.state == MemberState::Unrevoked {
                let timer = Timer::StreamsRevocation(group_id.clone(), member_id.clone());
                self.timers.set(timer, now.at + member.rebalance_timeout());
            }
        }
    }
}
