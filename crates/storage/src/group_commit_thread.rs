//! The committer: the thread that makes appends durable by group commit. It gathers the new data of all logs into a
//! commit batch, writes that to the journal (the write-ahead log shared by all partitions of a log directory), syncs
//! it, and notifies each log of its durable end offset. The next commit batch starts as soon as the sync returns; there
//! is no linger time. Each step does at most one write or sync.
use std::io;
use std::sync::Arc;
use std::sync::Weak;
use std::sync::atomic::Ordering;
use std::time::Duration;

use env::{Instant, Next, Worker};
use planted_bugs::planted;
use record::{LeaderEpoch, Offset};

use crate::bypass_threshold::BypassThreshold;
use crate::coverage_counters::RareState;
use crate::flusher::{FULL_RETRY, FlusherJob};
use crate::fsync_pool::SyncOwner;
use crate::journal::record::{Body, SegmentPosition};
use crate::journal::{BLOCK, CommitBatchBuilder, CommitBatchKind, JournalWriter, Placement};
use crate::journal_bypass::{DIRECT_WRITES_MAX_LOWEST, DirectWrite};
use crate::log::state::{AppendGate, LogOperation, LogState};
use crate::log::{Log, LogListener};
use crate::log_dir_shared_state::LogDirContext;
use crate::settings::Durability;

pub(crate) struct Committer {
    pub(crate) shared: Arc<LogDirContext>,
    journal: JournalWriter,
    builder: CommitBatchBuilder,
    pub(crate) stage: CommitStage,
    /// Logs whose new data or operations (such as truncations) are waiting for a group commit, oldest first.
    pub(crate) backlog: Vec<Weak<Log>>,
    captured: Vec<CapturedLog>,
    /// The appended bytes that the current group commit makes durable, or discards with their log.
    captured_bytes: u64,
    pub(crate) direct: Vec<DirectWrite>,
    /// Logs that may bypass the journal. After `plan_direct`, those for which the current group commit has no room.
    pub(crate) deferred: Vec<Weak<Log>>,
    pub(crate) direct_writes_max: usize,
    pub(crate) threshold: BypassThreshold,
    /// When the current group commit began, or got the space for which it had to wait. `None` during that wait.
    measured_from: Option<Instant>,
    /// When the last group commit ended.
    completed_at: Instant,
    notifications: Vec<(Arc<dyn LogListener>, Offset)>,
    seal: Seal,
    /// When the current group commit began.
    begun_at: Instant,
    /// When the current group commit was written to the journal.
    written_at: Instant,
    /// The id of the only log in the last group commit, if that commit fitted into one block.
    lone_log: Option<u64>,
    /// How long the last group commit took, if the one before it had the same lone log.
    lone_commit_time: Option<Duration>,
}

pub(crate) enum CommitStage {
    /// Collecting the logs that have new data or operations.
    Gather,
    /// Writing large appends straight to their segments. This comes first, so that they can go into the journal instead
    /// if the write fails.
    WriteDirect,
    /// The group commit has been assembled and needs a position in the journal.
    Place { kind: CommitBatchKind },
    /// The journal file is full. The group commit waits for the sync of an empty commit that points to the next file.
    SyncNextFile { kind: CommitBatchKind },
    /// Writing the group commit to the journal.
    Write { kind: CommitBatchKind },
    /// Syncing the journal file.
    Sync,
    /// Waiting for the syncs of the segment files that received data directly, bypassing the journal.
    SyncDirect,
}

/// Whether a seal is due: an empty commit appended to an idle journal. Recovery knows that a commit was durable only
/// from the header of a later one.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Seal {
    Needed { at: Instant },
    Done,
}

/// One log's part of a group commit.
struct CapturedLog {
    log: Arc<Log>,
    /// The log's records below this offset are in this group commit or an earlier one, and are acknowledged with it.
    end: Offset,
    /// Whether the log's appends are acknowledged after the journal write, without waiting for the sync.
    is_relaxed: bool,
    operations: Vec<LogOperation>,
}

impl Committer {
    pub fn new(shared: Arc<LogDirContext>, journal: JournalWriter) -> Self {
        let builder = CommitBatchBuilder::new(journal.incarnation, BLOCK);
        Self {
            shared,
            journal,
            builder,
            stage: CommitStage::Gather,
            backlog: Vec::new(),
            captured: Vec::new(),
            captured_bytes: 0,
            direct: Vec::new(),
            deferred: Vec::new(),
            direct_writes_max: DIRECT_WRITES_MAX_LOWEST,
            threshold: BypassThreshold::default(),
            measured_from: None,
            completed_at: Instant::default(),
            notifications: Vec::new(),
            seal: Seal::Done,
            begun_at: Instant::default(),
            written_at: Instant::default(),
            lone_log: None,
            lone_commit_time: None,
        }
    }

    fn gather(&mut self) -> Next {
        if self.shared.restores_journal.load(Ordering::Acquire) {
            self.shared.restore_journal_file(&mut self.journal);
        }
        {
            let mut queue = self.shared.queue.lock();
            self.backlog.append(&mut queue.touched);
            let is_restoring = || self.shared.restores_journal.load(Ordering::Acquire);
            if self.backlog.is_empty() && queue.stops && self.seal == Seal::Done && !is_restoring() {
                drop(queue);
                self.shared.set_committer_stopped();
                return Next::Stop;
            }
            self.deferred.append(&mut queue.large);
        }
        self.begun_at = self.shared.env.clock.now();
        self.measured_from = Some(self.begun_at);
        if self.shared.observed.is_probe_due.swap(false, Ordering::Acquire) && self.seal == Seal::Done {
            self.seal = Seal::Needed { at: self.begun_at };
        }
        self.plan_direct();
        if !self.direct.is_empty() {
            return self.begin_direct_writes();
        }
        self.build()
    }

    /// Assembles a group commit from the waiting logs, and goes on to reserve journal space for it.
    pub(crate) fn build(&mut self) -> Next {
        self.stage = CommitStage::Gather;
        self.builder.clear();
        let deferred = self.take_deferred_from_backlog();
        self.put_direct_writes_first();
        let mut taken = 0;
        for log in &self.backlog {
            if self.builder.size_bytes() >= self.shared.settings.commit_bytes_max {
                break;
            }
            taken += 1;
            // Nobody waits for a log that has been dropped.
            let Some(log) = log.upgrade() else { continue };
            let mut capture = LogCapture {
                builder: &mut self.builder,
                commit_bytes_max: self.shared.settings.commit_bytes_max,
                direct: &mut self.direct,
                captured_bytes: &mut self.captured_bytes,
            };
            self.captured.extend(capture.take(&log));
        }
        self.direct.retain(|write| write.is_recorded);
        self.backlog.drain(..taken);
        self.backlog.extend(deferred);
        if !self.builder.is_empty() {
            self.stage = CommitStage::Place { kind: CommitBatchKind::Data };
            return self.place();
        }
        if !self.backlog.is_empty() {
            return Next::Again;
        }
        match self.seal {
            Seal::Done => Next::Idle,
            Seal::Needed { at } => {
                let stops = self.shared.queue.lock().stops;
                if stops || self.shared.env.clock.now() >= at {
                    self.stage = CommitStage::Place { kind: CommitBatchKind::Seal };
                    self.place()
                } else {
                    Next::At(at)
                }
            }
        }
    }

    /// Reserves journal space for the group commit. If there is none, waits for a checkpoint or a new journal file.
    fn place(&mut self) -> Next {
        let CommitStage::Place { kind } = self.stage else { unreachable!("only a complete commit batch is placed") };
        let bytes = (self.builder.size_bytes() as u64).next_multiple_of(BLOCK as u64);
        let room = self.journal.reserve(&mut self.shared.journal.lock(), bytes);
        self.shared.observed.awaits_journal_space.store(matches!(room, Placement::NoSpace), Ordering::Relaxed);
        match room {
            Placement::Here => {
                self.stage = CommitStage::Write { kind };
                self.write()
            }
            Placement::NextFile => self.write_next_file(kind),
            Placement::NoSpace => {
                self.shared.settings.reached(RareState::JournalFull);
                self.measured_from = None;
                self.shared.wake_flusher();
                Next::Idle
            }
        }
    }

    fn write_next_file(&mut self, kind: CommitBatchKind) -> Next {
        match self.journal.write_empty(CommitBatchKind::Seal) {
            Ok(bytes) => self.shared.counters.journal_bytes.add(bytes as u64),
            Err(error) => {
                self.shared.go_offline("a write to the journal failed", &error);
                return Next::Stop;
            }
        }
        self.stage = CommitStage::SyncNextFile { kind };
        Next::Again
    }

    fn sync_next_file(&mut self) -> Next {
        let CommitStage::SyncNextFile { kind } = self.stage else { unreachable!("called only in this stage") };
        if let Err(error) = self.journal.file().sync_data() {
            self.shared.go_offline("a sync of the journal failed", &error);
            return Next::Stop;
        }
        self.journal.durable_commit = self.journal.next_number() - 1;
        self.stage = CommitStage::Place { kind };
        Next::Again
    }

    fn write(&mut self) -> Next {
        let CommitStage::Write { kind } = self.stage else { unreachable!("only a placed commit batch is written") };
        self.measured_from.get_or_insert_with(|| self.shared.env.clock.now());
        let (mut header, place) = self.journal.next_header(kind);
        planted!(HeaderAheadOfSync in self.shared.settings => header.durable_commit = header.number);
        let header = self.builder.header(header, place);
        let (bytes, crc) = self.builder.finish(header);
        self.shared.counters.journal_bytes.add(bytes.len() as u64);
        if let Err(error) = self.journal.write(bytes, crc) {
            return self.not_written(&error);
        }
        self.written_at = self.shared.env.clock.now();
        self.begin_direct_syncs();
        self.acknowledge_relaxed();
        planted!(AcknowledgeBeforeSync in self.shared.settings => self.publish(self.journal.next_number() - 1));
        self.seal = if kind == CommitBatchKind::Seal { Seal::Done } else { self.seal };
        self.stage = CommitStage::Sync;
        Next::Again
    }

    /// Handles a failed journal write. Journal files are preallocated, but some file systems still need new space: the
    /// write is then retried at the same position. Any other error takes the log directory offline.
    fn not_written(&mut self, error: &io::Error) -> Next {
        if env::disk::is_exhausted(error) {
            self.measured_from = None;
            self.shared.set_shortage(Some(crate::Shortage::of(error)));
            self.shared.wake_flusher();
            return Next::At(self.shared.env.clock.now() + FULL_RETRY);
        }
        self.shared.go_offline("a write to the journal failed", error);
        Next::Stop
    }

    fn sync(&mut self) -> Next {
        let synced = self.journal.file().sync_data();
        planted!(RetrySyncAfterError in self.shared.settings if synced.is_err() => let synced = {
            self.journal.file().sync_data()
        });
        if let Err(error) = synced {
            self.shared.go_offline("a sync of the journal failed", &error);
            return Next::Stop;
        }
        if self.shared.has_synced_all(SyncOwner::Committer) {
            return self.complete();
        }
        self.stage = CommitStage::SyncDirect;
        Next::Again
    }

    /// Finishes the group commit after all its syncs have returned.
    pub(crate) fn complete(&mut self) -> Next {
        let number = self.journal.next_number() - 1;
        assert!(self.journal.durable_commit < number, "a commit batch becomes durable once");
        self.journal.durable_commit = number;
        self.shared.counters.commits.add(1);
        let now = self.shared.env.clock.now();
        self.publish(number);
        self.note_lone_log(now);
        self.threshold.time_passed(now - std::mem::replace(&mut self.completed_at, now));
        self.measure_commit(self.builder.size_bytes(), now - self.measured_from.expect("the write has set it"));
        if !self.captured.is_empty() {
            self.record_times(now);
            let at = now + self.shared.settings.seal_after;
            self.seal = Seal::Needed { at };
            self.captured.clear();
            if self.shared.unnoted_commit.swap(number, Ordering::AcqRel) == 0 {
                self.shared.wake_flusher();
            }
        }
        self.direct.clear();
        self.stage = CommitStage::Gather;
        Next::Again
    }

    fn note_lone_log(&mut self, now: Instant) {
        let is_small = self.direct.is_empty() && self.builder.size_bytes() <= BLOCK;
        let lone_log = match &self.captured[..] {
            [only] if is_small => Some(only.log.log_id()),
            _ => None,
        };

        let is_repeated = lone_log.is_some() && lone_log == self.lone_log;
        self.lone_commit_time = is_repeated.then(|| now - self.begun_at);
        self.lone_log = lone_log;
    }

    /// Records the latency of a group commit with data. Empty commits are not measured.
    fn record_times(&self, now: Instant) {
        let counters = &self.shared.counters;
        counters.commit_writes.record(self.written_at - self.begun_at);
        counters.commit_syncs.record(now - self.written_at);
        counters.commit_times.record(now - self.begun_at);
    }

    /// Acknowledges logs with `durability=relaxed` after the journal write: they do not wait for the sync.
    fn acknowledge_relaxed(&mut self) {
        for captured in self.captured.iter().filter(|captured| captured.is_relaxed) {
            let mut state = captured.log.state();
            let before = state.acknowledged_end();
            state.commit_is_written(captured.end);
            queue_notification(&state, before, &mut self.notifications);
        }
        self.notify_listeners();
    }

    /// Acknowledges the appends in a durable group commit, and applies its other operations, such as truncations.
    fn publish(&mut self, number: u64) {
        let mut ready = false;
        let mut with_new_start: Vec<Arc<dyn LogListener>> = Vec::new();
        for captured in &mut self.captured {
            let mut state = captured.log.state();
            let before = state.acknowledged_end();
            planted!(AcknowledgePastGroup in self.shared.settings => {
                captured.end = state.ends().log_end;
                state.capture(captured.end, 0);
            });
            state.commit_is_durable(number, captured.end);
            for operation in captured.operations.drain(..) {
                if matches!(operation, LogOperation::Start(_)) {
                    with_new_start.extend(state.listener.clone());
                }
                apply(&captured.log, &mut state, operation);
            }
            queue_notification(&state, before, &mut self.notifications);
            for write in self.direct.iter().filter(|write| Arc::ptr_eq(&write.log, &captured.log)) {
                state.direct_write_is_durable(write.from, write.to, &self.shared.budget);
            }
            ready |= captured.log.schedule_flush(&mut state);
            self.shared.demand.note_log(&mut state);
        }
        {
            let mut journal = self.shared.journal.lock();
            journal.published = self.journal.point();
            // Data written straight to segments also counts towards the next checkpoint, since recovery verifies it.
            let counted_min = self.shared.settings.direct_bytes_min() as u64;
            let counted = |write: &DirectWrite| counted_min.max(u64::from(write.size_bytes) / 4);
            journal.written_bytes += self.direct.iter().map(counted).sum::<u64>();
            let size_bytes = (self.builder.size_bytes() as u64).next_multiple_of(BLOCK as u64);
            let records = self.builder.records() as usize;
            journal.written_bytes += self.shared.settings.counted_commit_bytes(size_bytes, records);
            ready |= journal.written_bytes >= journal.checkpoint_at_bytes;

            let durable_bytes = std::mem::take(&mut self.captured_bytes);
            self.shared.note_journal_space(&journal, durable_bytes);
            self.shared.demand.note_committed(durable_bytes);
            ready |= self.shared.demand.is_check_due();
        }
        // Responses go first, since the woken flusher may take this thread's core.
        self.notify_listeners();
        with_new_start.iter().for_each(|listener| listener.log_start_advanced());
        if ready {
            self.shared.wake_flusher();
        }
    }

    fn notify_listeners(&mut self) {
        for (listener, acknowledged_end) in self.notifications.drain(..) {
            listener.acknowledged_end_advanced(acknowledged_end);
        }
    }
}

/// Queues a notification for the log's listener if the acknowledged end offset has advanced.
fn queue_notification(state: &LogState, before: Offset, notifications: &mut Vec<(Arc<dyn LogListener>, Offset)>) {
    let acknowledged_end = state.acknowledged_end();
    if acknowledged_end > before
        && let Some(listener) = &state.listener
    {
        notifications.push((listener.clone(), acknowledged_end));
    }
}

impl Worker for Committer {
    fn step(&mut self) -> Next {
        if self.shared.is_offline() {
            return Next::Stop;
        }
        self.shared.observed.is_committing.store(true, Ordering::Relaxed);
        let next = match self.stage {
            CommitStage::Gather => self.gather(),
            CommitStage::WriteDirect => self.write_direct(),
            CommitStage::SyncDirect => self.sync_direct(),
            CommitStage::Place { .. } => self.place(),
            CommitStage::SyncNextFile { .. } => self.sync_next_file(),
            CommitStage::Write { .. } => self.write(),
            CommitStage::Sync => self.sync(),
        };
        let has_work = !matches!(self.stage, CommitStage::Gather) || !self.backlog.is_empty();
        self.shared.observed.is_committing.store(has_work, Ordering::Relaxed);
        next
    }

    /// Small commits of one log in a row usually serve a client that sends its next request as soon as it has the response.
    /// With several clients the wait often succeeds too, but only takes the core from the threads that serve them.
    fn busy_wait(&self) -> Duration {
        self.lone_commit_time.map_or(Duration::ZERO, |time| 2 * time)
    }

    /// A replica fetcher sends its next Fetch as soon as its records are durable. It must not delay the next commit.
    fn runs_eager_tasks(&self) -> bool {
        let may_complete = matches!(self.stage, CommitStage::Sync | CommitStage::SyncDirect);
        may_complete && self.backlog.is_empty() && self.deferred.is_empty()
    }
}

/// Moves the pending appends and other operations of logs into a group commit.
struct LogCapture<'a> {
    builder: &'a mut CommitBatchBuilder,
    commit_bytes_max: usize,
    direct: &'a mut Vec<DirectWrite>,
    captured_bytes: &'a mut u64,
}

impl LogCapture<'_> {
    /// Adds as much of the log's data to the group commit as fits and, if all of it did, the log's other operations.
    fn take(&mut self, log: &Arc<Log>) -> Option<CapturedLog> {
        let mut state = log.state();
        state.queues.leave_committer();
        let pending_bytes = state.queues.pending_bytes();
        let mut operations = state.take_operations();
        let later = operations.split_off(usize::from(matches!(operations.first(), Some(LogOperation::Create))));
        let records_before = self.builder.records();
        for operation in &operations {
            push_operation(log, &state, self.builder, operation);
        }
        if state.gate() != AppendGate::Deleted {
            while self.take_next_record(log, &mut state) {}
        }
        // A truncation or deletion must not share a commit with data of the same log that was written straight to a
        // segment: recovery would take that write for torn until a later header confirms that the commit was durable.
        let has_direct_write = self.direct.iter().any(|write| write.is_recorded && Arc::ptr_eq(&write.log, log));
        let is_all = state.ends().captured_end == state.tail_end() || state.gate() == AppendGate::Deleted;
        if is_all && (later.is_empty() || !has_direct_write) {
            state.queues.take_all_pending();
            for operation in &later {
                push_operation(log, &state, self.builder, operation);
            }
            operations.extend(later);
        } else {
            state.put_back(later);
            log.enqueue(&mut state);
        }
        *self.captured_bytes += (pending_bytes - state.queues.pending_bytes()) as u64;
        let (end, is_relaxed) = (state.ends().captured_end, state.is_relaxed());
        drop(state);
        (self.builder.records() > records_before).then(|| CapturedLog { log: log.clone(), end, is_relaxed, operations })
    }

    /// Adds one journal record to the group commit: consecutive record batches of one segment, or a reference to data
    /// written straight to the segment. Returns whether more of the log may follow.
    fn take_next_record(&mut self, log: &Arc<Log>, state: &mut LogState) -> bool {
        let from = state.ends().captured_end;
        let is_next =
            |write: &&mut DirectWrite| write.from == from && write.is_written() && Arc::ptr_eq(&write.log, log);
        if let Some(write) = self.direct.iter_mut().find(is_next) {
            self.builder.push(log.log_id(), from, &write.journal_record());
            write.is_recorded = true;
            state.capture(write.to, write.size_bytes as usize);
            // What has arrived since may bypass the journal in the next group commit.
            return false;
        }
        let mut batches = state.tail().from(from).peekable();
        let Some(first) = batches.peek() else { return false };
        let room = self.commit_bytes_max.saturating_sub(self.builder.size_bytes());
        let place = first.place;
        let (mut count, mut size_bytes, mut end) = (0, 0, from);
        for batch in batches {
            let continues = batch.place.segment == place.segment;
            // A group commit takes at least one record batch, however large.
            let fits = CommitBatchBuilder::data_record_bytes(size_bytes + batch.bytes.len()) <= room;
            if !continues || !(fits || (self.builder.is_empty() && count == 0)) {
                break;
            }
            count += 1;
            size_bytes += batch.bytes.len();
            end = batch.next;
        }
        if count == 0 {
            return false;
        }
        let head = Body::Data { end, place, batches: &[] };
        let parts = state.tail().from(from).take(count).map(|batch| &batch.bytes);
        self.builder.push_data(log.log_id(), from, &head, parts, size_bytes);
        state.capture(end, size_bytes);
        true
    }
}

fn push_operation(log: &Log, state: &LogState, builder: &mut CommitBatchBuilder, operation: &LogOperation) {
    let body = match operation {
        LogOperation::Create => Body::Create {
            topic_id: log.topic_id(),
            partition: log.name().partition,
            durability: Durability::Flush,
            log_start: state.ends().log_start,
            topic: &log.name().topic,
        },
        LogOperation::Truncation { left, set_aside } => Body::Truncation {
            to: left.end_offset,
            epoch: state.epochs.latest().map_or(LeaderEpoch::NONE, |latest| latest.epoch),
            high_watermark: log.high_watermark_learned().min(left.end_offset),
            set_aside: *set_aside,
            left: *left,
        },
        LogOperation::Delete { .. } => Body::Delete,
        LogOperation::Faulty { range } => Body::Faulty { from: range.start, to: range.end },
        LogOperation::Start(change) => Body::Start(*change),
        LogOperation::Synced { end } => {
            Body::Synced { end: end.offset, place: end.place, durability: Durability::Flush }
        }
        LogOperation::Replace(replacement) => Body::Replace {
            from: replacement.range.start,
            to: replacement.range.end,
            compacted_end: replacement.compacted_end,
            summary: replacement.segment.summary(),
        },
        LogOperation::Reset { start, set_aside, tiered } => {
            Body::Reset { log_start: *start, base: *start, set_aside: *set_aside, tiered: tiered.clone() }
        }
    };
    builder.push(log.log_id(), state.ends().captured_end, &body);
}

/// Applies a log operation whose journal record is durable.
fn apply(log: &Arc<Log>, state: &mut LogState, operation: LogOperation) {
    match operation {
        LogOperation::Create => {}
        LogOperation::Truncation { left, .. } => {
            state.truncation_is_durable(left.end_offset);
            log.shared.give(FlusherJob::Truncation { log: log.clone() });
        }
        LogOperation::Delete { sender } => {
            state.deletion_is_durable();
            log.shared.horizons.forget(log.log_id());
            crate::log::resolve(sender, Ok(()));
            log.shared.give(FlusherJob::RemoveLog { log: log.clone() });
        }
        // The damaged offset range was already marked in memory when the damage was found.
        LogOperation::Faulty { .. } => state.unrecorded_faults -= 1,
        LogOperation::Start(change) => {
            state.move_log_start(change);
            log.shared.give(FlusherJob::DropSegments { log: log.clone() });
        }
        LogOperation::Replace(replacement) => log.replace_segments(state, replacement),
        LogOperation::Reset { .. } => {
            state.reset_is_durable();
            log.shared.give(FlusherJob::Truncation { log: log.clone() });
        }
        LogOperation::Synced { .. } => {
            state.switch_is_durable();
            log.open_gate(state);
        }
    }
}

impl SegmentPosition {
    pub(crate) fn after(self, size_bytes: u32) -> SegmentPosition {
        SegmentPosition { position: self.position + size_bytes, ..self }
    }
}
