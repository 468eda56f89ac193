//! Threads that sync files side by side, so that whoever needs many syncs waits for the disk once and not once for
//! each. The committer and the flusher each have one set of files at a time, and help with it while they wait. What a
//! sync makes durable is not known here.
use std::path::Path;
use std::sync::Arc;

use env::{Next, Worker};
use parking_lot::Mutex;

use crate::context::LogDirContext;
use crate::segment::Segment;

/// Whose set it is. Acknowledgements wait for the committer's: it goes first.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum SyncOwner {
    Committer,
    Flusher,
}

pub(crate) enum SyncTarget {
    Segment(Arc<Segment>),
    Directory(Arc<Path>),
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

/// What a thread finds when it looks for work in a set.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum SyncProgress {
    Synced,
    /// Other threads still sync files of the set. The last of them wakes the owner.
    Running,
    /// Everything that was given has been synced.
    Nothing,
    /// A file could not be synced, and the directory is offline.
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
    /// Gives a file to whoever has time first: a syncer, or the owner.
    pub fn sync_soon(&self, owner: SyncOwner, sync: SyncTarget) {
        let waiting = self.sync_later(owner, sync);
        self.wake_syncer(waiting);
    }

    /// Leaves a file to the owner and wakes nobody, for a set of one file. Returns how many files wait.
    pub fn sync_later(&self, owner: SyncOwner, sync: SyncTarget) -> usize {
        let mut set = self.syncs.of(owner).lock();
        set.waiting.push(sync);
        set.waiting.len()
    }

    /// Everything that was given has been synced.
    pub fn has_synced_all(&self, owner: SyncOwner) -> bool {
        let set = self.syncs.of(owner).lock();
        set.running == 0 && set.waiting.is_empty() && !set.has_failed
    }

    /// Syncs one file that waits.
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
            SyncTarget::Segment(segment) => {
                self.counters.segment_syncs.add(1);
                segment.sync().err().map(|error| ("a sync of a segment failed", error.to_string()))
            }
            SyncTarget::Directory(path) => {
                let synced = self.env.disk.sync_dir(&path);
                synced.err().map(|error| ("a sync of a directory failed", error.to_string()))
            }
        };
        let is_last = {
            let mut set = self.syncs.of(owner).lock();
            assert!(set.running > 0, "a sync ends once");
            set.running -= 1;
            // The failure is noted before the owner can see that nothing is left.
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
        if self.shared.has_stopped() { Next::Stop } else { Next::Idle }
    }
}
