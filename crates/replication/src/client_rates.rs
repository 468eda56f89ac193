//! The moving averages of what clients write to a leader and read from it. They are computed from the partition's
//! counters when a load report looks at it, so the samples may be at any distance from each other.
use env::Instant;
use metadata::load_report::Rates;

/// The time constant of the averages.
const WINDOW_SECONDS: f64 = 1_800.0;
/// The time constant of the recent write rate.
const RECENT_WINDOW_SECONDS: f64 = 10.0;
/// Over a shorter time, one batch would look like a high rate.
const MEASURED_SECONDS_MIN: f64 = 5.0;

/// Bytes and seconds fade alike, so a young average is the mean since its start, and does not climb from zero.
pub(crate) struct RateMeter {
    sampled_at: Instant,
    /// The counters of written and of read bytes at the last sample.
    totals: [u64; 2],
    faded_bytes: [f64; 2],
    faded_seconds: f64,
    /// The written bytes and the seconds, which fade within the recent window.
    recent: (f64, f64),
}

impl RateMeter {
    pub fn new(totals: [u64; 2], now: Instant) -> Self {
        Self { sampled_at: now, totals, faded_bytes: [0.0; 2], faded_seconds: 0.0, recent: (0.0, 0.0) }
    }

    pub fn sample(&mut self, totals: [u64; 2], now: Instant) -> Option<Rates> {
        let seconds = now.since(self.sampled_at).as_secs_f64();
        let kept = WINDOW_SECONDS / (WINDOW_SECONDS + seconds);
        self.faded_bytes = [0, 1].map(|it| self.faded_bytes[it] * kept + (totals[it] - self.totals[it]) as f64);
        self.faded_seconds = self.faded_seconds * kept + seconds;
        let kept = RECENT_WINDOW_SECONDS / (RECENT_WINDOW_SECONDS + seconds);
        self.recent = (self.recent.0 * kept + (totals[0] - self.totals[0]) as f64, self.recent.1 * kept + seconds);
        (self.totals, self.sampled_at) = (totals, now.max(self.sampled_at));
        let [write, read] = self.faded_bytes.map(|bytes| (bytes / self.faded_seconds).round() as u64);
        let write_peak = write.max((self.recent.0 / self.recent.1).round() as u64);
        (self.faded_seconds >= MEASURED_SECONDS_MIN).then_some(Rates { write, read, write_peak })
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn at(seconds: u64) -> Instant {
        Instant(0) + Duration::from_secs(seconds)
    }

    #[test]
    fn a_rate_is_right_after_seconds_and_fades_within_hours_however_often_it_is_sampled() {
        for step in [2, 150] {
            let mut meter = RateMeter::new([700, 900], at(0));
            assert_eq!(meter.sample([1_700, 3_900], at(1)), None);
            let totals = |seconds: u64| [700 + 1_000 * seconds.min(3_600), 900 + 3_000 * seconds];
            assert_eq!(meter.sample(totals(6), at(6)), Some(Rates { write: 1_000, read: 3_000, write_peak: 1_000 }));
            let mut run = |from: u64, to: u64| {
                let samples = (from + step..=to).step_by(step as usize);
                samples.fold(None, |_, seconds| meter.sample(totals(seconds), at(seconds))).unwrap()
            };
            assert_eq!(run(150, 3_600).write, 1_000);
            assert!((300..400).contains(&run(3_600, 5_400).write), "half an hour after the last write");
            let late = run(5_400, 14_400);
            assert!(late.write < 5 && late.read == 3_000, "{late:?}");
        }
    }

    #[test]
    fn the_peak_follows_new_writes_within_seconds_and_falls_back_to_the_mean() {
        let mut meter = RateMeter::new([0, 0], at(0));
        let mut run = |from: u64, to: u64| {
            let totals = |seconds: u64| [1_000 * (seconds.clamp(600, 620) - 600), 0];
            (from..=to).step_by(2).fold(None, |_, seconds| meter.sample(totals(seconds), at(seconds))).unwrap()
        };
        let busy = run(2, 620);
        assert!(busy.write < 50 && busy.write_peak > 800, "{busy:?}");
        let idle = run(622, 700);
        assert!(idle.write > 0 && idle.write_peak == idle.write, "{idle:?}");
    }
}
