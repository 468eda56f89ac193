//! The time by which history is kept. It runs with the monotonic clock, so a wall clock that is set back cannot mix old
//! and new steps. It starts in phase with the wall clock, so that the steps of all brokers begin together.
use std::time::Duration;

use env::{Clock, Instant};
use private_api::history::Range;

const PHASE_MS: u64 = Range::Day.step_ms();
/// A smaller jump of the wall clock is a correction, and leaves no gap.
const JUMP_MS_MIN: u64 = 10_000;

pub(super) struct Timeline {
    started: Instant,
    /// The time at `started`, plus all gaps since.
    offset_ms: u64,
    /// How far the wall clock was ahead of the monotonic clock when they were last compared.
    wall_offset_ms: i64,
}

impl Timeline {
    pub fn new(clock: &dyn Clock) -> Timeline {
        let (started, wall_ms) = (clock.now(), clock.wall_ms());
        // It starts at a day, so that no range reaches back before zero.
        let offset_ms = Range::Day.span_ms() + PHASE_MS + wall_ms.rem_euclid(PHASE_MS as i64) as u64;
        Timeline { started, offset_ms, wall_offset_ms: wall_ms }
    }

    pub fn ms(&self, now: Instant) -> u64 {
        self.offset_ms + now.since(self.started).as_millis() as u64
    }

    /// The instant at which the current step of the finest range ends.
    pub fn end_of_step(&self, now: Instant) -> Instant {
        let step_ms = Range::Minutes.step_ms();
        now + Duration::from_millis(step_ms - self.ms(now) % step_ms)
    }

    /// Leaves a gap if the wall clock has jumped ahead. The monotonic clock stands still while a host is suspended.
    pub fn follow_wall_clock(&mut self, clock: &dyn Clock) {
        let wall_offset_ms = clock.wall_ms().saturating_sub(clock.now().since(self.started).as_millis() as i64);
        let jump_ms = wall_offset_ms.saturating_sub(std::mem::replace(&mut self.wall_offset_ms, wall_offset_ms));
        if let Ok(jump_ms @ JUMP_MS_MIN..) = u64::try_from(jump_ms) {
            self.offset_ms += jump_ms.min(Range::Day.span_ms() + PHASE_MS + jump_ms % PHASE_MS);
        }
    }
}
