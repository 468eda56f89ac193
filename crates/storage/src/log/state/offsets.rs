//! How far a log's records have come on their way from an append to synced files.
use record::Offset;

use crate::journal::record::SegmentPosition;
use crate::log::LogOffsets;

/// The ends of one log. Each is exclusive.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogEnds {
    /// `log_start <= log_end`
    pub log_start: Offset,
    pub log_end: Offset,
    /// Everything below is in a group, written or about to be. `captured_end <= log_end`
    pub captured_end: Offset,
    /// Everything below is in a written group, which outlives the process. `lane_end <= captured_end`
    pub journal_end: Offset,
    /// Everything below is durable, in the journal or in segments. `durable_end <= lane_end`
    pub durable_end: Offset,
    /// How far the segment files reach, without a hole. `written.offset <= durable_end`
    pub written: LogPosition,
    /// S: how far the synced segment files reach. `synced.place <= written.place`
    pub synced: LogPosition,
}

/// A place in the log: its offset, and where it lies in a segment.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct LogPosition {
    pub offset: Offset,
    pub place: SegmentPosition,
}

impl LogPosition {
    /// The beginning of a log or of a segment, before its first batch.
    pub fn start_of(start: Offset) -> Self {
        Self { offset: start, place: SegmentPosition { segment: start, position: 0 } }
    }
}

impl LogEnds {
    /// The ends of an empty log that begins at `start`.
    pub fn at(start: Offset) -> Self {
        let reach = LogPosition::start_of(start);
        Self {
            log_start: start,
            log_end: start,
            captured_end: start,
            journal_end: start,
            durable_end: start,
            written: reach,
            synced: reach,
        }
    }

    /// The ends that users of this crate see.
    pub fn public(&self) -> LogOffsets {
        LogOffsets { log_start: self.log_start, log_end: self.log_end, durable_end: self.durable_end }
    }

    /// Whether the formulas of the fields hold. While a truncation is durable and not yet applied, the files reach
    /// beyond the durable end.
    pub(super) fn are_in_order(&self, is_truncating: bool) -> bool {
        let [written, synced] = [self.written.place, self.synced.place];
        (self.log_start <= self.log_end)
            & (self.durable_end <= self.journal_end)
            & (self.journal_end <= self.captured_end)
            & (self.captured_end <= self.log_end)
            & (self.written.offset <= self.durable_end || is_truncating)
            & ((synced.segment, synced.position) <= (written.segment, written.position))
    }
}
