//! Sends AddPartitionsToTxn to transaction coordinators on other brokers, to verify or add partitions (KIP-890).
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use coordinator::transaction::{Partitions, Producer};
use protocol::add_partitions_to_txn_request::{
    AddPartitionsToTxnRequest, AddPartitionsToTxnTopic, AddPartitionsToTxnTransaction,
};
use protocol::{ApiKey, ErrorCode};
use record::BrokerId;

use super::coordinator_context::{PartitionErrors, TransactionContext, same_for_all};
use crate::channels::broker_channel::Purpose;
use crate::channels::request_batcher::RequestBatcher;

/// The first version of AddPartitionsToTxn that is sent by brokers instead of clients.
const OF_BROKERS_SINCE: i16 = 4;

/// A broker handles one request of a connection at a time, and a coordinator holds an addition until the producer's
/// previous transaction is complete. With a single connection, all other producers would wait for that too.
const CONNECTIONS_MAX: usize = 4;

pub(super) struct VerificationRequest {
    pub transactional_id: String,
    pub producer: Producer,
    pub partitions: Partitions,
    pub adds: bool,
}

impl VerificationRequest {
    pub fn refused(&self, error: ErrorCode) -> PartitionErrors {
        same_for_all(&self.partitions, error)
    }

    fn transaction(&self) -> AddPartitionsToTxnTransaction {
        let topic = |(name, indexes): (&String, &BTreeSet<i32>)| AddPartitionsToTxnTopic {
            name: name.clone(),
            partitions: indexes.iter().copied().collect(),
            ..Default::default()
        };
        AddPartitionsToTxnTransaction {
            transactional_id: self.transactional_id.clone(),
            producer_id: self.producer.id.0,
            producer_epoch: self.producer.epoch.0,
            verify_only: !self.adds,
            topics: self.partitions.iter().map(topic).collect(),
            ..Default::default()
        }
    }
}

pub(super) fn remote(context: &Arc<TransactionContext>) -> Arc<RequestBatcher<VerificationRequest, PartitionErrors>> {
    let asked = context.clone();
    let send = move |coordinator: BrokerId,
                     connection: usize,
                     questions: Vec<VerificationRequest>|
          -> env::BoxFuture<Vec<PartitionErrors>> {
        Box::pin(send_all(asked.clone(), coordinator, Purpose::Verification { connection }, questions))
    };
    RequestBatcher::new(context.env.clone(), "transaction verification", CONNECTIONS_MAX, Box::new(send))
}

/// Sends a batch of verifications. A request may name a transactional id only once, so duplicates go into the next.
async fn send_all(
    context: Arc<TransactionContext>,
    coordinator: BrokerId,
    purpose: Purpose,
    questions: Vec<VerificationRequest>,
) -> Vec<PartitionErrors> {
    let mut verdicts: Vec<PartitionErrors> = questions.iter().map(|_| PartitionErrors::new()).collect();
    let mut left: Vec<usize> = (0..questions.len()).collect();
    while !left.is_empty() {
        let mut named = BTreeMap::new();
        left.retain(|&index| match named.contains_key(&questions[index].transactional_id) {
            true => true,
            false => {
                named.insert(questions[index].transactional_id.clone(), index);
                false
            }
        });
        let request = AddPartitionsToTxnRequest {
            transactions: named.values().map(|index| questions[*index].transaction()).collect(),
            ..Default::default()
        };
        let versions = OF_BROKERS_SINCE..=*ApiKey::AddPartitionsToTxn.stable_versions().end();
        let answer = context.broker_channel.call(coordinator, purpose, &request, versions).await;
        let (of_all, answered) = match answer {
            Ok(answer) => (ErrorCode::from_code(answer.error_code), answer.results_by_transaction),
            Err(error) => {
                tracing::debug!(coordinator = coordinator.0, %error, "a request to a transaction coordinator failed");
                (Some(ErrorCode::NetworkException), Vec::new())
            }
        };
        // Partitions that are missing from the response get the top-level error.
        let of_all = of_all.filter(|error| *error != ErrorCode::None).unwrap_or(ErrorCode::UnknownServerError);
        named.values().for_each(|&index| verdicts[index] = questions[index].refused(of_all));
        for result in answered {
            let Some(&index) = named.get(&result.transactional_id) else { continue };
            for topic in result.topic_results {
                for partition in topic.results_by_partition {
                    let error = ErrorCode::from_code(partition.partition_error_code);
                    let key = (topic.name.clone(), partition.partition_index);
                    verdicts[index].insert(key, error.unwrap_or(ErrorCode::UnknownServerError));
                }
            }
        }
    }
    verdicts
}
