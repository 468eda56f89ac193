//! Notices segment files that another program has removed, truncated or replaced while the log is open. What they lack
//! becomes a faulty range. Names, sizes and the first batches of open files are compared, and only a wrong file is scanned.
use std::collections::VecDeque;
use std::sync::Arc;

use super::damaged_offset_ranges::mark;
use super::{AppendGate, Log, LogOperation, ReadError};
use crate::LogDir;
use crate::flusher::FlusherJob;
use crate::log_dir_shared_state::Ticket;
use crate::segment::{FileCondition, FileKind, FilePosition, Segment};

impl Log {
    /// Compares each segment's file with what was written to it, and marks what is missing as faulty (blocking).
    pub fn check_files(&self) -> Result<(), ReadError> {
        if self.leave_check_to_flusher() {
            return Ok(());
        }
        let segments = self.state().files().segments.clone();
        for segment in &segments {
            let may_be_other_file = segment.check_modification_time() || segment.has_unidentified_file();
            if may_be_other_file && !segment.identify_file() {
                self.scan_for_damage(segment)?;
            }
        }
        segments.iter().try_for_each(|segment| self.check_file(segment).map(drop))
    }

    /// Returns true if the flusher restores this log's unlinked files, and has been asked to since there are some.
    pub(super) fn leave_check_to_flusher(&self) -> bool {
        let is_due = self.shared.settings.restores_unlinked_segments && !self.unlinked_segments().is_empty();
        if is_due && let Some(log) = self.me.upgrade() {
            self.shared.give(FlusherJob::RestoreFiles { log });
        }
        is_due
    }

    fn unlinked_segments(&self) -> VecDeque<Arc<Segment>> {
        let mut segments = self.state().files().segments.clone();
        segments.retain(|segment| segment.file_condition(0).is_ok_and(|found| found.is_unlinked));
        segments
    }

    /// Like [`Self::check_files`] for one segment. Returns whether its file ends before its written position.
    pub(crate) fn check_file(&self, segment: &Arc<Segment>) -> Result<bool, ReadError> {
        let rewrites = self.rewrites();
        let Some(written) = self.written_if_held(segment) else { return Ok(false) };
        let condition = segment.file_condition(written.position)?;
        // Nothing is appended to a rewritten segment, so a longer file may be that of another replica.
        let has_grown = segment.generation() > 0 && condition.size_bytes > written.position.into();
        let is_of_other_log =
            || condition.size_bytes > segment.summary().size_bytes.into() && segment.has_other_first_batch();
        let is_suspect = !condition.is_as_written() || !segment.is_disturbed() && (has_grown || is_of_other_log());
        if !is_suspect || self.written_if_held(segment).is_none() {
            return Ok(false);
        }
        if self.rewrites() != rewrites {
            return self.check_file(segment); // The log's own truncation may have shortened the file meanwhile.
        }
        if self.shared.is_taken_away() {
            return Err(ReadError::Offline);
        }

        segment.note_disturbed(condition, written.position);
        if condition.is_unlinked {
            self.sync_replacement(segment, written)?;
        }
        if !self.has_marked(segment, written, condition) {
            let unlinked = segment.unlinked_files();
            match self.scan_for_damage(segment) {
                // An intact copy has taken the file's place, and is synced.
                Ok(false) if condition.is_unlinked && !condition.is_short => {
                    let replaced = unlinked.into_iter().filter(|file| file.size_bytes <= written.position);
                    replaced.for_each(|file| segment.close_unlinked(file));
                }
                Ok(_) => {}
                Err(error) => self.mark_segment(segment, written, &error),
            }
        }
        Ok(condition.size_bytes < written.position.into())
    }

    /// Copies the segments that are unlinked but still open back to their paths. Only the flusher may call this.
    pub(crate) fn restore_unlinked_files(&self) {
        for segment in &self.unlinked_segments() {
            let Some(written) = self.written_if_held(segment) else { continue };
            if self.shared.is_taken_away() {
                continue;
            }

            let path = segment.path(FileKind::Log);
            match segment.restore_from_open_file(written.position) {
                Ok(()) => tracing::warn!(path = %path.display(), "a removed segment was restored from its open file"),
                Err(error) => tracing::warn!(path = %path.display(), "a removed segment cannot be restored: {error}"),
            }
            // The check takes the copy for a replacement, which it syncs and verifies. After an error it is repeated.
            let _ = self.check_file(segment);
        }
    }

    fn written_if_held(&self, segment: &Arc<Segment>) -> Option<FilePosition> {
        let state = self.state();
        (state.gate() != AppendGate::Deleted && state.files().holds(segment)).then(|| state.written_of(segment))
    }

    /// Whoever has put another file at the segment's path may not have synced it, and the open indexes are not its own.
    fn sync_replacement(&self, segment: &Segment, written: FilePosition) -> Result<(), ReadError> {
        let fail = |error: &dyn std::fmt::Display| {
            self.shared.go_offline("a sync of a replaced segment failed", error);
            ReadError::Offline
        };
        segment.invalidate_indexes(written).map_err(|error| fail(&error))?;
        segment.sync_unless_missing().map_err(|error| fail(&error))?;
        self.shared.sync_log_directory(&self.directory).map_err(|error| fail(&error))?;
        self.shared.sync_log_directory(&self.shared.path).map_err(|error| fail(&error))
    }

    /// Whether an earlier scan has marked all that the file lacks.
    fn has_marked(&self, segment: &Segment, written: FilePosition, condition: FileCondition) -> bool {
        let Some(last) = segment.damage().pop() else { return false };
        let is_covered =
            u64::from(last.positions.start) <= condition.size_bytes && written.position <= last.positions.end;

        let state = self.state();
        let is_faulty = last.offsets.end <= state.ends().log_start || state.faulty_at(last.offsets.end - 1).is_some();
        is_covered && is_faulty && !condition.is_unlinked
    }

    /// Marks all written offsets of a segment whose file is wrong, and cannot be scanned.
    fn mark_segment(&self, segment: &Segment, written: FilePosition, error: &ReadError) {
        let mut state = self.state();
        let range = segment.base_offset().max(state.ends().log_start)..written.offset.min(state.ends().log_end);
        if !mark(&mut state.faulty, range.clone()) {
            return;
        }
        drop(state);

        self.shared.damaged.insert(self.log_id());
        tracing::error!(
            log = %self.name(), from = %range.start, to = %range.end, %error,
            "records on the disk are damaged: reads of this range are refused"
        );
        self.record(LogOperation::Faulty { range });
    }
}

impl LogDir {
    /// Runs [`Log::check_files`] on the disk reader thread. The result says whether the log has no faulty range.
    pub fn has_whole_files(&self, log: &Arc<Log>) -> Ticket<Result<bool, ReadError>> {
        let log = log.clone();
        self.shared().read_later(move || log.check_files().map(|()| log.faulty_ranges().is_empty()))
    }
}
