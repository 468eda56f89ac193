//! The requests and responses of a share coordinator shard. Unlike Kafka's, each covers only one share partition.
use crate::runtime::WriteFailure;
use protocol::ErrorCode;
use record::Offset;

use super::{ShareKey, StateBatch};

#[derive(Clone, Debug)]
pub struct ShareStateRequest {
    pub share: ShareKey,
    /// Whether the topic partition exists in the cluster metadata.
    pub is_known: bool,
    pub operation: StateOperation,
}

#[derive(Clone, Debug)]
pub enum StateOperation {
    Delete,
    /// Initializes or resets the state at `start_offset`. With `None`, the first fetch determines the offset.
    Initialize {
        state_epoch: i32,
        start_offset: Option<Offset>,
    },
    /// Reads the state for a new partition leader, and fences writes from earlier leader epochs.
    Read {
        leader_epoch: i32,
    },
    /// Reads a summary of the state without fencing any leader.
    ReadSummary,
    Write(WriteState),
}

/// The state of a share partition, as returned by ReadShareGroupState.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ReadState {
    /// The state epoch, which every write must carry. It is bumped when the state is initialized again.
    pub state_epoch: i32,
    /// The share-partition start offset. It is `None` until the first fetch applies `share.auto.offset.reset`.
    pub start_offset: Option<Offset>,
    /// The state batches: sorted, disjoint, and not below the start offset. Gaps were never delivered.
    pub batches: Vec<StateBatch>,
}

/// The state of a share partition, as sent in WriteShareGroupState.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct WriteState {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    /// The share-partition start offset. A value below the stored one is ignored.
    pub start_offset: Offset,
    /// The number of acknowledged or archived records from the start offset on, or -1 if unknown.
    pub delivery_complete_count: i32,
    /// The batches that have changed since the last write.
    pub batches: Vec<StateBatch>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct StateSummary {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    /// The share-partition start offset, or `None` if it is not set yet or there is no state.
    pub start_offset: Option<Offset>,
    /// The number of acknowledged or archived records from the start offset on, or -1 if unknown.
    pub delivery_complete_count: i32,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ShareStateResponse {
    /// The response to Delete, Initialize and Write.
    Done(Result<(), ShareStateError>),
    Read(Result<ReadState, ShareStateError>),
    Summary(Result<StateSummary, ShareStateError>),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ShareStateError {
    /// A newer leader of the partition has read the state.
    FencedLeaderEpoch,
    /// The state has been initialized again with a newer state epoch.
    FencedStateEpoch,
    NegativeLeaderEpoch,
    NegativePartition,
    NegativeStateEpoch,
    /// The state of this share partition has not been initialized.
    NotInitialized,
    UnknownPartition,
    /// The coordinator could not serve the request.
    Coordinator(ErrorCode),
}

impl ShareStateError {
    pub fn error_code(self) -> ErrorCode {
        match self {
            ShareStateError::FencedLeaderEpoch => ErrorCode::FencedLeaderEpoch,
            ShareStateError::FencedStateEpoch => ErrorCode::FencedStateEpoch,
            ShareStateError::NegativeLeaderEpoch
            | ShareStateError::NegativePartition
            | ShareStateError::NegativeStateEpoch
            | ShareStateError::NotInitialized => ErrorCode::InvalidRequest,
            ShareStateError::UnknownPartition => ErrorCode::UnknownTopicOrPartition,
            ShareStateError::Coordinator(error) => error,
        }
    }

    pub fn message(self) -> &'static str {
        match self {
            ShareStateError::FencedLeaderEpoch => "A later leader of the partition has read the state.",
            ShareStateError::FencedStateEpoch => "The share partition was initialized again with a newer state epoch.",
            ShareStateError::NegativeLeaderEpoch => "LeaderEpoch is negative.",
            ShareStateError::NegativePartition => "Partition is negative.",
            ShareStateError::NegativeStateEpoch => "StateEpoch is negative.",
            ShareStateError::NotInitialized => "The group has no state of this partition.",
            ShareStateError::UnknownPartition => "There is no such partition.",
            ShareStateError::Coordinator(_) => "The share coordinator could not serve the request.",
        }
    }
}

impl ShareStateRequest {
    pub fn refused(&self, error: ShareStateError) -> ShareStateResponse {
        match self.operation {
            StateOperation::Delete | StateOperation::Initialize { .. } | StateOperation::Write(_) => {
                ShareStateResponse::Done(Err(error))
            }
            StateOperation::Read { .. } => ShareStateResponse::Read(Err(error)),
            StateOperation::ReadSummary => ShareStateResponse::Summary(Err(error)),
        }
    }
}

impl crate::runtime::Response for ShareStateResponse {
    /// Maps a write failure to an error code, like Kafka's `CoordinatorOperationExceptionHelper`.
    fn fail(&mut self, failure: WriteFailure) {
        let error = ShareStateError::Coordinator(match failure {
            WriteFailure::Unloaded => ErrorCode::NotCoordinator,
            WriteFailure::NotEnoughReplicas | WriteFailure::TimedOut => ErrorCode::CoordinatorNotAvailable,
            WriteFailure::NotInTransaction | WriteFailure::ProducerFenced | WriteFailure::TooLarge => {
                ErrorCode::UnknownServerError
            }
        });
        match self {
            ShareStateResponse::Done(done) => *done = Err(error),
            ShareStateResponse::Read(read) => *read = Err(error),
            ShareStateResponse::Summary(summary) => *summary = Err(error),
        }
    }
}

impl ShareStateResponse {
    pub fn error(&self) -> Option<ShareStateError> {
        match self {
            ShareStateResponse::Done(done) => done.err(),
            ShareStateResponse::Read(read) => read.as_ref().err().copied(),
            ShareStateResponse::Summary(summary) => summary.err(),
        }
    }

    pub fn into_done(self) -> Result<(), ShareStateError> {
        match self {
            ShareStateResponse::Done(done) => done,
            other => other.mismatch(),
        }
    }

    pub fn into_read(self) -> Result<ReadState, ShareStateError> {
        match self {
            ShareStateResponse::Read(read) => read,
            other => other.mismatch(),
        }
    }

    pub fn into_summary(self) -> Result<StateSummary, ShareStateError> {
        match self {
            ShareStateResponse::Summary(summary) => summary,
            other => other.mismatch(),
        }
    }

    fn mismatch(self) -> ! {
        panic!("the response is of another API than the request: {self:?}")
    }
}
