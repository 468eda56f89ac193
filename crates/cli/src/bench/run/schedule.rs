//! The times at which one producer's records or transactions are due. They are a Poisson process, as the requests of
//! independent users are, so producers are never in step. The cluster's responses have no influence on them.
use std::time::Duration;

use env::Instant;

use super::random::Random;

pub struct Schedule {
    next: Instant,
    mean_gap_nanos: f64,
    random: Random,
}

impl Schedule {
    pub fn new(began: Instant, per_second: f64, random: Random) -> Schedule {
        assert!(per_second > 0.0, "a schedule has a rate");
        let mut schedule = Schedule { next: began, mean_gap_nanos: 1e9 / per_second, random };
        schedule.advance();
        schedule
    }

    pub fn next(&self) -> Instant {
        self.next
    }

    pub fn advance(&mut self) {
        let gap_nanos = (self.random.exponential() * self.mean_gap_nanos).round();
        self.next = self.next + Duration::from_nanos(gap_nanos as u64);
    }

    /// Returns how long it takes on average until `count` more are due.
    pub fn mean_time_of(&self, count: usize) -> Duration {
        Duration::from_nanos((self.mean_gap_nanos * count as f64) as u64)
    }

    /// Estimates how many are due before `end` and have not been taken. Drawing them all could take long.
    pub fn overdue_at(&self, end: Instant) -> u64 {
        (end.since(self.next).as_nanos() as f64 / self.mean_gap_nanos).ceil() as u64
    }
}
