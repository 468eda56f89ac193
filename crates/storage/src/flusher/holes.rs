//! Frees the deleted part of a log's first segment on a full disk. That segment may never be deleted as a whole there:
//! its last records may stay uncommitted until the followers have space.
use std::sync::{Arc, Weak};

use record::Offset;

use super::{FlushError, fatal};
use crate::log::Log;
use crate::log::state::{AppendGate, LogState};
use crate::segment::Segment;

pub(super) struct PlannedHole {
    segment: Weak<Segment>,
    /// The records below this offset are deleted and synced, so no later checkpoint replays them.
    pub below: Offset,
}

impl PlannedHole {
    /// Returns `None` unless the disk is short of space, and a hole may free some.
    pub fn of(log: &Log, state: &LogState) -> Option<Self> {
        let segment = &state.files().segments[0];
        let ends = state.ends();
        if segment.is_disturbed() && !state.faulty.is_empty() {
            return None;
        }

        // Unsynced records get their hole next time, since the checkpoints for this one sync them.
        let is_useful = may_free_early(log, state) && segment.may_free_below(ends.log_start.min(ends.written.offset));
        is_useful.then(|| Self { segment: Arc::downgrade(segment), below: ends.log_start.min(ends.synced.offset) })
    }

    /// Both checkpoints must be newer than the plan. The next retention check plans a hole again that was not punched.
    pub fn punch(self, log: &Log) -> Result<(), FlushError> {
        let state = log.state();
        let is_due = may_free_early(log, &state) && !state.compaction.is_replacing();
        let Some(segment) = self.segment.upgrade().filter(|it| is_due && state.files().holds(it)) else {
            return Ok(());
        };
        assert!(self.below <= state.ends().log_start, "a hole covers only deleted records");
        let written = state.written_of(&segment);
        drop(state);

        // A file that was moved away or replaced is not this log's to change.
        if !segment.file_condition(written.position).is_ok_and(|condition| condition.is_as_written()) {
            return Ok(());
        }

        match segment.punch_hole(self.below.min(written.offset), written) {
            Ok(0) => {}
            Ok(size_bytes) => tracing::info!(
                log = %log.name(), segment = %segment.base_offset(), size_bytes,
                "the disk is short of space, so a hole takes the place of the segment's deleted records"
            ),
            // The next attempt skips what this scan finds, which may be the hole of an earlier process.
            Err(error) if error.is_damage() => drop(log.scan_for_damage(&segment)),
            Err(error) => {
                tracing::warn!(log = %log.name(), "deleted records keep their space until their segment goes: {error}")
            }
        }

        if segment.is_dirty() {
            segment.sync_unless_missing().map_err(|error| fatal("a sync of a segment failed", &error))?;
        }
        Ok(())
    }
}

/// Whether the disk is short of space, and the log may free what Kafka would keep. The metadata log needs its blocks.
pub(super) fn may_free_early(log: &Log, state: &LogState) -> bool {
    log.shared.is_short_of_space()
        && log.shared.settings.segment_preallocation_bytes == 0
        && state.gate() == AppendGate::Open
}
