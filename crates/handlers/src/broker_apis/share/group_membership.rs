//! Handles ShareGroupHeartbeat and ShareGroupDescribe (KIP-932). They require `share.version` 1.
use broker_services::required_acl_permissions::On;
use coordinator::group::{GroupRequest, GroupResponse};
use data_plane::coordinator_requests::UNAUTHORIZED_TOPICS;
use data_plane::request_context::{Call, RequestResult};
use protocol::share_group_describe_request::ShareGroupDescribeRequestView;
use protocol::share_group_describe_response::{DescribedGroup, ShareGroupDescribeResponse};
use protocol::share_group_heartbeat_request::{ShareGroupHeartbeatRequest, ShareGroupHeartbeatRequestView};
use protocol::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use protocol::{ErrorCode, View};

use super::acknowledgements::is_member_id;

pub async fn heartbeat(call: Call) -> RequestResult {
    let request = call.request::<ShareGroupHeartbeatRequestView<'_>>()?.to_message();
    if let Err(error) = check(&call, &request) {
        return call.reply(&ShareGroupHeartbeatResponse { error_code: error.code(), ..Default::default() });
    }
    let group_id = request.group_id.clone();
    let answer = call.send_to_group(&group_id, GroupRequest::ShareGroupHeartbeat(request)).await;
    call.reply(&answer.into_share_group_heartbeat())
}

fn check(call: &Call, request: &ShareGroupHeartbeatRequest) -> Result<(), ErrorCode> {
    if !call.serves_share_groups() {
        return Err(ErrorCode::UnsupportedVersion);
    }
    call.check(On::Group(&request.group_id))?;
    if !is_member_id(&request.member_id) {
        return Err(ErrorCode::InvalidRequest);
    }
    call.check_all_topics(request.subscribed_topic_names.iter().flatten().map(String::as_str))
}

pub async fn describe(call: Call) -> RequestResult {
    let request = call.request::<ShareGroupDescribeRequestView<'_>>()?;
    let refused =
        |error: ErrorCode, group_id| DescribedGroup { error_code: error.code(), group_id, ..Default::default() };
    let (is_served, described) = (call.serves_share_groups(), GroupResponse::into_share_group_describe);
    let mut list = call.list(|groups| ShareGroupDescribeResponse { groups, ..Default::default() });
    for group_id in request.group_ids {
        for mut group in
            call.describe_group(group_id, is_served, GroupRequest::ShareGroupDescribe, described, refused).await
        {
            if request.include_authorized_operations && group.error_code == 0 {
                group.authorized_operations = call.operations(On::Group(&group.group_id));
            }
            let topics = group.members.iter().flat_map(|member| &member.assignment.topic_partitions);
            if let Err(error) = call.check_all_topics(topics.map(|topic| &*topic.topic_name)) {
                let (error_message, group_id) =
                    (Some(UNAUTHORIZED_TOPICS.to_owned()), std::mem::take(&mut group.group_id));
                group = DescribedGroup { error_code: error.code(), error_message, group_id, ..Default::default() };
            }
            list.push(group).await?;
        }
    }
    call.reply_with_list(list)
}
