//! Removes the directories of logs whose deletion is durable. Idle sync threads do that, since an unlink can take
//! milliseconds, and the flusher must go on while a topic with thousands of partitions is deleted. The next
//! checkpoint makes a removal durable, and recovery removes a directory that a power loss brings back before that.
use std::collections::VecDeque;
use std::io::{self, ErrorKind};
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use env::sync::Mutex;

use crate::log_dir_layout::DELETED_PREFIX;
use crate::log_dir_shared_state::LogDirContext;
use crate::page_cache_release::PageCacheRelease;
use crate::searched_files;

#[derive(Default)]
pub(crate) struct Removals {
    queue: Mutex<RemovalQueue>,
    /// Whether the warning about files that could not be removed has been logged.
    has_left_behind: AtomicBool,
}

#[derive(Default)]
struct RemovalQueue {
    waiting: VecDeque<(Arc<Path>, RemovalStage)>,
    running: usize,
    /// Whether a directory was removed since the flusher last asked.
    is_unsynced: bool,
}

pub(crate) enum RemovalStage {
    /// Keeps the files that were put back after the log's search, and goes on with the given stage.
    SetLaterFilesAside(Box<RemovalStage>),
    ReleasePageCache(Vec<PageCacheRelease>),
    List,
    Files(Vec<String>),
    /// Removes the directory with any foreign files that are left in it, as in Kafka.
    Directory,
}

/// The most threads that remove files at once. The others stay free for syncs.
const REMOVERS_MAX: usize = 4;

impl RemovalStage {
    pub fn first(releases: Vec<PageCacheRelease>) -> Self {
        if releases.is_empty() { Self::List } else { Self::ReleasePageCache(releases) }
    }
}

impl Removals {
    pub fn is_idle(&self) -> bool {
        let queue = self.queue.lock();
        queue.waiting.is_empty() && queue.running == 0
    }

    /// Whether the log directory needs a sync to make removals durable. Clears the flag: the caller must sync.
    pub fn take_unsynced(&self) -> bool {
        std::mem::take(&mut self.queue.lock().is_unsynced)
    }

    /// Leaves the waiting directories to the next start.
    pub fn abandon(&self) {
        self.queue.lock().waiting.clear();
    }
}

impl LogDirContext {
    /// Renames the directory of a deleted log, and queues its removal. The new name is all that a start knows of the
    /// deletion once a checkpoint omits the log, so the caller must sync the log directory before that.
    pub fn remove_later(&self, mut directory: Arc<Path>, stage: RemovalStage) {
        let name = directory.file_name().expect("a log's directory has a name").to_string_lossy().into_owned();
        let renamed = self.path.join(format!("{DELETED_PREFIX}{name}"));
        // If the rename fails, a start sets aside what the removal has left.
        if !name.starts_with(DELETED_PREFIX) && self.env.disk.rename(&directory, &renamed).is_ok() {
            directory = renamed.into();
        }

        let waiting = {
            let mut queue = self.removals.queue.lock();
            queue.waiting.push_back((directory, stage));
            queue.waiting.len()
        };
        if waiting <= REMOVERS_MAX {
            self.wake_syncer(waiting);
        }
    }

    /// Makes the next disk call of a removal. Returns false if there is none for this thread.
    pub fn remove_next(&self) -> bool {
        let (directory, stage) = {
            let mut queue = self.removals.queue.lock();
            let has_room = queue.running < REMOVERS_MAX;
            let Some(removal) = queue.waiting.pop_front_if(|_| has_room) else { return false };
            queue.running += 1;
            removal
        };
        let next = self.advance_removal(&directory, stage).unwrap_or_else(|error| {
            self.go_offline("the files of a deleted log cannot be removed", &error);
            None
        });
        let mut queue = self.removals.queue.lock();
        queue.running -= 1;
        match next {
            Some(stage) => queue.waiting.push_front((directory, stage)),
            None => queue.is_unsynced = true,
        }
        true
    }

    fn advance_removal(&self, directory: &Path, stage: RemovalStage) -> io::Result<Option<RemovalStage>> {
        let disk = &*self.env.disk;
        let (removed, next) = match stage {
            RemovalStage::SetLaterFilesAside(next) => match searched_files::set_later_files_aside(disk, directory) {
                Ok(()) => (Ok(()), Some(*next)),
                Err(error) => {
                    let directory = directory.display();
                    tracing::warn!(%directory, %error, "a deleted log may have restored files, and stays until the next start");
                    (Ok(()), None)
                }
            },
            RemovalStage::ReleasePageCache(mut releases) => {
                let rest = releases.pop().and_then(|release| release.step(disk, directory));
                releases.extend(rest);
                (Ok(()), Some(RemovalStage::first(releases)))
            }
            RemovalStage::List => match disk.read_dir(directory) {
                Ok(entries) => {
                    let files = entries.into_iter().rev().filter(|entry| !entry.is_dir).map(|entry| entry.name);
                    (Ok(()), Some(RemovalStage::Files(files.collect())))
                }
                Err(error) => (Err(error), Some(RemovalStage::Directory)),
            },
            RemovalStage::Files(mut names) => match names.pop() {
                Some(name) => (disk.remove_file(&directory.join(name)), Some(RemovalStage::Files(names))),
                None => (Ok(()), Some(RemovalStage::Directory)),
            },
            RemovalStage::Directory => (env::disk::remove_dir_all(disk, directory), None),
        };
        match removed {
            Err(error) if is_in_use(&error) || env::disk::is_exhausted(&error) => self.leave_behind(&error),
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(error),
            _ => {}
        }
        Ok(next)
    }

    /// Warns once that a file could not be removed. The file only wastes space.
    pub fn leave_behind(&self, error: &dyn std::fmt::Display) {
        if !self.removals.has_left_behind.swap(true, Ordering::Relaxed) {
            let directory = self.path.display();
            tracing::warn!(%directory, %error, "deleted files are still in use; a later restart removes them");
        }
    }
}

/// Whether a removal failed because the file is still open. NFS and FUSE keep a removed file under a hidden name until
/// it is closed, and refuse to remove that name.
pub(crate) fn is_in_use(error: &io::Error) -> bool {
    matches!(error.kind(), ErrorKind::DirectoryNotEmpty | ErrorKind::PermissionDenied | ErrorKind::ResourceBusy)
}
