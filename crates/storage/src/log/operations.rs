//! Changes of a log besides appends: truncation, reset, a later log start, deletion. The journal records each change
//! first; files are touched, and callers answered, when the record is durable.
use std::collections::VecDeque;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use record::{Offset, Timestamp};
use tokio::sync::oneshot;

use super::{AppendGate, LockedLogState, Log, LogOperation, LogState};
use crate::context::{Offline, Ticket, TicketSender};
use crate::flusher::{FlusherJob, TruncationSender, TruncationTarget};
use crate::producer_state::ProducerState;
use crate::segment::{Segment, SegmentSummary};
use crate::settings::Mutant;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum TruncateError {
    /// The truncation would go below what this replica knows to be committed: nothing is cut (invariant 9).
    BelowHighWatermark {
        high_watermark: Offset,
    },
    Deleted,
    Offline,
    /// The truncation would go below the log start, or take records in whose favour compaction may have removed older
    /// ones. Nothing is cut: the log can only be reset.
    ResetRequired,
    /// Another truncation is going on.
    Paused,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum LogStartError {
    Deleted,
    Offline,
    OutOfRange { log_start: Offset, log_end: Offset },
}

impl Log {
    /// Cuts everything from the batch that holds `offset` on, and forgets the leaders that began there or later. Appends
    /// pause until the cut is durable and done; the answer is the new log end.
    pub fn truncate_to(&self, offset: Offset) -> Ticket<Result<Offset, TruncateError>> {
        let high_watermark = self.high_watermark_learned();
        if offset < high_watermark {
            let (sender, ticket) = oneshot::channel();
            resolve(sender, Err(TruncateError::BelowHighWatermark { high_watermark }));
            return ticket;
        }
        self.truncate_committed_to(offset)
    }

    /// As [`Self::truncate_to`], also below the high watermark: right only after an unclean election. Committed records
    /// are first set aside, where `ottla log dump` reads them, and the high watermark falls with the log's end.
    pub fn truncate_committed_to(&self, offset: Offset) -> Ticket<Result<Offset, TruncateError>> {
        self.truncate(offset, false)
    }

    /// As [`Self::truncate_committed_to`], for records that may have been acknowledged although this replica has not
    /// learned that: they are set aside wherever the high watermark is.
    pub fn truncate_and_set_aside(&self, offset: Offset) -> Ticket<Result<Offset, TruncateError>> {
        self.truncate(offset, true)
    }

    fn truncate(&self, offset: Offset, sets_aside: bool) -> Ticket<Result<Offset, TruncateError>> {
        let (sender, ticket) = oneshot::channel();
        let mut state = self.state();
        match self.may_change(&state) {
            Err(error) => resolve(sender, Err(error)),
            Ok(()) if offset >= state.ends().log_end => {
                let end = state.ends().log_end;
                // Nothing is cut, but the log may know the epoch of a leader that wrote nothing. A leader that has
                // never heard of that epoch would find for ever that the log diverges (`UnifiedLog.truncateTo`).
                state.epochs.truncate_from_end(end);
                resolve(sender, Ok(end));
            }
            Ok(()) if offset < state.ends().log_start || self.may_lack_older_values(&state, offset, sets_aside) => {
                resolve(sender, Err(TruncateError::ResetRequired));
            }
            Ok(()) => self.plan(state, TruncationTarget::Truncate { to: offset }, offset, sets_aside, sender),
        }
        ticket
    }

    /// Whether compaction may have removed records below `offset` in favour of records from `offset` on.
    fn may_lack_older_values(&self, state: &LogState, offset: Offset, may_be_committed: bool) -> bool {
        let files = state.files();
        if offset < state.compaction.compacted_end() || files.segments[files.index_of(offset)].generation() > 0 {
            return true;
        }
        // An unfinished run leaves no note of how far its keys reached, and neither does the compaction of a leader from
        // which this log was copied. Only committed records supersede others. After a crash the high watermark is too
        // low, but no run has read the active segment.
        let is_compacted = state.config().compacts || state.compaction.is_replacing() || state.was_compacted();
        is_compacted
            && (offset < self.high_watermark_learned() || may_be_committed && offset < files.active().base_offset())
    }

    /// Gives up everything that the log holds: the log is then empty, and begins at `start`, where its high watermark
    /// is too. Committed records at `start` or behind it are set aside. Appends pause until that is durable and done;
    /// the answer is `start`.
    pub fn reset_to(&self, start: Offset) -> Ticket<Result<Offset, TruncateError>> {
        self.reset(start, false)
    }

    /// As [`Self::reset_to`], but all records are set aside, wherever the high watermark is.
    pub fn reset_and_set_aside(&self, start: Offset) -> Ticket<Result<Offset, TruncateError>> {
        self.reset(start, true)
    }

    fn reset(&self, start: Offset, sets_aside: bool) -> Ticket<Result<Offset, TruncateError>> {
        let (sender, ticket) = oneshot::channel();
        let state = self.state();
        match self.may_change(&state) {
            Err(error) => resolve(sender, Err(error)),
            Ok(()) if start < Offset::ZERO => resolve(sender, Err(TruncateError::ResetRequired)),
            Ok(()) => self.plan(state, TruncationTarget::Reset { start }, start, sets_aside, sender),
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
            AppendGate::Open => Ok(()),
        }
    }

    /// Has the flusher plan a change that removes everything from `lost_from` on. That is set aside if `keeps`
    /// says so, or if committed records are among it.
    fn plan(
        &self,
        mut state: LockedLogState<'_>,
        goal: TruncationTarget,
        lost_from: Offset,
        sets_aside: bool,
        sender: TruncationSender,
    ) {
        let committed_end = self.high_watermark_learned().min(state.ends().log_end);
        let sets_aside = (sets_aside || lost_from < committed_end) && state.ends().log_start < state.ends().log_end;
        let is_ordinary = !sets_aside && matches!(goal, TruncationTarget::Truncate { .. });
        if state.coming_log_start().is_some_and(|start| !is_ordinary || lost_from < start) {
            resolve(sender, Err(TruncateError::Paused));
            return;
        }
        let stays_below = if is_ordinary { committed_end } else { state.ends().log_start };
        state.pause(stays_below);
        drop(state);
        self.shared.give(FlusherJob::PlanTruncation {
            log: self.me.upgrade().expect("the log is alive"),
            goal,
            sets_aside,
            sender,
        });
    }

    /// Has the committer record a planned change in the journal.
    pub(crate) fn record(&self, operation: LogOperation) {
        let mut state = self.state();
        state.request(operation);
        self.enqueue(&mut state);
        drop(state);
        self.shared.wake_committer();
    }

    /// The record of a truncation is durable: applies it in memory. Returns the segments whose files are to go.
    pub(crate) fn apply_truncation(&self, left: SegmentSummary, producers: ProducerState) -> VecDeque<Arc<Segment>> {
        let mut state = self.state();
        let removed = state.truncate(left, producers, &self.shared.budget);
        if !self.shared.settings.has(Mutant::KeepHighWatermarkOverCut) {
            self.high_watermark.fetch_min(left.end_offset.0, Ordering::Relaxed);
        }
        // Producers that were rebuilt from records know no high watermark, and would take transactions that ended below
        // it for undecided.
        state.producers.high_watermark_moved(self.high_watermark_learned());
        removed
    }

    /// The record of a reset is durable: applies it in memory. Returns all old segments.
    pub(crate) fn restart(&self, start: Offset) -> VecDeque<Arc<Segment>> {
        let now = Timestamp(self.shared.env.clock.wall_ms());
        let mut state = self.state();
        let segment = self.make_segment(state.config(), SegmentSummary::empty(start, now));
        let removed = state.restart(start, segment, &self.shared.budget);
        self.high_watermark.store(start.0, Ordering::Relaxed);
        removed
    }

    /// Gives up everything below `offset` (DeleteRecords, retention). The answer is the log start, once that is
    /// durable; a log start never moves back.
    pub fn advance_log_start(&self, offset: Offset) -> Ticket<Result<Offset, LogStartError>> {
        let (sender, ticket) = oneshot::channel();
        let mut state = self.state();
        let (log_start, log_end) = (state.ends().log_start, state.log_start_max());
        if state.gate() == AppendGate::Deleted {
            resolve(sender, Err(LogStartError::Deleted));
        } else if !self.shared.takes_appends() {
            resolve(sender, Err(LogStartError::Offline));
        } else if offset > log_end || offset < Offset::ZERO {
            resolve(sender, Err(LogStartError::OutOfRange { log_start, log_end }));
        } else if offset <= log_start {
            resolve(sender, Ok(log_start));
        } else {
            state.request_log_start(offset, sender);
            self.enqueue(&mut state);
            drop(state);
            self.shared.wake_committer();
        }
        ticket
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

    /// Lets appends in again.
    pub(crate) fn open_gate(&self, state: &mut LogState) {
        state.resume();
        self.shared.budget.capacity_changed.notify_waiters();
    }
}

/// Answers whoever still waits.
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
            TruncateError::Paused => f.write_str("the log is being truncated already"),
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
        }
    }
}

impl std::error::Error for LogStartError {}
