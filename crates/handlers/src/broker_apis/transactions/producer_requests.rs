//! Handles InitProducerId, AddPartitionsToTxn, AddOffsetsToTxn and EndTxn. Brokers also send AddPartitionsToTxn, to
//! verify that a partition belongs to a transaction.
use std::collections::BTreeMap;

use broker_services::future_combinators::{BoxedFuture, join_all};
use broker_services::group_coordinator::OFFSETS_TOPIC;
use broker_services::required_acl_permissions::On;
use broker_services::transactions::{PartitionErrors, each, same_for_all};
use coordinator::transaction::{Partitions, Producer, TransactionRequest};
use data_plane::request_context::{Call, RequestResult};
use env::collections::Collect;
use protocol::ErrorCode;
use protocol::add_offsets_to_txn_request::AddOffsetsToTxnRequestView;
use protocol::add_offsets_to_txn_response::AddOffsetsToTxnResponse;
use protocol::add_partitions_to_txn_request::{AddPartitionsToTxnRequestView, AddPartitionsToTxnTopicView};
use protocol::add_partitions_to_txn_response::{
    AddPartitionsToTxnPartitionResult, AddPartitionsToTxnResponse, AddPartitionsToTxnResult,
    AddPartitionsToTxnTopicResult,
};
use protocol::end_txn_request::EndTxnRequestView;
use protocol::end_txn_response::EndTxnResponse;
use protocol::init_producer_id_request::InitProducerIdRequestView;
use protocol::init_producer_id_response::InitProducerIdResponse;
use record::{ProducerEpoch, ProducerId};

use super::producer_admission::admit_markers;
use crate::broker_apis::auto_topic_creation;

// The first versions that return PRODUCER_FENCED instead of INVALID_PRODUCER_EPOCH (KIP-588).
const INIT_SAYS_FENCED_SINCE: i16 = 4;
const SAYS_FENCED_SINCE: i16 = 2;
/// The first version in which EndTxn bumps the producer epoch (KIP-890).
const END_RAISES_EPOCH_SINCE: i16 = 5;
/// The first version of AddPartitionsToTxn that is sent by brokers instead of clients.
const OF_BROKERS_SINCE: i16 = 4;

fn producer(id: i64, epoch: i16) -> Producer {
    Producer { id: ProducerId(id), epoch: ProducerEpoch(epoch) }
}

fn client_error(error: ErrorCode, says_fenced: bool) -> ErrorCode {
    match error {
        ErrorCode::ProducerFenced if !says_fenced => ErrorCode::InvalidProducerEpoch,
        error => error,
    }
}

pub async fn init_producer_id(call: Call) -> RequestResult {
    let request: InitProducerIdRequestView<'_> = call.request()?;
    let response = match init(&call, &request).await {
        Ok(producer) => InitProducerIdResponse {
            producer_id: producer.id.0,
            producer_epoch: producer.epoch.0,
            ..Default::default()
        },
        Err(error) => InitProducerIdResponse {
            error_code: client_error(error, call.version >= INIT_SAYS_FENCED_SINCE).code(),
            producer_id: ProducerId::NONE.0,
            producer_epoch: ProducerEpoch::NONE.0,
            ..Default::default()
        },
    };
    call.reply(&response)
}

async fn init(call: &Call, request: &InitProducerIdRequestView<'_>) -> Result<Producer, ErrorCode> {
    match request.transactional_id {
        Some(id) => call.check(On::TransactionalId(id))?,
        None if call.may(On::Cluster) || call.may_write_somewhere() => {}
        None => return Err(ErrorCode::ClusterAuthorizationFailed),
    }
    // A producer must send both its previous id and epoch, or neither (KIP-360).
    if (request.producer_id == -1) != (request.producer_epoch == -1) {
        return Err(ErrorCode::InvalidRequest);
    }
    let Some(transactional_id) = request.transactional_id else {
        let broker = &call.broker;
        let id = broker.producer_ids.next(&broker.image(), broker.node_id.0, broker.epoch()).await?;
        return Ok(Producer { id, epoch: ProducerEpoch(0) });
    };
    check_not_reserved(call, transactional_id)?;
    let known = (request.producer_id != -1).then(|| producer(request.producer_id, request.producer_epoch));
    let timeout_ms = request.transaction_timeout_ms;
    let request =
        TransactionRequest::InitProducerId { transactional_id: transactional_id.to_owned(), timeout_ms, known };
    let producer = call.broker.transactions.request(request).await.into_producer()?;
    if producer.epoch == ProducerEpoch(0) {
        call.broker.transactions.note_created(transactional_id, call.client_id(), &call.peer.host());
    }
    Ok(producer)
}

/// A cluster link commits the offsets of held groups under its own transactional id.
pub(super) fn check_not_reserved(call: &Call, transactional_id: &str) -> Result<(), ErrorCode> {
    match call.broker.image().operations.is_reserved_by_link(transactional_id) {
        true => Err(ErrorCode::TransactionalIdAuthorizationFailed),
        false => Ok(()),
    }
}

pub async fn add_partitions(call: Call) -> RequestResult {
    let request: AddPartitionsToTxnRequestView<'_> = call.request()?;
    if call.version < OF_BROKERS_SINCE {
        let who = producer(request.v3_and_below_producer_id, request.v3_and_below_producer_epoch);
        let partitions = partitions_of(request.v3_and_below_topics);
        let transactional_id = request.v3_and_below_transactional_id;
        let verdicts = match call.check(On::TransactionalId(transactional_id)) {
            Err(error) => same_for_all(&partitions, error),
            Ok(()) => match refused(&call, &partitions) {
                Some(refused) => refused,
                None => add(&call, transactional_id, who, partitions).await,
            },
        };
        let results_by_topic_v3_and_below = results(verdicts, call.version >= SAYS_FENCED_SINCE);
        return call.reply(&AddPartitionsToTxnResponse { results_by_topic_v3_and_below, ..Default::default() });
    }
    if let Err(error) = call.check(On::Cluster) {
        let refused = AddPartitionsToTxnResponse { error_code: error.code(), ..Default::default() };
        return call.reply_at(&refused, call.version);
    }
    let verified = request.transactions.into_iter().map(|transaction| -> BoxedFuture<'_, _> {
        let who = producer(transaction.producer_id, transaction.producer_epoch);
        let partitions = partitions_of(transaction.topics);
        let (id, adds) = (transaction.transactional_id, !transaction.verify_only);
        let transactions = &call.broker.transactions;
        Box::pin(async move {
            let verdicts = transactions.verify_local(id, who, partitions, adds).await;
            let (transactional_id, topic_results) = (id.to_owned(), results(verdicts, true));
            AddPartitionsToTxnResult { transactional_id, topic_results, ..Default::default() }
        })
    });
    let results_by_transaction = join_all(verified.collect()).await;
    // This inter-broker response is never throttled, because producers on the other broker wait for it.
    call.reply_at(&AddPartitionsToTxnResponse { results_by_transaction, ..Default::default() }, call.version)
}

fn partitions_of<'a>(topics: impl IntoIterator<Item = AddPartitionsToTxnTopicView<'a>>) -> Partitions {
    let mut partitions = Partitions::new();
    for topic in topics {
        partitions.entry(topic.name.to_owned()).or_default().extend(topic.partitions.iter());
    }
    partitions.retain(|_, indexes| !indexes.is_empty());
    partitions
}

/// If any partition is unauthorized or unknown, returns an error for every partition, since none is added then.
fn refused(call: &Call, partitions: &Partitions) -> Option<PartitionErrors> {
    let image = call.broker.image();
    let mut is_refused = false;
    let lack = |topic: &str| match metadata::is_internal(topic) {
        true => Some(ErrorCode::TopicAuthorizationFailed),
        false => call.check(On::Topic(topic)).err(),
    };
    let lacks: BTreeMap<&str, ErrorCode> =
        partitions.keys().filter_map(|topic| Some((&**topic, lack(topic)?))).collect_map();
    let verdict = |(topic, index): (String, i32)| {
        let error = match (lacks.get(&*topic), image.topics.by_name(&topic)) {
            (Some(error), _) => *error,
            (None, Some(known)) if known.partitions.find(index).is_some() => ErrorCode::OperationNotAttempted,
            (None, _) => ErrorCode::UnknownTopicOrPartition,
        };
        is_refused |= error != ErrorCode::OperationNotAttempted;
        ((topic, index), error)
    };
    let verdicts: PartitionErrors = each(partitions).map(verdict).collect();
    is_refused.then_some(verdicts)
}

async fn add(call: &Call, transactional_id: &str, producer: Producer, partitions: Partitions) -> PartitionErrors {
    if let Err(error) = admit_markers(call, transactional_id, producer, &partitions) {
        return same_for_all(&partitions, error);
    }

    let (transactional_id, added) = (transactional_id.to_owned(), partitions.clone());
    let request = TransactionRequest::AddPartitions { transactional_id, producer, partitions: added, version: 0 };
    let error = call.broker.transactions.request(request).await.into_added().err().unwrap_or(ErrorCode::None);
    same_for_all(&partitions, error)
}

fn results(verdicts: PartitionErrors, says_fenced: bool) -> Vec<AddPartitionsToTxnTopicResult> {
    let mut topics: Vec<AddPartitionsToTxnTopicResult> = Vec::new();
    for ((name, partition_index), error) in verdicts {
        let partition_error_code = client_error(error, says_fenced).code();
        let result = AddPartitionsToTxnPartitionResult { partition_index, partition_error_code, ..Default::default() };
        match topics.last_mut() {
            Some(last) if last.name == name => last.results_by_partition.push(result),
            _ => topics.push(AddPartitionsToTxnTopicResult {
                name,
                results_by_partition: vec![result],
                ..Default::default()
            }),
        }
    }
    topics
}

pub async fn add_offsets(call: Call) -> RequestResult {
    let request: AddOffsetsToTxnRequestView<'_> = call.request()?;
    let allowed = call.check(On::TransactionalId(request.transactional_id));
    let error = match allowed.and_then(|()| call.check(On::Group(request.group_id))) {
        Err(error) => error,
        Ok(()) => add_group(&call, &request).await,
    };
    let error_code = client_error(error, call.version >= SAYS_FENCED_SINCE).code();
    call.reply(&AddOffsetsToTxnResponse { error_code, ..Default::default() })
}

async fn add_group(call: &Call, request: &AddOffsetsToTxnRequestView<'_>) -> ErrorCode {
    let who = producer(request.producer_id, request.producer_epoch);
    match offsets_partition(call, request.group_id).await {
        None => ErrorCode::CoordinatorNotAvailable,
        Some(index) => {
            let partitions = Partitions::from([(OFFSETS_TOPIC.to_owned(), [index].into())]);
            let verdicts = add(call, request.transactional_id, who, partitions).await;
            verdicts.into_values().next().unwrap_or(ErrorCode::None)
        }
    }
}

/// Returns the group's partition of `__consumer_offsets`, and creates that topic if it does not exist.
async fn offsets_partition(call: &Call, group_id: &str) -> Option<i32> {
    if call.broker.groups.partition_of(group_id).is_none() {
        auto_topic_creation::create_internal(&call.broker, OFFSETS_TOPIC).await;
    }
    call.broker.groups.partition_of(group_id)
}

pub async fn end(call: Call) -> RequestResult {
    let request: EndTxnRequestView<'_> = call.request()?;
    let asked = TransactionRequest::EndTransaction {
        transactional_id: request.transactional_id.to_owned(),
        producer: producer(request.producer_id, request.producer_epoch),
        commits: request.committed,
        version: if call.version >= END_RAISES_EPOCH_SINCE { 2 } else { 0 },
    };
    let ended = match call.check(On::TransactionalId(request.transactional_id)) {
        Ok(()) => call.broker.transactions.request(asked).await.into_producer(),
        Err(error) => Err(error),
    };
    let response = match ended {
        Ok(producer) => {
            EndTxnResponse { producer_id: producer.id.0, producer_epoch: producer.epoch.0, ..Default::default() }
        }
        Err(error) => EndTxnResponse {
            error_code: client_error(error, call.version >= SAYS_FENCED_SINCE).code(),
            ..Default::default()
        },
    };
    call.reply(&response)
}
