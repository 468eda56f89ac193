//! Reads of segment files that fail with an I/O error, as on a bad sector. Such an error may pass, so it marks no faulty
//! range at first. The log remembers the first read that has failed, and probes repeat it until it succeeds, or until a
//! repair has found the bad blocks.
use std::io::{self, ErrorKind};
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use env::disk::is_exhausted;
use record::Offset;

use super::damaged_offset_ranges::is_damage;
use super::{Log, ReadError, Slice, VerifyCursor};
use crate::LogDir;
use crate::segment::{STEP_BYTES, Segment, SegmentError};

/// A log counts as unreadable once its reads have failed for this long. Callers probe more often than that.
const FAILING_MIN: Duration = Duration::from_secs(15);
/// How much a probe reads after a failed scan, which reads ahead of the batch that its error names.
const SCAN_PROBE_BYTES: usize = 4 * STEP_BYTES;

pub(super) struct ReadFailure {
    from: Offset,
    size_bytes: usize,
    error: String,
    first_at: Instant,
    last_at: Instant,
    is_being_probed: bool,
}

impl Log {
    /// The fetch offset and the error of a read that keeps failing.
    pub fn lasting_read_failure(&self) -> Option<(Offset, String)> {
        let state = self.state();
        let failure = state.read_failure.as_ref().filter(|it| it.last_at - it.first_at >= FAILING_MIN)?;
        Some((failure.from, failure.error.clone()))
    }

    /// Takes the error of any read of a segment to health, the metrics and repair (blocking). Wrong or missing bytes become
    /// a faulty range, and an I/O error is probed. Returns whether the segment is damaged.
    pub(crate) fn report_read_error(&self, segment: &Arc<Segment>, error: &SegmentError) -> Result<bool, ReadError> {
        let Some(cause) = error.io().filter(|_| !is_damage(error)) else { return self.scan_for_damage(segment) };

        let state = self.state();
        if state.files().holds(segment) {
            let written = state.written_of(segment);
            let log_start = state.ends().log_start;
            drop(state);
            self.note_read_failure(segment.offset_before(error, written).max(log_start), SCAN_PROBE_BYTES, cause);
        }
        Ok(false)
    }

    pub(super) fn note_read_failure(&self, from: Offset, size_bytes: usize, error: &io::Error) {
        // A new copy of the log would not cure a lack of descriptors, and a missing file is handled as damage.
        if is_exhausted(error) || matches!(error.kind(), ErrorKind::NotFound | ErrorKind::UnexpectedEof) {
            return;
        }
        let now = self.shared.env.clock.now();
        let first = || ReadFailure {
            from,
            size_bytes,
            error: error.to_string(),
            first_at: now,
            last_at: now,
            is_being_probed: false,
        };
        let mut state = self.state();
        state.read_failure.get_or_insert_with(|| Box::new(first())).last_at = now;
        self.shared.unreadable.insert(self.log_id());
    }

    /// Forgets a failed read at these offsets, whose segment has a new file.
    pub(super) fn forget_read_failure_within(&self, offsets: &std::ops::Range<Offset>) {
        let mut state = self.state();
        if state.read_failure.take_if(|failure| offsets.contains(&failure.from)).is_some() {
            self.shared.unreadable.remove(self.log_id());
        }
    }

    /// Repeats the failed read (blocking), and forgets the failure unless it is an I/O error again.
    fn probe(&self, from: Offset, size_bytes: usize) {
        let read =
            self.read_blocking(from, size_bytes, Offset(i64::MAX), true).and_then(|read| match read.slices.first() {
                Some(Slice::File(slice)) => slice.read_checked().map(drop),
                _ => Ok(()),
            });
        // The page cache may hide a bad sector that the scrubber has met.
        let read = read.and_then(|()| self.verify_step(&VerifyCursor::at(from)));
        let mut state = self.state();
        match (&mut state.read_failure, read) {
            (Some(failure), Err(ReadError::Io(_))) => failure.is_being_probed = false,
            (failure, _) => {
                *failure = None;
                self.shared.unreadable.remove(self.log_id());
            }
        }
    }
}

impl LogDir {
    /// The logs that have a [`Log::lasting_read_failure`].
    pub fn unreadable_logs(&self) -> Vec<Arc<Log>> {
        let mut logs = self.logs_among(&self.shared().unreadable);
        logs.retain(|log| log.lasting_read_failure().is_some());
        logs
    }

    /// The logs that have faulty ranges or a [`Log::lasting_read_failure`].
    pub fn logs_with_unreadable_records(&self) -> Vec<Arc<Log>> {
        let mut logs = self.logs_among(&self.shared().damaged);
        logs.retain(|log| !log.state().faulty.is_empty());
        logs.extend(self.unreadable_logs());
        logs.sort_by_key(|log| log.log_id());
        logs.dedup_by_key(|log| log.log_id());
        logs
    }

    /// Has the disk reader thread repeat the failed read of each log, unless its last probe is still waiting.
    pub fn probe_failed_reads(&self) {
        for log in self.logs_among(&self.shared().unreadable) {
            let due = log.state().read_failure.as_mut().filter(|it| !it.is_being_probed).map(|failure| {
                failure.is_being_probed = true;
                (failure.from, failure.size_bytes)
            });
            if let Some((from, size_bytes)) = due {
                drop(self.shared().read_later(move || log.probe(from, size_bytes)));
            }
        }
    }
}
