//! The state that the logs and background threads of one log directory share: work queues, the memory budget, counters,
//! and whether the directory is online.
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::sync::{Arc, OnceLock, Weak};

use env::counters::{Counter, Distribution, Histogram};
use env::disk::FileSystem;
use env::sync::Mutex;
use env::{Env, WorkerHandle};
use tokio::sync::Notify;

use crate::coverage_counters::RareState;
use crate::disk_health_readings::DiskObservations;
use crate::disk_reader::ReadJobs;
use crate::flusher::{FlusherWork, SpaceDemand};
use crate::fsync_pool::Syncs;
use crate::journal::JournalFiles;
use crate::journal_reserve::JournalReserve;
use crate::log::Log;
use crate::log_registry::LogIds;
use crate::log_removal::Removals;
use crate::memory_budget::MemoryBudget;
use crate::producer_memory::ProducerMemory;
use crate::removal_horizons::RemovalHorizons;
use crate::scrubber::ScrubberHandle;
use crate::segment::OpenFiles;
use crate::set_aside_backups;
use crate::settings::{CompactionSettings, Settings};
use crate::shortage::Shortage;
use crate::writeback_pacer::WritebackPacer;

pub(crate) struct LogDirContext {
    pub env: Env,
    pub path: Arc<Path>,
    pub files: Arc<OpenFiles>,
    pub file_system: Option<Box<dyn FileSystem>>,
    pub settings: Settings,
    /// The current log cleaner settings. `settings` has the initial ones.
    pub compaction: Mutex<CompactionSettings>,
    pub budget: MemoryBudget,
    pub producer_memory: Arc<ProducerMemory>,
    /// The work queue of the committer thread, which writes the journal.
    pub queue: Mutex<CommitQueue>,
    /// The work queues of the flusher thread, which writes segments and checkpoints.
    pub work: Mutex<FlusherWork>,
    pub journal: Mutex<JournalFiles>,
    pub reserve: JournalReserve,
    pub demand: SpaceDemand,
    /// The newest durable commit with records, or 0 once the flusher has taken it for the file `last-commit`.
    pub unnoted_commit: AtomicU64,
    pub readers: ReadJobs,
    pub syncs: Syncs,
    pub removals: Removals,
    pub pacer: Mutex<WritebackPacer>,
    pub horizons: RemovalHorizons,
    /// The logs that the log cleaner has to look at.
    pub cleanable: LogIds,
    /// The logs whose compaction keeps failing.
    pub uncleanable: LogIds,
    pub scrubber: ScrubberHandle,
    /// The logs that have or had faulty ranges.
    pub damaged: LogIds,
    /// The logs in which a read has failed with an I/O error, until a probe succeeds.
    pub unreadable: LogIds,
    pub counters: LiveCounters,
    pub set_aside: set_aside_backups::SetAsideCount,
    pub observed: DiskObservations,
    shortage: Mutex<Option<Shortage>>,
    /// Whether there is a `shortage`. Each append reads this, without a lock.
    is_full: AtomicBool,
    /// Whether the disk was full in the last minutes, or had no space for the backup of a truncation.
    pub was_short_of_space: AtomicBool,
    /// Whether the operator has accepted data loss with an `accept-loss` file. The next checkpoint records that.
    pub has_accepted_loss: AtomicBool,
    pub unsaved_missing_writes: Mutex<Option<crate::missing_writes::MissingWrites>>,
    /// Whether the `may-lack-logs` file may go, once a checkpoint that begins from now on is complete.
    pub removes_lost_logs_marker: AtomicBool,
    /// Whether the committer must look for a journal file that another program has removed.
    pub restores_journal: AtomicBool,
    /// Whether such a file could not be written again.
    pub lacks_journal_file: AtomicBool,
    /// Whether a removed checkpoint or `meta.properties` could not be written again.
    pub lacks_own_file: AtomicBool,
    /// The file lock that keeps other processes out of the log directory.
    pub lock: Mutex<Option<Box<dyn env::disk::Lock>>>,
    committer_has_stopped: AtomicBool,
    cleaner_has_stopped: AtomicBool,
    /// Whether the log cleaner should check for work now, without waiting for its backoff.
    pub compaction_is_wanted: AtomicBool,
    /// Whether the log cleaner should check for work after the next checkpoint.
    pub compaction_waits: AtomicBool,
    /// Whether Kafka may yet copy or load the logs.
    pub is_takeover_open: AtomicBool,
    /// Whether the format was raised for a tiered log since the directory was opened.
    pub has_raised_format: AtomicBool,
    health: AtomicU8,
    /// Notified when the log directory goes offline.
    pub failure: Notify,
    handles: OnceLock<WorkerHandles>,
}

pub(crate) struct WorkerHandles {
    pub committer: WorkerHandle,
    pub flusher: WorkerHandle,
    pub reader: WorkerHandle,
    pub syncers: Vec<WorkerHandle>,
    pub cleaner: WorkerHandle,
}

#[derive(Default)]
pub(crate) struct CommitQueue {
    /// Logs with data or operations for the next group commit. Each appears at most once.
    pub touched: Vec<Weak<Log>>,
    /// Logs that may have enough pending data to write it straight to their segments.
    pub large: Vec<Weak<Log>>,
    /// Set at shutdown, once the flusher thread is done: the committer thread must write a last, empty commit and stop.
    pub stops: bool,
}

/// The log directory is offline.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Offline;

impl std::fmt::Display for Offline {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the log directory is offline")
    }
}

impl std::error::Error for Offline {}

/// The future result of an asynchronous storage operation. If the channel closes, treat that as [`Offline`].
pub type Ticket<T> = tokio::sync::oneshot::Receiver<T>;

/// The sending side of a [`Ticket`].
pub(crate) type TicketSender<T> = tokio::sync::oneshot::Sender<T>;

/// A log directory's counters since startup, and the memory now used by batches not yet written to segments.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Counters {
    pub appended_batches: u64,
    pub appended_bytes: u64,
    pub commits: u64,
    pub journal_bytes: u64,
    pub segment_writes: u64,
    pub segment_write_bytes: u64,
    pub direct_writes: u64,
    pub checkpoints: u64,
    pub recycled_files: u64,
    pub segment_syncs: u64,
    pub file_system_syncs: u64,
    pub compactions: u64,
    /// The total size of the segments that compaction has replaced.
    pub compacted_bytes_before: u64,
    /// The total size of the segments that compaction has produced.
    pub compacted_bytes_after: u64,
    pub scrubbed_bytes: u64,
    pub scrub_passes: u64,
    pub tail_bytes: u64,
}

#[derive(Default)]
pub(crate) struct LiveCounters {
    pub appended_batches: Counter,
    pub appended_bytes: Counter,
    pub commits: Counter,
    pub journal_bytes: Counter,
    pub segment_writes: Counter,
    pub segment_write_bytes: Counter,
    pub direct_writes: Counter,
    pub checkpoints: Counter,
    pub recycled_files: Counter,
    pub segment_syncs: Counter,
    pub file_system_syncs: Counter,
    pub compactions: Counter,
    pub compacted_bytes_before: Counter,
    pub compacted_bytes_after: Counter,
    pub scrubbed_bytes: Counter,
    pub scrub_passes: Counter,
    /// The time from the start of a group commit until it is written to the journal.
    pub commit_writes: Histogram,
    /// The time from the journal write of a group commit until its syncs have returned.
    pub commit_syncs: Histogram,
    /// The time from the start of a group commit until its syncs have returned.
    pub commit_times: Histogram,
}

/// Latency distributions of journal commits.
#[derive(Clone, Debug)]
pub struct CommitTimes {
    pub write: Distribution,
    pub sync: Distribution,
    pub both: Distribution,
}

const IN_SERVICE: u8 = 0;
const CLOSING: u8 = 1;
const OFFLINE: u8 = 2;
const STOPPED: u8 = 3;

impl LogDirContext {
    pub fn new(env: &Env, path: Arc<Path>, settings: Settings) -> Self {
        Self {
            env: env.clone(),
            file_system: env.disk.file_system(&path),
            path,
            files: OpenFiles::new(env.disk.clone(), settings.segment_files_max),
            budget: MemoryBudget::new(settings.memory_bytes_max),
            producer_memory: ProducerMemory::new(settings.producer_bytes_max),
            compaction: Mutex::new(settings.compaction),
            settings,
            queue: Mutex::default(),
            work: Mutex::default(),
            journal: Mutex::default(),
            reserve: JournalReserve::default(),
            demand: SpaceDemand::default(),
            unnoted_commit: AtomicU64::new(0),
            readers: ReadJobs::default(),
            syncs: Syncs::default(),
            removals: Removals::default(),
            pacer: Mutex::default(),
            horizons: RemovalHorizons::default(),
            cleanable: LogIds::default(),
            uncleanable: LogIds::default(),
            scrubber: ScrubberHandle::default(),
            damaged: LogIds::default(),
            unreadable: LogIds::default(),
            counters: LiveCounters::default(),
            set_aside: set_aside_backups::SetAsideCount::default(),
            observed: DiskObservations::default(),
            shortage: Mutex::default(),
            is_full: AtomicBool::new(false),
            was_short_of_space: AtomicBool::new(false),
            has_accepted_loss: AtomicBool::new(false),
            unsaved_missing_writes: Mutex::default(),
            removes_lost_logs_marker: AtomicBool::new(false),
            restores_journal: AtomicBool::new(false),
            lacks_journal_file: AtomicBool::new(false),
            lacks_own_file: AtomicBool::new(false),
            lock: Mutex::new(None),
            committer_has_stopped: AtomicBool::new(false),
            cleaner_has_stopped: AtomicBool::new(false),
            compaction_is_wanted: AtomicBool::new(false),
            compaction_waits: AtomicBool::new(false),
            is_takeover_open: AtomicBool::new(false),
            has_raised_format: AtomicBool::new(false),
            health: AtomicU8::new(IN_SERVICE),
            failure: Notify::new(),
            handles: OnceLock::new(),
        }
    }

    pub fn set_handles(&self, handles: WorkerHandles) {
        assert!(self.handles.set(handles).is_ok(), "workers are started once");
        self.wake_committer();
        self.wake_flusher();
        self.wake_reader();
    }

    pub fn wake_committer(&self) {
        if let Some(handles) = self.handles.get() {
            handles.committer.wake();
        }
    }

    pub fn wake_flusher(&self) {
        if let Some(handles) = self.handles.get() {
            handles.flusher.wake();
        }
    }

    pub fn want_compaction(&self) {
        self.compaction_is_wanted.store(true, Ordering::Release);
        self.wake_cleaner();
    }

    pub fn wake_cleaner(&self) {
        if let Some(handles) = self.handles.get() {
            handles.cleaner.wake();
        }
    }

    pub fn wake_reader(&self) {
        if let Some(handles) = self.handles.get() {
            handles.reader.wake();
        }
    }

    pub fn wake_syncer(&self, number: usize) {
        if let Some(handles) = self.handles.get()
            && !handles.syncers.is_empty()
        {
            handles.syncers[number % handles.syncers.len()].wake();
        }
    }

    pub fn wake_syncers(&self) {
        self.handles.get().into_iter().flat_map(|handles| &handles.syncers).for_each(WorkerHandle::wake);
    }

    pub fn takes_appends(&self) -> bool {
        self.health.load(Ordering::Acquire) == IN_SERVICE
    }

    pub fn is_offline(&self) -> bool {
        self.health.load(Ordering::Acquire) == OFFLINE
    }

    /// Whether something has run out, apart from the space needed for produce requests that were already accepted.
    pub fn is_full(&self) -> bool {
        self.is_full.load(Ordering::Relaxed)
    }

    /// Whether deleted records give up their space early. That outlasts a full disk, which the first few of them end.
    pub fn is_short_of_space(&self) -> bool {
        self.is_full() || self.was_short_of_space.load(Ordering::Relaxed)
    }

    pub fn shortage(&self) -> Option<Shortage> {
        *self.shortage.lock()
    }

    /// Records what has run out, or that nothing has any more (blocking).
    pub fn set_shortage(&self, shortage: Option<Shortage>) {
        let shortage = shortage.map(|shortage| shortage.refine(&*self.env.disk, &self.path));
        {
            let mut known = self.shortage.lock();
            if std::mem::replace(&mut *known, shortage) == shortage {
                return;
            }
            self.is_full.store(shortage.is_some(), Ordering::Relaxed);
        }
        match shortage {
            Some(Shortage::Bytes) => {
                let room = self.env.disk.space(&self.path).ok();
                let needed_mib = (self.settings.free_bytes_min + self.budget.used() as u64).div_ceil(1 << 20).max(1);
                tracing::warn!(
                    directory = %self.path.display(), free_mib = room.map(|room| room.free_bytes >> 20),
                    "the file system is full: writes wait or are refused until at least {needed_mib} MiB are free"
                );
            }
            Some(other) => tracing::warn!("writes wait or are refused: {}", other.describe(self.path.display())),
            None => {}
        }
        self.budget.capacity_changed.notify_waiters();
    }

    /// Records that the committer thread has made its last write to the journal.
    pub fn set_committer_stopped(&self) {
        self.committer_has_stopped.store(true, Ordering::Release);
        self.wake_flusher();
    }

    pub fn committer_has_stopped(&self) -> bool {
        self.committer_has_stopped.load(Ordering::Acquire)
    }

    /// Records that the log cleaner will not touch any file again.
    pub fn set_cleaner_stopped(&self) {
        self.cleaner_has_stopped.store(true, Ordering::Release);
        self.wake_flusher();
    }

    pub fn cleaner_has_stopped(&self) -> bool {
        self.cleaner_has_stopped.load(Ordering::Acquire)
    }

    /// Completes the shutdown and releases the directory's lock, once everything is written and synced.
    pub fn set_stopped(&self) {
        self.health.store(STOPPED, Ordering::Release);
        *self.lock.lock() = None;
        self.wake_reader();
        self.wake_syncers();
    }

    pub fn has_stopped(&self) -> bool {
        matches!(self.health.load(Ordering::Acquire), OFFLINE | STOPPED)
    }

    /// Starts the shutdown. Returns true only for the first caller.
    pub fn begin_closing(&self) -> bool {
        self.health.compare_exchange(IN_SERVICE, CLOSING, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Takes the log directory offline after a failed sync or write. Its background threads stop at their next step.
    pub fn go_offline(&self, what: &str, error: &dyn std::fmt::Display) {
        if self.health.swap(OFFLINE, Ordering::AcqRel) != OFFLINE {
            self.settings.reached(RareState::WentOffline);
            tracing::error!(directory = %self.path.display(), "{what}: {error}; the log directory goes offline");
        }
        self.wake_committer();
        self.wake_flusher();
        self.wake_reader();
        self.wake_syncers();
        self.wake_cleaner();
        self.scrubber.wake();
        self.budget.capacity_changed.notify_waiters();
        self.failure.notify_waiters();
    }

    /// Whether the log directory itself has disappeared, or was emptied. If so, it is taken offline.
    pub fn is_taken_away(&self) -> bool {
        let journal = self.path.join(crate::log_dir_layout::JOURNAL);
        self.env.disk.space(&journal).is_err_and(|error| self.leave_if_gone(&error))
    }

    /// Syncs the directory of a log. If only that is missing, the disk has not failed: `Log::check_file` marks the loss.
    pub fn sync_log_directory(&self, directory: &Path) -> std::io::Result<()> {
        match self.env.disk.sync_dir(directory) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound && !self.is_taken_away() => Ok(()),
            synced => synced,
        }
    }

    /// Takes the log directory offline if `error` says that it no longer exists. Writes to open files would still
    /// succeed, but could never be read again.
    pub fn leave_if_gone(&self, error: &std::io::Error) -> bool {
        let is_gone = error.kind() == std::io::ErrorKind::NotFound;
        if is_gone {
            self.go_offline("the directory is gone", error);
        }
        is_gone
    }

    /// Whether the operator has created the marker file `name` in the log directory.
    pub fn has_marker_file(&self, name: &str) -> std::io::Result<bool> {
        match self.env.disk.real_path(&self.path.join(name)) {
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(false),
            found => found.map(|_| true),
        }
    }

    /// Removes the marker file `name`, once it has served its purpose.
    pub fn remove_marker_file(&self, name: &str) {
        let path = self.path.join(name);
        if let Err(error) = self.env.disk.remove_file(&path) {
            tracing::warn!(path = %path.display(), "this file cannot be removed: {error}; please remove it");
        }
    }

    pub fn commit_times(&self) -> CommitTimes {
        let LiveCounters { commit_writes, commit_syncs, commit_times, .. } = &self.counters;
        CommitTimes { write: commit_writes.read(), sync: commit_syncs.read(), both: commit_times.read() }
    }

    pub fn counters(&self) -> Counters {
        let counts = &self.counters;
        Counters {
            appended_batches: counts.appended_batches.value(),
            appended_bytes: counts.appended_bytes.value(),
            commits: counts.commits.value(),
            journal_bytes: counts.journal_bytes.value(),
            segment_writes: counts.segment_writes.value(),
            segment_write_bytes: counts.segment_write_bytes.value(),
            direct_writes: counts.direct_writes.value(),
            checkpoints: counts.checkpoints.value(),
            recycled_files: counts.recycled_files.value(),
            segment_syncs: counts.segment_syncs.value(),
            file_system_syncs: counts.file_system_syncs.value(),
            compactions: counts.compactions.value(),
            compacted_bytes_before: counts.compacted_bytes_before.value(),
            compacted_bytes_after: counts.compacted_bytes_after.value(),
            scrubbed_bytes: counts.scrubbed_bytes.value(),
            scrub_passes: counts.scrub_passes.value(),
            tail_bytes: self.budget.used() as u64,
        }
    }
}
