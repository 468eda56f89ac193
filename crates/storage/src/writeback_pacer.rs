//! Slows background work down once it has reached the limit of its volume. A cloud's volume serves a burst at once and
//! then throttles everybody, so waiting for each sync still leaves the commits of producers in those stalls.
use std::time::Duration;

use env::Instant;

/// A writeback window that takes this long has been throttled, or has met other work on the disk.
const STALL: Duration = Duration::from_millis(40);
/// After this time without a stall the work runs at full speed again.
const BACKOFF: Duration = Duration::from_secs(20);
/// During the backoff, a pause is as long as the bytes before it take at this rate.
const PAUSE_BYTES_PER_SECOND: f64 = (128 << 20) as f64;

#[derive(Default)]
pub(crate) struct WritebackPacer {
    backoff_until: Instant,
}

impl WritebackPacer {
    /// Returns the pause after disk work of about one writeback window or less, which has lasted from `began` to `now`.
    pub fn pause_after(&mut self, size_bytes: u64, began: Instant, now: Instant) -> Duration {
        if now.since(began) >= STALL {
            self.backoff_until = now + BACKOFF;
        }
        if now >= self.backoff_until {
            return Duration::ZERO;
        }

        Duration::from_secs_f64(size_bytes as f64 / PAUSE_BYTES_PER_SECOND)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn work_pauses_only_during_the_backoff_after_a_stall() {
        let at = |ms| Instant::default() + Duration::from_millis(ms);
        let mut pacer = WritebackPacer::default();
        let mut pause_ms = |began, now| pacer.pause_after(2 << 20, at(began), at(now)).as_millis();

        assert_eq!(pause_ms(0, 39), 0);
        assert_eq!(pause_ms(40, 100), 15);
        assert_eq!(pause_ms(20_000, 20_001), 15);
        assert_eq!(pause_ms(20_100, 20_101), 0);
    }
}
