//! A pool of threads that fsync files in parallel, so that many syncs cost about one disk round trip. The committer and
//! the flusher each submit one set of files at a time, and help to sync it while they wait. The committer
//! also submits the writes that bypass the journal.
use std::io;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use env::sync::Mutex;
use env::{Next, Worker};

use crate::journal_bypass::SegmentWrite;
use crate::log_dir_shared_state::LogDirContext;
use crate::segment::Segment;

/// The thread that submitted a set of syncs. The committer's set has priority, since acknowledgements wait for it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum SyncOwner {
    Committer,
    Flusher,
}

pub(crate) enum SyncTarget {
    /// A write that precedes the sync of its segment. The committer finds its outcome in it.
    Write(Arc<SegmentWrite>),
    Segment(Arc<Segment>),
    Directory(Arc<Path>),
    /// A directory whose sync may be left out. The flag is set if there was no file descriptor to open it.
    OptionalDirectory(Arc<Path>, Arc<AtomicBool>),
    /// So many segments and directories that their whole file system is synced.
    FileSystem(Vec<Arc<Segment>>, Vec<Arc<Path>>),
}

#[derive(Default)]
pub(crate) struct Syncs {
    committer: Mutex<SyncSet>,
    flusher: Mutex<SyncSet>,
}

#[derive(Default)]
struct SyncSet {
    waiting: Vec<SyncTarget>,
    running: usize,
    has_failed: bool,
}

/// The result of trying to sync the next of the files that one thread has submitted.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum SyncProgress {
    Synced,
    /// Other threads are still syncing submitted files. The last to finish wakes the thread that submitted them.
    Running,
    /// All submitted files have been synced.
    Nothing,
    /// A sync failed, and the log directory is offline.
    Failed,
}

impl Syncs {
    fn of(&self, owner: SyncOwner) -> &Mutex<SyncSet> {
        match owner {
            SyncOwner::Committer => &self.committer,
            SyncOwner::Flusher => &self.flusher,
        }
    }
}

impl LogDirContext {
    /// Submits a file and wakes a sync thread. That thread or `owner` syncs the file, whichever is free first.
    pub fn sync_soon(&self, owner: SyncOwner, sync: SyncTarget) {
        let waiting = self.sync_later(owner, sync);
        self.wake_syncer(waiting);
    }

    /// Submits a file without waking a sync thread, so that `owner` syncs it. Returns the number of waiting files.
    pub fn sync_later(&self, owner: SyncOwner, sync: SyncTarget) -> usize {
        let mut set = self.syncs.of(owner).lock();
        set.waiting.push(sync);
        set.waiting.len()
    }

    /// Whether all files that `owner` submitted have been synced.
    pub fn has_synced_all(&self, owner: SyncOwner) -> bool {
        let set = self.syncs.of(owner).lock();
        set.running == 0 && set.waiting.is_empty() && !set.has_failed
    }

    /// Syncs one of the files that `owner` submitted.
    pub fn sync_next(&self, owner: SyncOwner) -> SyncProgress {
        let sync = {
            let mut set = self.syncs.of(owner).lock();
            match set.waiting.pop() {
                _ if set.has_failed => return SyncProgress::Failed,
                None if set.running > 0 => return SyncProgress::Running,
                None => return SyncProgress::Nothing,
                Some(sync) => {
                    set.running += 1;
                    sync
                }
            }
        };
        let failed = match sync {
            SyncTarget::Write(write) => {
                write.run(self);
                None
            }
            SyncTarget::Segment(segment) => {
                self.counters.segment_syncs.add(1);
                segment.sync_unless_missing().err().map(|error| ("a sync of a segment failed", error.to_string()))
            }
            SyncTarget::Directory(path) => {
                let synced = self.sync_log_directory(&path);
                synced.err().map(|error| ("a sync of a directory failed", error.to_string()))
            }
            SyncTarget::OptionalDirectory(path, is_left_out) => match self.sync_log_directory(&path) {
                Err(error) if env::disk::is_out_of_descriptors(&error) => {
                    is_left_out.store(true, Ordering::Release);
                    None
                }
                synced => synced.err().map(|error| ("a sync of a directory failed", error.to_string())),
            },
            SyncTarget::FileSystem(segments, directories) => {
                let synced = self.sync_together(&segments, &directories);
                synced.err().map(|error| ("a sync of the file system failed", error.to_string()))
            }
        };
        let is_last = {
            let mut set = self.syncs.of(owner).lock();
            assert!(set.running > 0, "a sync ends once");
            set.running -= 1;
            // The failure is recorded under the same lock, so that the submitter cannot mistake its files for synced.
            set.has_failed |= failed.is_some();
            set.running == 0 && set.waiting.is_empty()
        };
        if let Some((what, error)) = failed {
            self.go_offline(what, &error);
            return SyncProgress::Failed;
        }
        if is_last {
            match owner {
                SyncOwner::Committer => self.wake_committer(),
                SyncOwner::Flusher => self.wake_flusher(),
            }
        }
        SyncProgress::Synced
    }

    /// Syncs segments and directories on this thread, with one sync of their file system if that is possible.
    pub fn sync_together(&self, segments: &[Arc<Segment>], directories: &[Arc<Path>]) -> io::Result<()> {
        let file_system = self.file_system.as_deref();
        if let Some(file_system) = file_system {
            self.counters.file_system_syncs.add(1);
            Segment::sync_together(segments, file_system)?;
        } else {
            segments
                .iter()
                .try_for_each(|it| it.sync_unless_missing())
                .map_err(|error| io::Error::other(error.to_string()))?;
        }
        let mut others = directories.iter().filter(|path| !file_system.is_some_and(|it| it.holds(path)));
        others.try_for_each(|path| self.sync_log_directory(path))
    }
}

pub(crate) struct Syncer {
    pub shared: Arc<LogDirContext>,
}

impl Worker for Syncer {
    fn step(&mut self) -> Next {
        if [SyncOwner::Committer, SyncOwner::Flusher]
            .into_iter()
            .any(|owner| self.shared.sync_next(owner) == SyncProgress::Synced)
        {
            return Next::Again;
        }
        if self.shared.has_stopped() {
            return Next::Stop;
        }
        if self.shared.remove_next() { Next::Again } else { Next::Idle }
    }
}
