//! The arithmetic of every exponential backoff. It has no state and reads no clock: the caller keeps either the count of
//! its failures or its last delay, and sleeps.
use std::time::Duration;

use crate::Rng;

#[derive(Clone, Copy, Debug)]
pub struct Backoff {
    initial: Duration,
    max: Duration,
    factor: u32,
}

impl Backoff {
    /// The delay doubles from `initial` up to `max`. No delay exceeds `max`, even if `initial` does.
    pub const fn new(initial: Duration, max: Duration) -> Backoff {
        Backoff { initial, max, factor: 2 }
    }

    /// The caller must limit the retries, by their count or by a deadline.
    pub const fn unbounded(initial: Duration) -> Backoff {
        Backoff::new(initial, Duration::MAX)
    }

    pub const fn with_factor(self, factor: u32) -> Backoff {
        assert!(factor >= 2, "a backoff must grow");
        Backoff { factor, ..self }
    }

    pub const fn with_max(self, max: Duration) -> Backoff {
        Backoff { max, ..self }
    }

    pub fn first(self) -> Duration {
        self.initial.min(self.max)
    }

    pub const fn max(self) -> Duration {
        self.max
    }

    /// The delay that follows `previous`, which is zero if there was none.
    pub fn after(self, previous: Duration) -> Duration {
        if previous.is_zero() { self.first() } else { previous.saturating_mul(self.factor).min(self.max) }
    }

    /// The delay after a failure that follows `earlier_failures` others in a row.
    pub fn delay(self, earlier_failures: u32) -> Duration {
        self.initial.saturating_mul(self.factor.saturating_pow(earlier_failures)).min(self.max)
    }

    /// A random number of whole milliseconds below [`Self::delay`], from exactly one draw.
    pub fn jitter(self, earlier_failures: u32, rng: &dyn Rng) -> Duration {
        let delay_ms = u64::try_from(self.delay(earlier_failures).as_millis()).unwrap_or(u64::MAX);
        Duration::from_millis(rng.next_u64() % delay_ms.max(1))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MS: Duration = Duration::from_millis(1);
    const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(100));

    #[test]
    fn the_delay_grows_by_its_factor_up_to_the_maximum() {
        for (backoff, delays_ms) in [
            (BACKOFF, [10, 20, 40, 80, 100]),
            (BACKOFF.with_factor(3), [10, 30, 90, 100, 100]),
            (BACKOFF.with_max(5 * MS), [5; 5]),
            (Backoff::unbounded(Duration::ZERO), [0; 5]),
        ] {
            let mut previous = Duration::ZERO;
            for (failures, delay_ms) in (0..).zip(delays_ms) {
                previous = backoff.after(previous);
                assert_eq!([previous, backoff.delay(failures)], [MS * delay_ms; 2], "{backoff:?}");
            }
        }
    }

    #[test]
    fn no_number_of_failures_overflows() {
        assert_eq!(BACKOFF.delay(u32::MAX), BACKOFF.max());
        assert_eq!(Backoff::unbounded(MS).after(Duration::MAX), Duration::MAX);
    }

    #[test]
    fn the_jitter_is_below_the_delay() {
        struct AllOnes;
        impl Rng for AllOnes {
            fn fill(&self, bytes: &mut [u8]) {
                bytes.fill(u8::MAX);
            }
        }
        assert_eq!([0, 1].map(|failures| BACKOFF.jitter(failures, &AllOnes)), [5 * MS, 15 * MS]);
        assert_eq!(Backoff::unbounded(Duration::ZERO).jitter(0, &AllOnes), Duration::ZERO);
    }
}
