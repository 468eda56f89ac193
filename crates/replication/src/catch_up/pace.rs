//! Runs the steering of a broker: gathers the delays of producers, and applies the rate to the bytes that the broker
//! sends and to those that it fetches. It has no task, and ticks only while replicas catch up.
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::counters::{Distribution, Histogram};
use env::sync::{Mutex, MutexGuard};
use env::{Clock, Instant};

use super::Side;
use super::steering::{CatchUpStatus, Steering, Tick};
use super::tuning::*;
use crate::throttle::RateLimiter;

pub(super) struct Pace {
    clock: Arc<dyn Clock>,
    /// Delays are recorded until this instant, so that they cost nothing while no replica catches up.
    active_until: AtomicU64,
    delays: Histogram,
    state: Mutex<PaceState>,
}

struct PaceState {
    steering: Steering,
    ticked_at: Instant,
    /// The snapshot of `delays` at `ticked_at`.
    delays: Distribution,
    sides: [SideState; 2],
    /// A partition that lacks a replica has been copied since the last tick.
    is_urgent: bool,
    logged_at: Option<Instant>,
}

struct SideState {
    limiter: RateLimiter,
    /// The bytes that were copied, and written by producers, since the last tick.
    copied_bytes: u64,
    written_bytes: u64,
}

const LOG_EVERY: Duration = Duration::from_secs(300);

impl Pace {
    pub fn new(clock: Arc<dyn Clock>) -> Self {
        let state = Mutex::new(PaceState::new(Instant(0), Distribution::NONE));
        Self { clock, active_until: AtomicU64::new(0), delays: Histogram::new(), state }
    }

    #[inline]
    pub fn producer_waited(&self, since: Instant) {
        if self.is_active(since) {
            self.delays.record(self.clock.now().since(since));
        }
    }

    /// The time at which to ask again, since more may be copied or the rate may change. It is `now` if more may be.
    pub fn ready_at(&self, side: Side, now: Instant) -> Instant {
        let state = self.advanced(now);
        state.sides[side as usize].limiter.ready_at(now).min(state.ticked_at + TICK)
    }

    pub fn read_bytes_max(&self) -> u64 {
        let of_rate = |rate| ((rate as f64 * READ_TIME.as_secs_f64()) as u64).clamp(READ_BYTES_MIN, READ_BYTES_MAX);
        self.state.lock().steering.expected_rate().map_or(READ_BYTES_MAX, of_rate)
    }

    pub fn copied(&self, side: Side, bytes: u64, is_urgent: bool, now: Instant) {
        let mut state = self.advanced(now);
        state.is_urgent |= is_urgent;
        let side = &mut state.sides[side as usize];
        side.limiter.record(bytes, now);
        side.copied_bytes += bytes;
    }

    pub fn written(&self, side: Side, bytes: u64) {
        let side = &mut self.state.lock().sides[side as usize];
        side.written_bytes = side.written_bytes.saturating_add(bytes);
    }

    pub fn status(&self, now: Instant) -> CatchUpStatus {
        if self.is_active(now) { self.state.lock().steering.status() } else { CatchUpStatus::IDLE }
    }

    #[inline]
    fn is_active(&self, now: Instant) -> bool {
        now.0 < self.active_until.load(Ordering::Relaxed)
    }

    /// Returns the state after the tick that is due, if one is.
    fn advanced(&self, now: Instant) -> MutexGuard<'_, PaceState> {
        let mut state = self.state.lock();
        if !self.is_active(now) {
            *state = PaceState::new(now, self.delays.read());
        } else if now >= state.ticked_at + TICK {
            let is_pause = self.clock.wall_ms().rem_euclid(PAUSE_PERIOD.as_millis() as i64) < PAUSE.as_millis() as i64;
            state.tick(now, self.delays.read(), is_pause);
        }
        self.active_until.fetch_max((now + IDLE_AFTER).0, Ordering::Relaxed);
        state
    }
}

impl PaceState {
    fn new(now: Instant, delays: Distribution) -> Self {
        let side = || SideState { limiter: RateLimiter::new(BURST), copied_bytes: 0, written_bytes: 0 };
        let mut state = Self {
            steering: Steering::new(),
            ticked_at: now,
            delays,
            sides: [side(), side()],
            is_urgent: false,
            logged_at: None,
        };
        state.begin_tick(now);
        state
    }

    fn tick(&mut self, now: Instant, delays: Distribution, is_pause: bool) {
        // Each side has the whole rate, so the busier one says how much of it is used and needed.
        let [leader, follower] = &self.sides;
        let tick = Tick {
            elapsed: now.since(self.ticked_at),
            delays: delays.since(&self.delays),
            copied_bytes: leader.copied_bytes.max(follower.copied_bytes),
            written_bytes: leader.written_bytes.max(follower.written_bytes),
            is_urgent: self.is_urgent,
        };
        self.steering.tick(&tick, is_pause);
        self.delays = delays;
        self.begin_tick(now);
        let CatchUpStatus { state, rate, baseline, delay } = self.steering.status();
        if state == CatchUpStatus::FLOOR && self.logged_at.is_none_or(|at| now.since(at) >= LOG_EVERY) {
            self.logged_at = Some(now);
            tracing::info!(
                bytes_per_second = rate,
                ?delay,
                ?baseline,
                "producers wait longer than without catch-up, although replicas catch up at the lowest rate that \
                 the steering allows; if that lasts, move fewer busy partitions at once"
            );
        }
    }

    fn begin_tick(&mut self, now: Instant) {
        (self.ticked_at, self.is_urgent) = (now, false);
        for side in &mut self.sides {
            side.limiter.set_rate(self.steering.limit(), now);
            (side.copied_bytes, side.written_bytes) = (0, 0);
        }
    }
}
