//! The offsets that track a log's records from the append, through the journal, to synced segments.
use record::Offset;

use crate::journal::record::SegmentPosition;
use crate::log::LogOffsets;

/// How far a log's records have got on their way to disk. All end offsets are exclusive.
#[derive(Clone, Copy, Debug)]
pub(crate) struct LogEnds {
    /// The start of the partition, if the log is tiered. `tiered_start <= log_start`
    pub tiered_start: Option<Offset>,
    /// The first offset on this disk. `log_start <= log_end`
    pub log_start: Offset,
    pub log_end: Offset,
    /// Everything below has been added to a group commit of the journal. `captured_end <= log_end`
    pub captured_end: Offset,
    /// Everything below is written to the journal, and survives a process crash. `journal_end <= captured_end`
    pub journal_end: Offset,
    /// Everything below is durable, in the journal or in segments. `durable_end <= journal_end`
    pub durable_end: Offset,
    /// How far the segment files have been written without a gap. `written.offset <= durable_end`
    pub written: LogPosition,
    /// The recovery point: how far the segment files have been synced. `synced.place <= written.place`
    pub synced: LogPosition,
}

/// An offset with its segment and byte position, like Kafka's `LogOffsetMetadata`.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct LogPosition {
    pub offset: Offset,
    pub place: SegmentPosition,
}

impl LogPosition {
    /// The position at the start of the segment whose base offset is `start`.
    pub fn start_of(start: Offset) -> Self {
        Self { offset: start, place: SegmentPosition { segment: start, position: 0 } }
    }
}

impl LogEnds {
    /// The offsets of an empty log that begins at `start`.
    pub fn at(start: Offset) -> Self {
        let reach = LogPosition::start_of(start);
        Self {
            tiered_start: None,
            log_start: start,
            log_end: start,
            captured_end: start,
            journal_end: start,
            durable_end: start,
            written: reach,
            synced: reach,
        }
    }

    pub fn partition_start(&self) -> Offset {
        self.tiered_start.unwrap_or(self.log_start)
    }

    /// The subset of the offsets that other crates see.
    pub fn public(&self) -> LogOffsets {
        LogOffsets {
            tiered_start: self.partition_start(),
            log_start: self.log_start,
            log_end: self.log_end,
            durable_end: self.durable_end,
        }
    }

    /// Whether the inequalities documented on the fields hold. While a truncation is durable but not yet applied, the
    /// files may extend beyond the durable end.
    pub(super) fn are_in_order(&self, is_truncating: bool) -> bool {
        let [written, synced] = [self.written.place, self.synced.place];
        (self.partition_start() <= self.log_start)
            & (self.log_start <= self.log_end)
            & (self.durable_end <= self.journal_end)
            & (self.journal_end <= self.captured_end)
            & (self.captured_end <= self.log_end)
            & (self.written.offset <= self.durable_end || is_truncating)
            & ((synced.segment, synced.position) <= (written.segment, written.position))
    }
}
