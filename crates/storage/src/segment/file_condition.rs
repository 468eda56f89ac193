//! Compares the file at a segment's path with what was written to it. An open descriptor hides that another program has
//! removed or replaced the file, and a write beyond its end would hide that it was truncated.
use std::io::{self, ErrorKind, IoSlice};

use env::OpenOptions;
use env::disk::WRITEBACK_WINDOW_BYTES;

use super::{FileKind, Segment, SegmentError};
use crate::dangling_links::create_log_directory;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct FileCondition {
    /// The size of the file at the segment's path, or 0 if there is none.
    pub size_bytes: u64,
    pub is_short: bool,
    /// Whether the segment has an open file to which its path no longer leads.
    pub is_unlinked: bool,
}

impl FileCondition {
    pub fn is_as_written(self) -> bool {
        !self.is_short && !self.is_unlinked
    }
}

impl Segment {
    /// Looks at the file, which must have at least `written_bytes`, without opening it (blocking).
    pub(crate) fn file_condition(&self, written_bytes: u32) -> Result<FileCondition, SegmentError> {
        // The state is read first, so that a concurrent write or creation cannot make the file look wrong.
        let (open_id, bytes_min) = {
            let state = self.state.lock();
            (state.log.as_ref().map(|file| file.id()), state.file_bytes_min.max(written_bytes))
        };
        let found = match self.files.disk.status(&self.path(FileKind::Log)) {
            Ok(status) => Some(status),
            Err(error) if error.kind() == ErrorKind::NotFound => None,
            Err(error) => return Err(self.error(FileKind::Log, error)),
        };

        let size_bytes = found.map_or(0, |status| status.size_bytes);
        let is_unlinked = open_id.is_some() && open_id != found.map(|status| status.id);
        Ok(FileCondition { size_bytes, is_short: size_bytes < bytes_min.into(), is_unlinked })
    }

    /// Has reads verify the file again if it was modified since the last call, and not by this process (blocking).
    /// Returns whether it was.
    pub(crate) fn check_modification_time(&self) -> bool {
        let file = self.state.lock().log.clone();
        let Some(modified_ms) = file.and_then(|file| file.modified_ms().ok()) else { return false };

        let mut state = self.state.lock();
        let writes = state.writes;
        let before = state.modified.replace((writes, modified_ms));
        drop(state);

        let is_modified =
            before.is_some_and(|(writes_before, before_ms)| writes_before == writes && before_ms != modified_ms);
        if is_modified {
            self.verified.forget_all();
        }
        is_modified
    }

    /// Whether the file was ever found missing, short or replaced. Such a segment gets no direct writes.
    pub(crate) fn is_disturbed(&self) -> bool {
        self.state.lock().is_disturbed
    }

    /// Forgets what this process has assumed about the file.
    pub(crate) fn note_disturbed(&self, condition: FileCondition, written_bytes: u32) {
        self.verified.forget_all();

        let state = &mut *self.state.lock();
        if condition.is_unlinked {
            state.keep_unlinked(written_bytes);
            state.synced = state.writes;
        }
        state.is_disturbed = true;
        state.file_bytes_min = 0;
    }

    /// Copies the open file back to the segment's path, whose directory the caller must sync. Nobody may write to the
    /// segment meanwhile.
    pub(crate) fn restore_from_open_file(&self, written_bytes: u32) -> io::Result<()> {
        let disk = &*self.files.disk;
        let source = self.state.lock().log.clone().ok_or(ErrorKind::NotFound)?;
        let path = self.path(FileKind::Log);
        let beside = path.with_extension("log.tmp");

        create_log_directory(disk, &self.directory)?;
        let copy = disk.open(&beside, OpenOptions::CREATE_NEW).or_else(|_| disk.open(&beside, OpenOptions::WRITE))?;
        copy.set_len(0)?;

        let size_bytes = u64::from(written_bytes);
        for at in (0..size_bytes).step_by(WRITEBACK_WINDOW_BYTES as usize) {
            let mut bytes = vec![0; WRITEBACK_WINDOW_BYTES.min(size_bytes - at) as usize];
            if source.read_at(&mut bytes, at)? < bytes.len() {
                return Err(ErrorKind::UnexpectedEof.into());
            }
            copy.write_all_at(&[IoSlice::new(&bytes)], at)?;
            copy.sync_data()?;
        }
        disk.rename(&beside, &path)
    }
}
