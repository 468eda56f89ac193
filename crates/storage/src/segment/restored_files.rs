//! An operator may put a segment's file back at any time, and it may then be the only copy of records that the log counts as
//! faulty or given up. Such a file is moved to `set-aside/` instead of being deleted. All of these calls block on the disk.
use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use env::disk::{FileStatus, create_dir_all};
use record::{Offset, Timestamp};

use super::{FileKind, IndexSettings, Segment, SegmentError, SegmentSummary};
use crate::given_up_batches::is_given_up;
use crate::is_placeholder;
use crate::log_dir_layout::SET_ASIDE;
use crate::range_set::unite;

/// Consecutive batches of a file that have records.
pub(crate) struct IntactRun {
    pub offsets: Range<Offset>,
    pub positions: Range<u32>,
}

/// Judges the files in a log's directory that its segments have replaced.
pub(crate) struct UnlistedFiles {
    listed: Vec<Arc<Segment>>,
    /// The given-up offsets of the listed segments that have been read, by their base offsets.
    given_up: BTreeMap<Offset, Vec<Range<Offset>>>,
}

/// File systems allow no longer name, so that of a long topic loses its beginning.
const NAME_BYTES_MAX: usize = 255;

impl Segment {
    /// It changes whenever the file does, and is `None` if there is none.
    pub(crate) fn file_version(&self) -> Option<FileStatus> {
        self.files.disk.status(&self.path(FileKind::Log)).ok()
    }

    /// Notes that what this version of the file has is saved, so that its removal keeps any other. It does not block.
    pub(crate) fn note_saved(&self, version: Option<FileStatus>) {
        self.state.lock().saved_version = Some(Box::new(version));
    }

    /// The file stays in the log after all. It does not block.
    pub(crate) fn forget_saved(&self) {
        self.state.lock().saved_version = None;
    }

    /// Whether the file has changed since it was saved, if it ever was.
    pub(crate) fn has_changed_since_saved(&self) -> Option<bool> {
        let saved = self.state.lock().saved_version.as_deref().copied()?;
        Some(saved != self.file_version())
    }

    /// Must precede the removal of the file. Returns false if that must stay, since it cannot be moved.
    pub(crate) fn set_aside_if_changed(&self) -> bool {
        self.has_changed_since_saved() != Some(true) || self.set_restored_file_aside()
    }

    /// Finds the batches of the file that have records at any of these offsets.
    pub(crate) fn intact_runs(&self, wanted: &[Range<Offset>]) -> Result<Vec<IntactRun>, SegmentError> {
        let mut runs: Vec<IntactRun> = Vec::new();
        self.visit_intact_batches(&mut |batch, positions| {
            let offsets = batch.base_offset()..batch.next_offset();
            let is_wanted = wanted.iter().any(|range| range.start < offsets.end && offsets.start < range.end);
            if !is_wanted || batch.record_count() == 0 || is_given_up(batch) || is_placeholder(batch) {
                return;
            }

            match runs.last_mut().filter(|run| run.positions.end == positions.start) {
                Some(run) => (run.offsets.end, run.positions.end) = (run.offsets.end.max(offsets.end), positions.end),
                None => runs.push(IntactRun { offsets, positions }),
            }
        })?;
        Ok(runs)
    }

    /// Creates `set-aside/`, and names a file of this segment's log there.
    pub(crate) fn set_aside_path(&self, suffix: &str) -> io::Result<PathBuf> {
        let directory = self.directory.with_file_name(SET_ASIDE);
        create_dir_all(&*self.files.disk, &directory)?;
        Ok(directory.join(self.set_aside_name(suffix)))
    }

    fn set_aside_name(&self, suffix: &str) -> String {
        let log_name = self.directory.file_name().expect("a log's directory has a name").to_string_lossy();
        let name = format!("{log_name}.{suffix}.damaged");
        name[name.ceil_char_boundary(name.len().saturating_sub(NAME_BYTES_MAX))..].to_owned()
    }

    /// Returns whether the file has left its path.
    pub(crate) fn set_restored_file_aside(&self) -> bool {
        let source = self.path(FileKind::Log);
        let path = source.display();
        match self.move_to_set_aside(&source) {
            Ok(target) => tracing::warn!(
                %path, kept_in = %target.display(),
                "a segment file that may have been put back is not served, and stays until you remove it"
            ),
            Err(error) if error.kind() == ErrorKind::NotFound => {}
            Err(error) => {
                tracing::warn!(%path, %error, "a segment file that may have been put back cannot be set aside; save it");
                return false;
            }
        }
        true
    }

    fn move_to_set_aside(&self, source: &Path) -> io::Result<PathBuf> {
        let disk = &*self.files.disk;
        disk.status(source)?;

        // A full disk must free the rest of the log, even without space for a new directory.
        let mut directory = self.directory.with_file_name(SET_ASIDE);
        if create_dir_all(disk, &directory).is_err() {
            directory.pop();
        }

        // A file may be put back several times.
        let mut targets =
            (0..).map(|count| directory.join(self.set_aside_name(&format!("{}.{count}.restored", self.base_offset))));
        let target = targets.find(|target| disk.status(target).is_err()).expect("the names do not end");
        disk.rename(source, &target)?;
        disk.sync_dir(&directory)?;
        Ok(target)
    }

    fn given_up_offsets(&self) -> Result<Vec<Range<Offset>>, SegmentError> {
        let mut given_up = Vec::new();
        self.visit_intact_batches(&mut |batch, _| {
            if is_given_up(batch) {
                unite(&mut given_up, batch.base_offset()..batch.next_offset());
            }
        })?;
        Ok(given_up)
    }
}

impl UnlistedFiles {
    pub fn new(listed: impl IntoIterator<Item = Arc<Segment>>) -> Self {
        Self { listed: listed.into_iter().collect(), given_up: BTreeMap::new() }
    }

    /// Sets this `.log` file aside if it may have records that its successor has given up. Returns whether it may.
    pub fn keep_if_restored(&mut self, base_offset: Offset, generation: u32) -> bool {
        let successor = self.listed.iter().rfind(|segment| segment.base_offset <= base_offset);
        let Some(successor) = successor.filter(|segment| segment.generation > generation) else { return false };

        // After a read error the successor may have given up any offset.
        let read = || successor.given_up_offsets().unwrap_or_else(|_| vec![base_offset..Offset(i64::MAX)]);
        let given_up = self.given_up.entry(successor.base_offset).or_insert_with(read);

        let summary = SegmentSummary { generation, ..SegmentSummary::empty(base_offset, Timestamp::NONE) };
        let unlisted = Segment::new(&successor.files, successor.directory.clone(), summary, IndexSettings::default());
        let is_restored = !given_up.is_empty() && !unlisted.intact_runs(given_up).is_ok_and(|runs| runs.is_empty());
        if is_restored {
            unlisted.set_restored_file_aside();
        }
        is_restored
    }
}
