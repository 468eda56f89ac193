//! Handles the classic Heartbeat request, which renews a member's session and tells it whether it must rejoin.

use protocol::ErrorCode;
use protocol::heartbeat_request::HeartbeatRequest;

use super::GroupContext;
use super::group::{ClassicState, MemberError};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum HeartbeatError {
    IllegalGeneration,
    Member(MemberError),
    RebalanceInProgress,
}

impl HeartbeatError {
    pub fn error_code(self) -> ErrorCode {
        match self {
            HeartbeatError::IllegalGeneration => ErrorCode::IllegalGeneration,
            HeartbeatError::Member(error) => error.error_code(),
            HeartbeatError::RebalanceInProgress => ErrorCode::RebalanceInProgress,
        }
    }
}

impl<T> GroupContext<'_, T> {
    pub fn heartbeat(&mut self, request: &HeartbeatRequest) -> Result<(), HeartbeatError> {
        let instance_id = request.group_instance_id.as_deref();
        self.group.check_member(&request.member_id, instance_id).map_err(HeartbeatError::Member)?;
        if request.generation_id != self.group.generation {
            return Err(HeartbeatError::IllegalGeneration);
        }
        self.extend_session(&request.member_id);
        match self.group.state {
            ClassicState::PreparingRebalance { .. } => Err(HeartbeatError::RebalanceInProgress),
            ClassicState::Empty | ClassicState::CompletingRebalance | ClassicState::Stable => Ok(()),
        }
    }
}
