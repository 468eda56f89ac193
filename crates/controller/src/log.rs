//! The log of the cluster's metadata, as the controller needs it. A quorum implements it, and so do tests in memory.
//! Records are bytes here. The quorum alone knows how leaders are elected and how the log lies on disks.

use std::task::{Context, Poll};

use bytes::Bytes;
use env::BoxFuture;
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch, Timestamp};

pub trait MetadataLog: Send + Sync {
    /// The offset of the next record. The quorum's own records take offsets, too.
    fn next_offset(&self) -> Offset;
    /// Every record below this offset is committed. `None` before this node has heard so from a leader.
    fn high_watermark(&self) -> Option<Offset>;
    /// The cluster's id, its voters, and the level of `kraft.version`.
    fn quorum(&self) -> Quorum;
    /// Appends one batch if this node leads in `epoch` and the log ends at `expected`. The batch is committed whole or
    /// not at all. An [`Event`] tells its fate: the committed batch, or that this node leads no more.
    fn propose(&self, epoch: LeaderEpoch, expected: Offset, records: Vec<Bytes>) -> Result<(), ProposeError>;
    /// Writes a snapshot of all records below `at` in the background. While one is being written, further calls do nothing.
    fn take_snapshot(&self, at: OffsetAndEpoch, batches: Batches);
    /// Refuses further proposals, and waits until the log is at rest.
    fn close(&self) -> BoxFuture<()>;
}

/// The values of records in batches, which are made while the iterator runs.
pub type Batches = Box<dyn Iterator<Item = Vec<Bytes>> + Send>;

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Quorum {
    pub cluster_id: String,
    pub voters: Vec<BrokerId>,
    pub kraft_version: i16,
}

/// Why a batch was not appended.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ProposeError {
    /// The log has been closed, or has failed.
    Closed,
    /// The log does not end at the expected offset, since the quorum has written a record of its own.
    Moved,
    NotLeader,
    TooLarge,
}

/// The events of a log, in order. `None` once it is closed or has failed: nothing will be committed any more.
pub trait Events: Send {
    fn poll_next(&mut self, context: &mut Context<'_>) -> Poll<Option<Event>>;
}

pub enum Event {
    /// A committed batch. It follows the one before without a gap. The quorum's own batches have no records.
    Batch { base: Offset, end: OffsetAndEpoch, append_time: Timestamp, records: Vec<Bytes> },
    /// This node leads. All batches before its own first record have been delivered.
    Leading { epoch: LeaderEpoch },
    /// This node leads no more. Its proposals that are not committed yet may be lost, or not.
    Resigned { epoch: LeaderEpoch },
    /// A snapshot, which replaces everything that came before.
    Snapshot { id: OffsetAndEpoch, batches: Batches },
}
