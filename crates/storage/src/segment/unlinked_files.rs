//! The files of a segment that another program has removed or replaced while they were open. Each may be the last copy of
//! its records. So it stays open until they are copied back to the segment's path, or until the segment is deleted.
use std::io::{ErrorKind, IoSlice};
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use env::File;

use super::uncached_file::UncachedFile;
use super::{FileKind, FilePosition, Segment, SegmentError, SegmentState};
use crate::dangling_links::create_log_directory;
use crate::leader_epochs::LeaderEpochs;
use crate::range_set::{subtract, unite};

#[derive(Clone)]
pub(crate) struct UnlinkedFile {
    pub file: Arc<dyn File>,
    /// How much of the file belongs to the segment. A truncation lowers it.
    pub size_bytes: u32,
}

/// A segment has several only if its new file is removed too before the first is copied back.
const UNLINKED_FILES_MAX: usize = 4;

impl SegmentState {
    /// Stops using the open file, and keeps it as an unlinked one.
    pub(super) fn keep_unlinked(&mut self, written_bytes: u32) {
        let Some(file) = self.log.take() else { return };
        let size_bytes = self.file_bytes_min.max(written_bytes).min(self.summary.size_bytes);

        // A write that was under way at an earlier check has made the same file the open one again.
        self.unlinked.retain(|known| !Arc::ptr_eq(&known.file, &file));

        // The bad blocks belong to this file, and not to the one that takes its place.
        let file = match std::mem::take(&mut self.bad_blocks) {
            bad_blocks if bad_blocks.is_empty() => file,
            bad_blocks => Arc::new(UncachedFile { file: Some(file), bad_blocks }),
        };
        if size_bytes > 0 && self.unlinked.len() < UNLINKED_FILES_MAX {
            self.unlinked.push(UnlinkedFile { file, size_bytes });
        }
    }
}

impl UnlinkedFile {
    fn is(&self, other: &Self) -> bool {
        Arc::ptr_eq(&self.file, &other.file) && self.size_bytes == other.size_bytes
    }
}

impl Segment {
    pub(crate) fn unlinked_files(&self) -> Vec<UnlinkedFile> {
        self.state.lock().unlinked.clone()
    }

    /// The file at the segment's path must durably have all that `source` could add to it.
    pub(crate) fn close_unlinked(&self, source: UnlinkedFile) {
        self.state.lock().unlinked.retain(|known| !known.is(&source));
    }

    /// The positions of the batches that are intact in `source`, and missing or damaged at the path (blocking).
    pub(crate) fn restorable_positions(
        &self,
        source: &UnlinkedFile,
        written: FilePosition,
        epochs: &LeaderEpochs,
    ) -> Result<Vec<Range<u32>>, SegmentError> {
        let end = FilePosition { position: source.size_bytes, ..written };
        let mut positions = Vec::new();
        for (damage, _) in self.find_damage(&self.open_uncached()?, end, epochs)? {
            unite(&mut positions, damage.positions);
        }
        if positions.is_empty() {
            return Ok(positions);
        }

        for (damage, _) in self.find_damage(&*source.file, end, epochs)? {
            subtract(&mut positions, &damage.positions);
        }
        Ok(positions)
    }

    /// Renames the file at the segment's path (blocking), which must not count as an unlinked one afterwards.
    pub(crate) fn move_foreign_file(&self, target: &Path) -> Result<(), SegmentError> {
        let _restoring = self.restoring.lock();
        let id = self.own_file()?.id();
        self.files.disk.rename(&self.path(FileKind::Log), target).map_err(|error| self.error_at(0, error))?;

        let state = &mut *self.state.lock();
        state.log.take_if(|file| file.id() == id);
        state.unlinked.retain(|known| known.file.id() != id);
        Ok(())
    }

    /// Copies these bytes to the same positions of the file at the path, without a sync (blocking). Returns false if the
    /// segment has been truncated or deleted since `source` was listed.
    pub(crate) fn restore(&self, source: &UnlinkedFile, positions: Range<u32>) -> Result<bool, SegmentError> {
        assert!(positions.end <= source.size_bytes, "only bytes of the segment are copied back");
        let at = u64::from(positions.start);
        let io = |error: std::io::Error| self.error_at(positions.start, error);
        let mut bytes = vec![0; positions.len()];
        if source.file.read_at(&mut bytes, at).map_err(io)? < bytes.len() {
            return Err(io(ErrorKind::UnexpectedEof.into()));
        }

        let _restoring = self.restoring.lock();
        if !self.unlinked_files().iter().any(|known| known.is(source)) {
            return Ok(false);
        }
        create_log_directory(&*self.files.disk, &self.directory).map_err(io)?;
        self.open_or_create()?;
        let file = self.own_file()?;
        self.change(&file, || file.write_all_at(&[IoSlice::new(&bytes)], at)).map_err(io)?;
        Ok(true)
    }
}
