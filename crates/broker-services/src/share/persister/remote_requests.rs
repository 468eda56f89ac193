//! Sends share state requests to the share coordinators on other brokers. Each wire request has one API and one group,
//! and may name a partition only once.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator::share_state::{
    ReadState, ShareStateError, ShareStateRequest, ShareStateResponse, StateBatch, StateOperation, StateSummary,
};
use protocol::delete_share_group_state_request::{self, DeleteShareGroupStateRequest, DeleteStateData};
use protocol::initialize_share_group_state_request::{self, InitializeShareGroupStateRequest, InitializeStateData};
use protocol::read_share_group_state_request::{self, ReadShareGroupStateRequest, ReadStateData};
use protocol::read_share_group_state_summary_request::{self, ReadShareGroupStateSummaryRequest, ReadStateSummaryData};
use protocol::write_share_group_state_request::{self, WriteShareGroupStateRequest, WriteStateData};
use protocol::{ErrorCode, Uuid};
use record::{BrokerId, Offset};

use crate::channels::broker_channel::{BrokerChannel, Purpose};
use crate::future_combinators::{BoxedFuture, join_all};

/// The coordinator's results, by topic id and partition index.
type PartitionResults = BTreeMap<(Uuid, i32), ShareStateResponse>;

#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
enum OperationKind {
    Delete,
    Initialize,
    Read,
    ReadSummary,
    Write,
}

/// Sends a batch of operations. A second operation on a partition waits for the next round, to keep writes in order.
pub(super) async fn send_all(
    to: Arc<BrokerChannel>,
    coordinator: BrokerId,
    requests: Vec<ShareStateRequest>,
) -> Vec<ShareStateResponse> {
    let unanswered =
        |request: &ShareStateRequest| request.refused(ShareStateError::Coordinator(ErrorCode::NetworkException));
    let mut answers: Vec<ShareStateResponse> = requests.iter().map(unanswered).collect();
    let mut left: Vec<usize> = (0..requests.len()).collect();
    while !left.is_empty() {
        let mut named = BTreeSet::new();
        let (round, rest) = left.into_iter().partition(|index| named.insert(&requests[*index].share));
        left = rest;
        let mut by_kind: BTreeMap<(OperationKind, &str), Vec<usize>> = BTreeMap::new();
        for index in round {
            let request = &requests[index];
            by_kind.entry((kind(&request.operation), &request.share.group_id)).or_default().push(index);
        }
        let asked = by_kind.iter().map(|((kind, group_id), indexes)| -> BoxedFuture<'_, Option<PartitionResults>> {
            let requests = indexes.iter().map(|index| &requests[*index]).collect();
            Box::pin(submit(&to, coordinator, *kind, group_id, requests))
        });
        let answered = join_all(asked.collect()).await;
        for (indexes, mut answered) in by_kind.values().zip(answered) {
            for &index in indexes {
                let share = &requests[index].share;
                let answer = answered.as_mut().and_then(|answered| answered.remove(&(share.topic_id, share.partition)));
                answers[index] = answer.unwrap_or_else(|| unanswered(&requests[index]));
            }
        }
    }
    answers
}

fn kind(operation: &StateOperation) -> OperationKind {
    match operation {
        StateOperation::Delete => OperationKind::Delete,
        StateOperation::Initialize { .. } => OperationKind::Initialize,
        StateOperation::Read { .. } => OperationKind::Read,
        StateOperation::ReadSummary => OperationKind::ReadSummary,
        StateOperation::Write(_) => OperationKind::Write,
    }
}

async fn submit(
    to: &BrokerChannel,
    coordinator: BrokerId,
    kind: OperationKind,
    group_id: &str,
    requests: Vec<&ShareStateRequest>,
) -> Option<PartitionResults> {
    // Sends one of the five share state requests, which have the same structure but distinct generated types.
    macro_rules! exchange {
        ($request:ident, $topic:ident, |$asked:ident| $partition:expr, |$result:ident| $answer:expr) => {{
            let mut topics: BTreeMap<Uuid, Vec<_>> = BTreeMap::new();
            for $asked in requests {
                topics.entry($asked.share.topic_id).or_default().push($partition);
            }
            let topic = |(topic_id, partitions)| $topic { topic_id, partitions, ..Default::default() };
            let request = $request {
                group_id: group_id.to_owned(),
                topics: topics.into_iter().map(topic).collect(),
                ..Default::default()
            };
            let versions = <$request as protocol::Request>::KEY.stable_versions();
            let response = to.call(coordinator, Purpose::ShareCoordinators, &request, versions).await;
            let response = response.inspect_err(|error| {
                tracing::debug!(coordinator = coordinator.0, %error, "a request to a share coordinator failed");
            });
            let mut answered = PartitionResults::new();
            for topic in response.ok()?.results {
                for $result in topic.partitions {
                    answered.insert((topic.topic_id, $result.partition), $answer);
                }
            }
            Some(answered)
        }};
    }

    match kind {
        OperationKind::Delete => exchange!(
            DeleteShareGroupStateRequest,
            DeleteStateData,
            |asked| delete_share_group_state_request::PartitionData {
                partition: asked.share.partition,
                ..Default::default()
            },
            |result| ShareStateResponse::Done(outcome(result.error_code))
        ),
        OperationKind::Initialize => exchange!(
            InitializeShareGroupStateRequest,
            InitializeStateData,
            |asked| {
                let StateOperation::Initialize { state_epoch, start_offset } = asked.operation else { mismatch(asked) };
                initialize_share_group_state_request::PartitionData {
                    partition: asked.share.partition,
                    state_epoch,
                    start_offset: start_offset.unwrap_or(Offset::NONE).0,
                    ..Default::default()
                }
            },
            |result| ShareStateResponse::Done(outcome(result.error_code))
        ),
        OperationKind::Read => exchange!(
            ReadShareGroupStateRequest,
            ReadStateData,
            |asked| {
                let StateOperation::Read { leader_epoch } = asked.operation else { mismatch(asked) };
                let partition = asked.share.partition;
                read_share_group_state_request::PartitionData { partition, leader_epoch, ..Default::default() }
            },
            |result| ShareStateResponse::Read(outcome(result.error_code).map(|()| {
                ReadState {
                    state_epoch: result.state_epoch,
                    start_offset: known_offset(result.start_offset),
                    batches: result
                        .state_batches
                        .iter()
                        .map(|batch| StateBatch {
                            first_offset: Offset(batch.first_offset),
                            last_offset: Offset(batch.last_offset),
                            delivery_state: batch.delivery_state,
                            delivery_count: batch.delivery_count,
                        })
                        .collect(),
                }
            }))
        ),
        OperationKind::ReadSummary => exchange!(
            ReadShareGroupStateSummaryRequest,
            ReadStateSummaryData,
            |asked| read_share_group_state_summary_request::PartitionData {
                partition: asked.share.partition,
                ..Default::default()
            },
            |result| ShareStateResponse::Summary(outcome(result.error_code).map(|()| StateSummary {
                state_epoch: result.state_epoch,
                leader_epoch: result.leader_epoch,
                start_offset: known_offset(result.start_offset),
                delivery_complete_count: result.delivery_complete_count,
            }))
        ),
        OperationKind::Write => exchange!(
            WriteShareGroupStateRequest,
            WriteStateData,
            |asked| {
                let StateOperation::Write(write) = &asked.operation else { mismatch(asked) };
                let batch = |batch: &StateBatch| write_share_group_state_request::StateBatch {
                    first_offset: batch.first_offset.0,
                    last_offset: batch.last_offset.0,
                    delivery_state: batch.delivery_state,
                    delivery_count: batch.delivery_count,
                    ..Default::default()
                };
                write_share_group_state_request::PartitionData {
                    partition: asked.share.partition,
                    state_epoch: write.state_epoch,
                    leader_epoch: write.leader_epoch,
                    start_offset: write.start_offset.0,
                    delivery_complete_count: write.delivery_complete_count,
                    state_batches: write.batches.iter().map(batch).collect(),
                    ..Default::default()
                }
            },
            |result| ShareStateResponse::Done(outcome(result.error_code))
        ),
    }
}

fn mismatch(request: &ShareStateRequest) -> ! {
    panic!("{:?} is of another kind", request.operation)
}

fn outcome(code: i16) -> Result<(), ShareStateError> {
    match ErrorCode::from_code(code).unwrap_or(ErrorCode::UnknownServerError) {
        ErrorCode::None => Ok(()),
        error => Err(ShareStateError::Coordinator(error)),
    }
}

fn known_offset(offset: i64) -> Option<Offset> {
    (offset >= 0).then_some(Offset(offset))
}
