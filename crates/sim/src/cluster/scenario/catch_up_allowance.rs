//! The extra time in which an ISR may fill while catch-up is paced. At its floor a follower gains only a quarter of the
//! write rate. Nothing else earns time, so a follower that waits for a timeout, or gains nothing, still fails the seed.
use std::time::Duration;

use env::Instant;

/// Progress is judged over this time, since producers write in bursts and catch-up reads in large pieces.
const WINDOW: Duration = Duration::from_secs(5);
const GRANTED_MAX: Duration = Duration::from_secs(120);

pub struct CatchUpAllowance {
    window_began: Instant,
    lag_then: i64,
    /// For how long catch-up has been paced in the present window.
    paced: Duration,
    observed_at: Instant,
    granted: Duration,
}

impl CatchUpAllowance {
    pub fn new(now: Instant, lag: i64) -> Self {
        Self { window_began: now, lag_then: lag, paced: Duration::ZERO, observed_at: now, granted: Duration::ZERO }
    }

    pub fn observe(&mut self, now: Instant, is_paced: bool, lag: impl FnOnce() -> i64) {
        if is_paced {
            self.paced += now - self.observed_at;
        }
        self.observed_at = now;
        if now - self.window_began >= WINDOW {
            let lag = lag();
            let earned = if lag < self.lag_then { self.paced } else { Duration::ZERO };
            *self = Self { granted: GRANTED_MAX.min(self.granted + earned), ..Self::new(now, lag) };
        }
    }

    pub fn granted(&self) -> Duration {
        self.granted
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn time_is_granted_only_while_catch_up_is_paced_and_the_lag_shrinks() {
        let granted_s = |seconds: u64, is_paced: fn(u64) -> bool, gain: i64| {
            let mut allowance = CatchUpAllowance::new(Instant(0), 1_000);
            for second in 1..=seconds {
                let now = Instant(0) + Duration::from_secs(second);
                allowance.observe(now, is_paced(second), || 1_000 - gain * second as i64);
            }
            allowance.granted().as_secs()
        };
        assert_eq!(granted_s(30, |_| true, 1), 30);
        assert_eq!(granted_s(30, |second| second <= 7, 1), 7);
        assert_eq!(granted_s(30, |_| false, 1), 0);
        assert_eq!(granted_s(30, |_| true, 0), 0);
        assert_eq!(granted_s(300, |_| true, 1), 120);
    }
}
