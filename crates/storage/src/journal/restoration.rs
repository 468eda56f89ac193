//! Writes journal files again that another program has removed, replaced or truncated, from their open files. The committer
//! does that between two commits, one file at a time, since nobody else may write to them.
use std::io::{self, ErrorKind, IoSlice};
use std::path::Path;
use std::sync::atomic::Ordering;

use env::disk::WRITEBACK_WINDOW_BYTES;
use env::{AlignedBuffer, Disk, File, OpenOptions};

use super::JournalWriter;
use super::writer::{JournalFile, journal_file_path, new_journal_file_path};
use crate::log_dir_layout::JOURNAL;
use crate::log_dir_shared_state::LogDirContext;

/// Whether the path is known not to lead to this open file with at least this size.
pub(crate) fn has_lost(disk: &dyn Disk, path: &Path, file: &dyn File, size_bytes_min: u64) -> bool {
    match disk.status(path) {
        Ok(status) => status.id != file.id() || status.size_bytes < size_bytes_min,
        Err(error) => error.kind() == ErrorKind::NotFound,
    }
}

impl LogDirContext {
    /// The first journal file that is not at its path as it was written (blocking).
    pub fn lost_journal_file(&self) -> Option<JournalFile> {
        let journal = self.journal.lock();
        let mut files: Vec<_> = journal.used.iter().map(|(file, _)| file).chain(&journal.free).cloned().collect();
        files.retain(|file| journal.short.iter().all(|short| short.number != file.number));
        drop(journal);

        let directory = self.path.join(JOURNAL);
        let disk = &*self.env.disk;
        files.into_iter().find(|it| has_lost(disk, &journal_file_path(&directory, it.number), &*it.file, it.size_bytes))
    }

    /// Restores one file, and asks for another call if that has succeeded. The flusher's next check repeats a failure.
    pub fn restore_journal_file(&self, writer: &mut JournalWriter) {
        self.restores_journal.store(false, Ordering::Release);
        let Some(lost) = self.lost_journal_file() else { return };
        let restored = self.copy_journal_file(&lost, writer);
        let had_failed = self.lacks_journal_file.swap(restored.is_err(), Ordering::Relaxed);

        let directory = self.path.display();
        match restored {
            Ok(()) => {
                tracing::warn!(%directory, file = lost.number, "a removed or truncated journal file has been written again");
                self.restores_journal.store(true, Ordering::Release);
                self.wake_committer();
            }
            Err(error) => {
                drop(self.env.disk.remove_file(&new_journal_file_path(&self.path.join(JOURNAL), lost.number)));
                if !had_failed {
                    tracing::warn!(%directory, "a removed journal file cannot be written again: {error}");
                }
            }
        }
        // What a truncated file held is only in memory until the next checkpoint. A shutdown takes its own.
        if self.takes_appends() {
            self.want_checkpoint();
        }
    }

    fn copy_journal_file(&self, lost: &JournalFile, writer: &mut JournalWriter) -> io::Result<()> {
        let disk = &*self.env.disk;
        let directory = self.path.join(JOURNAL);
        let beside = new_journal_file_path(&directory, lost.number);
        crate::dangling_links::create_log_directory(disk, &directory)?;
        let file = disk.open(&beside, OpenOptions::CREATE_NEW.direct())?;
        for at in (0..lost.size_bytes).step_by(WRITEBACK_WINDOW_BYTES as usize) {
            let mut bytes = AlignedBuffer::new(WRITEBACK_WINDOW_BYTES.min(lost.size_bytes - at) as usize);
            lost.file.read_at(&mut bytes, at)?;
            file.write_all_at(&[IoSlice::new(&bytes)], at)?;
        }
        file.sync_data()?;

        disk.rename(&beside, &journal_file_path(&directory, lost.number))?;
        disk.sync_dir(&directory)?;
        disk.sync_dir(&self.path)?;
        writer.replace_file(&mut self.journal.lock(), lost.number, &file);
        Ok(())
    }
}
