//! The times that a machine is told: one that only grows, for its timers, and the calendar's, for its records.

use env::{Clock, Instant};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Now {
    pub at: Instant,
    /// Milliseconds since the Unix epoch; may jump.
    pub wall_ms: i64,
    /// The time by which records expire. It is earlier than `wall_ms` while the clocks of the cluster disagree, and 0
    /// while the time is unknown.
    pub expiry_ms: i64,
}

impl Now {
    pub fn of(clock: &dyn Clock) -> Now {
        Now { at: clock.now(), wall_ms: clock.wall_ms(), expiry_ms: clock.expiry_ms().unwrap_or(0) }
    }
}
