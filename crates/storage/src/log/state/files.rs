//! The segments of a log, and which of their names are durable.
use std::collections::VecDeque;
use std::sync::Arc;

use record::Offset;

use super::LogEnds;
use crate::journal::record::SegmentPosition;
use crate::segment::{FilePosition, Segment, SegmentSummary};

pub(crate) struct LogFiles {
    /// Oldest first, never empty; the last one is the active one, which appends go to.
    pub segments: VecDeque<Arc<Segment>>,
    /// Segments below the log start, which are out of use. Their files stay until both checkpoints know the producers
    /// that wrote them.
    pub dropped: Vec<Arc<Segment>>,
    /// Segments that begin below this are full, and their indexes complete.
    pub sealed_below: Offset,
    pub directory: DirectoryState,
    /// A recovery may have made files whose names were never synced.
    pub has_unsynced_names: bool,
    /// The newest segment whose name, and whose directory's name, are synced: only it takes direct pieces.
    pub durable_segment: Option<Offset>,
    /// The flusher has been asked to name the active segment.
    pub is_creating_file: bool,
}

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(crate) struct DirectoryState {
    pub is_made: bool,
    pub is_synced: bool,
}

impl LogFiles {
    pub(super) fn with(segments: VecDeque<Arc<Segment>>, sealed_below: Offset) -> Self {
        Self {
            segments,
            dropped: Vec::new(),
            sealed_below,
            directory: DirectoryState::default(),
            has_unsynced_names: false,
            durable_segment: None,
            is_creating_file: false,
        }
    }

    pub fn active(&self) -> &Arc<Segment> {
        self.segments.back().expect("a log always has a segment")
    }

    /// The segment that begins at `base`.
    pub fn segment(&self, base: Offset) -> Option<&Arc<Segment>> {
        let index = self.segments.partition_point(|segment| segment.base_offset() < base);
        self.segments.get(index).filter(|segment| segment.base_offset() == base)
    }

    /// The index of the segment that holds `offset`, or that of the first segment.
    pub fn index_of(&self, offset: Offset) -> usize {
        self.segments.partition_point(|segment| segment.base_offset() <= offset).max(1) - 1
    }

    /// Whether this very segment is one of the log's. Compaction may have put another in its place.
    pub fn holds(&self, segment: &Arc<Segment>) -> bool {
        self.segment(segment.base_offset()).is_some_and(|held| Arc::ptr_eq(held, segment))
    }

    /// Where the next batch begins in the active segment.
    pub fn next_place(&self) -> SegmentPosition {
        let summary = self.active().summary();
        SegmentPosition { segment: summary.base_offset, position: summary.size_bytes }
    }

    /// How far the file of this segment reaches.
    pub fn written_of(&self, segment: &Segment, ends: &LogEnds) -> FilePosition {
        let base = segment.base_offset();
        let place = ends.written.place;
        if base == place.segment {
            FilePosition { position: place.position, offset: ends.written.offset }
        } else if base < place.segment {
            whole(&segment.summary())
        } else {
            FilePosition { position: 0, offset: base }
        }
    }
}

fn whole(summary: &SegmentSummary) -> FilePosition {
    FilePosition { position: summary.size_bytes, offset: summary.end_offset }
}
