//! Handles classic Heartbeat, SyncGroup and LeaveGroup requests to a consumer group. A classic member sees a new target
//! assignment as a rebalance: it rejoins on its own, and gets its partitions through SyncGroup.

use std::collections::BTreeSet;
use std::sync::Arc;

use crate::runtime::{Now, Step};
use env::collections::Collect;
use planted_bugs::planted;
use protocol::heartbeat_request::HeartbeatRequest;
use protocol::leave_group_request::MemberIdentity;
use protocol::leave_group_response::MemberResponse;
use protocol::sync_group_request::SyncGroupRequest;
use protocol::sync_group_response::SyncGroupResponse;

use super::consumer_protocol::write_assignment;
use crate::group::classic::{CONSUMER, HeartbeatError, MemberError, SyncError, contradicts, left};
use crate::group::consumer::ConsumerGroup;
use crate::group::consumer::member::Member;
use crate::group::modern::{self, MemberState};
use crate::group::{GroupResponse, Groups, Timer};

impl<T> Groups<T> {
    /// Handles a classic Heartbeat. Returns `None` if there is no consumer group with this id.
    pub fn classic_heartbeat(&mut self, request: &HeartbeatRequest, now: Now) -> Option<Result<(), HeartbeatError>> {
        let group = self.consumers.get(request.group_id.as_str())?;
        let found = group.classic_member(&request.member_id, request.group_instance_id.as_deref());
        let (member_id, member) = match found {
            Ok(found) => found,
            Err(error) => return Some(Err(HeartbeatError::Member(error))),
        };
        if member.current.epoch != request.generation_id {
            return Some(Err(HeartbeatError::IllegalGeneration));
        }
        let group_id: Arc<str> = Arc::from(request.group_id.as_str());
        let session_timeout = member.session_timeout(self.config.consumer.session_timeout);
        self.timers.set(Timer::ConsumerSession(group_id.clone(), member_id.clone()), now.at + session_timeout);
        if !group.must_rejoin(member_id, member) {
            return Some(Ok(()));
        }
        let timer = Timer::ConsumerJoin(group_id, member_id.clone());
        self.timers.set_if_absent(timer, now.at + member.rebalance_timeout());
        Some(Err(HeartbeatError::RebalanceInProgress))
    }

    /// Handles a SyncGroup to an existing consumer group.
    pub fn sync_consumer_group(&mut self, request: &SyncGroupRequest, handle: T, now: Now, step: &mut Step<Self>) {
        let answer = self
            .classic_sync(request, now)
            .unwrap_or_else(|error| SyncGroupResponse { error_code: error.error_code().code(), ..Default::default() });
        step.respond(handle, GroupResponse::SyncGroup(answer));
    }

    fn classic_sync(&mut self, request: &SyncGroupRequest, now: Now) -> Result<SyncGroupResponse, SyncError> {
        let group = &self.consumers[request.group_id.as_str()];
        let found = group.classic_member(&request.member_id, request.group_instance_id.as_deref());
        let (member_id, member) = found.map_err(SyncError::Member)?;
        if member.current.epoch != request.generation_id {
            return Err(SyncError::IllegalGeneration);
        }
        let protocol = member.classic().and_then(|classic| classic.supported_protocols.first());
        if contradicts(request.protocol_type.as_deref(), Some(CONSUMER))
            || contradicts(request.protocol_name.as_deref(), protocol.map(|protocol| protocol.name.as_str()))
        {
            return Err(SyncError::InconsistentProtocol);
        }
        let group_id: Arc<str> = Arc::from(request.group_id.as_str());
        // A member that must revoke partitions has already rejoined, and rebalances again after the revocation.
        if group.assignment_epoch > member.current.epoch && member.current.state != MemberState::Unrevoked {
            let timer = Timer::ConsumerJoin(group_id, member_id.clone());
            self.timers.set_if_absent(timer, now.at + member.rebalance_timeout());
            return Err(SyncError::RebalanceInProgress);
        }
        let subscription = protocol.map(|protocol| protocol.metadata.clone()).unwrap_or_default();
        let assignment = write_assignment(member.current.assigned.keys(), &subscription, &self.image);
        planted!(ClassicGetsTarget => let assignment = {
            write_assignment(&*group.target(member_id), &subscription, &self.image)
        });
        let session_timeout = member.session_timeout(self.config.consumer.session_timeout);
        self.timers.cancel(&Timer::ConsumerSync(group_id.clone(), member_id.clone()));
        self.timers.set(Timer::ConsumerSession(group_id, member_id.clone()), now.at + session_timeout);
        Ok(SyncGroupResponse {
            protocol_type: request.protocol_type.clone(),
            protocol_name: request.protocol_name.clone(),
            assignment,
            ..Default::default()
        })
    }

    /// Handles LeaveGroup for members of either protocol, since an administrator may remove any member. Returns `None`
    /// if there is no such consumer group.
    pub fn classic_leave(
        &mut self,
        group_id: &str,
        members: &[MemberIdentity],
        now: Now,
        step: &mut Step<Self>,
    ) -> Option<Vec<MemberResponse>> {
        let group = self.consumers.get(group_id)?;
        let found: Vec<_> = members.iter().map(|member| group.named(member)).collect();
        let leaving: BTreeSet<Arc<str>> = found.iter().flatten().cloned().collect_set();
        self.operation.reason = members.first().and_then(|member| member.reason.clone());
        self.remove_consumers(group_id, &leaving, now, step);
        Some(members.iter().zip(found).map(|(member, found)| left(member, found.map(|_| ()))).collect())
    }

    /// Removes a classic member that did not send JoinGroup or SyncGroup within the rebalance timeout.
    pub fn consumer_rebalance_timer(&mut self, group_id: &str, member_id: &Arc<str>, now: Now, step: &mut Step<Self>) {
        tracing::info!(group_id, %member_id, "removing a classic member that did not join or sync in time");
        self.remove_consumers(group_id, &BTreeSet::from([member_id.clone()]), now, step);
    }
}

impl ConsumerGroup {
    fn member_of(&self, member_id: &str, instance_id: Option<&str>) -> Result<(&Arc<str>, &Member), MemberError> {
        let found = self.members.leaving(member_id, instance_id).map_err(|error| match error {
            modern::HeartbeatError::FencedInstance(_) => MemberError::FencedInstanceId,
            _ => MemberError::UnknownMemberId,
        });
        found.map(|(id, member)| (id, &**member))
    }

    /// Finds a member that uses the classic protocol. Members that use the consumer protocol count as unknown.
    fn classic_member(&self, member_id: &str, instance_id: Option<&str>) -> Result<(&Arc<str>, &Member), MemberError> {
        let found = self.member_of(member_id, instance_id)?;
        if found.1.classic().is_some() { Ok(found) } else { Err(MemberError::UnknownMemberId) }
    }

    /// Resolves a member of a LeaveGroup request. A static member may be identified by its instance id alone.
    fn named(&self, member: &MemberIdentity) -> Result<Arc<str>, MemberError> {
        match member.group_instance_id.as_deref() {
            Some(instance_id) if member.member_id.is_empty() => {
                self.members.static_member(instance_id).cloned().ok_or(MemberError::UnknownMemberId)
            }
            instance_id => self.member_of(&member.member_id, instance_id).map(|(id, _)| id.clone()),
        }
    }

    /// Whether a classic member must rejoin: for a new assignment epoch, or to revoke or get partitions.
    fn must_rejoin(&self, member_id: &str, member: &Member) -> bool {
        let current = &member.current;
        let waits = || {
            let target = self.target(member_id);
            let mut missing = target.iter().filter(|partition| !current.assigned.contains_key(partition));
            missing.any(|partition| self.is_taken(partition, member_id))
        };
        current.epoch < self.assignment_epoch
            || match current.state {
                MemberState::Stable | MemberState::Unknown => false,
                MemberState::Unreleased => !waits(),
                MemberState::Unrevoked => true,
            }
    }
}
