//! Preallocates journal files. Each is filled with zeros and synced, with its directory, before it is used. One spare
//! file is kept ready, so that the committer rarely waits.
use std::io::{ErrorKind, IoSlice};
use std::sync::Arc;
use std::time::Duration;

use env::{AlignedBuffer, File, Instant, OpenOptions};

use super::{FlushError, Flusher, StepResult, Work, fatal, io_error};
use crate::journal::BLOCK;
use crate::journal::writer::{JournalFile, journal_file_path, new_journal_file_path};
use crate::log_dir_layout;
use crate::shortage::Shortage;

const CHUNK_BYTES: usize = 1 << 20;
/// The pause after each chunk of a file that is not needed soon. A whole file at once would stall a throttled volume.
const CHUNK_PAUSE: Duration = Duration::from_millis(20);

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum NewFileStage {
    Write,
    Rename,
    SyncDirectory,
}

pub(super) struct NewJournalFile {
    slot: JournalFile,
    written_bytes: u64,
    next_chunk_at: Instant,
    stage: NewFileStage,
    zeroes: AlignedBuffer,
}

impl Flusher {
    pub(super) fn step_journal_file(&mut self) -> StepResult {
        if self.is_waiting_for_descriptors() {
            return Ok(Work::Idle);
        }
        self.journal_file_retry_at = self.journal_file_retry_at.filter(|at| self.now() < *at);
        if let Some(at) = self.journal_file_retry_at {
            return Ok(Work::Later(at));
        }

        match self.advance_journal_file() {
            Err(FlushError::Full(shortage)) if shortage != Shortage::Descriptors => {
                self.journal_file_retry_at = Some(self.note_shortage(shortage));
                Ok(Work::Done)
            }
            other => other,
        }
    }

    fn advance_journal_file(&mut self) -> StepResult {
        let Some(mut new) = self.journal_file.take() else { return self.begin_journal_file() };
        let what = "a journal file cannot be made";
        if new.written_bytes < new.slot.size_bytes {
            if self.now() < new.next_chunk_at && !self.needs_journal_file_soon(&new) {
                return Ok(Work::Later(self.journal_file.insert(new).next_chunk_at));
            }
            new.next_chunk_at = self.now() + CHUNK_PAUSE;
            let len = (new.slot.size_bytes - new.written_bytes).min(CHUNK_BYTES as u64) as usize;
            let written = new.slot.file.write_all_at(&[IoSlice::new(&new.zeroes[..len])], new.written_bytes);
            if written.is_ok() {
                new.written_bytes += len as u64;
            }
            self.journal_file = Some(new);
            written.map_err(|error| io_error(what, &error))?;
            return Ok(Work::Done);
        }
        let directory = self.shared.path.join(log_dir_layout::JOURNAL);
        if new.stage == NewFileStage::Write {
            new.slot.file.sync_data().map_err(|error| fatal(what, &error))?;
            new.stage = NewFileStage::Rename;
            self.journal_file = Some(new);
        } else if new.stage == NewFileStage::Rename {
            let (from, to) =
                (new_journal_file_path(&directory, new.slot.number), journal_file_path(&directory, new.slot.number));
            let new = self.journal_file.insert(new);
            self.shared.env.disk.rename(&from, &to).map_err(|error| io_error(what, &error))?;
            new.stage = NewFileStage::SyncDirectory;
        } else {
            self.shared.env.disk.sync_dir(&directory).map_err(|error| fatal(what, &error))?;
            let mut journal = self.shared.journal.lock();
            journal.free.push_back(new.slot);
            self.shared.note_journal_space(&journal, 0);
            drop(journal);
            self.shared.wake_committer();
        }
        Ok(Work::Done)
    }

    /// The new file is to be ready when three quarters of the current one are full.
    fn needs_journal_file_soon(&self, new: &NewJournalFile) -> bool {
        let journal = self.shared.journal.lock();
        let is_behind =
            journal.published.place.at > self.shared.settings.journal_file_bytes / 4 + new.written_bytes / 2;
        is_behind || journal.wanted_bytes.is_some() || self.shared.reserve.wants_file() || self.closing.is_some()
    }

    fn begin_journal_file(&mut self) -> StepResult {
        if self.prefers_recycling() {
            self.early_recycling.is_awaited = true;
            return Ok(Work::Idle);
        }

        let settings = &self.shared.settings;
        let may_exceed = self.checkpoint_waits_for_commits();
        let (number, size_bytes) = {
            let mut journal = self.shared.journal.lock();
            let wanted = journal.wanted_bytes.unwrap_or(0).next_multiple_of(BLOCK as u64);
            let size_bytes = settings.journal_file_bytes.max(wanted);
            let is_bounded = journal.total_bytes + size_bytes <= settings.journal_bytes_max;
            // The journal may also exceed its size limit for a group commit that is larger than any journal file.
            let is_needed = journal.wanted_bytes.is_some() && (may_exceed || wanted > settings.journal_file_bytes);
            let fits = journal.free.iter().any(|slot| slot.size_bytes >= wanted);
            let is_enough = fits && journal.gaps.is_empty() && !self.shared.reserve.wants_file();
            self.early_recycling.is_awaited &= !is_enough;
            if is_enough || !(is_bounded || is_needed) || self.closing.is_some() && journal.wanted_bytes.is_none() {
                return Ok(Work::Idle);
            }
            self.early_recycling.note_new_file(journal.written_bytes, size_bytes);
            let number = journal.take_number();
            journal.total_bytes += size_bytes;
            (number, size_bytes)
        };
        let path = new_journal_file_path(&self.shared.path.join(log_dir_layout::JOURNAL), number);
        let made = match self.shared.env.disk.open(&path, OpenOptions::CREATE_NEW.direct()) {
            // An interrupted attempt may have left the file.
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {
                self.shared.env.disk.open(&path, OpenOptions::WRITE.direct())
            }
            other => other,
        };
        let file: Arc<dyn File> = match made {
            Ok(file) => file,
            Err(error) => {
                let mut journal = self.shared.journal.lock();
                journal.gaps.insert(number);
                journal.total_bytes -= size_bytes;
                return Err(io_error("a journal file cannot be made", &error));
            }
        };
        let slot = JournalFile { number, file, size_bytes };
        let zeroes = AlignedBuffer::new(CHUNK_BYTES.min(size_bytes as usize));
        self.journal_file = Some(NewJournalFile {
            slot,
            written_bytes: 0,
            next_chunk_at: self.now(),
            stage: NewFileStage::Write,
            zeroes,
        });
        Ok(Work::Done)
    }
}
