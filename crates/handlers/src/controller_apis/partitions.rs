//! Handles ElectLeaders, AlterPartition and the partition reassignment APIs on a controller.
use protocol::alter_partition_reassignments_request::AlterPartitionReassignmentsRequest;
use protocol::alter_partition_reassignments_response::AlterPartitionReassignmentsResponse;
use protocol::alter_partition_request::{AlterPartitionRequest, BrokerState};
use protocol::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use protocol::list_partition_reassignments_response::ListPartitionReassignmentsResponse;

use super::admin_requests::{self, Outcome};
use super::request_context::{ControllerCall, ControllerResult};

/// The first ElectLeaders version that has a top-level error code.
const ELECTION_ERROR_SINCE: i16 = 1;
/// The first AlterPartition version in which the new ISR includes broker epochs.
const EPOCHS_SINCE: i16 = 3;

pub async fn elect_leaders(call: ControllerCall) -> ControllerResult {
    let request = call.message()?;
    let mut response = call.controller().elect_leaders(request).await;
    if call.version < ELECTION_ERROR_SINCE {
        response.error_code = 0;
    }
    call.reply(&response)
}

pub async fn reassign(call: ControllerCall) -> ControllerResult {
    let request: AlterPartitionReassignmentsRequest = call.message()?;
    if let Some(json) = admin_requests::find(&request.unknown_tagged_fields) {
        let response = |Outcome { error_code, error_message, fields }| AlterPartitionReassignmentsResponse {
            error_code,
            error_message,
            unknown_tagged_fields: fields,
            ..Default::default()
        };
        let has_topics = !request.topics.is_empty();
        return admin_requests::handle(&call, json, has_topics, response).await;
    }
    call.reply(&call.controller().reassign_partitions(request).await)
}

pub async fn list_reassignments(call: ControllerCall) -> ControllerResult {
    let request: ListPartitionReassignmentsRequest = call.message()?;
    if let Some(json) = admin_requests::find(&request.unknown_tagged_fields) {
        let response = |Outcome { error_code, error_message, fields }| ListPartitionReassignmentsResponse {
            error_code,
            error_message,
            unknown_tagged_fields: fields,
            ..Default::default()
        };
        let has_topics = request.topics.as_ref().is_some_and(|topics| !topics.is_empty());
        return admin_requests::handle(&call, json, has_topics, response).await;
    }
    call.reply(&call.controller().list_partition_reassignments(request).await)
}

pub async fn alter(call: ControllerCall) -> ControllerResult {
    let mut request: AlterPartitionRequest = call.message()?;
    if call.version < EPOCHS_SINCE {
        for partition in request.topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
            let isr = std::mem::take(&mut partition.new_isr);
            let member = |broker_id| BrokerState { broker_id, ..Default::default() };
            partition.new_isr_with_epochs = isr.into_iter().map(member).collect();
        }
    }
    call.reply(&call.controller().alter_partition(request).await)
}
