//! Writes recovered batches over their own damaged bytes, in a segment that cannot be replaced because other offsets are
//! missing. The file keeps its name, its layout and the bytes of those offsets, so a backup of it can still be put back.
//! The offsets stay faulty until [`DamagedSegment::verify`] has read them from the disk.
use std::io::IoSlice;
use std::ops::{ControlFlow, Range};

use record::{HEADER_BYTES, Offset};

use super::{CheckedChunk, DamagedSegment, LOG_CHANGED, RepairError, overlap};
use crate::log::segment_replacement::may_replace;
use crate::segment::{FilePosition, IDENTITY_BYTES};

pub struct InPlaceWrite {
    damaged: DamagedSegment,
    /// The damaged bytes that are still to be written.
    positions: Range<u32>,
    next: Offset,
    rewrites: u64,
}

impl DamagedSegment {
    /// The damaged offsets beside the `missing` ones whose place in the file is known: they begin or end at intact bytes,
    /// and no compaction has changed their size.
    pub fn ranges_beside(&self, missing: &[Range<Offset>]) -> Vec<Range<Offset>> {
        // A write into a part of a bad block would fail.
        if self.segment.has_bad_blocks() {
            return Vec::new();
        }

        let mut ranges = Vec::new();
        for offsets in self.segment.damage().into_iter().map(|damage| damage.offsets) {
            let within: Vec<_> = missing.iter().filter_map(|range| overlap(range, &offsets)).collect();
            match within.first().zip(within.last()) {
                Some((first, last)) => ranges.extend([offsets.start..first.start, last.end..offsets.end]),
                None => ranges.push(offsets),
            }
        }

        let state = self.log.state();
        let start_min = state.applied_end().max(state.ends().log_start);
        ranges.retain(|range| !range.is_empty() && range.start >= start_min);
        ranges
    }

    /// Whether the file would pass for another log's with this chunk, whose first batch its source's cleaner has rewritten.
    pub fn would_change_first_batch(&self, checked: &CheckedChunk) -> bool {
        let chunk = &checked.chunk;
        match (chunk.offsets.start - self.base_offset()) as usize {
            0 => self.segment.summary().owns_start(&chunk.batches) == Some(false),
            // The few batches before it may all be transaction markers.
            before if before <= IDENTITY_BYTES as usize / HEADER_BYTES => {
                chunk.views().any(|batch| batch.delete_horizon().is_some())
            }
            _ => false,
        }
    }
}

impl CheckedChunk {
    /// Whether the chunk has a record at each of its offsets.
    pub fn has_all_records(&self) -> bool {
        self.chunk.last_gap_end() == self.chunk.offsets.start && !self.is_given_up()
    }
}

impl InPlaceWrite {
    /// Finds the place of one of the [`DamagedSegment::ranges_beside`], whose batches have this size (blocking). Returns
    /// `None` if they cannot have been there.
    pub fn begin(
        damaged: DamagedSegment,
        offsets: &Range<Offset>,
        size_bytes: usize,
    ) -> Result<Option<Self>, RepairError> {
        let rewrites = damaged.log.rewrites();
        let segment = &damaged.segment;
        let damage = segment.damage().into_iter().find(|it| it.offsets.contains(&offsets.start)).ok_or(LOG_CHANGED)?;
        let Range { start, end } = damage.positions;

        let Some(other_bytes) = damage.positions.len().checked_sub(size_bytes) else { return Ok(None) };
        let leaves_room = other_bytes >= HEADER_BYTES && offsets.end <= damage.offsets.end;
        let positions = match (offsets.start == damage.offsets.start, offsets.end == damage.offsets.end) {
            (true, true) if other_bytes == 0 => start..end,
            (true, false) if leaves_room => start..start + size_bytes as u32,
            (false, true) if leaves_room => end - size_bytes as u32..end,
            _ => return Ok(None),
        };

        // A placeholder counts as damage, but recovery needs it.
        let mut is_placeholder = false;
        let first = FilePosition { position: start, offset: damage.offsets.start };
        segment.scan_file(&segment.open_uncached()?, first, end, &mut |batch, _| {
            is_placeholder = crate::is_placeholder(batch);
            ControlFlow::Break(())
        })?;
        damaged.check_space(size_bytes as u64)?;
        Ok((!is_placeholder).then_some(Self { damaged, positions, next: offsets.start, rewrites }))
    }

    /// Writes and syncs the next batches (blocking). [`DamagedSegment::prepare`] must have returned true.
    pub fn add(&mut self, checked: &CheckedChunk) -> Result<(), RepairError> {
        assert_eq!(checked.chunk.offsets.start, self.next, "a chunk continues the range");
        let DamagedSegment { log, segment } = &self.damaged;
        let fits = checked.has_all_records()
            && checked.size_bytes() <= self.positions.len()
            && !self.damaged.would_change_first_batch(checked);

        // Truncations and deletions of segments wait for the write as they do for a replacement. The range must be durably
        // faulty, since the write may give a short file its full size.
        let mut state = log.state();
        let is_quiet = log.shared.takes_appends() && may_replace(&state, std::slice::from_ref(segment)).is_some();
        if !fits || !is_quiet || state.unrecorded_faults > 0 || !state.is_unchanged_since(self.rewrites) {
            return Err(LOG_CHANGED);
        }
        state.compaction.begin_replacing(None);
        drop(state);

        let written = self.write(&checked.chunk.batches);

        let mut state = log.state();
        state.compaction.end_replacing();
        self.rewrites = state.compaction.rewrites();
        self.positions.start += checked.size_bytes() as u32;
        self.next = checked.end();
        written
    }

    fn write(&self, batches: &[u8]) -> Result<(), RepairError> {
        let segment = &self.damaged.segment;
        self.damaged.create_directory()?;
        segment.open_or_create()?;
        segment.write_at(&[IoSlice::new(batches)], self.positions.start)?;
        Ok(segment.sync()?)
    }
}
