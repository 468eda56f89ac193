//! The requests and answers of a partition of share states. Kafka's requests name many partitions; each of these names
//! one.
use machine::WriteFailure;
use protocol::ErrorCode;
use record::Offset;

use super::{ShareKey, StateBatch};

#[derive(Clone, Debug)]
pub struct ShareStateRequest {
    pub share: ShareKey,
    /// The cluster has this partition.
    pub is_known: bool,
    pub operation: StateOperation,
}

#[derive(Clone, Debug)]
pub enum StateOperation {
    Delete,
    /// The group begins anew with the partition, at `start_offset`. `None`: the first leader that is asked for records
    /// finds the offset.
    Initialize {
        state_epoch: i32,
        start_offset: Option<Offset>,
    },
    /// Reads the state for a new leader. From then on earlier leaders cannot write.
    Read {
        leader_epoch: i32,
    },
    /// Reads the state, and fences nobody.
    ReadSummary,
    Write(WriteState),
}

/// The state of one partition for one group, as a leader reads it.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ReadState {
    /// Grows each time that the group begins anew, as after its offsets were altered. Every write must name it.
    pub state_epoch: i32,
    /// All records below are done. `None`: nobody has consumed yet, and `share.auto.offset.reset` of the group says
    /// where it begins.
    pub start_offset: Option<Offset>,
    /// The batches are in order, do not overlap, and are not below the start. Records between them were never
    /// delivered.
    pub batches: Vec<StateBatch>,
}

/// The state of one partition for one group, as a leader writes it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct WriteState {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    /// The start never goes back: a lower one than the known one changes nothing.
    pub start_offset: Offset,
    /// How many records from the start on are acknowledged or archived. `-1` if that is not known.
    pub delivery_complete_count: i32,
    /// The batches that have changed since the last write.
    pub batches: Vec<StateBatch>,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct StateSummary {
    pub state_epoch: i32,
    pub leader_epoch: i32,
    /// `None`: nobody has consumed yet, or there is no state at all.
    pub start_offset: Option<Offset>,
    /// As in [`WriteState`].
    pub delivery_complete_count: i32,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ShareStateResponse {
    /// The answer to Delete, Initialize and Write.
    Done(Result<(), ShareStateError>),
    Read(Result<ReadState, ShareStateError>),
    Summary(Result<StateSummary, ShareStateError>),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ShareStateError {
    /// Another broker leads the partition by now.
    FencedLeaderEpoch,
    /// The group has begun anew.
    FencedStateEpoch,
    NegativeLeaderEpoch,
    NegativePartition,
    NegativeStateEpoch,
    /// Nobody has initialized the group's state of this partition.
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
            ShareStateError::FencedStateEpoch => "The group has begun anew with this partition.",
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

impl machine::Response for ShareStateResponse {
    /// As Kafka's `CoordinatorOperationExceptionHelper`.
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
        panic!("a ticket got the answer to another request: {self:?}")
    }
}
