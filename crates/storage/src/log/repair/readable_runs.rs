//! Reads a stray's batches around the bad blocks of a segment. Unlike the verification of a replica, this marks no faulty
//! range: the blocks may recover, and a stray is deleted without the records that it has marked.
use std::ops::{ControlFlow, Range};
use std::sync::Arc;

use env::disk::FileStatus;
use record::Offset;

use super::LogChunk;
use super::chunk::EXCERPT_BYTES_MAX;
use crate::Ticket;
use crate::log::{Log, LogState, ReadError};
use crate::segment::{FilePosition, Segment, UncachedFile};

/// Where a segment with bad blocks has intact batches.
pub struct ReadableRuns {
    log: Arc<Log>,
    segment: Arc<Segment>,
    rewrites: u64,
    file: UncachedFile,
    file_version: Option<FileStatus>,
    /// Consecutive batches, in order. Each run fits into a chunk.
    runs: Vec<Range<FilePosition>>,
    end_offset: Offset,
}

impl Log {
    /// The base offset of the segment whose file a read from this offset needs.
    pub fn segment_to_read(&self, from: Offset) -> Option<Offset> {
        self.state().segment_to_read(from).map(|segment| segment.base_offset())
    }

    /// Reads the whole file that a read from this offset needs (blocking). Returns `None` if it has no bad blocks, too many,
    /// or no others.
    pub fn find_readable_runs(self: &Arc<Self>, from: Offset) -> Result<Option<ReadableRuns>, ReadError> {
        let state = self.state();
        let Some(segment) = state.segment_to_read(from) else { return Ok(None) };
        let (written, epochs) = (state.written_of(&segment), state.epochs.clone());
        let rewrites = state.compaction.rewrites();
        drop(state);

        let file_version = segment.file_version();
        let Some(file) = segment.open_around_bad_blocks()? else { return Ok(None) };

        let mut runs = Vec::new();
        let mut start = FilePosition { position: 0, offset: segment.base_offset() };
        for (damage, _) in segment.find_damage(&file, written, &epochs)? {
            runs.extend(runs_between(&segment, &file, start, damage.positions.start)?);
            start = FilePosition { position: damage.positions.end, offset: damage.offsets.end };
        }
        runs.extend(runs_between(&segment, &file, start, written.position)?);

        let log = self.clone();
        Ok(Some(ReadableRuns { log, segment, rewrites, file, file_version, runs, end_offset: written.offset }))
    }
}

impl ReadableRuns {
    /// Whether the log and the file are unchanged, and no bad block has recovered (blocking).
    pub fn is_current(&self) -> bool {
        self.log.rewrites() == self.rewrites
            && self.segment.file_version() == self.file_version
            && !self.file.has_recovered_block()
    }

    /// Like [`Log::read_chunk`] up to the log's end. The batches in bad blocks read like a faulty range.
    pub fn read_chunk(self: &Arc<Self>, from: Offset) -> Ticket<Result<LogChunk, ReadError>> {
        let runs = self.clone();
        self.log.shared.read_later(move || runs.read_chunk_blocking(from))
    }

    fn read_chunk_blocking(&self, from: Offset) -> Result<LogChunk, ReadError> {
        // The file has grown since the search.
        if from >= self.end_offset {
            return Err(ReadError::Cold);
        }

        let unreadable = |end: Offset| ReadError::Faulty { name: self.log.name().clone(), range: from..end };
        let run = self.runs.iter().find(|run| run.end.offset > from).ok_or_else(|| unreadable(self.end_offset))?;
        // Offsets before the file's first batch are a gap that compaction has left.
        if from < run.start.offset && run.start.position > 0 {
            return Err(unreadable(run.start.offset));
        }

        let undamaged_end = self.log.state().undamaged_end(from).min(run.end.offset);
        let mut up_to = undamaged_end;
        let mut batches = Vec::new();
        let scanned = self.segment.scan_file(&self.file, run.start, run.end.position, &mut |batch, _| {
            // A faulty range may begin within a batch.
            if batch.next_offset() > up_to {
                up_to = up_to.min(batch.base_offset());
            } else if from < batch.next_offset() {
                batches.extend_from_slice(batch.bytes());
            }
            ControlFlow::Continue(())
        })?;
        if scanned.end != run.end {
            return Err(ReadError::Cold);
        }
        if up_to <= from {
            return Err(unreadable(undamaged_end));
        }
        self.log.chunk_of(batches, from..up_to, self.rewrites)
    }
}

/// Divides the intact batches from `start` up to this position into runs.
fn runs_between(
    segment: &Segment,
    file: &UncachedFile,
    start: FilePosition,
    up_to: u32,
) -> Result<Vec<Range<FilePosition>>, ReadError> {
    let mut runs: Vec<Range<FilePosition>> = Vec::new();
    let mut next = start;
    let scanned = segment.scan_file(file, start, up_to, &mut |_, place| {
        let end = place.end();
        let continued = runs.pop_if(|run| (end.position - run.start.position) as usize <= EXCERPT_BYTES_MAX);
        runs.push(continued.map_or(next, |run| run.start)..end);
        next = end;
        ControlFlow::Continue(())
    })?;

    // The file has changed since its damage was found.
    if scanned.end.position < up_to { Err(ReadError::Cold) } else { Ok(runs) }
}

impl LogState {
    /// A read skips the gap that compaction may have left at the end of a segment.
    fn segment_to_read(&self, from: Offset) -> Option<Arc<Segment>> {
        let mut segments = self.files().segments.range(self.files().index_of(from)..);
        let has_later_batch = |written: FilePosition| written.position > 0 && written.offset > from;
        segments.find(|segment| has_later_batch(self.written_of(segment))).cloned()
    }
}
