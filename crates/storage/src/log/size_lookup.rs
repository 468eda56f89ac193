//! The size of a log from an offset on. An estimate reads nothing, but may be wrong by most of a segment. So whatever
//! deletes records because of that size measures it.
use std::sync::Arc;

use record::Offset;

use super::Log;
use crate::log_dir_shared_state::Ticket;
use crate::segment::FilePosition;

impl Log {
    /// Estimates the size of the records from `offset` on. Within a segment, all records since the last measured offset
    /// count as equally large.
    pub fn size_bytes_from(&self, offset: Offset) -> u64 {
        let state = self.state();
        let files = state.files();
        files.segments.range(files.index_of(offset)..).map(|segment| segment.estimate_size_from(offset)).sum()
    }

    /// Measures the size of the batches from `offset` on. The result is too low if that offset cannot be found.
    pub fn measure_size_from(self: &Arc<Self>, offset: Offset) -> Ticket<u64> {
        let log = self.clone();
        self.shared.read_later(move || log.measure_size_blocking(offset))
    }

    pub(super) fn measure_size_blocking(&self, offset: Offset) -> u64 {
        let state = self.state();
        let files = state.files();
        let index = files.index_of(offset);
        let later_bytes: u64 = files.segments.range(index + 1..).map(|it| u64::from(it.summary().size_bytes)).sum();

        let segment = files.segments[index].clone();
        let size_bytes = segment.summary().size_bytes;
        let written = state.written_of(&segment);
        let in_tail = state.tail().batches().find(|it| it.next > offset && it.place.segment == segment.base_offset());
        let tail_position = in_tail.map_or(size_bytes, |batch| batch.place.position);
        drop(state);

        let position = if offset <= segment.base_offset() {
            0
        } else if offset < written.offset {
            segment.place_reaching(offset, written).ok().flatten().map_or(written.position, |batch| batch.position)
        } else {
            tail_position
        };
        segment.note_measured(FilePosition { position, offset: offset.max(segment.base_offset()) });
        later_bytes + u64::from(size_bytes.saturating_sub(position))
    }
}
