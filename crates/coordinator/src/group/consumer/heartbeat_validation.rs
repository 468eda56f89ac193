//! Validates ConsumerGroupHeartbeat requests, and builds their error responses.

use env::Rng;
use env::collections::ColdSort;
use protocol::Uuid;
use protocol::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use protocol::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;

use super::assignor::Assignor;
use super::member::Partitions;
use crate::group::Groups;
use crate::group::classic::random_uuid;
use crate::group::modern::{GroupType, HeartbeatError, JOIN_EPOCH, LEAVE_EPOCH, RefusedHeartbeat, STATIC_LEAVE_EPOCH};

/// From this version on, clients generate their own member ids and may subscribe by regex.
const CLIENT_MAKES_ID_VERSION: i16 = 1;

pub(super) fn refused<T>(
    error: HeartbeatError,
    request: &ConsumerGroupHeartbeatRequest,
    groups: &Groups<T>,
) -> ConsumerGroupHeartbeatResponse {
    let heartbeat = RefusedHeartbeat {
        group_type: GroupType::Consumer,
        group_id: &request.group_id,
        member_id: &request.member_id,
        instance_id: request.instance_id.as_deref(),
        member_epoch: request.member_epoch,
    };
    ConsumerGroupHeartbeatResponse {
        error_code: error.error_code().code(),
        error_message: Some(error.message(&heartbeat, groups)),
        ..Default::default()
    }
}

/// Runs the checks that do not depend on the group's state, in Kafka's order (`GroupCoordinatorService`).
pub(super) fn check(
    request: &ConsumerGroupHeartbeatRequest,
    version: i16,
    assignors: &[Assignor],
) -> Result<(), HeartbeatError> {
    let epoch = request.member_epoch;
    let names_itself = version >= CLIENT_MAKES_ID_VERSION || epoch > JOIN_EPOCH || epoch == LEAVE_EPOCH;
    let subscribes = request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some();
    let owns_nothing = request.topic_partitions.as_ref().is_some_and(Vec::is_empty);
    let invalid = match () {
        () if names_itself && request.member_id.is_empty() => "MemberId can't be empty.",
        () if request.group_id.is_empty() => "GroupId can't be empty.",
        () if request.instance_id.as_deref() == Some("") => "InstanceId can't be empty.",
        () if request.rack_id.as_deref() == Some("") => "RackId can't be empty.",
        () if epoch == JOIN_EPOCH && request.rebalance_timeout_ms == -1 => {
            "RebalanceTimeoutMs must be provided in first request."
        }
        () if epoch == JOIN_EPOCH && !owns_nothing => "TopicPartitions must be empty when (re-)joining.",
        () if epoch == JOIN_EPOCH && !subscribes => {
            "Either SubscribedTopicNames or SubscribedTopicRegex must be non-null when (re-)joining."
        }
        () if epoch == STATIC_LEAVE_EPOCH && request.instance_id.is_none() => "InstanceId can't be null.",
        () if epoch < STATIC_LEAVE_EPOCH => "MemberEpoch is invalid.",
        () => return request.server_assignor.as_deref().map_or(Ok(()), |name| check_assignor(name, assignors)),
    };
    Err(HeartbeatError::Invalid(invalid.to_owned()))
}

fn check_assignor(name: &str, assignors: &[Assignor]) -> Result<(), HeartbeatError> {
    if Assignor::by_name(name).is_some_and(|assignor| assignors.contains(&assignor)) {
        return Ok(());
    }
    // Kafka lists the assignors in hash set order, which puts `uniform` before `range`.
    let mut served: Vec<&str> = assignors.iter().map(|assignor| assignor.name()).collect();
    served.cold_sort_by(|one, other| other.cmp(one));
    let served = served.join(", ");
    let message = format!("ServerAssignor {name} is not supported. Supported assignors: {served}.");
    Err(HeartbeatError::UnsupportedAssignor(message))
}

/// Generates a member id for a client that sends none: a UUID in Kafka's base64 form, without a dash.
pub(super) fn random_member_id(rng: &dyn Rng) -> String {
    loop {
        let id = Uuid(random_uuid(rng)).to_string();
        if !id.contains('-') {
            return id;
        }
    }
}

/// The partitions that the member reports as owned, or `None` if the field is null.
pub(super) fn owned(request: &ConsumerGroupHeartbeatRequest) -> Option<Partitions> {
    let topics = request.topic_partitions.as_ref()?.iter();
    Some(topics.flat_map(|topic| topic.partitions.iter().map(|&index| (topic.topic_id, index))).collect())
}

/// Whether this is a full request, as clients send after any error. A full request gets a full response.
pub(super) fn is_full(request: &ConsumerGroupHeartbeatRequest) -> bool {
    request.rebalance_timeout_ms != -1
        && (request.subscribed_topic_names.is_some() || request.subscribed_topic_regex.is_some())
        && request.topic_partitions.is_some()
}
