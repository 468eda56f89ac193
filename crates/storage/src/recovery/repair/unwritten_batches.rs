//! Writes recovered batches to their segments while there is space. From a log's first write that finds none, its
//! batches go to the in-memory tail instead, and the flusher writes them later. The journal still has them.
use std::io::{self, ErrorKind, IoSlice};

use record::Batches;

use super::{LogRepair, OpenError};
use crate::journal::record::SegmentPosition;
use crate::log::state::LogPosition;
use crate::memory_budget::MemoryBudget;
use crate::recovery::plan::{JournaledRange, RangeSource};
use crate::segment::Segment;

const NO_SPACE: &str = "some of its records are missing, and the disk has no space to write the others from the journal. \
                        Enlarge the volume or remove other programs' files, but no further segments";

impl LogRepair {
    /// Stores `bytes`, which are the batches of `range` from `position` in their segment on.
    pub(super) fn write_or_buffer(
        &mut self,
        segment: &Segment,
        range: &JournaledRange,
        position: u32,
        bytes: &[u8],
        budget: &MemoryBudget,
    ) -> Result<(), OpenError> {
        let is_in_file = !matches!(range.source, RangeSource::Journal(_)) && range.commit <= self.durable_commit;
        let mut place = SegmentPosition { position, ..range.place };
        if self.unwritten.is_none() {
            if is_in_file || self.try_write(segment, position, bytes)? {
                return Ok(());
            }
            let offset = range.from.max(self.synced.offset).max(self.first);
            self.unwritten = Some(LogPosition { offset, place });
        }

        for batch in Batches::new(bytes) {
            let batch = batch.expect("the caller has parsed them");
            self.tail.push(batch.base_offset(), batch.next_offset(), place, [batch.bytes(), &[]], budget);
            place = place.after(batch.size_bytes() as u32);
        }
        if is_in_file {
            self.tail.mark_in_file(range.from, range.to);
        }
        Ok(())
    }

    /// Returns false if the disk has no space for the batches, their file, its directory or the marker of a hole.
    fn try_write(&self, segment: &Segment, position: u32, bytes: &[u8]) -> Result<bool, OpenError> {
        if !self.directory_is_made || self.lacks_hole_marker {
            return Ok(false);
        }
        match segment.open_or_create().and_then(|_| segment.write_at(&[IoSlice::new(bytes)], position)) {
            Ok(()) => Ok(true),
            Err(error) if error.is_out_of_space() => Ok(false),
            Err(error) => Err(error.into()),
        }
    }

    /// Fails if batches had to stay in memory. What follows a gap in the journal can be recovered only in the files.
    pub(super) fn require_written(&self) -> Result<(), OpenError> {
        match self.unwritten {
            Some(_) => Err(self.io(io::Error::new(ErrorKind::StorageFull, NO_SPACE))),
            None => Ok(()),
        }
    }
}
