//! What the journal records of a log besides its data, and who waits for the record.
use std::ops::Range;
use std::sync::Arc;

use record::Offset;

use super::LogPosition;
use crate::context::{Offline, TicketSender};
use crate::segment::{Segment, SegmentSummary};

pub(crate) enum LogOperation {
    Create,
    /// `left` becomes the log's last segment, and the log ends with it. `set_aside` is the number of the directory with
    /// the committed records that are cut off, or 0.
    Truncation {
        left: SegmentSummary,
        set_aside: u32,
    },
    Delete {
        sender: TicketSender<Result<(), Offline>>,
    },
    Faulty {
        range: Range<Offset>,
    },
    LogStart {
        to: Offset,
    },
    Replace(Replacement),
    /// The log becomes empty and begins at `start`.
    Reset {
        start: Offset,
        set_aside: u32,
    },
    /// Recovery has synced what an earlier release wrote past the journal: from here on the journal has everything.
    Synced {
        end: LogPosition,
    },
}

/// A compacted segment, complete and synced, and the range of base offsets whose segments it is to replace.
pub(crate) struct Replacement {
    pub range: Range<Offset>,
    pub segment: Arc<Segment>,
    /// Everything below will have been compacted.
    pub compacted_end: Offset,
    pub sender: TicketSender<()>,
}
