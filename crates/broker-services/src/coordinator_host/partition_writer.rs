//! Appends the records of a coordinator's state machine to its partition of the internal topic.
use std::sync::Arc;

use bytes::Bytes;
use coordinator::runtime::{AppendError, PartitionWriter};
use record::{LeaderEpoch, Offset, Timestamp};
use replication::Partition;
use replication::partition::AppendError as PartitionError;
use storage::batch_validation::{Origin, ValidateError};
use storage::producer_state::ProducerError;

/// A record that a coordinator writes to its internal topic.
pub trait CoordinatorRecord: Sized {
    /// Encodes the records of one operation as a batch, and returns it with its append origin.
    fn batch(records: &[Self], now: Timestamp) -> (Vec<u8>, Origin);
}

pub struct PartitionLog {
    partition: Arc<Partition>,
    epoch: LeaderEpoch,
    now: Timestamp,
}

impl PartitionLog {
    pub(super) fn new(partition: Arc<Partition>, epoch: LeaderEpoch, wall_ms: i64) -> Self {
        Self { partition, epoch, now: Timestamp(wall_ms) }
    }

    fn append_batch<R: CoordinatorRecord>(&self, records: &[R]) -> Result<Offset, AppendError> {
        let (batch, origin) = R::batch(records, self.now);
        let bytes = Bytes::from(batch);
        // In a later leader epoch, a new shard owns the partition, and would not see what is appended after its load.
        match self.partition.append_in_epoch(self.epoch, &bytes, origin, self.now) {
            Ok(appended) => Ok(appended.end),
            Err(PartitionError::Invalid(ValidateError::TooLarge { .. } | ValidateError::TooLargeForSegment { .. })) => {
                Err(AppendError::TooLarge)
            }
            Err(PartitionError::NotEnoughReplicas { .. } | PartitionError::NotEnoughReplicasAfterAppend) => {
                Err(AppendError::NotEnoughReplicas)
            }
            // The log directory has reported that its disk is full. Nothing was appended, and the client retries.
            Err(PartitionError::OutOfSpace) => Err(AppendError::NotEnoughReplicas),
            Err(PartitionError::NotLeader) => Err(AppendError::NotLeader),
            // Appends pause briefly while the partition's durability mode changes. The client's retry will succeed.
            Err(PartitionError::Log(storage::AppendError::Paused)) => Err(AppendError::NotEnoughReplicas),
            Err(PartitionError::Log(storage::AppendError::Producer(error))) => {
                tracing::debug!(partition = %self.partition.name(), %error, "a transaction's records are refused");
                Err(match error {
                    ProducerError::NotInTransaction { .. } => AppendError::NotInTransaction,
                    _ => AppendError::ProducerFenced,
                })
            }
            // The replica has been removed, or its log directory is closing or has already logged its failure.
            Err(PartitionError::Log(storage::AppendError::Deleted | storage::AppendError::Offline)) => {
                Err(AppendError::Storage)
            }
            Err(
                error @ (PartitionError::Invalid(_)
                | PartitionError::Log(_)
                | PartitionError::NotOwnedByRegistry
                | PartitionError::OwnedByRegistry),
            ) => {
                tracing::error!(partition = %self.partition.name(), ?error, "a coordinator's records could not be written");
                Err(AppendError::Storage)
            }
        }
    }
}

impl<R: CoordinatorRecord> PartitionWriter<R> for PartitionLog {
    fn append(&mut self, records: &[R], atomic: bool) -> Result<Offset, AppendError> {
        match self.append_batch(records) {
            Err(AppendError::TooLarge) if !atomic && records.len() > 1 => {
                let (first, second) = records.split_at(records.len() / 2);
                self.append(first, atomic)?;
                // The first half is already in the log, so the state machine is out of step and must be reloaded.
                self.append(second, atomic).map_err(|_| AppendError::Storage)
            }
            appended => appended,
        }
    }
}
