//! The current time as a state machine gets it: monotonic time for timers, and wall-clock time for records.

use env::{Clock, Instant};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Now {
    pub at: Instant,
    /// Wall-clock time in milliseconds since the Unix epoch. It may jump.
    pub wall_ms: i64,
    /// The time against which records expire. It is earlier than `wall_ms` while the clocks of the cluster's nodes
    /// disagree, and 0 while the time is unknown.
    pub expiry_ms: i64,
}

impl Now {
    pub fn of(clock: &dyn Clock) -> Now {
        Now { at: clock.now(), wall_ms: clock.wall_ms(), expiry_ms: clock.expiry_ms().unwrap_or(0) }
    }
}
