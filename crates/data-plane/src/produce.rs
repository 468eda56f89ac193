//! Handles Produce: appends one batch per partition, and responds when the `acks` condition is met. Appends happen in
//! request order, but a later Produce of the connection may run while this one waits for its acks.
mod refused_producers;
mod schema_validation;
mod shared_producer_ids;
mod topic_lookup;
mod transaction_verification;

use std::sync::Arc;
use std::time::Duration;

use broker_services::schema_validation::SchemaRefusal;
use broker_services::{NodeAddress, error_codes};
use bytes::Bytes;
use env::BoxFuture;
use metadata::Topic;
use network::connection::{Close, Handled, RequestResult};
use protocol::ErrorCode;
use protocol::produce_request::{ProduceRequestView, TopicProduceDataView};
use protocol::produce_response::{
    BatchIndexAndErrorMessage, LeaderIdAndEpoch, NodeEndpoint, PartitionProduceResponse, ProduceResponse,
    TopicProduceResponse,
};
use record::{BatchView, Decompressor, Timestamp};
use replication::delayed_produce::{Outcome as Acknowledgement, PendingAppend, acknowledged_or_stuck};
use replication::partition::{Acks, AppendError, Partition};
use smallvec::SmallVec;
use storage::StateRefusal;
use storage::batch_validation::ValidateError;

use self::shared_producer_ids::check_retry;
use self::topic_lookup::find_topic;
use self::transaction_verification::Verified;
use crate::request_context::Call;

/// The minimum timeout of a Produce. A client's timeout is meant for replication, not for the leader's own disk sync,
/// which Kafka does not wait for.
const OWN_COMMIT_MAX: Duration = Duration::from_secs(10);

/// The client id that may write to internal topics (Kafka's `AdminUtils.ADMIN_CLIENT_ID`).
const ADMIN_CLIENT_ID: &str = "__admin_client";

const OWNED_BY_REGISTRY: &str = "Only Ottla's schema registry may write to this topic. Register schemas through its \
                                 REST API, or run `ottla schema release` to give the topic to another registry.";

pub fn handle(mut call: Call) -> BoxFuture<RequestResult> {
    Box::pin(async move {
        let request = call.request()?;
        let mut produced = Produced::new(&request);
        append(&call, &request, &mut produced).await?;
        if produced.acks == Ok(Acks::None) {
            return silent(&call, &produced.response);
        }
        if !produced.waits.is_empty() {
            call.signal_applied().await;
            acknowledge(&call, &mut produced).await;
        }
        let throttle = call.produce_throttle().max(call.request_throttle());
        call.reply_after(&produced.response, throttle)
    })
}

/// The response to a Produce, and the batches that wait to be acknowledged.
struct Produced {
    acks: Result<Acks, ErrorCode>,
    timeout: Duration,
    response: ProduceResponse,
    /// The appended batches that wait for their acks, in the same order as `places`.
    waits: SmallVec<PendingAppend, 1>,
    /// For each entry of `waits`, the indexes of its topic and its partition in the response.
    places: SmallVec<(usize, usize), 1>,
}

impl Produced {
    fn new(request: &ProduceRequestView<'_>) -> Self {
        let acks = match request.acks {
            -1 => Ok(Acks::All),
            0 => Ok(Acks::None),
            1 => Ok(Acks::Leader),
            _ => Err(ErrorCode::InvalidRequiredAcks),
        };
        let timeout = Duration::from_millis(request.timeout_ms.max(0) as u64).max(OWN_COMMIT_MAX);
        let responses = Vec::with_capacity(request.topic_data.len());
        let response = ProduceResponse { responses, ..Default::default() };
        Self { acks, timeout, response, waits: SmallVec::new(), places: SmallVec::new() }
    }
}

async fn append(call: &Call, request: &ProduceRequestView<'_>, produced: &mut Produced) -> Result<(), Close> {
    let topics: SmallVec<TopicProduceDataView<'_>, 1> = request.topic_data.iter().collect();
    let verified = match topics.iter().any(transaction_verification::is_of_transaction) {
        // Verification is boxed to keep this future small, since most requests are not transactional.
        true => Box::pin(transaction_verification::verify(call, request, &topics)).await,
        false => Ok(Verified::default()),
    };
    let mut appender =
        Appender { call, acks: produced.acks, verified, decompressor: Decompressor::default(), must_close: false };
    for topic in topics.iter().filter(|topic| !topic.partition_data.is_empty()) {
        let known = find_topic(call, topic.name, topic.topic_id);
        let mut responses = Vec::with_capacity(topic.partition_data.len());
        let (mut topic_bytes, mut topic_records) = (0, 0);
        for (place, partition) in topic.partition_data.into_iter().enumerate() {
            let index = partition.index;
            let records = partition.records.map(|records| call.slice_of_frame(records)).unwrap_or_default();
            let mut appended = appender.append(&known, index, &records).await;
            if let Err(Refused::Append(replica, AppendError::NotLeader)) = &appended
                && is_elected(call, replica).await
            {
                appended = appender.append(&known, index, &records).await;
            }
            if let Ok((partition, original)) = &appended
                && original.is_duplicate
                && let Err(error) = Box::pin(check_retry(&call.broker.image(), partition, &records, original)).await
            {
                appended = Err(Refused::Code(error));
            }
            responses.push(PartitionProduceResponse { index, ..failed(ErrorCode::None) });
            if let Err(Refused::Append(partition, _) | Refused::Schema(partition, _)) = &appended {
                refused_producers::keep_order_if_short(call, partition, &records);
            }
            let response = &mut responses[place];
            match appended {
                Ok((partition, appended)) => {
                    if appended.adds_state {
                        refused_producers::note_added(call);
                    }
                    shared_producer_ids::note_append(call, &partition.name().topic, &records);
                    topic_bytes += records.len() as u64;
                    topic_records += (appended.last_offset.next().0 - appended.base_offset.0) as u64;
                    response.base_offset = appended.base_offset.0;
                    response.log_append_time_ms = appended.log_append_time.unwrap_or(Timestamp::NONE).0;
                    response.log_start_offset = appended.log_start.0;
                    produced.places.push((produced.response.responses.len(), place));
                    let storage::AppendedBatch { end, epoch, .. } = appended;
                    produced.waits.push(PendingAppend { partition, end, epoch, outcome: Acknowledgement::Pending });
                }
                Err(refused) => {
                    refused.fill(call, response, &mut produced.response.node_endpoints);
                    if let Ok(topic) = &known {
                        shared_producer_ids::note_refusal(call, (&topic.name, index), &records, response.error_code);
                    }
                }
            }
        }
        if let (Ok(known), 1..) = (&known, topic_bytes) {
            call.broker.activity.count(&call.peer, |counts| counts.produced(known.id, topic_bytes, topic_records));
        }
        produced.response.responses.push(TopicProduceResponse {
            name: topic.name.to_owned(),
            topic_id: topic.topic_id,
            partition_responses: responses,
            ..Default::default()
        });
    }
    if appender.must_close { Err(Close(refused_producers::CLOSE_REASON.to_owned())) } else { Ok(()) }
}

/// Waits for the election if the partition's leader seems to have died, and returns whether this broker has won it. A
/// client may learn of the new leader from another broker first, and would back off after NOT_LEADER_OR_FOLLOWER.
async fn is_elected(call: &Call, partition: &Partition) -> bool {
    let broker = &call.broker;
    // This rare path is boxed to keep the future of a Produce small.
    Box::pin(broker.settled_image(|_, is_suspected| partition.leader(broker.node_id).0.is_some_and(is_suspected)))
        .await;
    partition.is_leader()
}

/// The state that the appends of one Produce request share.
struct Appender<'c> {
    call: &'c Call,
    acks: Result<Acks, ErrorCode>,
    /// The result of transaction verification. An error fails every partition of the request.
    verified: Result<Verified, ErrorCode>,
    decompressor: Decompressor,
    /// Whether only a new connection, on which a client begins with its oldest batch, lets a producer go on.
    must_close: bool,
}

impl Appender<'_> {
    async fn append(
        &mut self,
        topic: &Result<Arc<Topic>, ErrorCode>,
        index: i32,
        records: &Bytes,
    ) -> Result<(Arc<Partition>, storage::AppendedBatch), Refused> {
        let broker = &self.call.broker;
        let verified = self.verified.as_ref().map_err(|&error| Refused::Code(error))?;
        let topic = topic.as_ref().map_err(|&error| Refused::Code(error))?;
        if topic.partitions.find(index).is_none() {
            return Err(Refused::Code(ErrorCode::UnknownTopicOrPartition));
        }
        let acks = match self.acks {
            Err(error) if BatchView::parse(records).is_ok() => return Err(Refused::Code(error)),
            // As in Kafka, invalid acks are reported only for a valid batch. An invalid batch is rejected below.
            acks => acks.unwrap_or(Acks::Leader),
        };
        if topic.is_internal() && self.call.client_id() != ADMIN_CLIENT_ID {
            return Err(Refused::Code(ErrorCode::InvalidTopicException));
        }
        let partition = broker.replica_of(topic, index).map_err(Refused::Code)?;
        if !records.is_empty() {
            partition
                .wait_for_space_to_produce(records)
                .await
                .map_err(|error| Refused::Append(partition.clone(), error))?;
        }
        let origin = verified.origin(&topic.name, index, self.call.version).map_err(|error| match error {
            ErrorCode::NotLeaderOrFollower => Refused::Append(partition.clone(), AppendError::NotLeader),
            error => Refused::Code(error),
        })?;
        if refused_producers::may_overtake(self.call, &partition, records) {
            if !partition.is_leader() {
                return Err(Refused::Append(partition, AppendError::NotLeader));
            }
            self.must_close |= !partition.log().refuses_new_producers();
            let error = storage::AppendError::StateRefused(StateRefusal::Producers);
            return Err(Refused::Append(partition, AppendError::Log(error)));
        }
        if partition.demands_schemas() {
            // This path is boxed, so that the future of a Produce to another topic stays small.
            let checked = Box::pin(schema_validation::check(self.call, &partition, records)).await;
            checked.map_err(|refusal| Refused::Schema(partition.clone(), Box::new(refusal)))?;
        }
        let now = Timestamp(broker.env.clock.wall_ms());
        match partition.append_when_open(records, origin, acks, now, &mut self.decompressor).await {
            Ok(appended) => return Ok((partition, appended)),
            Err(error) if is_refused_by_cluster_time(&error, &*broker.env.clock, now) => {}
            Err(error) => return Err(Refused::Append(partition, error)),
        }

        // When all clocks step, as after a suspend, the cluster time follows seconds later. INVALID_TIMESTAMP is final, so
        // a batch that Kafka would accept by the host's clock is accepted too. This rare path is boxed.
        let host_now = Timestamp(broker.env.clock.host_wall_ms());
        match Box::pin(partition.append_by_host_clock(records, origin, acks, now, host_now)).await {
            Ok(appended) => Ok((partition, appended)),
            Err(error) => Err(Refused::Append(partition, error)),
        }
    }
}

/// Whether a batch was refused for its timestamps at the cluster time `now`, while the host's clock shows another time.
fn is_refused_by_cluster_time(error: &AppendError, clock: &dyn env::Clock, now: Timestamp) -> bool {
    /// The cluster time is the host's unless they differ by more than this.
    const SKEW_MS_MIN: u64 = 1000;
    matches!(error, AppendError::Invalid(ValidateError::Records(faults)) if faults.any_timestamp())
        && clock.host_wall_ms().abs_diff(now.0) > SKEW_MS_MIN
}

/// The reason why a partition's batch was not appended.
enum Refused {
    Append(Arc<Partition>, AppendError),
    Code(ErrorCode),
    Schema(Arc<Partition>, Box<SchemaRefusal>),
}

impl Refused {
    fn fill(&self, call: &Call, response: &mut PartitionProduceResponse, endpoints: &mut Vec<NodeEndpoint>) {
        match self {
            Self::Append(partition, error) => {
                if error_codes::is_failed_produce(error_codes::of_append(error)) {
                    partition.traffic().failed_produce_requests.add(1);
                }
                *response = PartitionProduceResponse { index: response.index, ..failed(error_codes::of_append(error)) };
                if let AppendError::Log(storage::AppendError::StateRefused(refusal)) = error {
                    refused_producers::note_refused(call);
                    response.error_message = Some(refusal.to_string());
                }
                add_error_details(response, partition, error);
                add_current_leader(call, response, partition, endpoints);
            }
            Self::Code(error) => {
                response.error_code = error.code();
                if *error == ErrorCode::InvalidTxnState {
                    response.error_message = Some("Partition was not added to the transaction".to_owned());
                }
            }
            Self::Schema(partition, refusal) => {
                partition.traffic().failed_produce_requests.add(1);
                response.log_start_offset = partition.log().ends().tiered_start.0;
                schema_validation::fill(refusal, response);
            }
        }
    }
}

fn failed(error: ErrorCode) -> PartitionProduceResponse {
    PartitionProduceResponse {
        error_code: error.code(),
        base_offset: -1,
        log_append_time_ms: -1,
        log_start_offset: -1,
        ..Default::default()
    }
}

/// Adds the record errors and the log start offset to a failed partition's response, in the cases where Kafka does.
fn add_error_details(response: &mut PartitionProduceResponse, partition: &Partition, error: &AppendError) {
    if let AppendError::Invalid(error) = error {
        response.error_message = error.response_message(partition.name());
    }
    if let AppendError::OwnedByRegistry = error {
        response.error_message = Some(OWNED_BY_REGISTRY.to_owned());
    }
    if let AppendError::Invalid(ValidateError::Records(faults)) = error {
        let faults = faults.record_errors(partition.name()).map(|(index, message)| BatchIndexAndErrorMessage {
            batch_index: index,
            batch_index_error_message: Some(message),
            ..Default::default()
        });
        response.record_errors = faults.collect();
    }
    if matches!(error, AppendError::Invalid(error) if error.is_of_request()) {
        return; // Kafka detects these errors before it accesses the log, so it sends no log start offset.
    }
    let without_start = [
        ErrorCode::CorruptMessage,
        ErrorCode::KafkaStorageError,
        ErrorCode::MessageTooLarge,
        ErrorCode::NotLeaderOrFollower,
        ErrorCode::RecordListTooLarge,
    ];
    if !without_start.iter().any(|code| code.code() == response.error_code) {
        response.log_start_offset = partition.log().ends().tiered_start.0;
    }
}

/// Adds the current leader and its address to a NOT_LEADER_OR_FOLLOWER response (KIP-951).
fn add_current_leader(
    call: &Call,
    response: &mut PartitionProduceResponse,
    partition: &Partition,
    endpoints: &mut Vec<NodeEndpoint>,
) {
    let is_wrong_leader = response.error_code == ErrorCode::NotLeaderOrFollower.code();
    if call.version < 10 || !is_wrong_leader || !partition.may_hint_leader(record::LeaderEpoch::NONE) {
        return;
    }
    let (leader_id, leader_epoch) = call.leader_by_replica(partition);
    response.current_leader = LeaderIdAndEpoch { leader_id, leader_epoch, ..Default::default() };
    let named = endpoints.iter().map(|endpoint| endpoint.node_id);
    if let Some(NodeAddress { host, port, rack }) = call.address_of_leader(leader_id, named) {
        endpoints.push(NodeEndpoint { node_id: leader_id, host, port, rack, ..Default::default() });
    }
}

/// A Produce with acks=0 has no response, so an error closes the connection (`KafkaApis.handleProduceRequest`).
fn silent(call: &Call, response: &ProduceResponse) -> RequestResult {
    let failed = response
        .responses
        .iter()
        .flat_map(|topic| topic.partition_responses.iter().map(move |partition| (topic, partition)))
        .find(|(_, partition)| partition.error_code != 0);
    match failed {
        Some((topic, partition)) => {
            call.count_errors(response, call.version);
            let error = ErrorCode::from_code(partition.error_code).unwrap_or(ErrorCode::UnknownServerError);
            Err(Close(format!("{}-{}: a produce with acks=0 failed: {error}", topic.name, partition.index)))
        }
        None => match call.produce_throttle() {
            Duration::ZERO => Ok(Handled::NoResponse),
            throttle => {
                call.count_throttle(throttle);
                Ok(Handled::Throttled { reply: None, throttle })
            }
        },
    }
}

/// Waits until all batches meet the `acks` condition or time out, and writes any errors into the response. A batch in a
/// stuck directory times out early, since clients take KAFKA_STORAGE_ERROR to mean that it was not written.
async fn acknowledge(call: &Call, produced: &mut Produced) {
    let clock = &*call.broker.env.clock;
    let acks = produced.acks.expect("nothing is appended with invalid acks");
    let began = clock.now();
    acknowledged_or_stuck(&mut produced.waits, acks, clock, began, began + produced.timeout).await;
    call.broker.replicas.limits().producer_waited(began);
    for (&(topic, partition), appended) in produced.places.iter().zip(&produced.waits) {
        let response = &mut produced.response.responses[topic].partition_responses[partition];
        match &appended.outcome {
            Acknowledgement::Acknowledged => {}
            Acknowledgement::Failed(error) => {
                response.error_code = error_codes::of_append(error).code();
                add_current_leader(call, response, &appended.partition, &mut produced.response.node_endpoints);
            }
            Acknowledgement::Pending => response.error_code = ErrorCode::RequestTimedOut.code(),
        }
    }
}
