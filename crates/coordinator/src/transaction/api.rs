//! The requests and answers of a partition of transactions. The server translates all versions of Kafka's requests into
//! these.
use machine::WriteFailure;
use protocol::ErrorCode;

use super::{Partitions, Producer};

#[derive(Clone, Debug)]
pub enum TransactionRequest {
    AddPartitions {
        transactional_id: String,
        producer: Producer,
        partitions: Partitions,
        /// `transaction.version`, as the version of the request implies it.
        version: i16,
    },
    EndTransaction {
        transactional_id: String,
        producer: Producer,
        commits: bool,
        version: i16,
    },
    InitProducerId {
        transactional_id: String,
        timeout_ms: i32,
        /// The producer that the client was until now (KIP-360).
        known: Option<Producer>,
    },
    /// Asks whether these partitions belong to the transaction.
    VerifyPartitions {
        transactional_id: String,
        producer: Producer,
        partitions: Partitions,
    },
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum TransactionResponse {
    /// The answer to AddPartitions.
    Added(Result<(), ErrorCode>),
    /// A new producer id is needed first: give one to the shard, and ask again.
    NeedsProducerId,
    /// The producer of the transactional id from now on. Answers EndTransaction and InitProducerId.
    Producer(Result<Producer, ErrorCode>),
    /// The partitions that do not belong to the transaction.
    Verified(Result<Partitions, ErrorCode>),
}

impl TransactionRequest {
    pub fn transactional_id(&self) -> &str {
        match self {
            TransactionRequest::AddPartitions { transactional_id, .. }
            | TransactionRequest::EndTransaction { transactional_id, .. }
            | TransactionRequest::InitProducerId { transactional_id, .. }
            | TransactionRequest::VerifyPartitions { transactional_id, .. } => transactional_id,
        }
    }

    pub fn refused(&self, error: ErrorCode) -> TransactionResponse {
        match self {
            TransactionRequest::AddPartitions { .. } => TransactionResponse::Added(Err(error)),
            TransactionRequest::EndTransaction { .. } | TransactionRequest::InitProducerId { .. } => {
                TransactionResponse::Producer(Err(error))
            }
            TransactionRequest::VerifyPartitions { .. } => TransactionResponse::Verified(Err(error)),
        }
    }
}

impl machine::Response for TransactionResponse {
    /// As Kafka's `TransactionStateManager.appendTransactionToLog`.
    fn fail(&mut self, failure: WriteFailure) {
        let error = match failure {
            WriteFailure::Unloaded => ErrorCode::NotCoordinator,
            WriteFailure::NotEnoughReplicas | WriteFailure::TimedOut => ErrorCode::CoordinatorNotAvailable,
            WriteFailure::NotInTransaction | WriteFailure::ProducerFenced | WriteFailure::TooLarge => {
                ErrorCode::UnknownServerError
            }
        };
        match self {
            TransactionResponse::Added(added) => *added = Err(error),
            TransactionResponse::NeedsProducerId => {}
            TransactionResponse::Producer(producer) => *producer = Err(error),
            TransactionResponse::Verified(verified) => *verified = Err(error),
        }
    }
}

impl TransactionResponse {
    pub fn into_added(self) -> Result<(), ErrorCode> {
        match self {
            TransactionResponse::Added(added) => added,
            other => other.mismatch(),
        }
    }

    pub fn into_producer(self) -> Result<Producer, ErrorCode> {
        match self {
            TransactionResponse::Producer(producer) => producer,
            other => other.mismatch(),
        }
    }

    pub fn into_verified(self) -> Result<Partitions, ErrorCode> {
        match self {
            TransactionResponse::Verified(verified) => verified,
            other => other.mismatch(),
        }
    }

    fn mismatch(self) -> ! {
        panic!("a ticket got the answer to another request: {self:?}")
    }
}
