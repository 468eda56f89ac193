//! Handles JoinGroup, SyncGroup, Heartbeat and LeaveGroup of the classic group protocol.
use coordinator::group::GroupRequest;
use data_plane::request_context::{Call, RequestResult};
use protocol::heartbeat_request::HeartbeatRequestView;
use protocol::join_group_request::JoinGroupRequestView;
use protocol::leave_group_request::{LeaveGroupRequestView, MemberIdentity};
use protocol::sync_group_request::SyncGroupRequestView;
use protocol::{ErrorCode, View};

/// The first SyncGroup version that must include the protocol type and name.
const NAMES_PROTOCOL_SINCE: i16 = 5;

pub async fn join(call: Call) -> RequestResult {
    let request = call.request::<JoinGroupRequestView<'_>>()?.to_message();
    let group_id = request.group_id.clone();
    let answer = call.authorize_and_send(&group_id, GroupRequest::JoinGroup(request)).await;
    call.reply(&answer.into_join_group(call.version))
}

pub async fn sync(call: Call) -> RequestResult {
    let request = call.request::<SyncGroupRequestView<'_>>()?.to_message();
    let group_id = request.group_id.clone();
    let is_complete = request.protocol_type.is_some() && request.protocol_name.is_some();
    let answer = match call.version >= NAMES_PROTOCOL_SINCE && !is_complete {
        true => GroupRequest::SyncGroup(request).refused(ErrorCode::InconsistentGroupProtocol),
        false => call.authorize_and_send(&group_id, GroupRequest::SyncGroup(request)).await,
    };
    call.reply(&answer.into_sync_group())
}

pub async fn heartbeat(call: Call) -> RequestResult {
    let request = call.request::<HeartbeatRequestView<'_>>()?.to_message();
    let group_id = request.group_id.clone();
    let answer = call.authorize_and_send(&group_id, GroupRequest::Heartbeat(request)).await;
    call.reply(&answer.into_heartbeat())
}

pub async fn leave(call: Call) -> RequestResult {
    let mut request = call.request::<LeaveGroupRequestView<'_>>()?.to_message();
    if call.version < 3 {
        let member_id = std::mem::take(&mut request.member_id);
        request.members = vec![MemberIdentity { member_id, ..Default::default() }];
    }
    let group_id = request.group_id.clone();
    let answer = call.authorize_and_send(&group_id, GroupRequest::LeaveGroup(request)).await;
    call.reply(&answer.into_leave_group(call.version))
}
