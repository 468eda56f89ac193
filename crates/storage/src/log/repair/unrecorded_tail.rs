//! Reads what a file that was put back has beyond the recorded end of its segment. If the journal has lost a segment's last
//! batches, recovery cannot know their size, nor whether they began a segment of their own.
use std::ops::ControlFlow;
use std::sync::Arc;

use env::File;
use record::Offset;

use super::chunk::EXCERPT_BYTES_MAX;
use super::{LogChunk, RepairError};
use crate::Ticket;
use crate::log::Log;
use crate::segment::Segment;

impl Log {
    /// Reads the first such batches from `from` on, on the disk reader thread. They are a source like any other copy.
    pub fn read_unrecorded_tail(self: &Arc<Self>, from: Offset) -> Ticket<Result<Option<LogChunk>, RepairError>> {
        let log = self.clone();
        self.shared.read_later(move || {
            let segments = log.segments_with_tails(from)?;
            segments.iter().find_map(|segment| log.read_tail(segment, from).transpose()).transpose()
        })
    }

    /// The segment of `offset` if it ends early, and the unknown ones between it and the next.
    fn segments_with_tails(&self, offset: Offset) -> Result<Vec<Arc<Segment>>, RepairError> {
        let state = self.state();
        if state.faulty_at(offset).is_none() || !state.has_unseen_batches() {
            return Ok(Vec::new());
        }
        let segment = state.files().segments[state.files().index_of(offset)].clone();
        let unrecorded = segment.summary().end_offset..state.offsets_of(&segment).end;
        drop(state);

        if unrecorded.is_empty() || segment.generation() > 0 || segment.has_other_first_batch() {
            return Ok(Vec::new());
        }
        Ok(std::iter::once(segment).chain(self.unrecorded_segments(&[unrecorded])?).collect())
    }

    /// Takes only batches that continue the segment without a gap.
    fn read_tail(&self, segment: &Segment, from: Offset) -> Result<Option<LogChunk>, RepairError> {
        let file = segment.open_uncached()?;
        let size_bytes = u32::try_from(file.len()?).unwrap_or(u32::MAX);
        let recorded_end = segment.summary().end();

        let mut offsets = recorded_end.offset..recorded_end.offset;
        let mut batches = Vec::new();
        segment.scan_file(&file, recorded_end, size_bytes, &mut |batch, _| {
            if batch.base_offset() != offsets.end || batches.len() >= EXCERPT_BYTES_MAX {
                return ControlFlow::Break(());
            }
            offsets.end = batch.next_offset();
            match offsets.end <= from {
                true => offsets.start = offsets.end,
                false => batches.extend_from_slice(batch.bytes()),
            }
            ControlFlow::Continue(())
        })?;

        Ok((!batches.is_empty()).then(|| LogChunk {
            uncommitted: self.state().uncommitted_within(&offsets),
            offsets,
            batches: batches.into(),
            compacted_end: Offset::ZERO,
            compacted_epoch: None,
            removal_horizon: Offset::ZERO,
        }))
    }
}
