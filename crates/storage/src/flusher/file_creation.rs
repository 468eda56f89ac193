//! Creates the segment files of logs that want to bypass the journal, and makes their names durable. The logs of a new
//! topic ask at once, so they share their syncs: one after the other, these take seconds on a busy volume, while the
//! journal takes all appends.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use planted_bugs::planted;
use record::Offset;

use super::{FlushError, Flusher, FlusherJob, Work, fatal};
use crate::fsync_pool::{SyncOwner, SyncTarget};
use crate::log::Log;
use crate::log::state::AppendGate;

pub(super) struct FileCreation {
    /// The logs whose files are yet to be created, the next one last.
    waiting: Vec<Arc<Log>>,
    /// The logs whose files exist, with the base offsets of those segments.
    made: Vec<(Arc<Log>, Offset)>,
    has_synced_log_directories: bool,
    /// Whether a directory was not synced, for lack of a file descriptor.
    is_sync_left_out: Arc<AtomicBool>,
}

impl FileCreation {
    /// Leaves the logs in the journal. They ask again with their next large append.
    fn abandon(self) {
        let made = self.made.iter().map(|(log, _)| log);
        self.waiting.iter().chain(made).for_each(|log| log.state().end_file_creation(None));
    }
}

impl Flusher {
    /// Takes the requests that directly follow that of `first` from the queue too. No other job is overtaken.
    pub(super) fn begin_file_creation(&self, first: Arc<Log>) -> FileCreation {
        let mut waiting = vec![first];
        let is_creation = |job: &mut FlusherJob| matches!(job, FlusherJob::CreateFile { .. });
        let mut work = self.shared.work.lock();
        while let Some(FlusherJob::CreateFile { log }) = work.jobs.pop_front_if(is_creation) {
            waiting.push(log);
        }

        waiting.reverse();
        FileCreation { waiting, made: Vec::new(), has_synced_log_directories: false, is_sync_left_out: Arc::default() }
    }

    /// Takes one step, and returns what is left to do.
    pub(super) fn advance_file_creation(
        &mut self,
        mut creation: FileCreation,
    ) -> Result<Option<FileCreation>, FlushError> {
        if creation.is_sync_left_out.load(Ordering::Acquire) {
            creation.abandon();
            return Ok(None);
        }

        if let Some(log) = creation.waiting.pop() {
            self.make_next_file(log, &mut creation)?;
            return Ok(Some(creation));
        }

        if !creation.has_synced_log_directories {
            planted!(NoDirectorySyncOnDirectPath in self.shared.settings => {
                creation.made.iter().for_each(|(log, segment)| log.state().end_file_creation(Some(*segment)));
                return Ok(None);
            });
            for (log, _) in &creation.made {
                let directory = SyncTarget::OptionalDirectory(log.directory(), creation.is_sync_left_out.clone());
                self.shared.sync_soon(SyncOwner::Flusher, directory);
            }
            return Ok(Some(FileCreation { has_synced_log_directories: true, ..creation }));
        }

        assert!(self.shared.has_synced_all(SyncOwner::Flusher), "the flusher takes no step during its syncs");
        if creation.made.iter().any(|(log, _)| !log.state().files().directory.is_synced) {
            match self.shared.env.disk.sync_dir(&self.shared.path) {
                Err(error) if env::disk::is_out_of_descriptors(&error) => {
                    creation.abandon();
                    return Ok(None);
                }
                synced => synced.map_err(|error| fatal("a sync of a directory failed", &error))?,
            }
        }
        for (log, segment) in creation.made {
            let mut state = log.state();
            state.directory_is_synced();
            state.end_file_creation(Some(segment));
        }
        Ok(None)
    }

    fn make_next_file(&mut self, log: Arc<Log>, creation: &mut FileCreation) -> Result<(), FlushError> {
        let (segment, is_deleted) = {
            let state = log.state();
            (state.files().active().clone(), state.gate() == AppendGate::Deleted)
        };
        if is_deleted {
            return Ok(());
        }

        match self.make_file(&log, &segment) {
            Ok(Work::Idle) => creation.made.push((log, segment.base_offset())),
            Ok(Work::Done | Work::Later(_)) => creation.waiting.push(log),
            Err(FlushError::Full(_)) => log.state().end_file_creation(None),
            Err(fatal) => return Err(fatal),
        }
        Ok(())
    }
}
