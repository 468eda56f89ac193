//! Applies time and size retention to all logs periodically. As for DeleteRecords, the journal first records the new
//! log start offset.
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use record::{Offset, Timestamp};

use super::holes::{PlannedHole, may_free_early};
use super::{Flusher, FlusherJob, StepResult, Work};
use crate::coverage_counters::RareState;
use crate::log::Log;
use crate::log::state::{AppendGate, LogState};
use crate::log_registry::LogRegistry;
use crate::retention::{self, RetainedSegment, RetentionRules};

/// A pass over all logs that is repeated at an interval, and takes as many steps as it needs.
pub(super) struct PeriodicPass {
    interval: Duration,
    pub due_at: Instant,
    /// The id of the last log that the pass in progress has visited.
    pub after: Option<u64>,
    /// Until then it is repeated as on a full disk, since the disks of followers may be full.
    frequent_until: Instant,
}

/// The most logs that one step visits.
const VISITED_MAX: usize = 512;
/// On a full disk, retention is checked at least this often.
const FULL_DISK_INTERVAL: Duration = Duration::from_secs(5);
/// An interval above Kafka's default may be meant to suspend retention, so it holds on a full disk too.
const SHORTENED_INTERVAL_MAX: Duration = Duration::from_secs(300);

impl PeriodicPass {
    pub fn new(now: Instant, interval: Duration) -> Self {
        Self { interval, due_at: now + interval, after: None, frequent_until: now }
    }

    /// Returns the logs to visit in this step, which are none if the pass is not due.
    pub fn next_logs(&mut self, registry: &LogRegistry, now: Instant) -> Vec<Arc<Log>> {
        if now < self.due_at {
            return Vec::new();
        }
        let logs = registry.after(self.after, VISITED_MAX);
        self.after = logs.get(VISITED_MAX - 1).map(|last| last.log_id());
        if self.after.is_none() {
            self.due_at = now + self.interval;
        }
        logs
    }
}

impl Flusher {
    pub(super) fn step_retention(&mut self) -> StepResult {
        let now = self.now();
        if self.closing.is_some() {
            return Ok(Work::Idle);
        }
        let lacks_space = self.shared.is_short_of_space() || now < self.retention.frequent_until;
        if lacks_space && self.retention.interval <= SHORTENED_INTERVAL_MAX {
            self.retention.due_at = self.retention.due_at.min(now + FULL_DISK_INTERVAL);
        }
        let due = self.retention.due_at.min(self.producer_expiration.due_at(&self.shared));
        if now < due {
            return Ok(Work::Later(due));
        }
        self.producer_expiration.step(&self.shared, &self.registry, now);
        let clock = &self.shared.env.clock;
        let (expiry, wall) = (clock.expiry_ms().map(Timestamp), Timestamp(clock.wall_ms()));
        for log in self.retention.next_logs(&self.registry, now) {
            if retain(&log, expiry, wall, now) == Deletion::UpToHighWatermark {
                self.retention.frequent_until = now + SHORTENED_INTERVAL_MAX;
            }

            let needs_hole = self.shared.is_short_of_space() && PlannedHole::of(&log, &log.state()).is_some();
            if needs_hole && !self.is_planning(&log) {
                self.shared.give(FlusherJob::DropSegments { log });
            }
        }
        Ok(Work::Done)
    }
}

/// Whether space is short, and all records of the active segment are deleted. Kafka would keep it until it expires.
pub(super) fn must_roll_to_free_space(log: &Log, state: &LogState) -> bool {
    may_free_early(log, state)
        && state.ends().log_start == state.ends().log_end
        && state.files().active().summary().size_bytes > 0
}

#[derive(PartialEq)]
enum Deletion {
    /// No expired record is known to be left.
    Complete,
    /// More records expire once they are committed. A follower that has some of them frees no space before that.
    UpToHighWatermark,
}

fn retain(log: &Arc<Log>, expiry: Option<Timestamp>, wall: Timestamp, now: Instant) -> Deletion {
    let listener = log.state().listener.clone();
    let is_follower = listener.as_ref().is_some_and(|listener| listener.is_follower());
    let is_under_min_isr = listener.is_some_and(|listener| listener.is_under_min_isr());
    let log_start = {
        let mut state = log.state();
        if state.gate() != AppendGate::Open || !state.is_configured {
            return Deletion::Complete;
        }
        if must_roll_to_free_space(log, &state) {
            drop(state);
            log.shared.give(FlusherJob::DropSegments { log: log.clone() });
            return Deletion::Complete;
        }
        let retained: Vec<_> = state.files().segments.iter().map(|it| RetainedSegment::of(&it.summary())).collect();
        let (config, ends) = (state.config(), state.ends());
        let rules = match ends.tiered_start {
            // The bucket may lack any record, so a tiered log loses its active segment only if that has no live record.
            Some(_) => RetentionRules { deletes: ends.log_start == ends.log_end, retention_ms: -1, retention_bytes: 0 },
            None => RetentionRules {
                deletes: config.deletes,
                retention_ms: config.retention_ms,
                retention_bytes: config.retention_bytes,
            },
        };

        let mut deletable_end = log.high_watermark_learned();
        let (deferred_from, deferred_until) = state.deferred_retention;
        if now < deferred_until && !log.shared.is_short_of_space() && !is_under_min_isr {
            deletable_end = deletable_end.min(deferred_from.max(ends.log_start));
        }

        let view = retention::RetainedLog {
            segments: &retained,
            log_start: state.ends().log_start,
            log_end: state.ends().log_end,
            high_watermark: deletable_end,
            is_follower,
        };
        let expired = retention::expired_count(&view, &rules, expiry, state.held_from());
        if is_under_min_isr && retention::expires_at_high_watermark(&view, &rules, expiry, state.held_from()) {
            // New records would keep the rest of the segment from expiring.
            if state.files().active().base_offset() < view.high_watermark {
                log.roll(&mut state, view.log_end, wall);
            }
            drop(state);

            advance_start(log, view.high_watermark);
            return Deletion::UpToHighWatermark;
        }
        if expired == 0 {
            return Deletion::Complete;
        }
        if expired == retained.len() {
            // All segments have expired, so a new active segment is rolled, as in Kafka.
            log.shared.settings.reached(RareState::RetentionOfAll);
            let base = state.ends().log_end;
            log.roll(&mut state, base, wall);
        }
        let to = state.files().segments[expired].base_offset();
        assert!(to <= view.high_watermark, "retention removes committed records only");
        if to <= state.ends().log_start {
            // The log start offset has already passed these segments, but the last of them was still the active one.
            drop(state);
            log.shared.give(FlusherJob::DropSegments { log: log.clone() });
            return Deletion::Complete;
        }
        to
    };
    advance_start(log, log_start);
    Deletion::Complete
}

fn advance_start(log: &Arc<Log>, log_start: Offset) {
    tracing::info!(log = %log.name(), %log_start, "retention removes the segments below the new log start");
    // The result is ignored, since the next retention check tries again.
    drop(log.advance_log_start(log_start));
}
