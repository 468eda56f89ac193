//! Handles ConsumerGroupHeartbeat and ConsumerGroupDescribe (KIP-848). They require `group.version` 1, and `consumer`
//! in `group.coordinator.rebalance.protocols`.
use broker_services::required_acl_permissions::On;
use coordinator::group::{GroupRequest, GroupResponse};
use data_plane::coordinator_requests::UNAUTHORIZED_TOPICS;
use data_plane::request_context::{Call, RequestResult};
use protocol::consumer_group_describe_request::ConsumerGroupDescribeRequestView;
use protocol::consumer_group_describe_response::{ConsumerGroupDescribeResponse, DescribedGroup};
use protocol::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequestView;
use protocol::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use protocol::{ErrorCode, View};

use crate::broker_apis::rebootstrap;

pub async fn heartbeat(call: Call) -> RequestResult {
    let request = call.request::<ConsumerGroupHeartbeatRequestView<'_>>()?.to_message();
    if !call.serves_consumer_groups() {
        let error_code = ErrorCode::UnsupportedVersion.code();
        return call.reply(&ConsumerGroupHeartbeatResponse { error_code, ..Default::default() });
    }
    let topics = request.subscribed_topic_names.iter().flatten();
    if let Err(error) = call.check_member(&request.group_id, topics.map(String::as_str)) {
        return call.reply(&ConsumerGroupHeartbeatResponse { error_code: error.code(), ..Default::default() });
    }
    let group_id = request.group_id.clone();
    let answer = call.send_to_group(&group_id, GroupRequest::ConsumerGroupHeartbeat(request)).await;
    let response = answer.into_consumer_group_heartbeat();
    rebootstrap::reply_to_heartbeat(&call, &response, response.error_code)
}

pub async fn describe(call: Call) -> RequestResult {
    let request = call.request::<ConsumerGroupDescribeRequestView<'_>>()?;
    let refused =
        |error: ErrorCode, group_id| DescribedGroup { error_code: error.code(), group_id, ..Default::default() };
    let (is_served, described) = (call.serves_consumer_groups(), GroupResponse::into_consumer_group_describe);
    let mut list = call.list(|groups| ConsumerGroupDescribeResponse { groups, ..Default::default() });
    for group_id in request.group_ids {
        for mut group in
            call.describe_group(group_id, is_served, GroupRequest::ConsumerGroupDescribe, described, refused).await
        {
            if request.include_authorized_operations && group.error_code == 0 {
                group.authorized_operations = call.operations(On::Group(&group.group_id));
            }
            let assignments = group.members.iter().flat_map(|member| [&member.assignment, &member.target_assignment]);
            let topics = assignments.flat_map(|assignment| &assignment.topic_partitions);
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
