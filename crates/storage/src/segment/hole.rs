//! Frees the blocks of deleted records in a segment that still has live ones, which only a full disk needs. The hole
//! covers whole batches, and spares those that identify the file and at least one deleted batch before the live ones.
//! Nothing records its place: readers treat it as damage below the log start offset, which they skip and nobody repairs.
use std::io::ErrorKind;
use std::ops::ControlFlow;

use env::File;
use record::{BatchError, HEADER_BYTES, Offset};

use super::header_scan::LOOKUP_STEP_BYTES;
use super::read::Search;
use super::{Access, Damage, Fault, FilePosition, IDENTITY_BYTES, Segment, SegmentError};

/// A smaller hole might not contain a whole block.
const HOLE_BYTES_MIN: u32 = 8 << 10;

impl Segment {
    /// Whether [`Self::punch_hole`] may free any space.
    pub(crate) fn may_free_below(&self, offset: Offset) -> bool {
        let state = self.state.lock();
        state.punched_below < offset && state.summary.size_bytes > IDENTITY_BYTES + HOLE_BYTES_MIN
    }

    /// Frees the batches below `offset` (blocking), and returns the size of the hole. They must be deleted, and below the
    /// recovery point of both checkpoints. Nothing is freed while a reader has the file, since it may be sending them.
    pub(crate) fn punch_hole(&self, offset: Offset, written: FilePosition) -> Result<usize, SegmentError> {
        if !self.may_free_below(offset) || self.state.lock().is_in_use() {
            return Ok(0);
        }

        let truncations = self.state.lock().truncations;
        let Some(hole) = self.plan_hole(offset, written)? else {
            // An index that was invalidated meanwhile deserves another attempt.
            let mut state = self.state.lock();
            if state.truncations == truncations {
                state.punched_below = offset;
            }
            return Ok(0);
        };

        let positions = hole.positions.clone();
        let file = self.own_file()?;
        self.verified.forget(positions.clone());
        if let Err(error) = self.change(&file, || file.punch_hole(positions.start.into()..positions.end.into())) {
            if error.kind() == ErrorKind::Unsupported {
                self.state.lock().punched_below = offset;
            }
            return Err(self.error_at(positions.start, error));
        }

        let mut state = self.state.lock();
        state.punched_below = offset;
        state.damage.retain(|damage| !positions.contains(&damage.positions.start));
        let index = state.damage.partition_point(|damage| damage.positions.start < positions.start);
        state.damage.insert(index, hole);
        Ok(positions.len())
    }

    /// The hole ends at a batch with an index entry, so the lookup of a live offset never begins before it.
    fn plan_hole(&self, offset: Offset, written: FilePosition) -> Result<Option<Damage>, SegmentError> {
        let file = self.file()?;
        self.check_identity(&*file, written, Access::Blocking)?;
        let Some(start) = self.hole_start(&*file, written)? else { return Ok(None) };

        // This lookup meets an earlier hole if the index ends there.
        self.place_reaching(offset - 1, written)?;
        let entry = self.find_offset_entry(written, Access::Blocking, |entry| entry.offset < offset)?;
        let Search::Done(Some(entry)) = entry else { return Ok(None) };
        let spared = self.place_reaching(entry.offset, written)?;
        let spared = spared.filter(|it| it.last_offset < offset && it.position >= start.position + HOLE_BYTES_MIN);
        Ok(spared.map(|it| Damage { positions: start.position..it.position, offsets: start.offset..it.base_offset }))
    }

    /// The first batch boundary after the batches that identify the file.
    fn hole_start(&self, file: &dyn File, written: FilePosition) -> Result<Option<FilePosition>, SegmentError> {
        let mut start = None;
        self.visit_headers(file, 0..written.position, LOOKUP_STEP_BYTES, &mut |batch, _| {
            start = Some(batch.end()).filter(|end| end.position >= IDENTITY_BYTES);
            if start.is_some() { ControlFlow::Break(()) } else { ControlFlow::Continue(()) }
        })?;
        Ok(start)
    }

    /// Where the intact batches begin, if the segment has a known hole or damage, and only below `log_start`.
    pub(crate) fn hole_end(&self, log_start: Offset) -> Option<FilePosition> {
        let last = self.damage().pop().filter(|last| last.offsets.end <= log_start)?;
        Some(FilePosition { position: last.positions.end, offset: last.offsets.end })
    }

    /// Whether the file is worth a scan for damage, since it has zeros where a hole would be (blocking).
    pub(crate) fn may_have_hole(&self, written: FilePosition) -> bool {
        let Ok(file) = self.file() else { return false };
        let Ok(start) = self.hole_start(&*file, written) else { return true };

        // A power loss may have left the rest of the hole's first block.
        start.is_some_and(|start| {
            let mut bytes = [0xff; HEADER_BYTES];
            let position = start.position.next_multiple_of(env::buffer::BLOCK as u32);
            file.read_at(&mut bytes, position.into()).is_ok() && bytes == [0; HEADER_BYTES]
        })
    }
}

impl Fault {
    /// Whether the file has zeros where a batch should begin.
    pub(crate) fn is_hole(&self) -> bool {
        matches!(self, Fault::Batch(BatchError::TooSmall { length: 0 }))
    }
}
