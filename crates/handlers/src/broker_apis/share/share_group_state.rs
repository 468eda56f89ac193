//! Handles the five inter-broker share state APIs (KIP-932), such as ReadShareGroupState, by passing them to the local
//! share coordinators. As in Kafka, a request without a group, topic or partition gets an empty response.
use std::collections::BTreeMap;

use broker_services::future_combinators::{BoxedFuture, join_all};
use broker_services::required_acl_permissions::On;
use broker_services::share::persister::is_known;
use coordinator::share_state::{
    ShareKey, ShareStateError, ShareStateRequest, ShareStateResponse, StateBatch, StateOperation, WriteState,
};
use data_plane::request_context::{Call, RequestResult};
use protocol::delete_share_group_state_request::DeleteShareGroupStateRequestView;
use protocol::delete_share_group_state_response::{self, DeleteShareGroupStateResponse, DeleteStateResult};
use protocol::initialize_share_group_state_request::InitializeShareGroupStateRequestView;
use protocol::initialize_share_group_state_response::{self, InitializeShareGroupStateResponse, InitializeStateResult};
use protocol::read_share_group_state_request::ReadShareGroupStateRequestView;
use protocol::read_share_group_state_response::{self, ReadShareGroupStateResponse, ReadStateResult};
use protocol::read_share_group_state_summary_request::ReadShareGroupStateSummaryRequestView;
use protocol::read_share_group_state_summary_response::{
    self, ReadShareGroupStateSummaryResponse, ReadStateSummaryResult,
};
use protocol::write_share_group_state_request::WriteShareGroupStateRequestView;
use protocol::write_share_group_state_response::{self, WriteShareGroupStateResponse, WriteStateResult};
use protocol::{Uuid, View};
use record::Offset;

/// Handles one of the five share state requests, which have the same structure but distinct generated types.
macro_rules! serve {
    ($call:ident, $view:ident, $is_empty:expr, |$partition:ident| $operation:expr,
     $response:ident, $topic:ident, $module:ident $(, $into_state:ident, |$state:ident, $result:ident| $fill:expr)?) => {{
        let request = $call.request::<$view<'_>>()?.to_message();
        let mut asked = BTreeMap::new();
        if !request.group_id.is_empty() && !$is_empty(request.topics.iter().map(|topic| topic.partitions.len())) {
            for topic in request.topics {
                for $partition in topic.partitions {
                    // If a partition is named twice, its last entry wins, as in Kafka.
                    asked.insert((topic.topic_id, $partition.partition), $operation);
                }
            }
        }
        let mut results: Vec<$topic> = Vec::new();
        for ((topic_id, partition), answer) in submit(&$call, &request.group_id, asked).await {
            let error = answer.error();
            let error_code = error.map_or(0, |error| error.error_code().code());
            let error_message = error.map(|error| error.message().to_owned());
            let partition = $module::PartitionResult { partition, error_code, error_message, ..Default::default() };
            $(let mut $result = partition;
            if let Ok($state) = answer.$into_state() {
                $fill;
            }
            let partition = $result;)?
            match results.last_mut() {
                Some(last) if last.topic_id == topic_id => last.partitions.push(partition),
                _ => results.push($topic { topic_id, partitions: vec![partition], ..Default::default() }),
            }
        }
        $call.reply(&$response { results, ..Default::default() })
    }};
}

async fn submit(
    call: &Call,
    group_id: &str,
    asked: BTreeMap<(Uuid, i32), StateOperation>,
) -> impl Iterator<Item = ((Uuid, i32), ShareStateResponse)> {
    let image = call.broker.image();
    let request = |((topic_id, partition), operation): ((Uuid, i32), StateOperation)| {
        let share = ShareKey { group_id: group_id.into(), topic_id, partition };
        ShareStateRequest { is_known: is_known(&image, &share), share, operation }
    };
    let requests: Vec<ShareStateRequest> = asked.into_iter().map(request).collect();
    let states = &call.broker.share_coordinators;
    let answers = match call.check(On::Cluster) {
        Ok(()) => {
            let answers = requests
                .iter()
                .map(|request| -> BoxedFuture<'_, ShareStateResponse> { Box::pin(states.request(request)) });
            join_all(answers.collect()).await
        }
        Err(error) => requests.iter().map(|request| request.refused(ShareStateError::Coordinator(error))).collect(),
    };
    requests.into_iter().map(|request| (request.share.topic_id, request.share.partition)).zip(answers)
}

/// Whether the request has no topics, or has a topic without partitions.
fn names_nothing(mut partitions: impl ExactSizeIterator<Item = usize>) -> bool {
    partitions.len() == 0 || partitions.any(|count| count == 0)
}

fn names_no_topic(partitions: impl ExactSizeIterator<Item = usize>) -> bool {
    partitions.len() == 0
}

pub async fn initialize(call: Call) -> RequestResult {
    serve!(
        call,
        InitializeShareGroupStateRequestView,
        names_no_topic,
        |partition| StateOperation::Initialize {
            state_epoch: partition.state_epoch,
            start_offset: Some(Offset(partition.start_offset)).filter(|offset| *offset != Offset::NONE),
        },
        InitializeShareGroupStateResponse,
        InitializeStateResult,
        initialize_share_group_state_response
    )
}

pub async fn read(call: Call) -> RequestResult {
    serve!(
        call,
        ReadShareGroupStateRequestView,
        names_nothing,
        |partition| StateOperation::Read { leader_epoch: partition.leader_epoch },
        ReadShareGroupStateResponse,
        ReadStateResult,
        read_share_group_state_response,
        into_read,
        |state, result| {
            result.state_epoch = state.state_epoch;
            result.start_offset = state.start_offset.unwrap_or(Offset::NONE).0;
            let batch = |batch: StateBatch| read_share_group_state_response::StateBatch {
                first_offset: batch.first_offset.0,
                last_offset: batch.last_offset.0,
                delivery_state: batch.delivery_state,
                delivery_count: batch.delivery_count,
                ..Default::default()
            };
            result.state_batches = state.batches.into_iter().map(batch).collect();
        }
    )
}

pub async fn write(call: Call) -> RequestResult {
    serve!(
        call,
        WriteShareGroupStateRequestView,
        names_nothing,
        |partition| {
            let batches = partition.state_batches.iter().map(|batch| StateBatch {
                first_offset: Offset(batch.first_offset),
                last_offset: Offset(batch.last_offset),
                delivery_state: batch.delivery_state,
                delivery_count: batch.delivery_count,
            });
            StateOperation::Write(WriteState {
                state_epoch: partition.state_epoch,
                leader_epoch: partition.leader_epoch,
                start_offset: Offset(partition.start_offset),
                delivery_complete_count: partition.delivery_complete_count,
                batches: batches.collect(),
            })
        },
        WriteShareGroupStateResponse,
        WriteStateResult,
        write_share_group_state_response
    )
}

pub async fn delete(call: Call) -> RequestResult {
    serve!(
        call,
        DeleteShareGroupStateRequestView,
        names_nothing,
        |partition| StateOperation::Delete,
        DeleteShareGroupStateResponse,
        DeleteStateResult,
        delete_share_group_state_response
    )
}

pub async fn read_summary(call: Call) -> RequestResult {
    serve!(
        call,
        ReadShareGroupStateSummaryRequestView,
        names_nothing,
        |partition| StateOperation::ReadSummary,
        ReadShareGroupStateSummaryResponse,
        ReadStateSummaryResult,
        read_share_group_state_summary_response,
        into_summary,
        |state, result| {
            result.state_epoch = state.state_epoch;
            result.leader_epoch = state.leader_epoch;
            result.start_offset = state.start_offset.unwrap_or(Offset::NONE).0;
            result.delivery_complete_count = state.delivery_complete_count;
        }
    )
}
