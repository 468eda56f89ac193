//! Brings a producer state forward by reading segments, for an offset at which a log has no snapshot.
use std::ops::ControlFlow;
use std::sync::Arc;

use env::{Disk, OpenOptions};
use record::Offset;

use crate::producer_state::ProducerState;
use crate::segment::{FileKind, FilePosition, Segment, SegmentError};

/// Applies the batches from the end of `state` to the end of `segments`, which is the offset `end`.
pub(super) fn replay(
    disk: &dyn Disk,
    state: &mut ProducerState,
    segments: &[Arc<Segment>],
    end: Offset,
) -> Result<(), SegmentError> {
    let first = segments.partition_point(|segment| segment.summary().end_offset <= state.end());
    for segment in segments[first..].iter().filter(|segment| segment.summary().size_bytes > 0) {
        let path = segment.path(FileKind::Log);
        let error = |position, fault| SegmentError { path: path.clone(), position, fault };
        let file = disk.open(&path, OpenOptions::READ).map_err(|io| error(None, io.into()))?;
        let start = FilePosition { position: 0, offset: segment.base_offset() };
        let scanned = segment.scan_file(&*file, start, segment.summary().size_bytes, &mut |batch, _| {
            if batch.next_offset() > state.end() {
                state.apply(batch, batch.body());
            }
            ControlFlow::Continue(())
        })?;
        if let Some(stop) = scanned.stop {
            return Err(error(Some(scanned.end.position.into()), stop.fault));
        }
    }
    state.apply_nothing(end);
    Ok(())
}
