//! Lets a worker wait briefly for its next wake-up without sleeping. In a virtual machine, sleeping and waking a core
//! take about as long as a sync of a fast disk, and as much CPU time as the wait. A wait that fails is wasted, so it is
//! tried ever more rarely until one succeeds again.
use std::time::Duration;

use crate::Instant;

pub(super) struct BusyWait {
    wait_max: Duration,
    /// How many waits the last failure has caused to be skipped, or 0 after a success.
    backoff: u32,
    skips_left: u32,
}

/// A client on the same network can send its next request within this time.
const WAIT_MAX: Duration = Duration::from_micros(200);
const BACKOFF_MAX: u32 = 256;

impl BusyWait {
    pub fn new(cores: usize) -> Self {
        // On a single core, the wait would only delay the thread that brings the work.
        Self { wait_max: if cores > 1 { WAIT_MAX } else { Duration::ZERO }, backoff: 0, skips_left: 0 }
    }

    /// Returns once `is_woken`, or after `wanted` at the latest. It may also return at once.
    pub fn until(&mut self, wanted: Duration, now: impl Fn() -> Instant, is_woken: impl Fn() -> bool) {
        let wait = wanted.min(self.wait_max);
        if wait.is_zero() {
            return;
        }
        if self.skips_left > 0 {
            self.skips_left -= 1;
            return;
        }
        let deadline = now() + wait;
        // The time is checked first: a thread that had to yield for long would have been woken sooner from sleep.
        while now() < deadline {
            if is_woken() {
                self.backoff = 0;
                return;
            }
            std::thread::yield_now();
        }
        self.backoff = (2 * self.backoff).clamp(1, BACKOFF_MAX);
        self.skips_left = self.backoff;
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;

    use super::*;

    /// The total microseconds of `count` busy waits for wake-ups that each come after `gap_micros`.
    fn busy_micros(busy_wait: &mut BusyWait, count: usize, gap_micros: u64) -> u64 {
        let one = |_| {
            let micros = Cell::new(0);
            let now = || Instant(micros.replace(micros.get() + 50) * 1000);
            busy_wait.until(Duration::from_secs(1), now, || micros.get() >= gap_micros);
            micros.get()
        };
        (0..count).map(one).sum()
    }

    #[test]
    fn waits_are_rare_while_they_fail_and_resume_once_one_succeeds() {
        let mut busy_wait = BusyWait::new(2);
        assert_eq!(busy_micros(&mut busy_wait, 10, 150), 1500);
        assert!(busy_micros(&mut busy_wait, 2000, 1_000_000) < 5000);
        busy_micros(&mut busy_wait, BACKOFF_MAX as usize, 150);
        assert_eq!(busy_micros(&mut busy_wait, 10, 150), 1500);
    }

    #[test]
    fn a_single_core_is_never_kept_busy() {
        assert_eq!(busy_micros(&mut BusyWait::new(1), 10, 150), 0);
    }
}
