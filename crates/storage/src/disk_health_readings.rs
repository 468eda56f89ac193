//! Disk health readings that need no I/O: whether journal commits are waiting and completing, and how much free space
//! the flusher last found. The caller decides whether the disk has failed.
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use env::Instant;
use env::disk::Space;
use env::sync::Mutex;

use crate::log_dir::LogDir;
use crate::log_dir_shared_state::LogDirContext;

/// Adding up the sizes visits every log, so the sum is reused for this long.
const LOGS_BYTES_AGE_MAX: Duration = Duration::from_secs(5);

/// A sample of journal activity. The disk has stalled if two samples both have `has_work` and the same `commits`.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct DiskActivity {
    /// How many journal commits have become durable since startup.
    pub commits: u64,
    /// Whether a journal commit is in progress, or appends or a probe are waiting for one.
    pub has_work: bool,
}

/// What keeps the committer thread from its work, other than a disk call of its own.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum CommitterWait {
    /// The journal is full until the flusher has written a checkpoint or created a journal file.
    JournalSpace,
    /// Appends wait while the thread knows of no work. That should last for an instant.
    WakeUp,
}

#[derive(Default)]
pub(crate) struct DiskObservations {
    /// Whether the committer thread has unfinished work.
    pub is_committing: AtomicBool,
    pub awaits_journal_space: AtomicBool,
    /// Whether the committer is to write an empty commit if it has no other.
    pub is_probe_due: AtomicBool,
    is_stuck: AtomicBool,
    space: Mutex<Option<SpaceReading>>,
    /// The size of all logs, and when it was added up.
    logs_bytes: Mutex<Option<(u64, Instant)>>,
}

/// The flusher's last reading of the free space.
#[derive(Clone, Copy)]
struct SpaceReading {
    space: Space,
    /// How many of the bytes that were appended since startup had been written to their segments by then.
    written_bytes: u64,
    next_at: Instant,
}

impl LogDir {
    pub fn activity(&self) -> DiskActivity {
        let shared = self.shared();
        let has_work = !shared.queue.lock().touched.is_empty()
            || shared.observed.is_committing.load(Ordering::Relaxed)
            || shared.reserve.wants_file() && !shared.is_full()
            || shared.observed.is_probe_due.load(Ordering::Relaxed);
        DiskActivity { commits: shared.counters.commits.value(), has_work: has_work && shared.takes_appends() }
    }

    /// Asks for an empty commit, so that [`LogDir::activity`] shows whether the disk of an idle directory works.
    pub fn probe(&self) {
        let shared = self.shared();
        if shared.is_journal_reserve_low() {
            return;
        }
        shared.observed.is_probe_due.store(true, Ordering::Release);
        shared.wake_committer();
    }

    pub fn committer_wait(&self) -> Option<CommitterWait> {
        let shared = self.shared();
        if shared.observed.awaits_journal_space.load(Ordering::Relaxed) {
            return Some(CommitterWait::JournalSpace);
        }
        if shared.reserve.wants_file() && !shared.observed.is_committing.load(Ordering::Relaxed) {
            return Some(CommitterWait::JournalSpace);
        }
        let has_appends = !shared.queue.lock().touched.is_empty();
        (has_appends && !shared.observed.is_committing.load(Ordering::Relaxed)).then_some(CommitterWait::WakeUp)
    }

    /// When the disk reader thread began the read that it is busy with.
    pub fn reading_since(&self) -> Option<Instant> {
        self.shared().readers.busy_since()
    }

    /// Like [`LogDir::activity`], but of the disk reader thread. Each read that has returned counts as a commit.
    pub fn read_activity(&self) -> DiskActivity {
        let readers = &self.shared().readers;
        DiskActivity { commits: readers.progress(), has_work: readers.busy_since().is_some() }
    }

    /// Makes the threads that commit and read look for work again, which repairs a lost wake-up and is otherwise harmless.
    pub fn wake_threads(&self) {
        let shared = self.shared();
        shared.wake_committer();
        shared.wake_flusher();
        shared.wake_syncers();
        shared.wake_reader();
    }

    /// Records the caller's verdict that the disk is stuck, and wakes those that wait for capacity.
    pub fn set_stuck(&self, is_stuck: bool) {
        if self.shared().observed.is_stuck.swap(is_stuck, Ordering::AcqRel) != is_stuck {
            self.capacity_changed().notify_waiters();
        }
    }

    pub fn is_stuck(&self) -> bool {
        self.shared().observed.is_stuck.load(Ordering::Acquire)
    }

    /// The file system's space at the flusher's last reading. This never waits for the disk.
    pub fn space(&self) -> Option<Space> {
        self.shared().observed.space.lock().map(|reading| reading.space)
    }

    /// Like [`LogDir::space`], but counts all appended records as used, so that it agrees with the sizes of the logs.
    pub fn space_after_appends(&self) -> Option<Space> {
        let shared = self.shared();
        let SpaceReading { space, written_bytes, .. } = (*shared.observed.space.lock())?;
        let bytes = shared.counters.appended_bytes.value().saturating_sub(written_bytes).min(space.free_bytes);
        Some(Space { used_bytes: space.used_bytes + bytes, free_bytes: space.free_bytes - bytes, ..space })
    }

    /// The size of all logs a few seconds ago at most.
    pub fn recent_logs_bytes(&self) -> u64 {
        let shared = self.shared();
        let now = shared.env.clock.now();
        let known = *shared.observed.logs_bytes.lock();
        if let Some((bytes, _)) = known.filter(|(_, at)| now < *at + LOGS_BYTES_AGE_MAX) {
            return bytes;
        }

        let bytes = self.logs().iter().map(|log| log.size_bytes()).sum();
        *shared.observed.logs_bytes.lock() = Some((bytes, now));
        bytes
    }

    /// Makes an idle flusher read the space again if that is due, since other programs may use the file system too.
    pub fn refresh_space(&self) {
        let shared = self.shared();
        let due_at = shared.observed.space.lock().map(|reading| reading.next_at);
        if due_at.is_none_or(|due_at| due_at <= shared.env.clock.now()) {
            shared.wake_flusher();
        }
    }
}

impl LogDirContext {
    pub fn note_space(&self, space: Space, next_at: Instant) {
        let written_bytes = self.counters.appended_bytes.value().saturating_sub(self.budget.used() as u64);
        *self.observed.space.lock() = Some(SpaceReading { space, written_bytes, next_at });
    }
}
