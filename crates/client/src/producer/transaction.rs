//! The requests of a transactional producer to its coordinator. It writes to one topic, and commits no consumer offsets.
use std::collections::BTreeSet;
use std::ops::RangeInclusive;
use std::time::Duration;

use protocol::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use protocol::add_partitions_to_txn_response::AddPartitionsToTxnResponse;
use protocol::end_txn_request::EndTxnRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::{ErrorCode, Request};
use record::{ProducerEpoch, ProducerId};

use super::{PartitionQueue, Producer, ProducerConfig};
use crate::admin::{cluster, transactions};
use crate::request_routing::{RETRY_BACKOFF, first_error};
use crate::{Error, ErrorKind, Purpose, Session};

/// The coordinator aborts a transaction after this time, as by the default `transaction.timeout.ms`.
const TRANSACTION_TIMEOUT_MS: i32 = 60_000;
/// The backoff while the markers of the previous transaction are written, as in Java's `TransactionManager`.
const CONCURRENT_TRANSACTIONS_BACKOFF: Duration = Duration::from_millis(20);

/// The protocol of transactions, named by the level of the feature `transaction.version` that has brought it.
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum TransactionVersion {
    /// The producer adds partitions with AddPartitionsToTxn. This works at every level.
    V1 = 1,
    /// Leaders add partitions, and each transaction has an epoch of its own (KIP-890).
    V2 = 2,
}

pub(super) struct Transaction {
    pub(super) id: String,
    version: TransactionVersion,
    /// The coordinator's broker id, while it is known.
    coordinator: Option<i32>,
    /// The partitions that the producer itself has added to the open transaction.
    added: BTreeSet<i32>,
}

impl TransactionVersion {
    /// Returns the newest version that the cluster has finalized.
    pub async fn newest(session: &Session) -> Result<TransactionVersion, Error> {
        let features = cluster::features(session).await?.finalized_features;
        let has_v2 = features.iter().any(|it| it.name == "transaction.version" && it.max_version_level >= 2);
        Ok(if has_v2 { TransactionVersion::V2 } else { TransactionVersion::V1 })
    }
}

impl Producer {
    /// Opens a producer that writes only in transactions, and fences earlier producers with this transactional id.
    pub async fn open_transactional(
        session: Session,
        topic: String,
        config: ProducerConfig,
        id: String,
        version: TransactionVersion,
    ) -> Result<Producer, Error> {
        assert_eq!(config.acks, -1, "transactions need acks=all");
        let mut producer = Producer::open(session, topic, ProducerConfig { is_idempotent: false, ..config }).await?;

        let request = InitProducerIdRequest {
            transactional_id: Some(id.clone()),
            transaction_timeout_ms: TRANSACTION_TIMEOUT_MS,
            ..Default::default()
        };
        let mut transaction = Transaction { id, version, coordinator: None, added: BTreeSet::new() };
        let response = transaction.call(&producer.session, &request, 0..=5, |it| it.error_code).await?;

        producer.identity = Some((ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch)));
        producer.transaction = Some(transaction);
        Ok(producer)
    }

    /// Adds the partitions with buffered records to the transaction, unless their leaders do that. The caller must do
    /// this between `append` and `dispatch`.
    pub async fn add_partitions_to_transaction(&mut self) -> Result<(), Error> {
        let (transaction, (id, epoch)) = self.transaction.as_mut().zip(self.identity).expect("it is transactional");
        if transaction.version == TransactionVersion::V2 {
            return Ok(());
        }

        let written = (0..).zip(&self.partitions).filter(|(_, queue)| !queue.is_empty()).map(|(index, _)| index);
        let partitions: Vec<i32> = written.filter(|index| !transaction.added.contains(index)).collect();
        if partitions.is_empty() {
            return Ok(());
        }

        let topic =
            AddPartitionsToTxnTopic { name: self.topic.clone(), partitions: partitions.clone(), ..Default::default() };
        let request = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: transaction.id.clone(),
            v3_and_below_producer_id: id.0,
            v3_and_below_producer_epoch: epoch.0,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        transaction.call(&self.session, &request, 0..=3, error_of_partitions).await?;
        transaction.added.extend(partitions);
        Ok(())
    }

    /// Commits the open transaction, whose records must all be acknowledged. The next record begins a new one.
    pub async fn commit_transaction(&mut self) -> Result<(), Error> {
        assert!(self.is_empty(), "a transaction is committed after its last acknowledgement");
        self.end_transaction(true).await
    }

    /// Aborts the open transaction, so that it does not block consumers until its timeout.
    pub async fn abort_transaction(mut self) -> Result<(), Error> {
        self.end_transaction(false).await
    }

    async fn end_transaction(&mut self, committed: bool) -> Result<(), Error> {
        let (transaction, (id, epoch)) = self.transaction.as_mut().zip(self.identity).expect("it is transactional");
        let request = EndTxnRequest {
            transactional_id: transaction.id.clone(),
            producer_id: id.0,
            producer_epoch: epoch.0,
            committed,
            ..Default::default()
        };
        let versions = match transaction.version {
            TransactionVersion::V1 => 0..=4,
            TransactionVersion::V2 => 5..=5,
        };
        let response = transaction.call(&self.session, &request, versions, |it| it.error_code).await?;
        transaction.added.clear();

        // Sequence numbers begin at 0 in each epoch.
        if transaction.version == TransactionVersion::V2 {
            self.identity = Some((ProducerId(response.producer_id), ProducerEpoch(response.producer_epoch)));
            self.partitions.fill_with(PartitionQueue::default);
        }
        Ok(())
    }
}

impl Transaction {
    /// A leader adds its partition to the transaction if the Produce request has version 12 or later.
    pub(super) fn produce_versions(&self) -> RangeInclusive<i16> {
        match self.version {
            TransactionVersion::V1 => 3..=11,
            TransactionVersion::V2 => 12..=12,
        }
    }

    /// Sends a request to the coordinator, and retries it until the session's timeout after a retriable error.
    async fn call<R: Request>(
        &mut self,
        session: &Session,
        request: &R,
        versions: RangeInclusive<i16>,
        error_of: fn(&R::Response) -> i16,
    ) -> Result<R::Response, Error> {
        let deadline = session.deadline();
        loop {
            let error = match self.call_once(session, request, versions.clone(), error_of).await {
                Ok(response) => return Ok(response),
                Err(error) => error,
            };

            let backoff = match error.code {
                Some(ErrorCode::ConcurrentTransactions) => CONCURRENT_TRANSACTIONS_BACKOFF,
                code if code.map_or(error.kind == ErrorKind::Unreachable, ErrorCode::is_retriable) => {
                    self.coordinator = None;
                    RETRY_BACKOFF
                }
                _ => return Err(error),
            };
            let retry_at = session.env.clock.now() + backoff;
            if retry_at > deadline {
                return Err(with_transaction_hint(error));
            }
            session.env.clock.sleep_until(retry_at).await;
        }
    }

    async fn call_once<R: Request>(
        &mut self,
        session: &Session,
        request: &R,
        versions: RangeInclusive<i16>,
        error_of: fn(&R::Response) -> i16,
    ) -> Result<R::Response, Error> {
        let failure = |code| Error::from_code(&format!("transactional id {}", self.id), code, None);
        let coordinator = match self.coordinator {
            Some(coordinator) => coordinator,
            None => transactions::coordinator(session, &self.id).await?.map_err(failure)?,
        };
        self.coordinator = Some(coordinator);

        let connection = session.client.broker(coordinator, Purpose::Coordinator).await?;
        let response = connection.call_within(request, versions, session.timeout).await?;
        match error_of(&response) {
            0 => Ok(response),
            code => Err(failure(code)),
        }
    }
}

/// Returns the error that has made the request fail. The other partitions then have OPERATION_NOT_ATTEMPTED.
fn error_of_partitions(response: &AddPartitionsToTxnResponse) -> i16 {
    let results = response.results_by_topic_v3_and_below.iter().flat_map(|topic| &topic.results_by_partition);
    let codes = results.map(|result| result.partition_error_code);
    let causes = codes.clone().filter(|code| *code != ErrorCode::OperationNotAttempted.code());
    first_error(causes.chain(codes))
}

/// Replaces the usual hint for a missing coordinator, which is about groups.
fn with_transaction_hint(error: Error) -> Error {
    match error.code {
        Some(ErrorCode::CoordinatorNotAvailable) => {
            error.hint("transactions need as many running brokers as transaction.state.log.replication.factor says")
        }
        _ => error,
    }
}
