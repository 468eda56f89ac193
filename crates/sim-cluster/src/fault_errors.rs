//! The ERROR lines and the exits that each kind of fault can cause. A scenario declares them when it injects the fault.
//! An error that only a bug can cause, such as a record that cannot be decoded, is in no list.
use crate::{expect_errors, expect_exits};

pub struct FaultErrors {
    errors: &'static [&'static str],
    exits: &'static [&'static str],
}

impl FaultErrors {
    /// Allows these errors and exits for the rest of the run.
    pub fn expect(&self) {
        expect_errors(self.errors);
        expect_exits(self.exits);
    }
}

/// Nodes are killed, lose power or are cut off, and keep their disks.
pub const OUTAGE: FaultErrors = FaultErrors {
    errors: &[
        // A replica that has crashed cannot tell which of its last records were acknowledged.
        "records that may have been acknowledged",
        // A broker may miss that its replica has moved away.
        "a stray log is kept and not served",
        "records were archived without a dead letter record",
    ],
    exits: &["no controller has registered this broker"],
};

/// Writes and syncs do not return.
pub const STUCK_DISK: FaultErrors = FaultErrors {
    errors: &[
        "its disk has not responded",
        "the log directory could not be closed cleanly",
        "the replica stays in its log directory",
    ],
    exits: &[],
};

pub const FULL_DISK: FaultErrors = FaultErrors {
    errors: &[
        "No space left on device",
        "OutOfSpace",
        "a log could not be created",
        "the replica stays in its log directory",
    ],
    exits: &["No space left on device"],
};

/// Reads, writes or syncs in a log directory fail.
pub const FAILED_DIRECTORY: FaultErrors = FaultErrors {
    errors: &[
        "a coordinator's records could not be written",
        "a log could not be created",
        "a segment cannot be read",
        "of this partition cannot be loaded",
        "records cannot be read",
        "records of a share group cannot be read",
        "the file kept-strays cannot be written",
        "the log cannot be compacted",
        "the log directory could not be closed cleanly",
        "the log directory goes offline",
        "the log directory is offline",
        "the replica stays in its log directory",
    ],
    exits: &["could not be reported to the controller", "every log directory has failed"],
};

/// The metadata log cannot be read or written, or does not fit that of the quorum.
pub const FAILED_METADATA_LOG: FaultErrors = FaultErrors {
    errors: &[
        "a snapshot of the metadata is unreadable",
        "the metadata log has ended",
        "the metadata log has failed",
        "this node has left the metadata quorum",
    ],
    exits: &["the metadata log has ended", "the metadata log has failed"],
};

/// Files have other bytes than were written.
pub const CORRUPTION: FaultErrors = FaultErrors {
    errors: &[
        "a segment cannot be read",
        "acknowledged records are missing on this disk",
        "acknowledged records may be lost",
        "of this partition cannot be loaded",
        "records cannot be read",
        "records on the disk are damaged",
        "the log cannot be compacted",
        "this log is lost",
    ],
    exits: &[],
};

/// A broker comes back with an empty disk, or with an older copy of its own.
pub const LOST_LOGS: FaultErrors = FaultErrors {
    errors: &[
        "a stray log is kept and not served",
        "records that may have been acknowledged",
        "the records of an outdated log are still set aside",
        "the log does not fit the bucket",
        "their log directory is not in log.dirs any more",
    ],
    exits: &[],
};

/// Voters come back with empty disks or with older copies, so that the metadata may go back.
pub const LOST_METADATA: FaultErrors = FaultErrors {
    errors: &[
        "Duplicate log directories found",
        "This cluster does not own the bucket",
        "`ottla quorum rejoin",
        "another node says that this node leads the metadata quorum",
        "refuses this node's fetches of the metadata log",
        "the metadata log has ended",
        "the metadata log has failed",
        "the metadata log may have lost records",
        "this node has left the metadata quorum",
        // The leader's log may then have epochs that do not continue those of a follower.
        "this replica cannot apply its leader's fetch response",
        // A request of the voter's last process may still be in flight.
        "two processes with different disks fetch the metadata log",
    ],
    exits: &["`ottla quorum rejoin", "the metadata log has ended", "the metadata log has failed"],
};

/// The object store fails, loses objects or returns wrong bytes.
pub const FAULTY_STORE: FaultErrors = FaultErrors {
    errors: &[
        "Its object `owner` is damaged",
        "remote records cannot be read",
        "the partition continues without its producers",
    ],
    exits: &[],
};

/// A log no longer has the records that its table has or needs.
pub const LOST_TABLE_SOURCE: FaultErrors =
    FaultErrors { errors: &["a table has stopped", "which were deleted before it had them"], exits: &[] };
