//! Compares a log's segment files with their recorded sizes, below the recovery point. The journal vouches for the rest.
//! That takes one stat for each segment, and only a file of the wrong size is read.
use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

use record::Offset;

use super::plan::RecoveryPlan;
use crate::leader_epochs::LeaderEpochs;
use crate::log::damaged_offset_ranges::mark;
use crate::segment::{FileKind, FilePosition, Segment};

/// Returns the offsets that the files lack, except for ranges that the plan knows. With `may_have_holes`, the segment of
/// the recovery point is read whatever its size is.
pub(super) fn missing_ranges(
    plan: &RecoveryPlan,
    segments: &VecDeque<Arc<Segment>>,
    epochs: &LeaderEpochs,
    may_have_holes: bool,
) -> Vec<Range<Offset>> {
    let synced = plan.synced;
    let mut known = plan.faulty.clone();
    let mut missing = Vec::new();
    for segment in segments.iter().take_while(|segment| segment.base_offset() <= synced.place.segment) {
        let is_last = segment.base_offset() == synced.place.segment;
        let mut end = segment.summary().end();
        if is_last && synced.place.position < end.position {
            end = FilePosition { position: synced.place.position, offset: synced.offset };
        }

        for offsets in missing_in(segment, end, epochs, is_last, plan.ranges.is_empty(), may_have_holes) {
            let offsets = offsets.start.max(plan.log_start)..offsets.end;
            if mark(&mut known, offsets.clone()) {
                mark(&mut missing, offsets);
            }
        }
    }
    missing
}

fn missing_in(
    segment: &Segment,
    end: FilePosition,
    epochs: &LeaderEpochs,
    is_last: bool,
    is_idle: bool,
    may_have_holes: bool,
) -> Vec<Range<Offset>> {
    if end.position == 0 {
        return Vec::new();
    }

    let scanned = segment.file_condition(end.position).and_then(|condition| {
        if condition.is_short {
            tracing::warn!(
                path = %segment.path(FileKind::Log).display(), size_bytes = condition.size_bytes,
                recorded_bytes = end.position, "a segment file is missing or too short"
            );
            segment.note_disturbed(condition, end.position);
        }
        // A longer file may be that of another replica or partition. A busy log's last one is longer after most crashes.
        let is_longer = condition.size_bytes > end.position.into();
        let is_suspect =
            if is_last { may_have_holes || is_longer && is_idle && segment.has_other_first_batch() } else { is_longer };
        match condition.is_short || is_suspect {
            // The repair serves the intact batches again if it was not compaction that has rewritten the segment.
            true => segment.scan_file_for_damage(None, end, epochs, segment.generation() > 0),
            false => Ok(Vec::new()),
        }
    });
    match scanned {
        Ok(damage) => damage.into_iter().map(|damage| damage.offsets).collect(),
        // One unreadable file must not keep the other logs from opening.
        Err(error) => {
            tracing::warn!("a segment file cannot be checked: {error}");
            std::iter::once(segment.base_offset()..end.offset).collect()
        }
    }
}
