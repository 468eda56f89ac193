//! Saves the intact batches that a log's files have within its faulty ranges, before those files are deleted. The log has
//! refused them or has not verified them yet, and the other copies may have given their offsets up.
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::sync::Arc;

use record::{Offset, Timestamp};

use super::{DamagedSegment, RepairError, overlap};
use crate::Log;
use crate::segment::{FileKind, IntactRun, Segment, SegmentSummary, UnlistedFiles, parse_file_name};

/// A file with more runs of such batches is saved from the first run to the last.
const RUNS_MAX: usize = 16;

impl Log {
    /// Saves such batches below `end` (blocking), and returns below which offset the files may be deleted now. Other copies
    /// must have the log's readable records there, since a file whose batches cannot be copied is moved.
    pub fn set_restored_batches_aside(self: &Arc<Self>, end: Offset) -> Offset {
        let faulty: Vec<_> = self.faulty_ranges().iter().filter_map(|it| overlap(it, &(Offset::ZERO..end))).collect();
        if self.set_unlisted_files_aside(&faulty, end).is_err() {
            return self.ends().log_start.min(end);
        }

        let mut deletable_end = end;
        for segment in self.segments_with(&faulty) {
            let damaged = DamagedSegment { log: self.clone(), segment };
            if !damaged.save_before_deletion(&faulty, end) {
                deletable_end = deletable_end.min(damaged.base_offset());
            }
        }
        deletable_end
    }

    /// Sets the files below `end` aside that are no segments of the log, and have records that it lacks (blocking).
    fn set_unlisted_files_aside(&self, faulty: &[Range<Offset>], end: Offset) -> io::Result<()> {
        let mut files = self.log_files()?;

        let state = self.state();
        let listed = state.files().segments.clone();
        let generation_max = listed.iter().map(|segment| segment.generation()).max().unwrap_or(0);

        // A log that stays may be repairing a segment, and may need any file within one that it keeps.
        let is_partial = end < Offset(i64::MAX);
        let may_be_of_repair =
            |generation: u32| is_partial && state.compaction.pauses > 0 && generation > generation_max;
        let end = if is_partial { listed[state.files().index_of(end)].base_offset() } else { end };
        let is_dropped = |base: Offset| state.files().dropped.iter().any(|segment| segment.base_offset() == base);
        files.retain(|(base, generation)| *base < end && !is_dropped(*base) && !may_be_of_repair(*generation));
        drop(state);

        let mut unlisted = UnlistedFiles::new(listed, faulty.to_vec());
        for (base_offset, generation) in files {
            unlisted
                .keep_if_restored(base_offset, generation)
                .ok_or_else(|| io::Error::other("a file cannot be moved"))?;
        }
        Ok(())
    }

    /// The segments that stand for any of these offsets. The last one also stands for those behind the log's end.
    fn segments_with(&self, ranges: &[Range<Offset>]) -> Vec<Arc<Segment>> {
        let state = self.state();
        let segments = &state.files().segments;
        let ends = segments.iter().skip(1).map(|next| next.base_offset()).chain([Offset(i64::MAX)]);

        let has_any = |offsets: Range<Offset>| ranges.iter().any(|range| overlap(range, &offsets).is_some());
        let wanted = segments.iter().zip(ends).filter(|(segment, end)| has_any(segment.base_offset()..*end));
        wanted.map(|(segment, _)| segment.clone()).collect()
    }

    /// The files that begin at any of these offsets, and whose creation the journal has lost (blocking).
    pub(super) fn unrecorded_segments(&self, ranges: &[Range<Offset>]) -> io::Result<Vec<Arc<Segment>>> {
        let first_files = self.log_files()?.into_iter().filter(|(_, generation)| *generation == 0);

        let state = self.state();
        let is_listed = |base: Offset| state.files().segments[state.files().index_of(base)].base_offset() == base;
        let is_unrecorded = |base: &Offset| ranges.iter().any(|range| range.contains(base)) && !is_listed(*base);
        let bases = first_files.map(|(base, _)| base).filter(is_unrecorded);
        Ok(bases.map(|base| self.make_segment(state.config(), SegmentSummary::empty(base, Timestamp::NONE))).collect())
    }

    /// The base offset and the generation of each `.log` file in the log's directory (blocking).
    fn log_files(&self) -> io::Result<Vec<(Offset, u32)>> {
        let entries = match self.shared.env.disk.read_dir(&self.directory) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            entries => entries?,
        };
        let names = entries.iter().filter_map(|entry| parse_file_name(&entry.name));
        Ok(names.filter(|(.., kind)| *kind == FileKind::Log).map(|(base, generation, _)| (base, generation)).collect())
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
    pub fn set_restored_batches_aside(&self, offsets: &[Range<Offset>]) -> Result<(), RepairError> {
        self.with_unrecorded_segments()?.iter().try_for_each(|file| file.copy_batches_aside(offsets))
    }

    fn with_unrecorded_segments(&self) -> io::Result<Vec<Self>> {
        let unrecorded = self.log.unrecorded_segments(&self.faulty_ranges())?;
        let segments = std::iter::once(self.segment.clone()).chain(unrecorded);
        Ok(segments.map(|segment| Self { log: self.log.clone(), segment }).collect())
    }

    /// Returns whether the file's records below `end` may be deleted.
    fn save_before_deletion(&self, faulty: &[Range<Offset>], end: Offset) -> bool {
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
