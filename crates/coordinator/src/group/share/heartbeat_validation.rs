//! Validates ShareGroupHeartbeat requests, and builds their error responses.

use protocol::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use protocol::share_group_heartbeat_response::ShareGroupHeartbeatResponse;

use crate::group::Groups;
use crate::group::modern::{GroupType, HeartbeatError, JOIN_EPOCH, LEAVE_EPOCH, RefusedHeartbeat};

/// Runs the checks that do not depend on the group's state, in Kafka's order (`GroupCoordinatorService`).
pub(super) fn check(request: &ShareGroupHeartbeatRequest) -> Result<(), HeartbeatError> {
    let subscribes = request.subscribed_topic_names.as_ref().is_some_and(|names| !names.is_empty());
    let invalid = match request.member_epoch {
        _ if request.member_id.is_empty() => "MemberId can't be empty.",
        _ if request.group_id.is_empty() => "GroupId can't be empty.",
        _ if request.rack_id.as_deref() == Some("") => "RackId can't be empty.",
        JOIN_EPOCH if !subscribes => "SubscribedTopicNames must be set in first request.",
        epoch if epoch < LEAVE_EPOCH => "MemberEpoch is invalid.",
        _ => return Ok(()),
    };
    Err(HeartbeatError::Invalid(invalid.to_owned()))
}

pub(super) fn refused<T>(
    error: HeartbeatError,
    request: &ShareGroupHeartbeatRequest,
    groups: &Groups<T>,
) -> ShareGroupHeartbeatResponse {
    let heartbeat = RefusedHeartbeat {
        group_type: GroupType::Share,
        group_id: &request.group_id,
        member_id: &request.member_id,
        instance_id: None,
        member_epoch: request.member_epoch,
    };
    ShareGroupHeartbeatResponse {
        error_code: error.error_code().code(),
        error_message: Some(error.message(&heartbeat, groups)),
        ..Default::default()
    }
}
