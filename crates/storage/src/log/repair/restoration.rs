//! Copies the batches of a segment's unlinked files back to its path, as an operator would put a backup there. It
//! overwrites only damaged bytes. The files are closed once a verification has cleared the faulty ranges.
use std::ops::Range;
use std::sync::Arc;

use env::File;
use env::disk::WRITEBACK_WINDOW_BYTES;
use record::Offset;

use super::{DamagedSegment, LOG_CHANGED, RepairError};
use crate::log::Log;
use crate::range_set::unite;
use crate::segment::{FileKind, UnlinkedFile};

const NO_SPACE: RepairError = RepairError::Postponed(
    "the disk has no space to restore a removed segment, whose open file keeps its space until its records are deleted",
);
const OTHER_FILE: &str = "the file at its path does not fit the removed one";

impl Log {
    /// Whether a removed file that is still open may have some of these offsets, so that they must not be given up or skipped.
    pub fn may_restore(&self, offsets: &Range<Offset>) -> bool {
        let state = self.state();
        let from_first = state.files().segments.iter().skip(state.files().index_of(offsets.start));
        let mut segments = from_first.take_while(|segment| segment.base_offset() < offsets.end);
        segments.any(|segment| !segment.unlinked_files().is_empty())
    }

    /// The first offset from `from` on whose record the log may have: it is not faulty, or [`Self::may_restore`] holds.
    pub fn first_recoverable(&self, from: Offset) -> Offset {
        let lacked = self.faulty_ranges().into_iter().filter(|faulty| !self.may_restore(faulty));
        let skip = |from: Offset, faulty: Range<Offset>| if faulty.contains(&from) { faulty.end } else { from };
        lacked.fold(from.max(self.ends().log_start), skip)
    }
}

impl DamagedSegment {
    /// Copies the unlinked files back and closes them (blocking). Returns whether there were any.
    pub fn restore(&self) -> Result<bool, RepairError> {
        let Self { log, segment } = self;
        log.check_file(segment)?;
        let sources = segment.unlinked_files();
        if sources.is_empty() {
            return Ok(false);
        }

        self.remove_foreign_file(&sources)?;
        sources.iter().try_for_each(|source| self.copy_back(source))?;

        // Until then the records count as faulty, and only the open files keep a copy from passing over them.
        match self.verify() {
            Ok(()) | Err(RepairError::OtherOutcome(_)) => {}
            Err(error) => return Err(error),
        }
        let is_longer = self.file_version().is_some_and(|file| file.size_bytes > segment.summary().size_bytes.into());
        if is_longer && !self.faulty_ranges().is_empty() {
            return Err(RepairError::Failed(OTHER_FILE.to_owned()));
        }
        sources.into_iter().for_each(|source| segment.close_unlinked(source));

        let path = segment.path(FileKind::Log);
        tracing::warn!(path = %path.display(), "a removed segment was restored from its open file");
        Ok(true)
    }

    /// A mix of a foreign file and the removed one would pass for the segment's own. So the former is set aside,
    /// provided that the latter has all that was written.
    fn remove_foreign_file(&self, sources: &[UnlinkedFile]) -> Result<(), RepairError> {
        let Self { log, segment } = self;
        let state = log.state();
        let (written, is_compacted) = (state.written_of(segment), state.is_compacted_at(segment));
        drop(state);

        let is_foreign = |file: &dyn File| segment.is_foreign_file(file, written, &log.epochs(), is_compacted);
        if !is_foreign(&segment.open_uncached()?)? {
            return Ok(());
        }

        self.roll_if_active();
        let is_closed = !Arc::ptr_eq(log.state().files().active(), segment);
        match sources {
            [own] if is_closed && own.size_bytes == segment.summary().size_bytes && !is_foreign(&*own.file)? => {
                let now_ms = log.shared.env.clock.wall_ms();
                let target = segment.set_aside_path(&format!("{}.{now_ms}.foreign", self.base_offset()))?;
                segment.move_foreign_file(&target)?;
                tracing::warn!(kept_in = %target.display(), "a file that does not fit its segment was moved away");
                Ok(())
            }
            _ => Err(RepairError::Failed(OTHER_FILE.to_owned())),
        }
    }

    fn copy_back(&self, source: &UnlinkedFile) -> Result<(), RepairError> {
        const WINDOW_BYTES: u32 = WRITEBACK_WINDOW_BYTES as u32;
        let Self { log, segment } = self;
        let shared = &log.shared;

        // A power loss may leave a copy of the right size without its content, so the range must be durably faulty.
        let state = log.state();
        let written = state.written_of(segment);
        if state.unrecorded_faults > 0 || written.position < source.size_bytes {
            return Err(RepairError::Postponed("the log's latest writes are not on the disk yet"));
        }
        drop(state);

        // Damaged bytes at the end are copied too, since a file that ends early with a whole batch may pass for foreign.
        let mut positions = segment.restorable_positions(source, written, &log.epochs())?;
        let source_end = source.file.len()?.min(source.size_bytes.into()) as u32;
        let path_end = self.file_version().map_or(0, |file| file.size_bytes.min(source_end.into()) as u32);
        if path_end < source_end {
            unite(&mut positions, path_end..source_end);
        }

        let size_bytes = positions.iter().map(|range| range.len() as u64).sum::<u64>();
        if shared.env.disk.space(&shared.path)?.lacks(size_bytes) {
            return Err(NO_SPACE);
        }

        for range in positions {
            for start in range.clone().step_by(WINDOW_BYTES as usize) {
                if !shared.takes_appends() || !segment.restore(source, start..range.end.min(start + WINDOW_BYTES))? {
                    return Err(LOG_CHANGED);
                }
                segment.sync()?;
            }
        }

        // The batches that were at the path already may be only in the page cache.
        match segment.sync() {
            Err(error) if error.is_missing() && size_bytes == 0 => return Ok(()),
            synced => synced?,
        }
        if size_bytes > 0 && !segment.restorable_positions(source, written, &log.epochs())?.is_empty() {
            return Err(RepairError::Failed(OTHER_FILE.to_owned()));
        }
        self.sync_names()
    }
}
