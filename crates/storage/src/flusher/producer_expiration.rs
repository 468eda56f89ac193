//! Forgets idle producers: after `producer.id.expiration.ms`, and earlier while their memory is short. Then it also rolls
//! the compacted logs that have many aborted transactions in their active segment, so that the cleaner can remove those.
use std::time::Duration;

use env::Instant;
use record::Timestamp;

use super::retention::PeriodicPass;
use crate::log::Log;
use crate::log::state::AppendGate;
use crate::log_dir_shared_state::LogDirContext;
use crate::log_registry::LogRegistry;
use crate::producer_memory::{FEW, IDLE_MIN, Level};
use crate::producer_state::{OldWrites, PRODUCERS_MAX};

/// A producer from before the start expires by its timestamps, as in Kafka, but has this long to show that it runs.
const GRACE: Duration = Duration::from_secs(3600);
/// An eviction makes one pass over the logs for each of these idle times, until enough memory is free.
const EVICTION_IDLE_TIMES: [Duration; 3] = [Duration::from_secs(6 * 3600), Duration::from_secs(3600), IDLE_MIN];
/// The pause after an eviction that has not freed enough.
const EVICTION_BACKOFF: Duration = Duration::from_secs(30);

pub(super) struct ProducerExpiration {
    expiration: PeriodicPass,
    eviction: PeriodicPass,
    /// The idle times of the running eviction's current and later passes.
    idle_times: &'static [Duration],
    backoff_until: Instant,
    /// Until then evictions ignore timestamps, since producers of old records may retry what they sent before the start.
    retries_until: Instant,
}

impl ProducerExpiration {
    pub fn new(shared: &LogDirContext, now: Instant) -> Self {
        let has_recovered_many = shared.producer_memory.has_reached(Level::Watched);
        Self {
            expiration: PeriodicPass::new(now, shared.settings.producer_expiration_check),
            eviction: PeriodicPass::new(now, Duration::ZERO),
            idle_times: &[],
            backoff_until: now,
            retries_until: if has_recovered_many { now + IDLE_MIN / 2 } else { now },
        }
    }

    pub fn due_at(&self, shared: &LogDirContext) -> Instant {
        match self.wants_eviction(shared) {
            true => self.expiration.due_at.min(self.backoff_until),
            false => self.expiration.due_at,
        }
    }

    /// Visits the next logs of the passes that are due.
    pub fn step(&mut self, shared: &LogDirContext, registry: &LogRegistry, now: Instant) {
        let expiry_ms = shared.env.clock.expiry_ms();
        for log in self.expiration.next_logs(registry, now) {
            expire(&log, now, expiry_ms);
        }
        if now < self.backoff_until || !self.wants_eviction(shared) {
            return;
        }

        if self.idle_times.is_empty() {
            self.idle_times = &EVICTION_IDLE_TIMES;
        }
        for log in self.eviction.next_logs(registry, now) {
            evict(&log, now, expiry_ms.filter(|_| now >= self.retries_until), self.idle_times[0]);
            if shared.producer_memory.wants_aborted_removed() {
                roll_for_cleaner(&log);
            }
        }
        if self.eviction.after.is_some() {
            return;
        }

        let is_short = shared.producer_memory.has_reached(Level::Relieved);
        self.idle_times = if is_short { &self.idle_times[1..] } else { &[] };
        if is_short && self.idle_times.is_empty() {
            self.backoff_until = now + EVICTION_BACKOFF;
        }
    }

    fn wants_eviction(&self, shared: &LogDirContext) -> bool {
        !self.idle_times.is_empty() || shared.producer_memory.has_reached(Level::Evicting)
    }
}

fn expire(log: &Log, now: Instant, expiry_ms: Option<i64>) {
    let mut state = log.state();
    if state.gate() != AppendGate::Open || !state.is_configured {
        return;
    }

    let expiration = Duration::from_millis(state.config().producer_expiration_ms.max(0) as u64);
    let old = OldWrites::new(state.producer_charge.history_end, expiry_ms, expiration);
    state.producers.remove_expired(now, expiration);
    state.producers.remove_old(&old, now, GRACE);
    state.producers.expire_eviction_bound(now, IDLE_MIN);
    state.verifications.remove_idle(now, expiration.max(IDLE_MIN));
    state.producer_charge.follower_shortage.take_if(|(_, until)| *until <= now);

    // At its limit a partition evicts without regard to idle times, so those that are known to be idle go before.
    for idle in EVICTION_IDLE_TIMES {
        if state.producers.len() > PRODUCERS_MAX / 4 * 3 {
            state.producers.remove_expired(now, idle);
        }
    }
}

fn evict(log: &Log, now: Instant, expiry_ms: Option<i64>, idle: Duration) {
    let mut state = log.state();
    if state.gate() != AppendGate::Open {
        return;
    }

    let old = OldWrites::new(state.producer_charge.history_end, expiry_ms, idle);
    state.producers.remove_expired(now, idle);
    state.producers.keep_newest(FEW, &|entry| old.include_last_of(entry));
    state.verifications.remove_idle(now, idle);
}

fn roll_for_cleaner(log: &Log) {
    let mut state = log.state();
    if state.gate() != AppendGate::Open || !state.is_configured || !state.config().compacts {
        return;
    }

    let active_base = state.files().active().base_offset();
    let active_aborts = state.producers.aborted().len() - state.producers.aborted_count_below(active_base);
    if active_aborts >= state.aborts_worth_compaction() {
        let log_end = state.ends().log_end;
        log.roll(&mut state, log_end, Timestamp(log.shared.env.clock.wall_ms()));
    }

    // An earlier pass may have rolled the log while its last records were not synced.
    let Some(closed) = state.files().segments.iter().nth_back(1).cloned() else { return };
    if state.ends().synced.place.segment.min(state.files().sealed_below) <= closed.base_offset() {
        log.finish_closed_segment(&mut state, &closed);
    }
}
