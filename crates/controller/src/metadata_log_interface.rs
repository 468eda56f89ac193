//! The controller's interface to the metadata log. The KRaft quorum implements it, and tests have an in-memory version.
//! Records are opaque bytes here; elections and storage are up to the implementation.

use std::task::{Context, Poll};

use bytes::Bytes;
use env::{BoxFuture, Instant};
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch, Timestamp};

pub trait MetadataLog: Send + Sync {
    /// The log end offset. Raft control records take offsets too.
    fn next_offset(&self) -> Offset;
    /// The high watermark, or `None` until this node has learned it from a leader.
    fn high_watermark(&self) -> Option<Offset>;
    /// The cluster's id, its voters, and the level of `kraft.version`.
    fn quorum(&self) -> Quorum;
    /// Appends one batch atomically if this node leads in `epoch` and the log ends at `expected`. An [`Event`] later
    /// reports either the committed batch or the loss of leadership.
    fn propose(&self, epoch: LeaderEpoch, expected: Offset, records: Vec<Bytes>) -> Result<(), ProposeError>;
    /// Appends the control records that raise `kraft.version` to 1, unless a voter blocks that by now.
    fn upgrade_kraft_version(&self, epoch: LeaderEpoch) -> Result<(), ProposeError>;
    /// Writes a snapshot of all records below `at` in the background. While one is being written, further calls do nothing.
    fn take_snapshot(&self, at: OffsetAndEpoch, batches: Batches);
    /// Whether records are damaged on this node's disk, so that snapshots should replace them.
    fn is_damaged(&self) -> bool {
        false
    }
    /// Rejects further proposals, and waits until the log has finished its pending work.
    fn close(&self) -> BoxFuture<()>;
}

/// Batches of record values, which the iterator produces lazily.
pub type Batches = Box<dyn Iterator<Item = Vec<Bytes>> + Send>;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Quorum {
    pub cluster_id: String,
    pub voters: Vec<BrokerId>,
    /// When each of the other voters last had the whole log, as far as this node knows as their leader.
    pub caught_up_at: Vec<(BrokerId, Instant)>,
    pub kraft_version: i16,
    /// The static voters that have not told their leader that they support kraft.version 1.
    pub blocking_upgrade: Vec<BrokerId>,
}

/// Why a batch was not appended.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ProposeError {
    /// The log has been closed, or has failed.
    Closed,
    /// The log does not end at the expected offset, because a Raft control record was appended.
    Moved,
    NotLeader,
    TooLarge,
}

/// The ordered stream of the log's events. It ends when the log is closed or has failed.
pub trait Events: Send {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Event>>;
}

pub enum Event {
    /// A committed batch, which directly follows the previous one. `records` is empty for Raft control batches.
    Batch { base: Offset, end: OffsetAndEpoch, append_time: Timestamp, records: Vec<Bytes> },
    /// This node has become the leader. All batches of earlier epochs have been delivered.
    Leading { epoch: LeaderEpoch },
    /// This node is no longer the leader. Its uncommitted proposals may or may not survive.
    Resigned { epoch: LeaderEpoch },
    /// A snapshot, which replaces all earlier state.
    Snapshot { id: OffsetAndEpoch, batches: Batches },
}
