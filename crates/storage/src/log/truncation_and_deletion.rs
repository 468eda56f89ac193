//! Log operations other than appends: truncation, reset (Kafka's `truncateFullyAndStartAt`), advancing the log start
//! offset, and deletion. Each is first written to the journal (write-ahead log). Files are changed and the caller gets
//! its result only when the journal record is durable.
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use planted_bugs::planted;
use record::{LeaderEpoch, Offset, Timestamp};
use tokio::sync::oneshot;

use super::state::StartChange;
use super::{AppendGate, LockedLogState, Log, LogOperation, LogState};
use crate::TieredState;
use crate::flusher::{FlusherJob, TruncationSender, TruncationTarget};
use crate::log_dir_shared_state::{Offline, Ticket, TicketSender};
use crate::outdated_logs::OutdatedLog;
use crate::producer_state::ProducerState;
use crate::segment::{Segment, SegmentSummary};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum TruncateError {
    /// The offset is below this replica's high watermark, so nothing was truncated.
    BelowHighWatermark {
        high_watermark: Offset,
    },
    Deleted,
    Offline,
    /// The offset is below the local log start, or compaction may have removed older values in favour of the records
    /// that would be truncated, or they may end a transaction that began in the bucket. Nothing was truncated; the log
    /// must be emptied with [`Log::reset_to`] instead.
    ResetRequired,
    /// Another truncation is in progress, a copy in another log directory is about to replace the log, or the disk has
    /// no space for the backup.
    Paused,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LogStartError {
    Deleted,
    Offline,
    OutOfRange {
        log_start: Offset,
        log_end: Offset,
    },
    /// The request has met a truncation, the opposite request or a full disk, and may be repeated later.
    Paused,
}

/// Which removed records go to `set-aside/`.
#[derive(Clone, Copy, Eq, PartialEq)]
enum Backup {
    None,
    /// All of them, if some are below the high watermark.
    OfCommitted,
    OfAll,
    /// All of them, as an outdated log that agrees with the leader of this epoch.
    OfOutdated(LeaderEpoch),
}

impl Log {
    /// Removes the batch that contains `offset` and all later ones, with their leader epochs. Appends are paused until
    /// the truncation is durable and applied. The result is the new log end offset.
    pub fn truncate_to(&self, offset: Offset) -> Ticket<Result<Offset, TruncateError>> {
        let high_watermark = self.high_watermark_learned();
        if offset < high_watermark {
            let (sender, ticket) = oneshot::channel();
            resolve(sender, Err(TruncateError::BelowHighWatermark { high_watermark }));
            return ticket;
        }
        self.truncate_committed_to(offset)
    }

    /// Like [`Self::truncate_to`], but may go below the high watermark, which is right only after an unclean election.
    /// Committed records are first backed up to `set-aside/`, and the high watermark falls to the new log end offset.
    pub fn truncate_committed_to(&self, offset: Offset) -> Ticket<Result<Offset, TruncateError>> {
        self.truncate(offset, Backup::OfCommitted, false)
    }

    /// Like [`Self::truncate_committed_to`], but backs up the removed records even above the high watermark. This is
    /// for records that may have been acknowledged without this replica knowing.
    pub fn truncate_and_set_aside(&self, offset: Offset) -> Ticket<Result<Offset, TruncateError>> {
        self.truncate(offset, Backup::OfAll, true)
    }

    /// Like [`Self::truncate_and_set_aside`], but takes the records above the high watermark for uncommitted, so that no
    /// compaction has used them. This is for a replica that may be elected, and must not be emptied on a suspicion.
    pub fn truncate_uncommitted_and_set_aside(&self, offset: Offset) -> Ticket<Result<Offset, TruncateError>> {
        self.truncate(offset, Backup::OfAll, false)
    }

    fn truncate(
        &self,
        offset: Offset,
        backup: Backup,
        may_be_committed: bool,
    ) -> Ticket<Result<Offset, TruncateError>> {
        let (sender, ticket) = oneshot::channel();
        let mut state = self.state();
        match self.may_change(&state) {
            Err(error) => resolve(sender, Err(error)),
            Ok(()) if offset >= state.ends().log_end => {
                let end = state.ends().log_end;
                // No records are removed, but an epoch without records may have to go. Otherwise a leader that does not
                // know that epoch would report divergence for ever (`UnifiedLog.truncateTo`).
                state.epochs.truncate_from_end(end);
                resolve(sender, Ok(end));
            }
            Ok(())
                if offset < state.ends().log_start || self.may_lack_older_values(&state, offset, may_be_committed) =>
            {
                resolve(sender, Err(TruncateError::ResetRequired));
            }
            Ok(()) => self.plan(state, TruncationTarget::Truncate { to: offset }, offset, backup, sender),
        }
        ticket
    }

    /// Whether compaction may have removed records below `offset` in favour of records from `offset` on.
    fn may_lack_older_values(&self, state: &LogState, offset: Offset, may_be_committed: bool) -> bool {
        let files = state.files();
        if offset < state.compaction.compacted_end() || files.segments[files.index_of(offset)].generation() > 0 {
            return true;
        }
        // No replica's cleaner has passed the recovery point of a link.
        if state.is_truncating_above_point(offset) && !state.compaction.is_replacing() {
            return false;
        }
        // It is unknown how far the offset map of an unfinished compaction, or of one on the leader, reached. But only
        // committed records supersede others, so offsets from the high watermark on are safe. After a crash the high
        // watermark may be too low; the active segment is still safe from this log's cleaner, which never reads it.
        let is_compacted = state.config().compacts || state.compaction.is_replacing() || state.was_compacted();
        is_compacted
            && (offset < self.high_watermark_learned() || may_be_committed && offset < files.active().base_offset())
    }

    /// Whether a truncation may remove the commit marker of a transaction that began below the local start. The producer
    /// state has forgotten a stable commit, so an abort in its place would miss the records in the bucket.
    pub(crate) fn may_reopen_remote_transaction(&self, offset: Offset) -> bool {
        let state = self.state();
        let ends = state.ends().public();
        ends.tiered_start < ends.log_start
            && offset < self.high_watermark_learned()
            && !state.is_truncating_above_point(offset)
            && state.producers.producers().any(|(_, producer)| producer.coordinator_epoch >= 0)
    }

    /// Empties the log and restarts it at `start` (Kafka's `truncateFullyAndStartAt`), which also becomes its high
    /// watermark. Committed records at or above `start` are backed up to `set-aside/`. Appends are paused until the
    /// change is durable and applied.
    pub fn reset_to(&self, start: Offset) -> Ticket<Result<Offset, TruncateError>> {
        self.reset(start, None, Backup::OfCommitted)
    }

    /// Like [`Self::reset_to`], but backs up all records, regardless of the high watermark.
    pub fn reset_and_set_aside(&self, start: Offset) -> Ticket<Result<Offset, TruncateError>> {
        self.reset(start, None, Backup::OfAll)
    }

    /// Like [`Self::reset_to`], but keeps all records as an [`OutdatedLog`].
    pub fn reset_outdated(&self, start: Offset, leader_epoch: LeaderEpoch) -> Ticket<Result<Offset, TruncateError>> {
        self.reset(start, None, Backup::OfOutdated(leader_epoch))
    }

    /// Like [`Self::reset_to`], but backs up nothing. The caller must know that other replicas have all records.
    pub fn reset_and_discard(&self, start: Offset) -> Ticket<Result<Offset, TruncateError>> {
        self.reset(start, None, Backup::None)
    }

    /// Empties the log and restarts it at `state.end` as a tiered log, which also becomes its high watermark. The
    /// partition's start, the leader epochs and the producers are those of `state`, and are durable with the reset.
    /// Records are backed up as by [`Self::reset_and_set_aside`] or, without `sets_aside`, as by [`Self::reset_to`].
    pub fn reset_to_tiered(&self, state: TieredState, sets_aside: bool) -> Ticket<Result<Offset, TruncateError>> {
        self.reset_with_state(state, if sets_aside { Backup::OfAll } else { Backup::OfCommitted })
    }

    /// Like [`Self::reset_to_tiered`], but keeps all records as an [`OutdatedLog`].
    pub fn reset_outdated_to_tiered(
        &self,
        state: TieredState,
        leader_epoch: LeaderEpoch,
    ) -> Ticket<Result<Offset, TruncateError>> {
        self.reset_with_state(state, Backup::OfOutdated(leader_epoch))
    }

    fn reset_with_state(&self, mut state: TieredState, backup: Backup) -> Ticket<Result<Offset, TruncateError>> {
        state.epochs = state.epochs.within(&(state.start..state.end));
        state.producers.log_start_moved(state.end);
        self.reset(state.end, Some(Arc::new(state)), backup)
    }

    fn reset(
        &self,
        start: Offset,
        tiered: Option<Arc<TieredState>>,
        backup: Backup,
    ) -> Ticket<Result<Offset, TruncateError>> {
        let (sender, ticket) = oneshot::channel();
        let state = self.state();
        match self.may_change(&state) {
            Err(error) => resolve(sender, Err(error)),
            Ok(()) if start < Offset::ZERO || tiered.as_ref().is_some_and(|it| !it.is_consistent()) => {
                resolve(sender, Err(TruncateError::ResetRequired))
            }
            Ok(()) => {
                let outdated = match backup {
                    Backup::OfOutdated(leader_epoch) => Some(OutdatedLog {
                        topic_id: self.topic_id(),
                        partition: self.name().partition,
                        leader_epoch,
                        log_end: state.ends().log_end,
                    }),
                    Backup::None | Backup::OfCommitted | Backup::OfAll => None,
                };
                self.plan(state, TruncationTarget::Reset { start, tiered, outdated }, start, backup, sender)
            }
        }
        ticket
    }

    fn may_change(&self, state: &LogState) -> Result<(), TruncateError> {
        if !self.shared.takes_appends() {
            return Err(TruncateError::Offline);
        }
        match state.gate() {
            AppendGate::Deleted => Err(TruncateError::Deleted),
            AppendGate::Paused => Err(TruncateError::Paused),
            AppendGate::Open if state.compaction.is_sealed => Err(TruncateError::Paused),
            AppendGate::Open => Ok(()),
        }
    }

    /// Asks the flusher to prepare the removal of everything from `lost_from` on.
    fn plan(
        &self,
        mut state: LockedLogState<'_>,
        goal: TruncationTarget,
        lost_from: Offset,
        backup: Backup,
        sender: TruncationSender,
    ) {
        let committed_end = self.high_watermark_learned().min(state.ends().log_end);
        let is_wanted = matches!(backup, Backup::OfAll | Backup::OfOutdated(_))
            || backup == Backup::OfCommitted && lost_from < committed_end;
        let is_discarded = matches!(goal, TruncationTarget::Truncate { .. }) && state.link_rules().discards_truncated;
        let sets_aside = is_wanted && !is_discarded && state.ends().log_start < state.ends().log_end;
        let is_ordinary = !sets_aside && !is_discarded && matches!(goal, TruncationTarget::Truncate { .. });
        if state.coming_log_start().is_some_and(|start| !is_ordinary || lost_from < start) {
            resolve(sender, Err(TruncateError::Paused));
            return;
        }
        let stays_below = if is_ordinary { committed_end } else { state.ends().partition_start() };
        state.pause(stays_below);
        drop(state);
        self.shared.give(FlusherJob::PlanTruncation {
            log: self.me.upgrade().expect("the log is alive"),
            goal,
            sets_aside,
            sender,
        });
    }

    /// Queues a prepared operation for the committer to journal.
    pub(crate) fn record(&self, operation: LogOperation) {
        let mut state = self.state();
        state.request(operation);
        self.enqueue(&mut state);
        drop(state);
        self.shared.wake_committer();
    }

    /// Applies a durable truncation in memory. Returns the segments whose files must be removed.
    pub(crate) fn apply_truncation(&self, left: SegmentSummary, producers: ProducerState) -> VecDeque<Arc<Segment>> {
        let mut state = self.state();
        let removed = state.truncate(left, producers, &self.shared.budget);
        let end = left.end_offset.0;
        planted!(KeepHighWatermarkOverCut in self.shared.settings => let end = i64::MAX);
        self.high_watermark.fetch_min(end, Ordering::Relaxed);
        // A rebuilt producer state lacks the high watermark, and would treat completed transactions as unstable.
        state.producers.high_watermark_moved(self.high_watermark_learned());
        removed
    }

    /// Empties the log in memory and restarts it at `start`, once that is durable. Returns all the old segments.
    pub(crate) fn restart(&self, start: Offset, tiered: Option<&TieredState>) -> VecDeque<Arc<Segment>> {
        let now = Timestamp(self.shared.env.clock.wall_ms());
        let mut state = self.state();
        let segment = self.make_segment(state.config(), SegmentSummary::empty(start, now));
        let removed = state.restart(start, tiered, segment, &self.shared.budget);
        self.high_watermark.store(start.0, Ordering::Relaxed);
        removed
    }

    /// Advances the start of the partition, for DeleteRecords and retention. The local start follows if it is lower. The
    /// result is the partition's start, once it is durable. A lower offset changes nothing.
    pub fn advance_log_start(&self, offset: Offset) -> Ticket<Result<Offset, LogStartError>> {
        let (sender, ticket) = oneshot::channel();
        self.change_start(self.state(), StartChange::Partition(offset), sender);
        ticket
    }

    pub(super) fn change_start(
        &self,
        mut state: LockedLogState<'_>,
        change: StartChange,
        sender: TicketSender<Result<Offset, LogStartError>>,
    ) {
        let (log_start, log_end) = (state.ends().partition_start(), state.log_start_max());
        let offset = change.deletes_below();
        let must_wait = matches!(change, StartChange::Tiered(is_tiered)
            if state.gate() == AppendGate::Paused || state.is_coming(StartChange::Tiered(!is_tiered)));
        if state.gate() == AppendGate::Deleted {
            resolve(sender, Err(LogStartError::Deleted));
        } else if !self.shared.takes_appends() {
            resolve(sender, Err(LogStartError::Offline));
        } else if offset > log_end || offset < Offset::ZERO {
            resolve(sender, Err(LogStartError::OutOfRange { log_start, log_end }));
        } else if must_wait {
            resolve(sender, Err(LogStartError::Paused));
        } else if let Some(start) = state.start_after(change) {
            resolve(sender, Ok(start));
        } else if self.shared.is_journal_reserve_low() && !frees_segment(&state, offset) {
            resolve(sender, Err(LogStartError::Paused));
        } else {
            state.request_log_start(change, sender);
            self.enqueue(&mut state);
            drop(state);
            self.shared.wake_committer();
        }
    }

    pub(crate) fn delete(&self) -> Ticket<Result<(), Offline>> {
        let (sender, ticket) = oneshot::channel();
        let mut state = self.state();
        if self.shared.is_offline() {
            resolve(sender, Err(Offline));
            return ticket;
        }
        state.begin_deletion();
        state.request(LogOperation::Delete { sender });
        self.enqueue(&mut state);
        drop(state);
        self.shared.wake_committer();
        ticket
    }

    /// Resumes the appends that a truncation has paused.
    pub(crate) fn open_gate(&self, state: &mut LogState) {
        state.resume();
        self.shared.budget.capacity_changed.notify_waiters();
    }
}

/// Whether a segment would lie wholly below this log start offset.
fn frees_segment(state: &LogState, log_start: Offset) -> bool {
    state.files().index_of(log_start) > 0 || log_start == state.ends().log_end
}

/// Sends the result of an operation, if its caller is still waiting.
pub(crate) fn resolve<T>(sender: TicketSender<T>, with: T) {
    let _ = sender.send(with);
}

impl fmt::Display for TruncateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            TruncateError::BelowHighWatermark { high_watermark } => {
                write!(f, "everything below {high_watermark} is committed and must not be truncated")
            }
            TruncateError::Deleted => f.write_str("the log is deleted"),
            TruncateError::Offline => f.write_str("the log directory is offline"),
            TruncateError::ResetRequired => f.write_str("the log lacks records that the truncation would leave"),
            TruncateError::Paused => {
                f.write_str("the log is being truncated already, or its disk is too full for a backup")
            }
        }
    }
}

impl std::error::Error for TruncateError {}

impl fmt::Display for LogStartError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            LogStartError::Deleted => f.write_str("the log is deleted"),
            LogStartError::Offline => f.write_str("the log directory is offline"),
            LogStartError::OutOfRange { log_start, log_end } => {
                write!(f, "the log holds offsets from {log_start} to {log_end}")
            }
            LogStartError::Paused => f.write_str("the log is being changed, or its disk is full"),
        }
    }
}

impl std::error::Error for LogStartError {}
