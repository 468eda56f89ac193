//! The state that a log's lock protects, with one method for each state transition. Only these methods change the
//! offsets, the segment list and the in-memory tail, which must stay consistent; `LogState::check` asserts that when
//! the lock is released. Nothing here does disk I/O or queues the log for a worker.
mod compaction;
mod lock_guard;
mod offsets;
mod pending_journaled_operations;
mod producer_snapshots;
mod segment_list;
mod start_change;
mod start_lowering;
mod worker_queue_membership;

use std::collections::VecDeque;
use std::ops::Range;
use std::sync::Arc;

pub(crate) use compaction::CompactionState;
pub(crate) use lock_guard::LockedLogState;
pub(crate) use offsets::{LogEnds, LogPosition};
pub(crate) use pending_journaled_operations::{LogOperation, Replacement};
use producer_snapshots::SnapshotSchedule;
use record::{Offset, Timestamp};
pub(crate) use segment_list::{DirectoryState, LogFiles};
pub(crate) use start_change::StartChange;
pub(crate) use worker_queue_membership::QueueMembership;

use super::append::NewBatch;
use super::read_failures::ReadFailure;
use super::{LogListener, LogStartError, Verifications, resolve};
use crate::TieredState;
use crate::in_memory_log_tail::Tail;
use crate::journal::record::SegmentPosition;
use crate::leader_epochs::LeaderEpochs;
use crate::log_dir_shared_state::TicketSender;
use crate::memory_budget::MemoryBudget;
use crate::producer_memory::ProducerCharge;
use crate::producer_state::ProducerState;
use crate::segment::{BatchPosition, FilePosition, IndexSettings, Segment, SegmentSummary};
use crate::segment_roll::{IncomingBatch, RollRules, should_roll};
use crate::settings::{Durability, LogConfig};

pub(crate) struct LogState {
    gate: AppendGate,
    stays_below: Offset,
    config: LogConfig,
    /// Whether the topic's configuration has been applied. Until then retention deletes nothing.
    pub is_configured: bool,
    /// Whether the log is a stray with the file `searched-files`.
    pub has_searched_files: bool,
    /// The first offset that the topic's table may lack.
    pub table_position: Offset,
    /// The last stable offset of a link's recovery point, or `NONE` until the log is told.
    pub recovery_point: Offset,
    /// Whether the disk is too full for retention and compaction to wait for the table.
    pub is_hold_lifted: bool,
    /// Retention takes no record from this offset on before this time.
    pub deferred_retention: (Offset, env::Instant),
    pub listener: Option<Arc<dyn LogListener>>,
    ends: LogEnds,
    files: LogFiles,
    tail: Tail,
    pub epochs: LeaderEpochs,
    pub producers: ProducerState,
    pub producer_charge: ProducerCharge,
    pub verifications: Verifications,
    snapshots: SnapshotSchedule,
    pub faulty: Vec<Range<Offset>>,
    /// How many journal records of faulty ranges are not durable yet.
    pub unrecorded_faults: u32,
    pub(super) read_failure: Option<Box<ReadFailure>>,
    pub queues: QueueMembership,
    /// This log's share of the estimated size of the next checkpoint.
    pub checkpoint_bytes: u32,
    pub compaction: CompactionState,
    /// Pending operations such as truncations, which the next group commit journals after the log's data.
    operations: Vec<LogOperation>,
    log_start_waiters: Vec<(StartChange, TicketSender<Result<Offset, LogStartError>>)>,
    /// The newest journal commit that changed this state. A checkpoint of the log is exact up to that commit.
    lsn: u64,
    /// The durability recorded in the journal. It is `Relaxed` only for a log of an earlier release, until its first
    /// commit: the files of such a log hold records that were never journaled.
    recorded_as: Durability,
    /// Whether a partial or full truncation is durable but not yet applied in memory.
    is_truncating: bool,
    /// Whether the log's deletion is durable, and not merely requested.
    is_gone: bool,
}

/// Whether the log accepts appends.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum AppendGate {
    Open,
    /// Appends are rejected until a partial or full truncation is durable and applied.
    Paused,
    Deleted,
}

/// The state of a log as recovery has restored it.
pub(crate) struct RecoveredLog {
    pub tiered_start: Option<Offset>,
    pub log_start: Offset,
    pub end: LogPosition,
    pub written: LogPosition,
    pub synced: LogPosition,
    pub tail: Tail,
    pub segments: VecDeque<Arc<Segment>>,
    pub dropped: Vec<Arc<Segment>>,
    pub directory_is_made: bool,
    pub has_unsynced_names: bool,
    pub epochs: LeaderEpochs,
    pub producers: ProducerState,
    pub faulty: Vec<Range<Offset>>,
    pub compacted_end: Offset,
    pub lsn: u64,
    pub recorded_as: Durability,
}

impl LogState {
    pub fn empty(start: Offset, segment: Arc<Segment>, config: LogConfig) -> Self {
        Self {
            gate: AppendGate::Open,
            stays_below: Offset(i64::MAX),
            config,
            is_configured: false,
            has_searched_files: false,
            table_position: Offset::ZERO,
            recovery_point: Offset::NONE,
            is_hold_lifted: false,
            deferred_retention: Default::default(),
            listener: None,
            ends: LogEnds::at(start),
            files: LogFiles::with(VecDeque::from([segment]), start),
            tail: Tail::default(),
            epochs: LeaderEpochs::default(),
            producers: ProducerState::new(start),
            producer_charge: ProducerCharge::default(),
            verifications: Verifications::default(),
            snapshots: SnapshotSchedule::new(&ProducerState::new(start)),
            faulty: Vec::new(),
            unrecorded_faults: 0,
            read_failure: None,
            queues: QueueMembership::default(),
            checkpoint_bytes: 0,
            compaction: CompactionState::at(start),
            operations: Vec::new(),
            log_start_waiters: Vec::new(),
            lsn: 0,
            recorded_as: Durability::Flush,
            is_truncating: false,
            is_gone: false,
        }
    }

    pub fn recovered(log: RecoveredLog) -> Self {
        let RecoveredLog { end, synced, .. } = log;
        let ends = LogEnds { written: log.written, synced, ..LogEnds::at(end.offset) };
        let mut files = LogFiles::with(log.segments, synced.place.segment);
        files.dropped = log.dropped;
        files.has_unsynced_names = log.has_unsynced_names;
        files.directory = DirectoryState { is_made: log.directory_is_made, is_synced: log.directory_is_made };
        let active = files.active().base_offset();
        files.durable_segment = (synced.place.segment == active && synced.place.position > 0).then_some(active);
        let first = files.active().clone();
        let mut state = Self {
            ends: LogEnds { tiered_start: log.tiered_start, log_start: log.log_start, ..ends },
            files,
            tail: log.tail,
            epochs: log.epochs,
            snapshots: SnapshotSchedule::new(&log.producers),
            producers: log.producers,
            faulty: log.faulty,
            compaction: CompactionState::at(log.compacted_end),
            lsn: log.lsn,
            recorded_as: log.recorded_as,
            ..Self::empty(log.log_start, first, LogConfig::default())
        };
        state.unmark_below(log.log_start);
        if log.recorded_as == Durability::Relaxed {
            state.gate = AppendGate::Paused;
            state.operations.push(LogOperation::Synced { end });
        }
        state
    }

    /// Asserts the invariants, also in release builds, since an inconsistent state must not reach the disk.
    fn check(&self) {
        let holds = self.ends.are_in_order(self.is_truncating)
            & (self.gate != AppendGate::Open || !self.is_truncating)
            & (self.gate == AppendGate::Deleted || !self.is_gone);
        if !holds {
            self.fail();
        }
    }

    #[cold]
    fn fail(&self) {
        if !env::process::is_unwinding() {
            panic!("inconsistent log state: {:?}, gate {:?}, truncating {}", self.ends, self.gate, self.is_truncating);
        }
    }

    pub fn gate(&self) -> AppendGate {
        self.gate
    }

    pub fn config(&self) -> &LogConfig {
        &self.config
    }

    pub fn ends(&self) -> &LogEnds {
        &self.ends
    }

    pub fn files(&self) -> &LogFiles {
        &self.files
    }

    pub fn tail(&self) -> &Tail {
        &self.tail
    }

    pub fn lsn(&self) -> u64 {
        self.lsn
    }

    pub fn recorded_as(&self) -> Durability {
        self.recorded_as
    }

    pub fn is_truncating(&self) -> bool {
        self.is_truncating
    }

    pub fn is_gone(&self) -> bool {
        self.is_gone
    }

    pub fn is_relaxed(&self) -> bool {
        self.config.durability == Durability::Relaxed
    }

    /// Whether compaction may have removed records from the log's current offset range.
    pub fn was_compacted(&self) -> bool {
        self.compaction.compacted_end() > self.ends.log_start
            || self.files.segments.iter().any(|segment| segment.generation() > 0)
    }

    /// Whether the log is to be compacted, or may have files that an interrupted compaction has left.
    pub fn concerns_cleaner(&self) -> bool {
        self.config.compacts || self.files.segments.iter().any(|segment| segment.generation() > 0)
    }

    pub fn acknowledged_end(&self) -> Offset {
        if self.is_relaxed() { self.ends.journal_end } else { self.ends.durable_end }
    }

    /// The end offset of the data that is available for the next group commit.
    pub fn tail_end(&self) -> Offset {
        self.tail.batches().next_back().map_or(self.ends.captured_end, |batch| batch.next)
    }

    /// How far this segment's file has been written.
    pub fn written_of(&self, segment: &Segment) -> FilePosition {
        self.files.written_of(segment, &self.ends)
    }

    /// Whether this batch must go to a new segment.
    pub fn rolls(&self, incoming: &IncomingBatch, now: Timestamp) -> bool {
        let rules = RollRules {
            segment_bytes_max: self.config.segment_bytes,
            segment_ms: self.config.segment_ms,
            jitter_ms: self.config.segment_jitter_ms,
            index_bytes_max: self.config.segment_index_bytes,
        };
        let active = self.files.active();
        let roll_state = active.roll_state();

        // New records stay out of a lost file, so that it gets no hole, and a copy of it can be put back.
        let is_lost = !self.faulty.is_empty() && roll_state.size_bytes > 0 && active.is_disturbed();
        is_lost || should_roll(&roll_state, incoming, &rules, now).is_some()
    }

    /// How many bytes of the buffered batches are durable in the journal, and so may be written to segments.
    pub fn writable_bytes(&self) -> usize {
        let durable_end = self.ends.durable_end;
        if durable_end >= self.ends.log_end {
            return self.tail.size_bytes();
        }
        let beyond: usize =
            self.tail.batches().rev().take_while(|batch| batch.next > durable_end).map(|b| b.bytes.len()).sum();
        self.tail.size_bytes() - beyond
    }

    pub fn configure(&mut self, config: LogConfig) {
        for segment in &self.files.segments {
            segment.set_index_settings(index_settings(&config));
        }
        if config.table_name_crc != self.config.table_name_crc {
            self.table_position = Offset::ZERO;
        }
        self.config = config;
        self.is_configured = true;
        if !self.link_rules().waits_for_point {
            self.recovery_point = Offset::NONE;
        }
    }
}

/// Operations other than appends.
impl LogState {
    /// Queues an operation for the committer, which journals it after all earlier appends.
    pub fn request(&mut self, operation: LogOperation) {
        self.unrecorded_faults += u32::from(matches!(operation, LogOperation::Faulty { .. }));
        self.operations.push(operation);
    }

    pub fn has_operations(&self) -> bool {
        !self.operations.is_empty()
    }

    pub fn take_operations(&mut self) -> Vec<LogOperation> {
        std::mem::take(&mut self.operations)
    }

    /// Puts back operations that did not fit into this group commit, for the next one.
    pub fn put_back(&mut self, operations: Vec<LogOperation>) {
        self.operations = operations;
    }

    /// Rejects appends until `resume`, and keeps the log start offset at or below `stays_below`, since later records
    /// may be truncated.
    pub fn pause(&mut self, stays_below: Offset) {
        assert_eq!(self.gate, AppendGate::Open, "only an open log is paused");
        self.gate = AppendGate::Paused;
        self.stays_below = stays_below;
    }

    pub fn resume(&mut self) {
        if self.gate == AppendGate::Paused {
            self.gate = AppendGate::Open;
        }
        self.stays_below = Offset(i64::MAX);
    }

    /// The highest value to which the log start offset may be advanced now.
    pub fn log_start_max(&self) -> Offset {
        self.ends.log_end.min(self.stays_below)
    }

    /// The highest log start offset that was requested and is not durable yet.
    pub fn coming_log_start(&self) -> Option<Offset> {
        self.log_start_waiters.iter().map(|(change, _)| change.deletes_below()).max()
    }

    /// Whether this change was requested and is not durable yet.
    pub fn is_coming(&self, change: StartChange) -> bool {
        self.log_start_waiters.iter().any(|(coming, _)| *coming == change)
    }

    /// Rejects further appends, and fails the pending requests to advance the log start offset.
    pub fn begin_deletion(&mut self) {
        self.gate = AppendGate::Deleted;
        for (_, waiter) in self.log_start_waiters.drain(..) {
            resolve(waiter, Err(LogStartError::Deleted));
        }
    }

    pub fn request_log_start(&mut self, change: StartChange, sender: TicketSender<Result<Offset, LogStartError>>) {
        // A second record could follow the opposite change, which may be requested as soon as the first is durable.
        if !matches!(change, StartChange::Tiered(_)) || !self.is_coming(change) {
            self.operations.push(LogOperation::Start(change));
        }
        self.log_start_waiters.push((change, sender));
    }

    /// The result of a request for this change, if the log's start offsets are already as it would leave them.
    pub fn start_after(&self, change: StartChange) -> Option<Offset> {
        let LogEnds { log_start, tiered_start, .. } = self.ends;
        let start = if matches!(change, StartChange::Local(_)) { log_start } else { self.ends.partition_start() };
        (change.apply(log_start, tiered_start) == (log_start, tiered_start)).then_some(start)
    }

    /// Drops all pending operations when the directory goes offline. Their callers see a closed channel.
    pub fn abandon(&mut self) -> Option<Arc<dyn LogListener>> {
        self.operations.clear();
        self.log_start_waiters.clear();
        self.listener.take()
    }

    /// Records that the data which an earlier release wrote outside the journal is now synced.
    pub fn switch_is_durable(&mut self) {
        self.recorded_as = Durability::Flush;
    }

    pub fn deletion_is_durable(&mut self) {
        assert_eq!(self.gate, AppendGate::Deleted, "only a log whose deletion was requested is deleted");
        self.is_gone = true;
    }

    /// Records that a truncation to offset `to` is durable in the journal.
    pub fn truncation_is_durable(&mut self, to: Offset) {
        assert!(!self.is_truncating && to <= self.ends.log_end, "a truncation shortens the log, one after the other");
        self.ends.durable_end = self.ends.durable_end.min(to);
        self.ends.journal_end = self.ends.journal_end.min(to);
        self.is_truncating = true;
    }

    /// Records that a full truncation of the log is durable in the journal.
    pub fn reset_is_durable(&mut self) {
        assert!(!self.is_truncating, "a truncation is applied before the next change is durable");
        self.is_truncating = true;
    }

    /// Applies a change that is durable in the journal, and resolves the requests that waited for it.
    pub fn move_log_start(&mut self, change: StartChange) {
        let before = self.ends;
        (self.ends.log_start, self.ends.tiered_start) = change.apply(before.log_start, before.tiered_start);
        if self.ends.partition_start() > before.partition_start() {
            self.epochs.truncate_from_start(self.ends.partition_start());
        }
        if self.ends.log_start > before.log_start {
            self.producers.log_start_moved(self.ends.log_start);
            self.unmark_below(self.ends.log_start);
        }
        let mut index = 0;
        while index < self.log_start_waiters.len() {
            if let Some(start) = self.start_after(self.log_start_waiters[index].0) {
                resolve(self.log_start_waiters.swap_remove(index).1, Ok(start));
            } else {
                index += 1;
            }
        }
    }
}

/// State transitions that take a batch from its append to a synced segment.
impl LogState {
    /// Adds a batch at the end of the log, in memory.
    pub(in crate::log) fn append(&mut self, new: &NewBatch<'_>, budget: &MemoryBudget) {
        assert!(
            self.ends.log_end <= new.base && new.base <= new.last,
            "a batch is appended at or above the log end offset"
        );
        let size_bytes = new.size_bytes();
        let place = self.files.next_place();
        self.tail.push(new.base, new.last.next(), place, new.parts, budget);
        self.queues.add_pending(size_bytes);
        self.snapshots.appended(size_bytes);
        self.files.active().note(&BatchPosition {
            base_offset: new.base,
            last_offset: new.last,
            max_timestamp: new.max_timestamp,
            crc: new.crc,
            has_data: new.has_data,
            position: place.position,
            size_bytes: size_bytes as u32,
        });
        self.ends.log_end = new.last.next();
    }

    /// Makes `segment` the new active segment.
    pub fn roll(&mut self, segment: Arc<Segment>) {
        let active = self.files.active().base_offset();
        assert!(active < segment.base_offset(), "no two segments of a log begin at the same offset");
        self.snapshot_before_roll();
        if self.tail.is_empty() {
            // All data has been written, so the next write goes to the start of the new segment.
            self.ends.written.place = SegmentPosition { segment: segment.base_offset(), position: 0 };
        }
        self.files.segments.push_back(segment);
    }

    /// Records that everything below `end` has been added to a group commit.
    pub fn capture(&mut self, end: Offset, size_bytes: usize) {
        assert!(self.ends.captured_end <= end, "no offset is in two commit batches");
        self.ends.captured_end = end;
        self.queues.take_pending(size_bytes);
    }

    /// Records that everything below `end` is written to the journal. If the log was truncated meanwhile, only the
    /// remaining offsets count, since the others will be reused.
    pub fn commit_is_written(&mut self, end: Offset) {
        self.ends.journal_end = self.ends.journal_end.max(end.min(self.ends.captured_end));
    }

    /// Records that journal commit `number`, which includes everything below `end`, is durable.
    pub fn commit_is_durable(&mut self, number: u64, end: Offset) {
        self.lsn = number;
        self.commit_is_written(end);
        self.ends.durable_end = self.ends.durable_end.max(end.min(self.ends.captured_end));
    }

    /// Records that data written straight to its segment is synced, and frees its memory if all earlier data is in
    /// segments too.
    pub fn direct_write_is_durable(&mut self, from: Offset, to: Offset, budget: &MemoryBudget) {
        self.tail.mark_in_file(from, to);
        let is_all_synced = self.ends.synced.offset == from && self.ends.written.offset == from;
        if is_all_synced && self.ends.durable_end >= to && self.step_over_direct(budget) {
            self.ends.synced = self.ends.written;
        }
    }

    /// Advances the written position over batches that were written directly to segments. Returns whether it moved.
    pub fn step_over_direct(&mut self, budget: &MemoryBudget) -> bool {
        let mut reach = self.ends.written;
        for batch in self.tail.from(reach.offset) {
            let is_next = batch.place == reach.place || batch.place.position == 0;
            if !batch.in_file || !is_next || batch.next > self.ends.durable_end {
                break;
            }
            reach = LogPosition { offset: batch.next, place: batch.place.after(batch.bytes.len() as u32) };
        }
        if reach == self.ends.written {
            return false;
        }
        self.ends.written = reach;
        self.tail.forget_below(reach.offset, budget);
        true
    }

    /// Records that the buffered batches up to `reach` have been written to their segment, and frees their memory.
    pub fn tail_is_written(&mut self, reach: LogPosition, budget: &MemoryBudget) {
        assert!(self.ends.written.offset < reach.offset, "a segment write advances the written end");
        self.ends.written = reach;
        self.tail.forget_below(reach.offset, budget);
        self.step_over_roll();
    }

    /// Moves the written position to the next segment if the current one is completely written.
    pub fn step_over_roll(&mut self) {
        let place = self.ends.written.place;
        let index = self.files.segments.partition_point(|segment| segment.base_offset() <= place.segment);
        let Some(next) = self.files.segments.get(index) else { return };
        let segment = self.files.segment(place.segment);
        if segment.is_none_or(|segment| segment.summary().size_bytes <= place.position) {
            self.ends.written.place = SegmentPosition { segment: next.base_offset(), position: 0 };
        }
    }

    /// Records that the segment before base offset `next` is full and its indexes are complete.
    pub fn segment_is_sealed(&mut self, next: Offset) {
        assert!(self.files.sealed_below < next, "segments are sealed once, in order");
        self.files.sealed_below = next;
    }

    /// Advances the recovery point after a sync of `segment`. `written` is the written position when the sync began.
    pub fn segment_is_synced(&mut self, segment: Offset, written: LogPosition) {
        let mut reach = written;
        if reach.place.segment < segment {
            return;
        }
        if reach.place.segment > segment {
            // The sync covers all of this segment, but nothing of the next.
            let segments = &self.files.segments;
            let Some(index) = segments.iter().position(|it| it.base_offset() > segment) else { return };
            if index == 0 || segments[index - 1].base_offset() != segment {
                return;
            }
            reach = LogPosition::start_of(segments[index].base_offset());
        }
        let synced = self.ends.synced;
        if synced.offset < reach.offset || synced.place.segment < reach.place.segment {
            self.ends.synced = reach;
        }
    }
}

/// Changes to the log's files and directory, which the flusher makes.
impl LogState {
    pub fn directory_is_made(&mut self) {
        self.files.directory = DirectoryState { is_made: true, is_synced: false };
    }

    /// Whether recovery may have created files without syncing the directory. Clears the flag: the caller must sync.
    pub fn take_unsynced_names(&mut self) -> bool {
        std::mem::take(&mut self.files.has_unsynced_names)
    }

    /// Returns true if the caller must ask the flusher to create the active segment's file.
    #[must_use]
    pub fn begin_file_creation(&mut self) -> bool {
        !std::mem::replace(&mut self.files.is_creating_file, true)
    }

    /// Records which segment's file now exists durably. `None` means that the disk was full.
    pub fn end_file_creation(&mut self, durable_segment: Option<Offset>) {
        self.files.is_creating_file = false;
        self.files.durable_segment = durable_segment.or(self.files.durable_segment);
    }

    /// Records that the log's own directory exists durably.
    pub fn directory_is_synced(&mut self) {
        self.files.directory.is_synced = true;
    }

    /// Applies a durable truncation in memory. `left` is the new last segment. Returns the segments to be removed.
    pub fn truncate(
        &mut self,
        left: SegmentSummary,
        producers: ProducerState,
        budget: &MemoryBudget,
    ) -> VecDeque<Arc<Segment>> {
        let to = left.end_offset;
        assert!(self.is_truncating && to <= self.ends.log_end, "a truncation is durable before it is applied");
        self.tail.truncate(to, budget);
        self.unmark_from(to);
        let behind = self.files.segments.partition_point(|segment| segment.base_offset() <= left.base_offset).max(1);
        let removed = self.files.segments.split_off(behind);
        self.files.active().truncate(left);
        let place = SegmentPosition { segment: left.base_offset, position: left.size_bytes };
        let end = LogPosition { offset: to, place };
        let ends = &mut self.ends;
        ends.log_end = to;
        ends.captured_end = to;
        ends.journal_end = ends.journal_end.min(to);
        ends.durable_end = ends.durable_end.min(to);
        if ends.written.offset >= to {
            ends.written = end;
        }
        if ends.synced.offset >= to {
            ends.synced = end;
        }
        self.files.sealed_below = self.files.sealed_below.min(left.base_offset);
        self.files.durable_segment =
            self.files.durable_segment.filter(|durable_segment| *durable_segment <= left.base_offset);
        self.epochs.truncate_from_end(to);
        self.producers = producers;
        self.settle_unseen();
        self.snapshots.truncate(to);
        self.compaction.truncate(to, left.base_offset);
        self.table_position = self.table_position.min(to);
        self.is_truncating = false;
        removed
    }

    /// Applies a durable full truncation in memory, with `segment` as the only segment. Returns all the old segments.
    /// A tiered log stays so, but without `tiered` it has no records below `log_start`.
    pub fn restart(
        &mut self,
        log_start: Offset,
        tiered: Option<&TieredState>,
        segment: Arc<Segment>,
        budget: &MemoryBudget,
    ) -> VecDeque<Arc<Segment>> {
        assert!(self.is_truncating, "a reset is durable before it is applied");
        let base = segment.base_offset();
        self.tail.truncate(Offset(i64::MIN), budget);
        let mut removed: VecDeque<_> = std::mem::take(&mut self.files.dropped).into();
        removed.append(&mut self.files.segments);
        removed.extend(self.files.superseded.drain(..));
        self.files.unlinking_from = removed.front().map(|segment| segment.base_offset());
        self.files.segments.push_back(segment);
        self.files.sealed_below = base;
        self.files.durable_segment = None;
        self.verifications.clear();
        let tiered_start = tiered.map(|tiered| tiered.start).or(self.ends.tiered_start.map(|_| log_start));
        self.ends = LogEnds { tiered_start, log_start, ..LogEnds::at(base) };
        (self.epochs, self.producers) = TieredState::or_empty(tiered, base);
        self.snapshots.truncate(Offset(i64::MIN));
        self.faulty.clear();
        self.compaction.restart(base);
        self.table_position = self.table_position.min(base);
        self.is_truncating = false;
        removed
    }

    /// Drops the segments entirely below the log start offset, except for the active one, with their unwritten batches.
    /// Returns them, and whether any was never synced.
    pub fn drop_below_log_start(&mut self, budget: &MemoryBudget) -> (Vec<Arc<Segment>>, bool) {
        let mut dropped = Vec::new();
        let mut has_unsynced = false;
        while let Some(next) = self.files.segments.get(1).map(|next| next.base_offset())
            && next <= self.ends.log_start
            && next <= self.ends.durable_end
        {
            if self.ends.written.place.segment < next {
                self.ends.written = LogPosition::start_of(next);
                self.tail.forget_below(next, budget);
            }
            dropped.extend(self.files.segments.pop_front());
            if self.ends.synced.place.segment < next {
                has_unsynced = true;
                self.ends.synced = LogPosition::start_of(next);
            }
            self.files.sealed_below = self.files.sealed_below.max(next);
        }
        self.files.dropped.extend(dropped.iter().cloned());
        (dropped, has_unsynced)
    }

    /// Removes and returns the dropped segments that begin below `base`, whose files may now be deleted.
    pub fn take_dropped(&mut self, base: Offset) -> VecDeque<Arc<Segment>> {
        let dropped = std::mem::take(&mut self.files.dropped).into_iter();
        let (gone, later): (Vec<_>, Vec<_>) = dropped.partition(|segment| segment.base_offset() < base);
        self.files.dropped = later;
        self.files.unlinking_from = gone.first().map(|segment| segment.base_offset());
        gone.into()
    }

    /// The files of [`Self::take_dropped`] or [`Self::restart`] are gone.
    pub fn end_unlinking(&mut self) {
        self.files.unlinking_from = None;
    }

    /// Replaces the segments that begin in `range` with a compacted segment, and returns them.
    pub fn replace(
        &mut self,
        range: &Range<Offset>,
        segment: Arc<Segment>,
        compacted_end: Offset,
    ) -> VecDeque<Arc<Segment>> {
        let segments = &mut self.files.segments;
        let first = segments.partition_point(|segment| segment.base_offset() < range.start);
        let behind = segments.partition_point(|segment| segment.base_offset() < range.end);
        assert!(first < behind && behind < segments.len(), "the active segment is never replaced");
        let removed = segments.drain(first..behind).collect();
        segments.insert(first, segment);
        self.compaction.compacted_to(compacted_end);
        removed
    }

    /// Frees the memory of a deleted log.
    pub fn forget_tail(&mut self, budget: &MemoryBudget) {
        self.tail.truncate(Offset(i64::MIN), budget);
    }
}

pub(crate) fn index_settings(config: &LogConfig) -> IndexSettings {
    IndexSettings { interval_bytes: config.index_interval_bytes }
}
