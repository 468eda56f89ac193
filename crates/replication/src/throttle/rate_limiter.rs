//! A token bucket for bytes, without a clock or a lock. It may be overdrawn, so that a batch of any size passes, and
//! what follows waits until the debt is paid. Little credit is saved up, so the rate also holds over a few seconds.
use std::time::Duration;

use env::Instant;

#[derive(Debug)]
pub struct RateLimiter {
    /// The limit in bytes per second, at least 1.
    rate: Option<u64>,
    /// Unused credit is kept for at most this long.
    burst: Duration,
    /// The bytes that may be sent as of `updated_at`. A debt is negative.
    credit: f64,
    updated_at: Instant,
}

impl RateLimiter {
    /// Creates a limiter without a limit.
    pub fn new(burst: Duration) -> Self {
        Self { rate: None, burst, credit: 0.0, updated_at: Instant(0) }
    }

    pub fn rate(&self) -> Option<u64> {
        self.rate
    }

    /// Changes the limit. A debt is paid at the new rate, or forgiven if there is no limit any more.
    pub fn set_rate(&mut self, bytes_per_second: Option<u64>, now: Instant) {
        self.refill(now);
        self.rate = bytes_per_second.map(|rate| rate.max(1));
    }

    /// The time from which more may be sent. It is `now` unless there is a debt.
    pub fn ready_at(&self, now: Instant) -> Instant {
        let debt = -self.credit_at(now);
        match self.rate {
            // Rounding up ensures that the debt is paid when the caller wakes.
            Some(rate) if debt >= 1.0 => Instant(now.0.saturating_add((debt / rate as f64 * 1e9).ceil() as u64)),
            _ => now,
        }
    }

    /// Charges bytes that have waited for the limiter.
    pub fn record(&mut self, bytes: u64, now: Instant) {
        self.refill(now);
        self.credit -= bytes as f64;
    }

    /// Charges bytes that never wait. They may exceed the rate for ever, so their debt is at most that of `window`.
    pub fn record_exempt(&mut self, bytes: u64, window: Duration, now: Instant) {
        self.refill(now);
        let debt_max = self.rate.unwrap_or(0) as f64 * window.as_secs_f64();
        self.credit = (self.credit - bytes as f64).max(self.credit.min(-debt_max));
    }

    fn refill(&mut self, now: Instant) {
        (self.credit, self.updated_at) = (self.credit_at(now), self.updated_at.max(now));
    }

    fn credit_at(&self, now: Instant) -> f64 {
        let Some(rate) = self.rate else { return 0.0 };
        let earned = rate as f64 * now.since(self.updated_at).as_secs_f64();
        (self.credit + earned).min(rate as f64 * self.burst.as_secs_f64())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const SECOND: Duration = Duration::from_secs(1);
    const START: Instant = Instant(0);

    fn limiter(rate: u64) -> RateLimiter {
        let mut limiter = RateLimiter::new(SECOND / 2);
        limiter.set_rate(Some(rate), START);
        limiter
    }

    #[test]
    fn the_rate_holds_for_small_and_large_batches_after_a_long_idle_time() {
        for batch in [100, 50_000, 250_000] {
            let (mut limiter, began) = (limiter(100_000), START + 3600 * SECOND);
            let (mut now, mut sent) = (began, 0);
            while now < began + 20 * SECOND {
                limiter.record(batch, now);
                sent += batch;
                now = limiter.ready_at(now);
            }
            assert!((2_000_000..=2_300_000).contains(&sent), "{sent} bytes in batches of {batch}");
        }
    }

    #[test]
    fn a_debt_is_paid_at_the_new_rate_and_forgiven_without_one() {
        let mut limiter = limiter(0);
        limiter.record(1000, START);
        assert_eq!(limiter.ready_at(START), START + 1000 * SECOND);
        limiter.set_rate(Some(500), START);
        assert_eq!(limiter.ready_at(START), START + 2 * SECOND);
        limiter.set_rate(None, START);
        assert_eq!(limiter.ready_at(START), START);
        limiter.record(1000, START);
        limiter.set_rate(Some(1), START);
        assert_eq!(limiter.ready_at(START), START);
    }

    #[test]
    fn exempt_bytes_are_remembered_for_one_window_and_forgive_no_debt() {
        let mut limiter = limiter(100);
        limiter.record_exempt(1_000_000, 11 * SECOND, START);
        assert_eq!(limiter.ready_at(START), START + 11 * SECOND);
        limiter.record(900, START);
        limiter.record_exempt(1, 11 * SECOND, START);
        assert_eq!(limiter.ready_at(START), START + 20 * SECOND);
    }
}
