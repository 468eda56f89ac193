//! The log operations other than appends that the journal records, with the callers that wait for them.
use std::ops::Range;
use std::sync::Arc;

use record::Offset;

use super::{LogPosition, StartChange};
use crate::TieredState;
use crate::log_dir_shared_state::{Offline, TicketSender};
use crate::segment::{Segment, SegmentSummary};

pub(crate) enum LogOperation {
    /// Creates the log. This is journaled before the log's first data.
    Create,
    /// Truncates the log so that `left` is its last segment. `set_aside` is the number of the backup directory for the
    /// removed records, or 0 if there is none.
    Truncation { left: SegmentSummary, set_aside: u32 },
    /// Deletes the log.
    Delete { sender: TicketSender<Result<(), Offline>> },
    /// Marks a range of offsets as damaged or lost.
    Faulty { range: Range<Offset> },
    /// Replaces old segments with a compacted one.
    Replace(Replacement),
    /// Empties the log and restarts it at `start`, as a tiered log with this state if there is one.
    Reset { start: Offset, set_aside: u32, tiered: Option<Arc<TieredState>> },
    /// Changes the log's start offsets.
    Start(StartChange),
    /// Recovery has synced the data that an earlier release wrote outside the journal. All later data is journaled.
    Synced { end: LogPosition },
}

/// A cleaned and synced segment, and the range of base offsets of the segments that it replaces.
pub(crate) struct Replacement {
    pub range: Range<Offset>,
    pub segment: Arc<Segment>,
    /// After the replacement, everything below this offset is compacted.
    pub compacted_end: Offset,
    pub sender: TicketSender<()>,
}
