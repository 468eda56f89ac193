//! Faulty ranges: offsets whose records are damaged on disk. They are never truncated away. Reads within them fail, and
//! the records around them are still served.
use std::io::ErrorKind;
use std::ops::Range;
use std::sync::Arc;

use env::File;
use record::Offset;

use super::state::{AppendGate, LogOperation, LogState};
use super::{Log, ReadError};
use crate::coverage_counters::RareState;
use crate::range_set::unite;
use crate::segment::{Segment, SegmentError};

impl Log {
    /// The offset ranges known to be damaged, in order. A range that ends at `i64::MAX` begins at the log end offset,
    /// and means that an unknown number of acknowledged records may have been lost there.
    pub fn faulty_ranges(&self) -> Vec<Range<Offset>> {
        self.state().faulty.clone()
    }

    /// Scans a segment after a read error, and marks and logs the damaged ranges (blocking). Returns false if there are
    /// none, because the segment was replaced or the error was transient.
    pub(crate) fn scan_for_damage(&self, segment: &Arc<Segment>) -> Result<bool, ReadError> {
        self.scan_file_for_damage(segment, None)
    }

    /// Like [`Self::scan_for_damage`], but through `file`, if the caller has opened one.
    pub(super) fn scan_file_for_damage(
        &self,
        segment: &Arc<Segment>,
        file: Option<Arc<dyn File>>,
    ) -> Result<bool, ReadError> {
        let (written, epochs, is_compacted) = {
            let state = self.state();
            if !state.files().holds(segment) {
                return Ok(false);
            }
            (state.written_of(segment), state.epochs.clone(), state.is_compacted_at(segment))
        };
        segment.verified().forget_all();
        let found = segment.scan_file_for_damage(file, written, &epochs, is_compacted)?;
        if !found.is_empty() && self.shared.is_taken_away() {
            // The whole log directory has disappeared, so this is not damage to one segment.
            return Err(ReadError::Offline);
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
                self.shared.damaged.insert(self.log_id());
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
        // A shutdown waits until the operation is journaled, so it is queued then too.
        if is_new {
            self.enqueue(&mut state);
            drop(state);
            self.shared.wake_committer();
        }
        Ok(!found.is_empty())
    }

    /// Runs `read` (blocking). If it hits damage, marks the damaged offsets and retries, which skips them.
    pub(crate) fn read_skipping_damage<T>(
        &self,
        segment: &Arc<Segment>,
        mut read: impl FnMut() -> Result<T, SegmentError>,
    ) -> Result<T, ReadError> {
        match read() {
            Err(error) if self.report_read_error(segment, &error)? => Ok(read()?),
            found => Ok(found?),
        }
    }
}

/// Whether the error means damage. A missing or too short file counts as damage.
pub(super) fn is_damage(error: &SegmentError) -> bool {
    error.is_damage() || matches!(error.io_kind(), Some(ErrorKind::NotFound | ErrorKind::UnexpectedEof))
}

impl LogState {
    /// Marks all offsets of a new log as damaged, because its former content is unknown.
    pub(crate) fn mark_lost(&mut self) {
        let range = self.ends().log_start..Offset(i64::MAX);
        mark(&mut self.faulty, range.clone());
        self.request(LogOperation::Faulty { range });
    }

    /// Whether acknowledged records may have been lost from the end of the log. Producers then cannot append.
    pub(super) fn has_unknown_end(&self) -> bool {
        self.faulty.last().is_some_and(|range| range.end == Offset(i64::MAX))
    }

    pub(super) fn faulty_at(&self, offset: Offset) -> Option<&Range<Offset>> {
        self.faulty.iter().find(|range| range.contains(&offset))
    }

    /// Returns the start of the first damaged offset range above `offset`, or `i64::MAX` if there is none.
    pub(super) fn undamaged_end(&self, offset: Offset) -> Offset {
        self.faulty.iter().map(|range| range.start).find(|start| *start > offset).unwrap_or(Offset(i64::MAX))
    }

    /// Forgets the damaged offset ranges below the log start offset, where nobody can read.
    pub(crate) fn unmark_below(&mut self, log_start: Offset) {
        self.faulty.retain_mut(|range| {
            range.start = range.start.max(log_start);
            !range.is_empty()
        });
        self.settle_unseen();
    }

    /// Whether a faulty range has batches that the producer state has never seen.
    pub(super) fn has_unseen_batches(&self) -> bool {
        self.producers.unseen().is_some()
    }

    /// Ends the doubt about transactions once the unseen batches are repaired, given up or deleted.
    pub(super) fn settle_unseen(&mut self) {
        let Some(unseen) = self.producers.unseen() else { return };
        match self.faulty.iter().rfind(|range| range.start < unseen.end) {
            None => {
                self.producers.end_transactions_below(self.ends().log_start);
                self.producers.forget_unseen();
            }
            Some(last) if last.end <= unseen.first_in_doubt => self.producers.release_unseen(),
            Some(_) => {}
        }
    }

    pub(crate) fn unmark_from(&mut self, end: Offset) {
        self.faulty.retain_mut(|range| {
            range.end = range.end.min(end);
            !range.is_empty()
        });
    }
}

/// Adds a range to a sorted list of disjoint ranges. Returns false if it was already covered.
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
