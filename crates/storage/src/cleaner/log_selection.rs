//! Selects the next log to compact and its segments, like `LogCleanerManager.grabFilthiestCompactedLog`.
use std::sync::Arc;
use std::sync::atomic::Ordering;

use env::Next;
use planted_bugs::planted;
use record::{Offset, Timestamp};

use super::{CleanerStage, LogCleaner};
use crate::compaction::{
    CleanableRange, CleanableRules, CleanerInput, CleanerRun, CompactionRules, LastBatches, LogToClean, SegmentFactory,
    by_dirty_ratio, find_cleanable,
};
use crate::kafka_logs::is_transaction_state;
use crate::log::Log;
use crate::log::state::{AppendGate, LogState};
use crate::segment::{Segment, SegmentSummary};

/// After this many consecutive checkpoints, every closed segment is below the recovery point in both checkpoint files,
/// so the cleaner may replace it.
const CHECKPOINTS: u32 = 3;

impl LogCleaner {
    pub(super) fn idle(&mut self) -> Next {
        let settings = self.settings();
        if !settings.is_enabled {
            return Next::Idle;
        }
        if let Some(log) = self.unswept.pop() {
            return self.begin_sweep(&log);
        }
        let is_wanted = self.shared.compaction_is_wanted.swap(false, Ordering::AcqRel);
        let check_at = self.backoff_since.map(|since| since + settings.backoff);
        if let Some(check_at) = check_at.filter(|at| self.now() < *at && !is_wanted) {
            return Next::At(check_at);
        }
        self.forget_deleted_logs();
        let mut logs = self.registry.among(&self.shared.cleanable);
        self.unswept = logs.iter().rev().filter(|log| self.wants_sweep(log)).cloned().collect();
        if let Some(log) = self.unswept.pop() {
            self.backoff_since = None;
            return self.begin_sweep(&log);
        }
        logs.retain(|log| !self.dismiss(log));
        self.backoff_since = Some(self.now());
        if self.shared.is_full() {
            return Next::Again;
        }
        // Compaction reads and sets delete horizons, so it waits until the cluster has agreed on the wall-clock time.
        let Some(now) = self.shared.env.clock.expiry_ms().map(Timestamp) else { return Next::Again };
        let mut awaits_checkpoint = false;
        let mut filthiest: Option<(CleanableRange, &Arc<Log>)> = None;
        for log in &logs {
            if log.state().compaction.failure.as_ref().is_some_and(|failure| self.now() < failure.retry_at) {
                continue;
            }
            let Some(choice) = choice(log, &log.state(), now) else { continue };
            awaits_checkpoint |= choice.awaits_checkpoint;
            if !choice.is_due {
                log.forget_cleaner_failure();
            }
            if choice.is_due && filthiest.as_ref().is_none_or(|(best, _)| by_dirty_ratio(&choice, best).is_gt()) {
                filthiest = Some((choice, log));
            }
        }
        if let Some((choice, log)) = filthiest {
            tracing::debug!(log = %log.name(), dirty_ratio = choice.dirty_ratio, "the compaction of a log begins");
            let run = self.begin(log, &choice, now);
            self.stage = CleanerStage::Cleaning { log: log.clone(), run: Box::new(run) };
        } else if awaits_checkpoint {
            // Segments that are due for compaction become replaceable after two checkpoints. If they do not, something
            // else blocks them, and the cleaner must stop requesting checkpoints.
            self.blocked_checks += 1;
            self.shared.compaction_waits.store(self.blocked_checks < CHECKPOINTS, Ordering::Release);
            self.shared.want_checkpoint();
            return Next::Again;
        }
        self.blocked_checks = 0;
        Next::Again
    }

    /// Stops looking at a log that has nothing to compact, until it rolls or is configured. Returns true if it did.
    fn dismiss(&self, log: &Log) -> bool {
        // The log's lock is held, so that a roll cannot come between the check and the removal.
        let state = log.state();
        let is_dismissed = !state.config().compacts || state.files().segments.len() == 1;
        if is_dismissed {
            self.shared.cleanable.remove(log.log_id());
            drop(state);
            log.forget_cleaner_failure();
        }
        is_dismissed
    }

    fn begin(&mut self, log: &Arc<Log>, choice: &CleanableRange, now: Timestamp) -> CleanerRun {
        let state = log.state();
        let forgotten_at = *self.forgotten_at.entry(log.log_id()).or_insert(state.ends().log_end);
        let first = state.files().index_of(state.ends().log_start);
        let below = state.files().segments.partition_point(|segment| segment.base_offset() < choice.end);
        let segments: Vec<Arc<Segment>> = state.files().segments.range(first.min(below)..below).cloned().collect();
        let (log_start, aborted) = (state.ends().log_start, state.producers.aborted());
        let part = CleanerInput {
            segments,
            first_dirty: choice.first_dirty,
            log_start,
            end: choice.end,
            last_batches: last_batches(&state),
            epoch_starts: state.epochs.iter().map(|epoch| epoch.start).filter(|start| *start > log_start).collect(),
            aborted: aborted.iter().filter(|aborted| aborted.first_offset < choice.end).copied().collect(),
            is_aborted_list_durable: choice.first_dirty > forgotten_at,
            forgets_aborted_early: self.shared.producer_memory.wants_aborted_removed(),
        };
        let config = state.config().clone();
        drop(state);
        // The wall clock is uncertain, and `now` is its lower bound. New delete horizons count from the upper bound.
        let uncertainty_ms = self.shared.env.clock.wall_ms().saturating_sub(now.0).max(0);
        let delete_retention_ms = config.delete_retention_ms.saturating_add(uncertainty_ms);
        planted!(ForgetTombstonesEarly in self.shared.settings => let delete_retention_ms = 0);
        let rules = CompactionRules {
            delete_retention_ms,
            keeps_expired: log.is_copied_below(choice.end.max(log.removal_horizon().end)),
            avoids_empty_batches: avoids_empty_batches(log),
            key_bytes_max: self.settings().key_bytes_max,
            segment_bytes_max: config.segment_bytes,
        };
        let log = log.clone();
        let make: SegmentFactory = Box::new(move |summary: SegmentSummary| log.make_segment(&config, summary));
        CleanerRun::new(part, make, rules, now)
    }
}

/// Returns the log's cleanable range, or `None` if the log must not be compacted now.
fn choice(log: &Log, state: &LogState, now: Timestamp) -> Option<CleanableRange> {
    // Damaged records may have included the latest one of any key, so a log that has some is not compacted.
    if !state.faulty.is_empty() {
        return None;
    }
    if state.compaction.is_being_copied()
        || state.compaction.pauses > 0
        || !state.config().compacts
        || !state.is_configured
        || state.gate() != AppendGate::Open
        || state.is_truncating()
    {
        return None;
    }
    let segments: Vec<SegmentSummary> = state.files().segments.iter().map(|segment| segment.summary()).collect();
    let first_unstable = state.producers.first_unstable_offset().unwrap_or(Offset(i64::MAX));
    let bounds = [
        state.compaction.checkpointed.replaceable_below(),
        state.ends().synced.place.segment,
        state.files().sealed_below,
    ];
    let cleanable = LogToClean {
        segments: &segments,
        log_start: state.ends().log_start,
        log_end: state.ends().log_end,
        compacted_end: state.compaction.compacted_end(),
        last_stable: log.high_watermark_learned().min(first_unstable),
        replaceable_below: bounds.into_iter().min().expect("the array is not empty"),
        held_from: state.held_from(),
    };

    let is_memory_short = log.shared.producer_memory.wants_aborted_removed();
    let is_worth = |aborts: usize| is_memory_short && aborts >= state.aborts_worth_compaction();
    let compacted_aborts = state.producers.aborted_count_below(cleanable.compacted_end);
    let closed_aborts = state.producers.aborted_count_below(state.files().active().base_offset());
    let rules = CleanableRules {
        dirty_ratio_min: state.config().dirty_ratio_min,
        lag_ms_min: state.config().compaction_lag_ms_min,
        lag_ms_max: state.config().compaction_lag_ms_max,
        is_urgent: is_worth(closed_aborts.saturating_sub(compacted_aborts)),
        repeats: is_worth(compacted_aborts) && state.compaction.may_repeat,
    };
    Some(find_cleanable(&cleanable, &rules, now))
}

pub(crate) fn last_batches(state: &LogState) -> LastBatches {
    let last = |entry: &crate::producer_state::ProducerEntry| entry.batches().last().map(|batch| batch.last_offset);
    state.producers.producers().map(|(id, entry)| (id, (last(entry), entry.epoch))).collect()
}

/// See [`CompactionRules::avoids_empty_batches`].
pub(crate) fn avoids_empty_batches(log: &Log) -> bool {
    is_transaction_state(log.name()) && log.shared.is_takeover_open.load(Ordering::Relaxed)
}
