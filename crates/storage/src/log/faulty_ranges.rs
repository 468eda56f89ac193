//! Ranges of a log that are known to be damaged (invariant 7): reads within them fail, and everything around them is
//! served.
use std::io::ErrorKind;
use std::ops::Range;
use std::sync::Arc;

use record::Offset;

use super::state::{AppendGate, LogOperation, LogState};
use super::{Log, ReadError};
use crate::ranges::unite;
use crate::rare_states::RareState;
use crate::segment::{Segment, SegmentError};

impl Log {
    /// Ranges that are known to be damaged, in order. A range without an end (`i64::MAX`) begins at the log's end:
    /// acknowledged records may have followed there, and nobody knows how many.
    pub fn faulty_ranges(&self) -> Vec<Range<Offset>> {
        self.state().faulty.clone()
    }

    /// Marks everything as lost: nobody knows what the log held.
    pub(crate) fn mark_lost(&self) {
        let mut state = self.state();
        let range = state.ends().log_start..Offset(i64::MAX);
        mark(&mut state.faulty, range.clone());
        state.request(LogOperation::Faulty { range });
        self.enqueue(&mut state);
        drop(state);
        tracing::error!(log = %self.name(), "this log is lost: reads and appends are refused");
        self.shared.wake_committer();
    }

    /// A read has met damage in this segment. Finds out where it is, marks it, and logs it; waits for the disk. False
    /// if there is none: the segment was replaced, or the disk has answered wrongly once.
    pub(crate) fn scan_for_damage(&self, segment: &Arc<Segment>) -> Result<bool, ReadError> {
        let (written, epochs) = {
            let state = self.state();
            if !state.files().holds(segment) {
                return Ok(false);
            }
            (state.written_of(segment), state.epochs.clone())
        };
        segment.verified().forget_all();
        let found = segment.scan_for_damage(written, &epochs)?;
        if !found.is_empty() && self.shared.is_taken_away() {
            return Err(ReadError::Offline); // The segment is not damaged: its directory is gone.
        }
        let mut is_new = false;
        let mut state = self.state();
        if !state.files().holds(segment) || state.gate() == AppendGate::Deleted {
            return Ok(false);
        }
        for damage in &found {
            let offsets = damage.offsets.start.max(state.ends().log_start)..damage.offsets.end;
            if !offsets.is_empty() && mark(&mut state.faulty, offsets.clone()) {
                is_new = true;
                self.shared.settings.reached(RareState::DamageFound);
                tracing::error!(
                    log = %self.name(), directory = %self.directory().display(), segment = %segment.base_offset(),
                    from = %offsets.start, to = %offsets.end, position = damage.positions.start,
                    size_bytes = damage.positions.end - damage.positions.start,
                    "records on the disk are damaged: reads of this range are refused"
                );
                state.request(LogOperation::Faulty { range: offsets });
            }
        }
        if is_new && self.shared.takes_appends() {
            self.enqueue(&mut state);
            drop(state);
            self.shared.wake_committer();
        }
        Ok(!found.is_empty())
    }

    /// Runs `read`. If it meets damage, marks the damaged range and runs `read` again, which now steps over it. Waits for
    /// the disk.
    pub(super) fn read_skipping_damage<T>(
        &self,
        segment: &Arc<Segment>,
        mut read: impl FnMut() -> Result<T, SegmentError>,
    ) -> Result<T, ReadError> {
        match read() {
            Err(error) if is_damage(&error) => match self.scan_for_damage(segment)? {
                true => Ok(read()?),
                false => Err(error.into()),
            },
            found => Ok(found?),
        }
    }
}

/// A file that is too short, or not there, is damaged too.
pub(super) fn is_damage(error: &SegmentError) -> bool {
    error.is_damage() || matches!(error.io_kind(), Some(ErrorKind::NotFound | ErrorKind::UnexpectedEof))
}

impl LogState {
    /// Nobody knows how far the log reached (invariant 8).
    pub(super) fn has_unknown_end(&self) -> bool {
        self.faulty.last().is_some_and(|range| range.end == Offset(i64::MAX))
    }

    pub(super) fn faulty_at(&self, offset: Offset) -> Option<&Range<Offset>> {
        self.faulty.iter().find(|range| range.contains(&offset))
    }

    /// Where the first damage above `offset` begins.
    pub(super) fn undamaged_end(&self, offset: Offset) -> Offset {
        self.faulty.iter().map(|range| range.start).find(|start| *start > offset).unwrap_or(Offset(i64::MAX))
    }

    /// Forgets damage below the log start, where nobody may read.
    pub(crate) fn unmark_below(&mut self, log_start: Offset) {
        self.faulty.retain_mut(|range| {
            range.start = range.start.max(log_start);
            !range.is_empty()
        });
    }

    pub(crate) fn unmark_from(&mut self, end: Offset) {
        self.faulty.retain_mut(|range| {
            range.end = range.end.min(end);
            !range.is_empty()
        });
    }
}

/// Adds a range to the known ones, which are apart and in order. False if the range adds nothing.
pub(crate) fn mark(faulty: &mut Vec<Range<Offset>>, range: Range<Offset>) -> bool {
    if range.is_empty() || faulty.iter().any(|known| known.start <= range.start && range.end <= known.end) {
        return false;
    }
    unite(faulty, range);
    true
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ranges_that_meet_are_one() {
        let range = |from, to| Offset(from)..Offset(to);
        let mut faulty = Vec::new();
        assert!(mark(&mut faulty, range(10, 20)));
        assert!(mark(&mut faulty, range(30, 40)));
        assert!(!mark(&mut faulty, range(12, 20)) && !mark(&mut faulty, range(5, 5)));
        assert!(mark(&mut faulty, range(20, 25)));
        assert_eq!(faulty, [range(10, 25), range(30, 40)]);
        assert!(mark(&mut faulty, range(0, 35)));
        assert_eq!((faulty.len(), faulty[0].clone()), (1, range(0, 40)));
    }
}
