//! The flusher thread. It writes the logs' in-memory tails (their newest batches) to segments, truncates and removes
//! files, creates journal files, and takes checkpoints. It does one thing at a time, with at most one write and one sync
//! per step, so its parts need no locks between them.
mod checkpoint_writer;
mod early_recycling;
mod file_creation;
mod file_operations;
mod free_space;
mod holes;
mod journal_files;
mod last_commit_writer;
mod own_files;
mod producer_expiration;
mod producer_snapshots;
mod retention;
mod segment_writes;
mod shutdown;
mod syncs;
mod tiered_format;
mod truncation;
mod truncation_backup;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::path::Path;
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::{Instant, Next, Worker};
use record::Offset;

use crate::coverage_counters::RareState;
use crate::fsync_pool::SyncProgress;
use crate::log::{Log, LogStartError};
use crate::log_dir_shared_state::{LogDirContext, Offline, TicketSender};
use crate::log_registry::LogRegistry;
use crate::meta_properties::MetaProperties;
use crate::segment::{Segment, SegmentError};
use crate::shortage::Shortage;
pub(crate) use checkpoint_writer::Checkpoints;
use checkpoint_writer::PendingCheckpoint;
use early_recycling::EarlyRecycling;
use file_operations::FileOperation;
pub(crate) use free_space::SpaceDemand;
use journal_files::NewJournalFile;
use last_commit_writer::LastCommitWriter;
use producer_expiration::ProducerExpiration;
use retention::PeriodicPass;
use shutdown::Shutdown;
use syncs::SegmentSync;
pub(crate) use truncation::{TruncationSender, TruncationTarget};

/// The flusher's work queues.
#[derive(Default)]
pub(crate) struct FlusherWork {
    /// Logs whose buffered batches are due to be written to their segments. Each appears at most once.
    pub ready: VecDeque<Weak<Log>>,
    /// Logs with little unwritten data, and the time at which it is written anyway. Each appears at most once.
    pub aging: VecDeque<(Instant, Weak<Log>)>,
    pub jobs: VecDeque<FlusherJob>,
    /// Whether an immediate checkpoint was requested.
    pub wants_checkpoint: bool,
    pub closing: Option<TicketSender<Result<(), Offline>>>,
}

pub(crate) enum FlusherJob {
    /// Look whether the journal, the checkpoints and `meta.properties` are still there.
    CheckOwnFiles,
    /// Raise the directory's format, and then journal that the log is tiered.
    BeginTiering { log: Arc<Log>, sender: TicketSender<Result<Offset, LogStartError>> },
    /// Apply a partial or full truncation whose journal record is durable.
    Truncation { log: Arc<Log> },
    /// Drop the segments below the log start offset.
    DropSegments { log: Arc<Log> },
    /// Create the active segment's file and sync its directory.
    CreateFile { log: Arc<Log> },
    /// Prepare a partial or full truncation, back up the removed records if `sets_aside` is true, and journal it.
    PlanTruncation { log: Arc<Log>, goal: TruncationTarget, sets_aside: bool, sender: TruncationSender },
    /// Remove the files and the directory of a deleted log.
    RemoveLog { log: Arc<Log> },
    /// Remove the files of segments that compaction has replaced.
    RemoveSegments { log: Arc<Log>, removed: VecDeque<Arc<Segment>> },
    /// Copy the removed segments of the metadata log back from their open files.
    RestoreFiles { log: Arc<Log> },
}

impl LogDirContext {
    pub fn give(&self, job: FlusherJob) {
        self.work.lock().jobs.push_back(job);
        self.wake_flusher();
    }

    pub fn want_checkpoint(&self) {
        self.work.lock().wants_checkpoint = true;
        self.wake_flusher();
    }
}

pub(crate) struct Flusher {
    shared: Arc<LogDirContext>,
    registry: Arc<LogRegistry>,
    /// The content of `meta.properties`.
    properties: MetaProperties,
    /// The bytes of that file when it was last read or written.
    meta_content: Vec<u8>,
    /// The log whose buffered batches are being written to its segments.
    writing: Option<Arc<Log>>,
    change: Option<FileOperation>,
    /// Truncations that are being prepared.
    plans: VecDeque<truncation::TruncationPlan>,
    /// Truncations that are waiting for their journal record to become durable, by log id.
    planned: BTreeMap<u64, truncation::PlannedTruncation>,
    unlinks: VecDeque<file_operations::Unlink>,
    /// The ids of the logs that have a hole planned in `unlinks`.
    logs_awaiting_holes: BTreeSet<u64>,
    unlink_checkpoint_at: Option<Instant>,
    journal_file: Option<NewJournalFile>,
    early_recycling: EarlyRecycling,
    last_commit: LastCommitWriter,
    checkpoints: Checkpoints,
    checkpointing: Option<PendingCheckpoint>,
    /// The segment syncs in progress.
    covered: Vec<SegmentSync>,
    /// Set while the whole file system is synced: from this time on, that sync counts as slow.
    file_system_sync_slow_at: Option<Instant>,
    /// Until this time files are synced one by one, however many they are.
    file_system_backoff_until: Instant,
    /// Segments with unsynced data, by log id and base offset.
    dirty: BTreeMap<(u64, Offset), Arc<Segment>>,
    /// Directories in which files were created or removed since their last sync.
    dirty_directories: BTreeSet<Arc<Path>>,
    /// Whether the directory of a deleted log was renamed since the last checkpoint.
    has_unsynced_deletions: bool,
    /// Set when a write has found the disk full: writes are retried at this time.
    full_until: Option<Instant>,
    /// Journal files and checkpoints have retry times of their own, so that work which needs no space goes on.
    journal_file_retry_at: Option<Instant>,
    checkpoint_retry_at: Option<Instant>,
    /// How much of each checkpoint file this process has preallocated.
    checkpoint_allocated_bytes: u64,
    /// The setting of this name, as far as the volume's size allows it.
    segment_preallocation_bytes: u64,
    /// When the free disk space is next checked.
    space_at: Instant,
    short_of_space_until: Instant,
    /// Until then no truncation begins a backup while the disk is full.
    backup_retry_at: Instant,
    retention: PeriodicPass,
    producer_expiration: ProducerExpiration,
    /// When the backups of truncated records in `set-aside/` are next counted.
    set_aside_at: Instant,
    /// Flips with each step, so that checkpoints and segment writes get priority alternately.
    turn: bool,
    closing: Option<Shutdown>,
}

/// Whether one of the flusher's tasks did any work when it was polled.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Work {
    Done,
    Idle,
    /// The task is idle now, but has work at this time.
    Later(Instant),
}

/// Why one of the flusher's tasks cannot continue.
#[derive(Debug)]
enum FlushError {
    /// Disk space or file descriptors ran out. The work is retried later.
    Full(Shortage),
    /// Durability can no longer be guaranteed, so the log directory goes offline.
    Fatal { what: &'static str, error: String },
}

type StepResult = Result<Work, FlushError>;

pub(crate) const FULL_RETRY: Duration = Duration::from_secs(1);

impl Flusher {
    pub fn new(
        shared: Arc<LogDirContext>,
        registry: Arc<LogRegistry>,
        checkpoints: Checkpoints,
        properties: MetaProperties,
    ) -> Self {
        let now = shared.env.clock.now();
        let retention = PeriodicPass::new(now, shared.settings.retention_check);
        let producer_expiration = ProducerExpiration::new(&shared, now);
        let has_dropped = |log: &Arc<Log>| !log.state().files().dropped.is_empty();
        let unlinks: VecDeque<file_operations::Unlink> = registry
            .after(None, usize::MAX)
            .into_iter()
            .filter(has_dropped)
            .map(|log| file_operations::Unlink::new(log, checkpoints.sequence + 2))
            .collect();
        let mut dirty = BTreeMap::new();
        let mut dirty_directories = BTreeSet::new();
        for log in registry.after(None, usize::MAX) {
            // Recovery may have written files that the next checkpoint must sync.
            let mut state = log.state();
            if state.take_unsynced_names() && state.files().directory.is_made {
                dirty_directories.insert(log.directory());
            }
            // Segments whose data bypassed the journal need a sync by the flusher too: only that advances the recovery
            // point, and until then the journal must keep the records that refer to the data.
            let is_unsynced = |segment: &Segment| {
                state.ends().synced.offset < state.ends().written.offset
                    && segment.base_offset() >= state.ends().synced.place.segment
                    && state.written_of(segment).position > 0
            };
            let is_to_be_synced = |segment: &&Arc<Segment>| {
                if segment.is_dirty() {
                    return true;
                }
                let is_unsynced = is_unsynced(segment);
                if is_unsynced {
                    shared.settings.reached(RareState::DirectWriteAboveSynced);
                }
                is_unsynced
            };
            let segments = state.files().segments.iter().filter(is_to_be_synced);
            dirty.extend(segments.map(|segment| ((log.log_id(), segment.base_offset()), segment.clone())));
        }
        let unlink_checkpoint_at = (!unlinks.is_empty()).then_some(now);
        Self {
            shared,
            registry,
            meta_content: properties.to_text().into_bytes(),
            properties,
            writing: None,
            change: None,
            plans: VecDeque::new(),
            planned: BTreeMap::new(),
            unlinks,
            logs_awaiting_holes: BTreeSet::new(),
            unlink_checkpoint_at,
            journal_file: None,
            early_recycling: EarlyRecycling::default(),
            last_commit: LastCommitWriter::default(),
            checkpoints,
            checkpointing: None,
            covered: Vec::new(),
            file_system_sync_slow_at: None,
            file_system_backoff_until: now,
            dirty,
            dirty_directories,
            has_unsynced_deletions: false,
            full_until: None,
            journal_file_retry_at: None,
            checkpoint_retry_at: None,
            checkpoint_allocated_bytes: 0,
            segment_preallocation_bytes: 0,
            space_at: now,
            short_of_space_until: now,
            backup_retry_at: now,
            retention,
            producer_expiration,
            set_aside_at: now,
            turn: false,
            closing: None,
        }
    }

    fn now(&self) -> Instant {
        self.shared.env.clock.now()
    }

    /// Polls the flusher's tasks in priority order, until one of them does some work.
    fn advance(&mut self) -> StepResult {
        // Nothing is truncated, dropped or moved until the running syncs have finished and been recorded.
        match self.advance_syncs() {
            SyncProgress::Nothing => {}
            SyncProgress::Synced => return Ok(Work::Done),
            // Commits must not wait for a journal file during a long sync.
            SyncProgress::Running if self.file_system_sync_slow_at.is_some() => {
                return self.poll(&[Self::step_journal_file]);
            }
            SyncProgress::Running | SyncProgress::Failed => return Ok(Work::Idle),
        }
        self.turn = !self.turn;
        let parts: [fn(&mut Self) -> StepResult; _] = if self.turn {
            [
                Self::step_changes,
                Self::step_last_commit,
                Self::step_plans,
                Self::step_journal_file,
                Self::step_segment_writes,
                Self::step_checkpoint,
                Self::step_aging,
                Self::step_retention,
                Self::step_set_aside,
                Self::step_closing,
                Self::step_removals,
            ]
        } else {
            [
                Self::step_changes,
                Self::step_last_commit,
                Self::step_checkpoint,
                Self::step_segment_writes,
                Self::step_journal_file,
                Self::step_aging,
                Self::step_retention,
                Self::step_set_aside,
                Self::step_closing,
                Self::step_plans,
                Self::step_removals,
            ]
        };
        self.poll(&parts)
    }

    fn poll(&mut self, parts: &[fn(&mut Self) -> StepResult]) -> StepResult {
        self.check_space();
        let mut soonest = self.shared.is_full().then_some(self.space_at);
        for part in parts {
            match part(self) {
                Ok(Work::Idle) => {}
                Ok(Work::Done) => return Ok(Work::Done),
                Ok(Work::Later(at)) => soonest = Some(soonest.map_or(at, |soonest| soonest.min(at))),
                Err(FlushError::Full(shortage)) => {
                    let at = self.note_shortage(shortage);
                    self.full_until = Some(at);
                    soonest = Some(soonest.map_or(at, |soonest| soonest.min(at)));
                }
                Err(fatal) => return Err(fatal),
            }
        }
        Ok(soonest.map_or(Work::Idle, Work::Later))
    }

    /// Notifies every log's listener that the directory is offline, and drops all queued work.
    fn leave(&mut self) {
        for log in self.registry.after(None, usize::MAX) {
            let listener = log.state().abandon();
            if let Some(listener) = listener {
                listener.went_offline();
            }
        }
        *self.shared.work.lock() = FlusherWork::default();
        self.plans.clear();
        self.planned.clear();
        self.change = None;
    }
}

impl Worker for Flusher {
    fn step(&mut self) -> Next {
        if self.shared.is_offline() {
            self.leave();
            return Next::Stop;
        }
        if self.closing.as_ref().is_some_and(Shutdown::is_done) {
            return Next::Stop;
        }
        match self.advance() {
            Ok(Work::Done) => Next::Again,
            Ok(Work::Later(at)) => Next::At(at),
            Ok(Work::Idle) => Next::Idle,
            Err(FlushError::Fatal { what, error }) => {
                self.shared.go_offline(what, &error);
                Next::Again
            }
            Err(FlushError::Full(_)) => unreachable!("handled where it came up"),
        }
    }
}

/// Classifies a write error. A full disk means waiting. Any other error takes the log directory offline, since
/// acknowledged records could not be kept.
fn segment_error(what: &'static str, error: &SegmentError) -> FlushError {
    match error.io().filter(|_| error.is_out_of_space()) {
        Some(cause) => FlushError::Full(Shortage::of(cause)),
        None => fatal(what, error),
    }
}

fn fatal(what: &'static str, error: &dyn std::fmt::Display) -> FlushError {
    FlushError::Fatal { what, error: error.to_string() }
}

fn io_error(what: &'static str, error: &std::io::Error) -> FlushError {
    if env::disk::is_exhausted(error) { FlushError::Full(Shortage::of(error)) } else { fatal(what, error) }
}
