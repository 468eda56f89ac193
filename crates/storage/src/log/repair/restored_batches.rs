//! Saves the intact batches that a log's files have within its faulty ranges, before those files are deleted. The log has
//! refused them or has not verified them yet, and the other copies may have given their offsets up.
use std::io;
use std::ops::Range;
use std::sync::Arc;

use env::collections::Collect;
use record::{Offset, Timestamp};

use super::{DamagedSegment, RepairError, overlap};
use crate::segment::{IntactRun, Segment, SegmentSummary, UnlistedFile, UnlistedFiles, log_files, segments_with};
use crate::{Log, searched_files};

/// A file with more runs of such batches is saved from the first run to the last.
const RUNS_MAX: usize = 16;

impl Log {
    /// Saves such batches below `end` (blocking), and returns below which offset the files may be deleted now. Other copies
    /// must have the log's readable records there, since a file whose batches cannot be copied is moved.
    pub fn set_restored_batches_aside(self: &Arc<Self>, end: Offset) -> Offset {
        let faulty: Vec<_> = self.faulty_ranges().iter().filter_map(|it| overlap(it, &(Offset::ZERO..end))).collect();
        if end == Offset(i64::MAX) {
            // A full disk must free the log without it.
            _ = self.record_searched_files(&faulty);
        }
        if self.set_unlisted_files_aside(&faulty, end).is_err() {
            return self.ends().log_start.min(end);
        }

        let mut deletable_end = end;
        let with_faulty_ranges = segments_with(self.state().files().segments.iter(), &faulty);
        for segment in with_faulty_ranges {
            let damaged = DamagedSegment { log: self.clone(), segment };
            if !damaged.clear_for_deletion(&faulty, end) {
                deletable_end = deletable_end.min(damaged.base_offset());
            }
        }
        deletable_end
    }

    /// Sets the files below `end` aside that are no segments of the log, and have records that it lacks (blocking).
    fn set_unlisted_files_aside(&self, faulty: &[Range<Offset>], end: Offset) -> io::Result<()> {
        let mut files = log_files(&*self.shared.env.disk, &self.directory)?;

        let state = self.state();
        let listed = state.files().segments.clone();
        let generation_max = listed.iter().map(|segment| segment.generation()).max().unwrap_or(0);

        // A log that stays may be repairing a segment, and may need any file within one that it keeps.
        let is_partial = end < Offset(i64::MAX);
        let may_be_of_repair =
            |generation: u32| is_partial && state.compaction.pauses > 0 && generation > generation_max;
        let end = if is_partial { listed[state.files().index_of(end)].base_offset() } else { end };
        let first_dropped = state.files().dropped.first().map(|segment| segment.base_offset());
        let dropped_from = state.files().unlinking_from.or(first_dropped);
        let is_dropped = |base: Offset| dropped_from.is_some_and(|from| from <= base && base < listed[0].base_offset());
        files.retain(|(base, generation)| *base < end && !is_dropped(*base) && !may_be_of_repair(*generation));
        drop(state);

        // Below the local start only the bucket knows which offsets were given up.
        let remote_only = Some(self.ends().tiered_start..listed[0].base_offset()).filter(|it| !it.is_empty());
        let lacked = remote_only.into_iter().chain(faulty.iter().cloned()).collect();
        let mut unlisted = UnlistedFiles::new(listed, lacked);
        for (base_offset, generation) in files {
            if !unlisted.is_listed(base_offset, generation)
                && unlisted.keep_if_restored(base_offset, generation) == UnlistedFile::Stuck
            {
                return Err(io::Error::other("a file cannot be moved"));
            }
        }
        Ok(())
    }

    /// Lets the removal of the directory tell which files were put back after the search (blocking).
    fn record_searched_files(&self, faulty: &[Range<Offset>]) -> io::Result<()> {
        let disk = &*self.shared.env.disk;
        let mut files = log_files(disk, &self.directory)?.into_iter().map(|file| (file, true)).collect_map();

        let state = self.state();
        let segments = &state.files().segments;
        let name_of = |segment: &Arc<Segment>| (segment.base_offset(), segment.generation());
        files.extend(segments.iter().chain(&state.files().dropped).map(|segment| (name_of(segment), false)));
        files.extend(segments_with(segments.iter(), faulty).iter().map(|segment| (name_of(segment), true)));
        drop(state);

        searched_files::write(disk, &self.directory, &files)?;

        // The stray may have become the replica again meanwhile.
        let mut state = self.state();
        state.has_searched_files = !state.is_configured;
        if state.is_configured {
            drop(state);
            searched_files::remove(disk, &self.directory);
        }
        Ok(())
    }

    /// The files that begin at any of these offsets, and whose creation the journal has lost (blocking).
    pub(super) fn unrecorded_segments(&self, ranges: &[Range<Offset>]) -> io::Result<Vec<Arc<Segment>>> {
        let first_files =
            log_files(&*self.shared.env.disk, &self.directory)?.into_iter().filter(|(_, generation)| *generation == 0);

        let state = self.state();
        let is_listed = |base: Offset| state.files().segments[state.files().index_of(base)].base_offset() == base;
        let is_unrecorded = |base: &Offset| ranges.iter().any(|range| range.contains(base)) && !is_listed(*base);
        let bases = first_files.map(|(base, _)| base).filter(is_unrecorded);
        Ok(bases.map(|base| self.make_segment(state.config(), SegmentSummary::empty(base, Timestamp::NONE))).collect())
    }
}

impl DamagedSegment {
    /// The faulty offsets for which the segment's files have intact batches (blocking). A file that cannot be read has none,
    /// since no verification accepts it.
    pub fn restored_offsets(&self) -> Result<Vec<Range<Offset>>, RepairError> {
        let faulty = self.faulty_ranges();
        let files = self.with_unrecorded_segments()?.into_iter();
        let runs = files.flat_map(|file| file.segment.intact_runs(&faulty).unwrap_or_default());
        Ok(runs.flat_map(|run| faulty.iter().filter_map(move |range| overlap(range, &run.offsets))).collect())
    }

    /// Copies the intact batches at these offsets to `set-aside/` (blocking).
    pub fn copy_restored_batches_aside(&self, offsets: &[Range<Offset>]) -> Result<(), RepairError> {
        self.with_unrecorded_segments()?.iter().try_for_each(|file| file.copy_batches_aside(offsets))
    }

    fn with_unrecorded_segments(&self) -> io::Result<Vec<Self>> {
        let unrecorded = self.log.unrecorded_segments(&self.faulty_ranges())?;
        let segments = std::iter::once(self.segment.clone()).chain(unrecorded);
        Ok(segments.map(|segment| Self { log: self.log.clone(), segment }).collect())
    }

    /// Saves the file's batches within the `faulty` ranges. Returns whether its records below `end` may be deleted.
    fn clear_for_deletion(&self, faulty: &[Range<Offset>], end: Offset) -> bool {
        let Self { log, segment } = self;
        if segment.has_changed_since_saved() == Some(false) {
            return true;
        }

        let is_active = Arc::ptr_eq(log.state().files().active(), segment);
        let is_deleted_whole = if is_active { end == Offset(i64::MAX) } else { self.offsets().end <= end };
        let version = segment.file_version();
        if let Err(error) = self.copy_batches_aside(faulty) {
            tracing::warn!(partition = %log.name(), %error, "the intact batches of a faulty range cannot be copied");
            return is_deleted_whole && segment.set_restored_file_aside();
        }

        if is_deleted_whole {
            segment.note_saved(version);
        }
        true
    }

    fn copy_batches_aside(&self, offsets: &[Range<Offset>]) -> Result<(), RepairError> {
        let mut runs = self.segment.intact_runs(offsets)?;
        if runs.len() > RUNS_MAX {
            runs[0].positions.end = runs[runs.len() - 1].positions.end;
            runs.truncate(1);
        }

        for IntactRun { offsets, positions } in runs {
            let suffix = format!("{}-{}.restored", offsets.start, offsets.end);
            if !self.copy_aside_from(&self.segment.open_uncached()?, positions, &suffix)? {
                return Err(RepairError::Failed("the file cannot be read".to_owned()));
            }
        }
        Ok(())
    }
}
