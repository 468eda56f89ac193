//! Handles SyncGroup for classic groups: the leader sends the assignment, and each member receives its own part.

use std::collections::BTreeMap;
use std::sync::Arc;

use bytes::Bytes;
use env::collections::Collect;
use protocol::ErrorCode;
use protocol::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use protocol::sync_group_response::SyncGroupResponse;

use super::GroupContext;
use super::group::{ClassicState, MemberError};
use crate::group::{GroupResponse, Timer};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum SyncError {
    IllegalGeneration,
    InconsistentProtocol,
    Member(MemberError),
    RebalanceInProgress,
}

impl SyncError {
    pub fn error_code(self) -> ErrorCode {
        match self {
            SyncError::IllegalGeneration => ErrorCode::IllegalGeneration,
            SyncError::InconsistentProtocol => ErrorCode::InconsistentGroupProtocol,
            SyncError::Member(error) => error.error_code(),
            SyncError::RebalanceInProgress => ErrorCode::RebalanceInProgress,
        }
    }
}

impl<T> GroupContext<'_, T> {
    pub fn sync_group(&mut self, request: SyncGroupRequest, handle: T) {
        if let Err(error) = self.check_sync(&request) {
            return self.fail_sync(handle, error.error_code());
        }
        self.has_synced(&request.member_id);
        if self.group.state == ClassicState::Stable {
            let member = &self.group.members[&*request.member_id];
            let answer = self.synced(member.assignment.clone());
            return self.step.respond(handle, answer);
        }
        let member = self.group.members.get_mut(&*request.member_id).expect("it has been checked");
        if let Some(before) = member.awaiting_sync.replace(handle) {
            self.fail_sync(before, ErrorCode::RebalanceInProgress);
        }
        if self.group.is_leader(&request.member_id) {
            self.assign(request.assignments);
        }
    }

    fn check_sync(&self, request: &SyncGroupRequest) -> Result<(), SyncError> {
        if self.group.state == ClassicState::Empty {
            return Err(SyncError::Member(MemberError::UnknownMemberId));
        }
        let instance_id = request.group_instance_id.as_deref();
        self.group.check_member(&request.member_id, instance_id).map_err(SyncError::Member)?;
        if request.generation_id != self.group.generation {
            return Err(SyncError::IllegalGeneration);
        }
        if contradicts(request.protocol_type.as_deref(), self.group.protocol_type.as_deref())
            || contradicts(request.protocol_name.as_deref(), self.group.protocol_name.as_deref())
        {
            return Err(SyncError::InconsistentProtocol);
        }
        if self.group.state.is_preparing() { Err(SyncError::RebalanceInProgress) } else { Ok(()) }
    }

    fn has_synced(&mut self, member_id: &str) {
        self.group.unsynced.remove(member_id);
        if self.group.unsynced.is_empty() {
            self.timers.cancel(&Timer::Sync(self.group.id.clone()));
        }
    }

    /// Writes the leader's assignment. Every waiting member gets its part once the record is committed.
    fn assign(&mut self, assigned: Vec<SyncGroupRequestAssignment>) {
        let assigned = assigned.into_iter().map(|part| (Arc::from(part.member_id), part.assignment));
        let assignments: BTreeMap<Arc<str>, Bytes> = assigned.collect_map();
        self.note_assignments(&assignments);
        self.step.record(self.group.to_record(&assignments));
        self.group.state_since_ms = Some(self.now.wall_ms); // The record keeps the timestamp of the previous state.
        for member_id in self.group.members.keys().cloned().collect::<Vec<_>>() {
            let member = self.group.members.get_mut(&member_id).expect("the key is from this map");
            let Some(handle) = member.awaiting_sync.take() else { continue };
            let answer = self.synced(assignments.get(&member_id).cloned().unwrap_or_default());
            self.step.respond(handle, answer);
            self.extend_session(&member_id);
        }
    }

    fn synced(&self, assignment: Bytes) -> GroupResponse {
        GroupResponse::SyncGroup(SyncGroupResponse {
            protocol_type: self.group.protocol_type.clone(),
            protocol_name: self.group.protocol_name.clone(),
            assignment,
            ..Default::default()
        })
    }
}

/// Whether the request's protocol type or name differs from the group's. Requests before version 5 have neither.
pub(crate) fn contradicts(asked: Option<&str>, known: Option<&str>) -> bool {
    asked.is_some() && known.is_some() && asked != known
}
