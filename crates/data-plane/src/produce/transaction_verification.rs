//! Verifies with the transaction coordinator that the partitions of a Produce belong to the producer's transaction,
//! before its first batch is appended to them (KIP-890).
use std::collections::BTreeMap;
use std::time::Duration;

use broker_services::error_codes;
use broker_services::required_acl_permissions::On;
use coordinator::transaction::{Partitions, Producer};
use env::Backoff;
use protocol::ErrorCode;
use protocol::produce_request::{ProduceRequestView, TopicProduceDataView};
use record::BatchView;
use storage::VerificationGuard;
use storage::batch_validation::Origin;
use storage::producer_state::ProducerBatch;

use super::topic_lookup::find_topic;
use crate::request_context::Call;

/// The first Produce version in which the broker, not the producer, adds partitions to the transaction.
const ADDS_SINCE: i16 = 12;
/// The first Produce version whose clients understand TRANSACTION_ABORTABLE.
const SAYS_ABORTABLE_SINCE: i16 = 11;

/// The verification guard or error of each partition. It is empty for a non-transactional Produce.
#[derive(Default)]
pub struct Verified {
    partitions: Option<BTreeMap<(String, i32), Result<VerificationGuard, ErrorCode>>>,
}

impl Verified {
    /// Returns the append origin for a partition, or the error with which its verification failed.
    pub fn origin(&self, topic: &str, index: i32, produce_version: i16) -> Result<Origin, ErrorCode> {
        let Some(partitions) = &self.partitions else { return Ok(Origin::Client { produce_version }) };
        // A partition has no guard if its batch is invalid or not transactional.
        let guard = partitions.get(&(topic.to_owned(), index)).copied().unwrap_or(Ok(VerificationGuard::NONE))?;
        Ok(Origin::Verified { produce_version: Some(produce_version), guard })
    }
}

pub fn is_of_transaction(topic: &TopicProduceDataView<'_>) -> bool {
    let is_transactional = |records: &[u8]| BatchView::parse(records).is_ok_and(|batch| batch.is_transactional());
    topic.partition_data.iter().any(|partition| partition.records.is_some_and(is_transactional))
}

fn producer_of(records: &[u8]) -> Option<ProducerBatch> {
    BatchView::parse(records).ok().and_then(|batch| ProducerBatch::of(&batch)).filter(|batch| batch.transactional)
}

/// Verifies the partitions of all transactional batches. An error fails every partition of the request.
pub async fn verify(
    call: &Call,
    request: &ProduceRequestView<'_>,
    topics: &[TopicProduceDataView<'_>],
) -> Result<Verified, ErrorCode> {
    let transactional_id = request.transactional_id.ok_or(ErrorCode::TransactionalIdAuthorizationFailed)?;
    call.check(On::TransactionalId(transactional_id))?;
    let adds = call.version >= ADDS_SINCE;
    let mut verified = BTreeMap::new();
    let mut asked: Option<Producer> = None;
    let mut partitions = Partitions::new();
    for topic in topics {
        let Ok(known) = find_topic(call, topic.name, topic.topic_id) else { continue };
        for partition in topic.partition_data {
            let Some(batch) = partition.records.and_then(producer_of) else { continue };
            let producer = Producer { id: batch.id, epoch: batch.epoch };
            if asked.is_some_and(|other| other != producer) {
                return Err(ErrorCode::InvalidProducerIdMapping);
            }
            asked = Some(producer);
            let replica = call.broker.replica_of(&known, partition.index);
            let Some(replica) = replica.ok().filter(|replica| replica.is_leader()) else {
                // If this broker is elected before the append, the batch is unverified, and the client must retry.
                verified.insert((known.name.to_string(), partition.index), Err(ErrorCode::NotLeaderOrFollower));
                continue;
            };
            let guard = match replica.begin_verification(&batch, adds) {
                Ok(Some(guard)) => {
                    partitions.entry(known.name.to_string()).or_default().insert(partition.index);
                    Ok(guard)
                }
                Ok(None) => Ok(VerificationGuard::NONE),
                Err(error) => Err(error_codes::of_producer(&error)),
            };
            verified.insert((known.name.to_string(), partition.index), guard);
        }
    }
    if let Some(producer) = asked.filter(|_| !partitions.is_empty()) {
        for (partition, error) in submit(call, transactional_id, producer, partitions, adds).await {
            if error != ErrorCode::None {
                verified.insert(partition, Err(error));
            }
        }
    }
    Ok(Verified { partitions: Some(verified) })
}

/// The initial backoff after CONCURRENT_TRANSACTIONS. Kafka's fixed 20 ms would dominate a short transaction.
const FIRST_BACKOFF: Duration = Duration::from_millis(1);

async fn submit(
    call: &Call,
    transactional_id: &str,
    producer: Producer,
    partitions: Partitions,
    adds: bool,
) -> Vec<((String, i32), ErrorCode)> {
    let broker = &call.broker;
    let clock = &*broker.env.clock;
    let give_up_at = clock.now() + broker.settings.add_partitions_retry_max;
    let backoff = Backoff::new(FIRST_BACKOFF, broker.settings.add_partitions_retry_backoff);
    let mut pause = backoff.first();
    let verdicts = loop {
        let verdicts = broker.transactions.verify(transactional_id, producer, partitions.clone(), adds).await;
        // The previous transaction is still completing. Retrying here is faster than a retry by the client.
        let is_busy = verdicts.values().any(|error| *error == ErrorCode::ConcurrentTransactions);
        if !(adds && is_busy) || clock.now() >= give_up_at {
            break verdicts;
        }
        clock.sleep_until(clock.now() + pause).await;
        pause = backoff.after(pause);
    };
    verdicts.into_iter().map(|(partition, error)| (partition, client_error(error, call.version))).collect()
}

/// Maps a verification error to the one for the client, like Kafka's `AddPartitionsToTxnManager` and `ReplicaManager`.
fn client_error(error: ErrorCode, version: i16) -> ErrorCode {
    match error {
        ErrorCode::ConcurrentTransactions if version >= ADDS_SINCE => error,
        ErrorCode::ConcurrentTransactions
        | ErrorCode::CoordinatorLoadInProgress
        | ErrorCode::CoordinatorNotAvailable
        | ErrorCode::NetworkException
        | ErrorCode::NotCoordinator => ErrorCode::NotEnoughReplicas,
        ErrorCode::ProducerFenced => ErrorCode::InvalidProducerEpoch,
        ErrorCode::TransactionAbortable if version < SAYS_ABORTABLE_SINCE => ErrorCode::InvalidTxnState,
        error => error,
    }
}
