//! Handles the streams group APIs (KIP-1071), and creates an application's missing internal topics. They require
//! `streams.version` 1, and `streams` in `group.coordinator.rebalance.protocols`.
use std::collections::BTreeSet;
use std::time::Duration;

use broker_services::required_acl_permissions::{self, On};
use coordinator::group::{GroupRequest, GroupResponse, StreamsHeartbeat};
use data_plane::request_context::{Call, RequestResult};
use metadata::Operation;
use protocol::streams_group_describe_request::StreamsGroupDescribeRequestView;
use protocol::streams_group_describe_response::{DescribedGroup, StreamsGroupDescribeResponse};
use protocol::streams_group_heartbeat_request::{StreamsGroupHeartbeatRequest, StreamsGroupHeartbeatRequestView};
use protocol::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;
use protocol::streams_group_topology_description_update_request::StreamsGroupTopologyDescriptionUpdateRequestView;
use protocol::streams_group_topology_description_update_response::StreamsGroupTopologyDescriptionUpdateResponse;
use protocol::{ErrorCode, View};

use crate::broker_apis::{auto_topic_creation, rebootstrap};

/// The maximum number of topics whose failed creation one heartbeat response reports.
const REPORTED_FAILURES_MAX: usize = 3;
/// The status for "no topology description is stored". Kafka stores one only with a plugin.
const DESCRIPTION_NOT_STORED: i8 = 1;
const UNAUTHORIZED_TOPICS: &str = "The described group uses topics that the client is not authorized to describe.";

pub async fn heartbeat(call: Call) -> RequestResult {
    let request = call.request::<StreamsGroupHeartbeatRequestView<'_>>()?.to_message();
    if let Err((error, error_message)) = check(&call, &request) {
        let error_code = error.code();
        return call.reply(&StreamsGroupHeartbeatResponse { error_code, error_message, ..Default::default() });
    }
    let group_id = request.group_id.clone();
    let answer = call.send_to_group(&group_id, GroupRequest::StreamsGroupHeartbeat(Box::new(request))).await;
    let mut heartbeat = answer.into_streams_group_heartbeat();
    if !heartbeat.missing_topics.is_empty() {
        make_topics(&call, &mut heartbeat);
    }
    rebootstrap::reply_to_heartbeat(&call, &heartbeat.response, heartbeat.response.error_code)
}

fn check(call: &Call, request: &StreamsGroupHeartbeatRequest) -> Result<(), (ErrorCode, Option<String>)> {
    if !call.serves_streams_groups() {
        return Err((ErrorCode::UnsupportedVersion, None));
    }
    call.check(On::Group(&request.group_id)).map_err(|error| (error, None))?;
    let subtopologies = request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let mut names: BTreeSet<&str> = BTreeSet::new();
    for one in subtopologies {
        let internal = one.repartition_source_topics.iter().chain(&one.state_changelog_topics);
        let others = one.source_topics.iter().chain(&one.repartition_sink_topics);
        names.extend(internal.map(|topic| topic.name.as_str()).chain(others.map(String::as_str)));
    }
    let invalid = invalid_topics(&names).map(|message| (ErrorCode::StreamsInvalidTopology, Some(message)));
    invalid.map_or(Ok(()), Err)?;
    call.check_all_topics(names).map_err(|error| (error, None))
}

/// Returns Kafka's error message if the topology uses invalid topic names or Kafka's internal topics.
fn invalid_topics(names: &BTreeSet<&str>) -> Option<String> {
    let (prohibited, names): (Vec<&str>, Vec<&str>) = names.iter().partition(|name| metadata::is_internal(name));
    if !prohibited.is_empty() {
        let names = prohibited.join(",");
        return Some(format!("Use of Kafka internal topics {names} in a Kafka Streams topology is prohibited."));
    }
    let invalid: Vec<&str> = names.into_iter().filter(|name| metadata::check_topic_name(name).is_err()).collect();
    (!invalid.is_empty()).then(|| format!("Topic names {} are not valid topic names.", invalid.join(",")))
}

/// Starts to create the missing internal topics, and reports earlier creation failures in the heartbeat response.
fn make_topics(call: &Call, heartbeat: &mut StreamsHeartbeat) {
    let (broker, topics) = (&call.broker, std::mem::take(&mut heartbeat.missing_topics));
    if !call.may(On::Cluster) {
        let may_make = |name: &str| call.check_to(Operation::Create, On::Topic(name)).is_ok();
        let lacking: Vec<&str> = topics.iter().map(|topic| &*topic.name).filter(|name| !may_make(name)).collect();
        if !lacking.is_empty() {
            let detail = format!("; Unauthorized to CREATE on topics {}.", lacking.join(", "));
            return heartbeat.add_to_missing_topics(&detail);
        }
    }
    let told_for = Duration::from_millis(u64::try_from(heartbeat.response.heartbeat_interval_ms).unwrap_or(0)) * 2;
    auto_topic_creation::create_for_streams(broker, &topics, call.client_id(), call.peer.requester(), told_for);
    let names = topics.iter().map(|topic| topic.name.as_str());
    let refusals = broker.auto_creation.refusals(names, broker.env.clock.now());
    if refusals.is_empty() {
        return;
    }
    let told = refusals.iter().take(REPORTED_FAILURES_MAX).map(|(name, why)| format!("{name} ({why})"));
    let mut detail = format!("; Creation failed: {}", told.collect::<Vec<_>>().join(", "));
    if refusals.len() > REPORTED_FAILURES_MAX {
        detail += &format!(" and {} more", refusals.len() - REPORTED_FAILURES_MAX);
    }
    heartbeat.add_to_missing_topics(&(detail + "."));
}

pub async fn describe(call: Call) -> RequestResult {
    let request = call.request::<StreamsGroupDescribeRequestView<'_>>()?;
    let refused =
        |error: ErrorCode, group_id| DescribedGroup { error_code: error.code(), group_id, ..Default::default() };
    let (is_served, described) = (call.serves_streams_groups(), GroupResponse::into_streams_group_describe);
    let mut list = call.list(|groups| StreamsGroupDescribeResponse { groups, ..Default::default() });
    for group_id in request.group_ids {
        for mut group in
            call.describe_group(group_id, is_served, GroupRequest::StreamsGroupDescribe, described, refused).await
        {
            if request.include_authorized_operations && group.error_code == 0 {
                group.authorized_operations = call.operations(On::Group(&group.group_id));
            }
            if request.include_topology_description && group.error_code == 0 {
                group.topology_description_status = DESCRIPTION_NOT_STORED;
            }
            let subtopologies = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
            let topics = subtopologies.flat_map(|one| {
                let internal = one.repartition_source_topics.iter().chain(&one.state_changelog_topics);
                let others = one.source_topics.iter().chain(&one.repartition_sink_topics);
                internal.map(|topic| topic.name.as_str()).chain(others.map(String::as_str))
            });
            if let Err(error) = call.check_all_topics(topics) {
                let error_message = Some(UNAUTHORIZED_TOPICS.to_owned());
                let group_id = std::mem::take(&mut group.group_id);
                group = DescribedGroup { error_code: error.code(), error_message, group_id, ..Default::default() };
            }
            list.push(group).await?;
        }
    }
    call.reply_with_list(list)
}

/// Rejects a topology description, as Kafka does when no plugin is configured to store it.
pub async fn update_description(call: Call) -> RequestResult {
    let request = call.request::<StreamsGroupTopologyDescriptionUpdateRequestView<'_>>()?;
    if let (true, Err(error)) = (call.serves_streams_groups(), call.check(On::Group(request.group_id))) {
        let (error_code, error_message) = (error.code(), Some(required_acl_permissions::message(error).to_owned()));
        let refused = StreamsGroupTopologyDescriptionUpdateResponse { error_code, error_message, ..Default::default() };
        return call.reply(&refused);
    }
    let error_message = "The broker has no streams group topology description plugin configured.".to_owned();
    call.reply(&StreamsGroupTopologyDescriptionUpdateResponse {
        error_code: ErrorCode::UnsupportedVersion.code(),
        error_message: Some(error_message),
        ..Default::default()
    })
}
