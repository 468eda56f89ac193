//! Verifies a part of a segment as the disk has it: checksums, offsets and leader epochs.
use record::{BatchHeader, BatchView, HEADER_BYTES, Offset};

use super::read::Search;
use super::scan::{STEP_BYTES, ScanBuffer};
use super::{Access, Fault, FilePosition, Segment, SegmentError, fault_of};
use crate::leader_epochs::LeaderEpochs;

impl Segment {
    /// Verifies and visits the batches that begin in the MiB from `from` on, and below `limit` (blocking). Returns the end
    /// of the last one.
    pub(crate) fn verify_some(
        &self,
        from: FilePosition,
        limit: FilePosition,
        epochs: &LeaderEpochs,
        visit: &mut dyn FnMut(&BatchView<'_>),
    ) -> Result<FilePosition, SegmentError> {
        let file = self.open_uncached()?;
        if from.position > 0 {
            self.check_identity(&file, limit, Access::Blocking)?;
        }

        let mut buffer = ScanBuffer::new(&file, limit.position);
        buffer.fill(from.position, STEP_BYTES).map_err(|fault| self.error_at(from.position, fault))?;
        // No cache keeps what is read ahead, so the next step would read it again.
        buffer.read_ahead_bytes = 0;
        if from.position == 0 && self.is_other_file(&mut buffer).map_err(|error| self.error_at(0, error))? {
            return Err(self.error_at(0, Fault::OtherFile));
        }

        let enough = from.position.saturating_add(STEP_BYTES as u32).min(limit.position);
        let mut at = from;
        let mut follows_gap = false;
        while at.position < enough {
            let batch = buffer.batch_at(at.position).map_err(|fault| self.error_at(at.position, fault))?;
            if let Some(fault) = fault_of(&batch, at.offset, limit.offset, epochs) {
                return Err(self.error_at(at.position, fault));
            }
            visit(&batch);
            follows_gap = batch.base_offset() > at.offset;
            at = FilePosition { position: at.position + batch.size_bytes() as u32, offset: batch.next_offset() };
        }

        // A gap may come from compaction or from a corrupted base offset. The next batch shows which.
        if follows_gap && at.position < limit.position {
            buffer.fill(at.position, HEADER_BYTES).map_err(|fault| self.error_at(at.position, fault))?;
            let next = BatchHeader::parse(buffer.from(at.position)).map_err(|it| self.error_at(at.position, it))?;
            let base = next.base_offset();
            if base < at.offset {
                return Err(self.error_at(at.position, Fault::Offsets { expected_min: at.offset, base, last: base }));
            }
        }
        Ok(at)
    }

    /// An offset at or shortly before the place of an error (blocking). It is the base offset if the index cannot tell.
    pub(crate) fn offset_before(&self, error: &SegmentError, written: FilePosition) -> Offset {
        let position = error.position.unwrap_or(0).min(written.position.saturating_sub(1).into());
        match self.find_offset_entry(written, Access::Blocking, |entry| u64::from(entry.position) <= position) {
            Ok(Search::Done(Some(entry))) => entry.offset,
            _ => self.base_offset,
        }
    }
}
