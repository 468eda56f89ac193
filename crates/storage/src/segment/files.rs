//! Creates, writes, syncs, closes and removes the files of a segment. All of these calls block on the disk.

use std::io::{self, ErrorKind, IoSlice};
use std::mem::replace;
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use env::disk::FileSystem;
use env::{File, OpenOptions};

use super::index::{self, SparseIndex, StoredEntries};
use super::index_entry::IndexEntry;
use super::{FileKind, FilePosition, Segment, SegmentError, SegmentState, file_name};
use crate::set_aside_backups;

/// Index entries are written once this many are pending. At 4 KiB apart, they cover 256 KiB of the log.
const ENTRIES_DUE: usize = 64;

/// The files that are removed with a segment. Producer snapshots are managed separately.
const OWN_FILES: [FileKind; 4] =
    [FileKind::Log, FileKind::OffsetIndex, FileKind::TimeIndex, FileKind::TransactionIndex];

impl Segment {
    /// Creates the `.log` file, which must not exist. The caller must sync the directory to make it durable.
    pub fn create(&self) -> Result<(), SegmentError> {
        let file = self.open_file(FileKind::Log, OpenOptions::CREATE_NEW)?;
        let mut state = self.state.lock();
        state.log = Some(file);
        state.is_file_identified = true;
        drop(state);

        self.note_open();
        Ok(())
    }

    /// Opens or creates the `.log` file. Returns whether it was created.
    pub fn open_or_create(&self) -> Result<bool, SegmentError> {
        match self.file() {
            Ok(_) => Ok(false),
            Err(error) if error.io_kind() == Some(ErrorKind::NotFound) => match self.create() {
                // The flusher and a repair may both create a file that was removed.
                Err(error) if error.io_kind() == Some(ErrorKind::AlreadyExists) => self.file().map(|_| true),
                created => created.map(|()| true),
            },
            Err(error) => Err(error),
        }
    }

    /// Returns the `.log` file, opening it if necessary.
    pub fn file(&self) -> Result<Arc<dyn File>, SegmentError> {
        self.masked(self.own_file()?)
    }

    /// The handle that the segment keeps open. Only this one may be passed to [`Self::change`].
    pub(super) fn own_file(&self) -> Result<Arc<dyn File>, SegmentError> {
        if let Some(file) = self.state.lock().log.clone() {
            return Ok(file);
        }
        let opened = self.open_file(FileKind::Log, OpenOptions::WRITE)?;
        // If another thread opened the file first, its handle is kept: syncs must use the handle that was written to.
        let mut state = self.state.lock();
        let file = state.log.get_or_insert(opened).clone();
        state.is_file_identified = false;
        drop(state);

        self.note_open();
        Ok(file)
    }

    /// Registers this segment with `OpenFiles`, which limits the number of open file descriptors.
    pub(super) fn note_open(&self) {
        let (is_log_new, are_indexes_new) = {
            let state = &mut *self.state.lock();
            let has_index = state.offsets.is_open() || state.times.is_open();
            (!replace(&mut state.is_open, true), has_index && !replace(&mut state.has_open_indexes, true))
        };
        if is_log_new {
            self.files.note_log(&self.me);
        }
        if are_indexes_new {
            self.files.note_indexes(&self.me);
        }
    }

    /// Writes batches that were already added to the summary and indexes by `note`. The file stays open until it is
    /// synced, because the kernel forgets a writeback error of a file that nobody has open.
    pub fn write_at(&self, parts: &[IoSlice<'_>], position: u32) -> Result<(), SegmentError> {
        let file = self.own_file()?;
        let size_bytes = parts.iter().map(|part| part.len()).sum::<usize>() as u32;
        let is_noted = position.checked_add(size_bytes).is_some_and(|end| end <= self.summary().size_bytes);
        assert!(is_noted, "only batches that have been noted are written");
        self.change(&file, || file.write_all_at(parts, position.into()))
            .map_err(|error| self.error_at(position, error))?;
        self.verified.add(position..position + size_bytes);

        let mut state = self.state.lock();
        state.file_bytes_min = state.file_bytes_min.max(position + size_bytes);
        Ok(())
    }

    /// Runs a modification of the file and marks it dirty: once before, so that the file stays open, and again after,
    /// since a concurrent sync may have missed the modification.
    pub(super) fn change(&self, file: &Arc<dyn File>, change: impl FnOnce() -> io::Result<()>) -> io::Result<()> {
        {
            let mut state = self.state.lock();
            state.writes += 1;
            state.log = Some(file.clone());
        }
        change()?;
        self.state.lock().writes += 1;
        Ok(())
    }

    /// Asks the kernel to start writeback. This guarantees no durability.
    pub fn start_writeback(&self, range: Range<u32>) -> Result<(), SegmentError> {
        let position = range.start;
        self.file()?
            .start_writeback(range.start.into()..range.end.into())
            .map_err(|error| self.error_at(position, error))
    }

    /// Makes all earlier writes to the `.log` file durable.
    pub fn sync(&self) -> Result<(), SegmentError> {
        let file = self.own_file()?;
        let writes = self.state.lock().writes;
        let synced = {
            let mut has_failed = self.has_sync_failed.lock();
            let synced =
                if *has_failed { Err(io::Error::other("an earlier sync has failed")) } else { file.sync_data() };
            *has_failed = synced.is_err();
            synced
        };
        synced.map_err(|error| self.error(FileKind::Log, error))?;
        self.note_synced(writes);
        Ok(())
    }

    /// Like [`Self::sync`], but a missing file is no failure of the disk. `Log::check_file` marks its records.
    pub(crate) fn sync_unless_missing(&self) -> Result<(), SegmentError> {
        self.sync().or_else(|error| if error.is_missing() { Ok(()) } else { Err(error) })
    }

    /// Like [`Self::sync`] for each of the segments, but with one sync of their file system.
    pub fn sync_together(segments: &[Arc<Segment>], file_system: &dyn FileSystem) -> io::Result<()> {
        let writes: Vec<u64> = segments.iter().map(|segment| segment.state.lock().writes).collect();
        file_system.sync()?;
        for (segment, writes) in segments.iter().zip(writes) {
            if file_system.holds(&segment.path(FileKind::Log)) {
                segment.note_synced(writes);
            } else {
                segment.sync_unless_missing().map_err(|error| io::Error::other(error.to_string()))?;
            }
        }
        Ok(())
    }

    fn note_synced(&self, writes: u64) {
        let mut state = self.state.lock();
        assert!(writes <= state.writes, "a sync covers writes that were begun");
        state.synced = state.synced.max(writes);
    }

    /// Whether the file has unsynced writes.
    pub fn is_dirty(&self) -> bool {
        self.state.lock().is_dirty()
    }

    /// Whether enough index entries are pending to be worth calling `write_indexes`.
    pub fn indexes_due(&self, written: FilePosition) -> bool {
        let state = self.state.lock();
        state.offsets.due(self.base_offset, &written) >= ENTRIES_DUE
    }

    /// Whether `write_indexes` has anything to write.
    pub fn has_unwritten_index_entries(&self, written: FilePosition) -> bool {
        let state = self.state.lock();
        state.offsets.due(self.base_offset, &written) + state.times.due(self.base_offset, &written) > 0
    }

    /// Writes the pending index entries below `written`. They are not synced, since they can be rebuilt from the log.
    pub fn write_indexes(&self, written: FilePosition) -> Result<(), SegmentError> {
        self.load(written)?;
        self.write_index(FileKind::OffsetIndex, written, |state| &mut state.offsets)?;
        self.write_index(FileKind::TimeIndex, written, |state| &mut state.times)
    }

    /// Finishes an inactive, completely written segment: adds the last time index entry
    /// (`LogSegment.onBecomeInactiveSegment`) and writes the pending entries.
    pub fn seal(&self) -> Result<(), SegmentError> {
        let written = {
            let state = &mut *self.state.lock();
            let entry = state.indexer.time_entry();
            let known = state.times.pending.last().copied();
            state.times.pending.extend(entry.filter(|entry| known.is_none_or(|known| entry.follows(&known))));
            state.summary.end()
        };
        self.write_indexes(written)
    }

    /// Closes the files unless they have unsynced writes or a reader. Returns true if they are closed.
    pub fn close_if_idle(&self) -> bool {
        let state = &mut *self.state.lock();
        if state.is_dirty() || state.is_in_use() {
            return false;
        }
        state.log = None;
        state.offsets.close();
        state.times.close();
        state.is_open = false;
        true
    }

    /// Closes the index files unless the segment has a reader. Returns true if they are closed.
    pub(super) fn close_indexes(&self) -> bool {
        let state = &mut *self.state.lock();
        if state.is_in_use() {
            return false;
        }
        state.offsets.close();
        state.times.close();
        state.has_open_indexes = false;
        true
    }

    pub fn open_files(&self) -> usize {
        let state = self.state.lock();
        [state.log.is_some(), state.offsets.is_open(), state.times.is_open()].into_iter().map(usize::from).sum()
    }

    /// Closes and deletes this segment's files. Does not sync the directory.
    pub fn remove_files(&self) -> Result<(), SegmentError> {
        self.close_for_good();
        OWN_FILES.into_iter().try_for_each(|kind| self.remove_file(kind))
    }

    /// Closes the files permanently. Readers that already have them open can continue.
    pub fn close_for_good(&self) {
        let _restoring = self.restoring.lock();
        let state = &mut *self.state.lock();
        state.unlinked.clear();
        state.log = None;
        (state.offsets, state.times) = (SparseIndex::without_file(), SparseIndex::without_file());
        state.synced = state.writes;
    }

    /// Moves the `.log` file to a backup directory and deletes the indexes. Syncs neither directory.
    pub fn set_aside(&self, directory: &Path) -> Result<(), SegmentError> {
        let name = file_name(self.base_offset, self.generation, FileKind::Log);
        match set_aside_backups::move_file(&*self.files.disk, &self.path(FileKind::Log), &directory.join(name)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(self.error(FileKind::Log, error)),
            _ => self.remove_files(),
        }
    }

    pub(super) fn remove_file(&self, kind: FileKind) -> Result<(), SegmentError> {
        match self.files.disk.remove_file(&self.path(kind)) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(self.error(kind, error)),
            _ => Ok(()),
        }
    }

    pub(super) fn open_file(&self, kind: FileKind, options: OpenOptions) -> Result<Arc<dyn File>, SegmentError> {
        self.files.open(&self.path(kind), options).map_err(|error| self.error(kind, error))
    }

    /// Writes the pending entries of one index. If a truncation or another writer interfered, the file has extra
    /// entries, which the next write truncates.
    pub(super) fn write_index<E: IndexEntry>(
        &self,
        kind: FileKind,
        written: FilePosition,
        index: impl Fn(&mut SegmentState) -> &mut SparseIndex<E>,
    ) -> Result<(), SegmentError> {
        let (entries, count, file, truncations) = {
            let state = &mut *self.state.lock();
            let truncations = state.truncations;
            let index = index(state);
            let Some(stored) = &index.stored else { return Ok(()) };
            let due = index.due(self.base_offset, &written);
            if due == 0 {
                return Ok(());
            }
            (index.pending[..due].to_vec(), stored.count, stored.file.clone(), truncations)
        };
        let file = match file {
            Some(file) => file,
            None => self.open_or_create_file(kind)?,
        };
        index::write(&*file, self.base_offset, count, &entries).map_err(|error| self.error(kind, error))?;
        {
            let state = &mut *self.state.lock();
            let same = |stored: &StoredEntries<E>| stored.count == count;
            if state.truncations == truncations && index(state).stored.as_ref().is_some_and(same) {
                index(state).moved_to_file(entries.len(), file);
            }
        }
        self.note_open();
        Ok(())
    }

    fn open_or_create_file(&self, kind: FileKind) -> Result<Arc<dyn File>, SegmentError> {
        match self.open_file(kind, OpenOptions::WRITE) {
            Err(error) if error.io_kind() == Some(ErrorKind::NotFound) => self.open_file(kind, OpenOptions::CREATE_NEW),
            other => other,
        }
    }
}

impl SegmentState {
    fn is_dirty(&self) -> bool {
        self.synced < self.writes
    }

    pub(super) fn is_in_use(&self) -> bool {
        self.log.as_ref().is_some_and(|file| Arc::strong_count(file) > 1)
    }
}
