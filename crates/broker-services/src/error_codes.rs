//! Maps the errors of the storage and replication layers to Kafka's error codes.
use protocol::ErrorCode;
use replication::partition::{AppendError, ReadError};
use storage::batch_validation::ValidateError;
use storage::producer_state::ProducerError;

pub fn of_append(error: &AppendError) -> ErrorCode {
    match error {
        AppendError::Invalid(error) => of_validation(error),
        AppendError::Log(error) => of_log_append(error),
        AppendError::NotEnoughReplicas { .. } => ErrorCode::NotEnoughReplicas,
        AppendError::NotEnoughReplicasAfterAppend => ErrorCode::NotEnoughReplicasAfterAppend,
        AppendError::NotLeader => ErrorCode::NotLeaderOrFollower,
        AppendError::NotOwnedByRegistry | AppendError::OwnedByRegistry => ErrorCode::InvalidTopicException,
        AppendError::OutOfSpace => ErrorCode::KafkaStorageError,
    }
}

/// Whether an error counts in the failed produce requests metric. As in Kafka, routine errors do not.
pub fn is_failed_produce(error: ErrorCode) -> bool {
    error != ErrorCode::CorruptMessage && is_failed_fetch(error)
}

/// Whether an error counts in the failed fetch requests metric (`ReplicaManager.readFromLog`).
pub fn is_failed_fetch(error: ErrorCode) -> bool {
    !matches!(
        error,
        ErrorCode::FencedLeaderEpoch
            | ErrorCode::KafkaStorageError
            | ErrorCode::MessageTooLarge
            | ErrorCode::NotLeaderOrFollower
            | ErrorCode::OffsetMovedToTieredStorage
            | ErrorCode::OffsetOutOfRange
            | ErrorCode::RecordListTooLarge
            | ErrorCode::UnknownLeaderEpoch
    )
}

pub fn of_validation(error: &ValidateError) -> ErrorCode {
    match error {
        ValidateError::Corrupt { .. } | ValidateError::NotABatch(_) => ErrorCode::CorruptMessage,
        ValidateError::Compression(record::CompressionError::TooLarge { .. }) => ErrorCode::InvalidRecord,
        ValidateError::Compression(_)
        | ValidateError::EndlessBatch
        | ValidateError::EndlessRecordSize { .. }
        | ValidateError::NotRebuildable { .. } => ErrorCode::UnknownServerError,
        ValidateError::RebuiltTooLarge { .. } | ValidateError::TooLarge { .. } => ErrorCode::MessageTooLarge,
        ValidateError::Records(faults) if faults.any_timestamp() => ErrorCode::InvalidTimestamp,
        ValidateError::TooLargeForSegment { .. } => ErrorCode::RecordListTooLarge,
        ValidateError::ZstdNotAllowed { .. } => ErrorCode::UnsupportedCompressionType,
        ValidateError::BaseOffset { .. }
        | ValidateError::ControlBatch
        | ValidateError::ManyBatches { .. }
        | ValidateError::NoBatch { .. }
        | ValidateError::OffsetRange { .. }
        | ValidateError::OffsetsAndCount { .. }
        | ValidateError::OldMagic { .. }
        | ValidateError::Record(_)
        | ValidateError::RecordCount { .. }
        | ValidateError::RecordTooLarge { .. }
        | ValidateError::Records(_)
        | ValidateError::Sequence { .. } => ErrorCode::InvalidRecord,
    }
}

pub fn of_read(error: &ReadError) -> ErrorCode {
    match error {
        ReadError::FencedLeaderEpoch => ErrorCode::FencedLeaderEpoch,
        ReadError::Log(error) => of_log_read(error),
        ReadError::MovedToTier => ErrorCode::OffsetMovedToTieredStorage,
        ReadError::NotLeader | ReadError::NotReplica => ErrorCode::NotLeaderOrFollower,
        ReadError::UnknownLeaderEpoch => ErrorCode::UnknownLeaderEpoch,
    }
}

fn of_log_append(error: &storage::AppendError) -> ErrorCode {
    match error {
        storage::AppendError::Deleted | storage::AppendError::Paused => ErrorCode::NotLeaderOrFollower,
        storage::AppendError::Offline | storage::AppendError::UnknownEnd { .. } => ErrorCode::KafkaStorageError,
        storage::AppendError::Producer(error) => of_producer(error),
        // Every producer retries this error, and knows that nothing was appended.
        storage::AppendError::StateRefused(_) => ErrorCode::NotEnoughReplicas,
        storage::AppendError::NotContiguous { .. }
        | storage::AppendError::CorruptBatch { .. }
        | storage::AppendError::OldEpoch { .. }
        | storage::AppendError::Overflow => ErrorCode::UnknownServerError,
    }
}

pub fn of_log_read(error: &storage::ReadError) -> ErrorCode {
    match error {
        storage::ReadError::Deleted => ErrorCode::NotLeaderOrFollower,
        storage::ReadError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
        // Consumers report CORRUPT_MESSAGE to the application, which may seek past the damage. They would retry
        // KAFKA_STORAGE_ERROR forever.
        storage::ReadError::Corrupt { .. } | storage::ReadError::Faulty { .. } => ErrorCode::CorruptMessage,
        storage::ReadError::Cold | storage::ReadError::Io(_) | storage::ReadError::Offline => {
            ErrorCode::KafkaStorageError
        }
    }
}

/// Whether the reader must log this error. A log may be closed, deleted or truncated during any read, and storage has
/// already logged a damaged range or a failed log directory.
pub fn is_new_read_failure(error: &storage::ReadError) -> bool {
    matches!(error, storage::ReadError::Corrupt { .. } | storage::ReadError::Io(_))
}

pub fn of_log_start(error: &storage::LogStartError) -> ErrorCode {
    match error {
        storage::LogStartError::Deleted => ErrorCode::NotLeaderOrFollower,
        storage::LogStartError::Offline | storage::LogStartError::Paused => ErrorCode::KafkaStorageError,
        storage::LogStartError::OutOfRange { .. } => ErrorCode::OffsetOutOfRange,
    }
}

pub fn of_producer(error: &ProducerError) -> ErrorCode {
    match error {
        ProducerError::CoordinatorFenced { .. } => ErrorCode::TransactionCoordinatorFenced,
        ProducerError::Epoch { .. } => ErrorCode::InvalidProducerEpoch,
        ProducerError::NotInTransaction { .. } | ProducerError::TransactionOpen { .. } => ErrorCode::InvalidTxnState,
        ProducerError::NewEpochSequence { .. }
        | ProducerError::OutOfOrder { .. }
        | ProducerError::Unverified { .. }
        | ProducerError::WithoutState { .. } => ErrorCode::OutOfOrderSequenceNumber,
    }
}
