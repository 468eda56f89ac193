//! Handles TxnOffsetCommit. The transaction coordinator first verifies that the group's offsets partition is in the
//! transaction, and the group coordinator then writes the pending offsets.
use broker_services::error_codes;
use broker_services::group_coordinator::OFFSETS_TOPIC;
use broker_services::required_acl_permissions::On;
use coordinator::group::GroupRequest;
use coordinator::transaction::{Partitions, Producer};
use data_plane::request_context::{Call, RequestResult};
use metadata::Image;
use protocol::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestTopic, TxnOffsetCommitRequestView,
};
use protocol::txn_offset_commit_response::{
    TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use protocol::{ErrorCode, Uuid, View};
use record::{ProducerEpoch, ProducerId, Sequence, TopicId};
use storage::VerificationGuard;
use storage::producer_state::ProducerBatch;

use super::producer_admission::admit;
use super::producer_requests::check_not_reserved;

/// The first TxnOffsetCommit version that identifies topics by id.
const IDS_SINCE: i16 = 6;
/// The first version in which the broker, not the producer, adds the offsets partition to the transaction.
const ADDS_SINCE: i16 = 5;
/// The first TxnOffsetCommit version whose clients understand TRANSACTION_ABORTABLE.
const SAYS_ABORTABLE_SINCE: i16 = 4;
/// Older versions get COORDINATOR_NOT_AVAILABLE instead of COORDINATOR_LOAD_IN_PROGRESS.
const SAYS_LOADING_SINCE: i16 = 2;

pub async fn handle(call: Call) -> RequestResult {
    let mut request = call.request::<TxnOffsetCommitRequestView<'_>>()?.to_message();
    let allowed = call.check(On::TransactionalId(&request.transactional_id));
    let allowed = allowed.and_then(|()| check_not_reserved(&call, &request.transactional_id));
    if let Err(error) = allowed.and_then(|()| call.check(On::Group(&request.group_id))) {
        let asked = GroupRequest::TxnOffsetCommit { request, guard: VerificationGuard::NONE.0 };
        return call.reply(&asked.refused(error).into_txn_offset_commit());
    }
    let image = call.broker.image();
    let mut topics = Vec::new();
    for topic in &mut request.topics {
        resolve(&call, &image, topic, &mut topics);
    }
    request.topics.retain(|topic| !topic.partitions.is_empty());
    if !request.topics.is_empty() {
        let committed = commit(&call, request).await;
        for topic in committed.topics {
            add(&mut topics, topic);
        }
    }
    call.reply(&TxnOffsetCommitResponse { topics, ..Default::default() })
}

/// Merges a topic's partition results into the response, after any that it already has.
fn add(topics: &mut Vec<TxnOffsetCommitResponseTopic>, topic: TxnOffsetCommitResponseTopic) {
    match topics.iter_mut().find(|known| known.name == topic.name && known.topic_id == topic.topic_id) {
        Some(known) => known.partitions.extend(topic.partitions),
        None => topics.push(topic),
    }
}

/// Fills in the topic's missing name or id, and moves unknown or unauthorized partitions to `refused`.
fn resolve(
    call: &Call,
    image: &Image,
    topic: &mut TxnOffsetCommitRequestTopic,
    refused: &mut Vec<TxnOffsetCommitResponseTopic>,
) {
    let (known, error) = match call.version >= IDS_SINCE {
        true => (image.topics.by_id(TopicId(topic.topic_id.0)), ErrorCode::UnknownTopicId),
        false => (image.topics.by_name(&topic.name), ErrorCode::UnknownTopicOrPartition),
    };
    if let Some(known) = known {
        (topic.name, topic.topic_id) = (known.name.to_string(), Uuid(known.id.0));
    }
    let is_unknown_id = call.version >= IDS_SINCE && known.is_none();
    let lack = if is_unknown_id { None } else { call.check(On::Topic(&topic.name)).err() };
    let known = known.filter(|_| lack.is_none());
    let exists = |index: i32| known.is_some_and(|known| known.partitions.find(index).is_some());
    let error = lack.unwrap_or(if known.is_some() { ErrorCode::UnknownTopicOrPartition } else { error });
    let missing = topic.partitions.iter().filter(|partition| !exists(partition.partition_index));
    let partitions: Vec<_> = missing.map(|partition| answer(partition.partition_index, error)).collect();
    if !partitions.is_empty() {
        let (name, topic_id) = (topic.name.clone(), topic.topic_id);
        add(refused, TxnOffsetCommitResponseTopic { name, topic_id, partitions, ..Default::default() });
    }
    topic.partitions.retain(|partition| exists(partition.partition_index));
}

fn answer(partition_index: i32, error: ErrorCode) -> TxnOffsetCommitResponsePartition {
    TxnOffsetCommitResponsePartition { partition_index, error_code: error.code(), ..Default::default() }
}

async fn commit(call: &Call, request: TxnOffsetCommitRequest) -> TxnOffsetCommitResponse {
    let group_id = request.group_id.clone();
    match verify(call, &request).await {
        Ok(guard) => {
            let asked = GroupRequest::TxnOffsetCommit { request, guard: guard.0 };
            call.send_to_group(&group_id, asked).await.into_txn_offset_commit()
        }
        Err(error) => {
            let error = match error {
                ErrorCode::CoordinatorLoadInProgress if call.version < SAYS_LOADING_SINCE => {
                    ErrorCode::CoordinatorNotAvailable
                }
                error => error,
            };
            let asked = GroupRequest::TxnOffsetCommit { request, guard: VerificationGuard::NONE.0 };
            asked.refused(error).into_txn_offset_commit()
        }
    }
}

/// Verifies the offsets partition with the transaction coordinator, and returns the verification guard for the append.
async fn verify(call: &Call, request: &TxnOffsetCommitRequest) -> Result<VerificationGuard, ErrorCode> {
    let broker = &call.broker;
    if request.group_id.is_empty() {
        return Err(ErrorCode::InvalidGroupId);
    }
    let index = broker.groups.partition_of(&request.group_id).ok_or(ErrorCode::NotCoordinator)?;
    let partition = broker.replica(OFFSETS_TOPIC, index).ok().filter(|partition| partition.is_leader());
    let partition = partition.ok_or(ErrorCode::NotCoordinator)?;
    let producer = Producer { id: ProducerId(request.producer_id), epoch: ProducerEpoch(request.producer_epoch) };

    let batch = ProducerBatch {
        id: producer.id,
        epoch: producer.epoch,
        first_sequence: Sequence::NONE,
        last_sequence: Sequence::NONE,
        transactional: true,
    };
    let adds = call.version >= ADDS_SINCE;
    let begun = partition.begin_verification(&batch, adds);
    let Some(guard) = begun.map_err(|error| error_codes::of_producer(&error))? else {
        return Ok(VerificationGuard::NONE);
    };
    admit(call, &partition.log(), &batch)?;

    let partitions = Partitions::from([(OFFSETS_TOPIC.to_owned(), [index].into())]);
    let verdicts = broker.transactions.verify(&request.transactional_id, producer, partitions, adds).await;
    match verdicts.into_values().next().unwrap_or(ErrorCode::None) {
        ErrorCode::None => Ok(guard),
        ErrorCode::NetworkException => Err(ErrorCode::CoordinatorLoadInProgress),
        ErrorCode::ProducerFenced => Err(ErrorCode::InvalidProducerEpoch),
        ErrorCode::TransactionAbortable if call.version < SAYS_ABORTABLE_SINCE => Err(ErrorCode::InvalidTxnState),
        error => Err(error),
    }
}
