//! The requests and responses of a transaction coordinator shard, independent of API versions.
use crate::runtime::WriteFailure;
use protocol::ErrorCode;

use super::{Partitions, Producer};

#[derive(Clone, Debug)]
pub enum TransactionRequest {
    AddPartitions {
        transactional_id: String,
        producer: Producer,
        partitions: Partitions,
        /// The `transaction.version` that the request's API version implies.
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
        /// The producer id and epoch that the client had before (KIP-360).
        known: Option<Producer>,
    },
    /// Checks whether these partitions are in the transaction, without adding them.
    VerifyPartitions {
        transactional_id: String,
        producer: Producer,
        partitions: Partitions,
    },
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum TransactionResponse {
    /// The response to AddPartitions.
    Added(Result<(), ErrorCode>),
    /// The shard needs a new producer id: the caller must provide one and retry the request.
    NeedsProducerId,
    /// The response to EndTransaction and InitProducerId: the producer id and epoch to use from now on.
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

impl crate::runtime::Response for TransactionResponse {
    /// Maps a write failure to an error code, like Kafka's `TransactionStateManager.appendTransactionToLog`.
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
        panic!("the response is of another API than the request: {self:?}")
    }
}
