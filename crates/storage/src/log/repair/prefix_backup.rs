//! Copies a log's oldest records to `set-aside/`, before its log start offset passes them.
use std::io::{ErrorKind, IoSlice};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

use env::disk::create_dir_all;
use env::{File, OpenOptions};
use record::Offset;

use super::RepairError;
use crate::log::{Log, ReadError};
use crate::log_dir_layout::{SET_ASIDE, log_dir_name};
use crate::segment::{FileKind, file_name};
use crate::set_aside_backups::REMEDY;

const FILE_BYTES_MAX: u64 = 1 << 30;
/// The copy leaves this share of the volume to producers.
const FREE_SHARE_MIN: u64 = 16;

pub struct PrefixBackup {
    log: Arc<Log>,
    directory: PathBuf,
    remaining: Range<Offset>,
    /// The newest file of the backup, and how far it is written.
    file: Option<(Arc<dyn File>, u64)>,
}

impl PrefixBackup {
    pub fn below(log: Arc<Log>, end: Offset) -> Self {
        // A copy that begins again after a restart overwrites the unfinished one.
        let start = log.ends().log_start;
        let name = format!("{}.cut-0{start}", log_dir_name(log.name(), log.log_id()));
        Self { directory: log.shared.path.join(SET_ASIDE).join(name), log, remaining: start..end, file: None }
    }

    pub fn is_of(&self, log: &Arc<Log>) -> bool {
        Arc::ptr_eq(&self.log, log)
    }

    pub fn end(&self) -> Offset {
        self.remaining.end
    }

    /// Durably copies the next MiB (blocking). Returns whether the backup is complete. It may be retried after an error.
    pub fn advance(&mut self) -> Result<bool, RepairError> {
        let ends = self.log.ends();
        let from = self.remaining.start.max(ends.log_start);
        if from >= self.remaining.end.min(ends.log_end) {
            self.report();
            return Ok(true);
        }

        self.remaining.start = match self.log.read_chunk_blocking(&(from..ends.log_end)) {
            Ok(chunk) => {
                let wanted = chunk.views().take_while(|batch| batch.base_offset() < self.remaining.end);
                let size_bytes: usize = wanted.map(|batch| batch.size_bytes()).sum();
                self.append(from, &chunk.batches[..size_bytes])?;
                chunk.offsets.end
            }
            Err(ReadError::Faulty { range, .. }) => {
                self.log.set_damage_aside(std::slice::from_ref(&range))?;
                range.end
            }
            Err(error) => return Err(error.into()),
        };
        Ok(false)
    }

    fn append(&mut self, offset: Offset, batches: &[u8]) -> Result<(), RepairError> {
        let space = self.log.shared.env.disk.space(&self.log.shared.path)?;
        if space.free_bytes < space.total_bytes / FREE_SHARE_MIN {
            return Err(RepairError::Postponed("the disk has too little space"));
        }

        let (file, position) = match self.file.clone().filter(|(_, position)| *position < FILE_BYTES_MAX) {
            Some(open) => open,
            None => (self.create_file(offset)?, 0),
        };
        file.write_all_at(&[IoSlice::new(batches)], position)?;
        file.sync_data()?;
        self.file = Some((file, position + batches.len() as u64));
        Ok(())
    }

    fn create_file(&self, offset: Offset) -> std::io::Result<Arc<dyn File>> {
        let shared = &self.log.shared;
        let disk = &*shared.env.disk;
        create_dir_all(disk, &self.directory)?;

        let path = self.directory.join(file_name(offset, 0, FileKind::Log));
        let file = match disk.open(&path, OpenOptions::CREATE_NEW) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => disk.open(&path, OpenOptions::WRITE)?,
            created => created?,
        };
        self.directory.ancestors().take(3).try_for_each(|directory| disk.sync_dir(directory))?;
        Ok(file)
    }

    fn report(&self) {
        if self.file.is_none() {
            return;
        }
        let shared = &self.log.shared;
        shared.set_aside.refresh(&*shared.env.disk, &shared.path);
        tracing::error!(
            log = %self.log.name(), to = %self.remaining.end, kept_in = %self.directory.display(),
            "records were set aside, since the leader may have deleted them by a retention that has gone back: {REMEDY}"
        );
    }
}
