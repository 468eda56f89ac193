//! Steers the rate of catch-up by the delay that producers see, against a baseline without catch-up. This is a pure
//! state machine: it is told what has happened in each tick, and knows no clock, lock or replica.
use std::time::Duration;

use env::counters::Distribution;
use planted_bugs::planted;

use super::tuning::*;

#[derive(Debug)]
pub(super) struct Steering {
    phase: Phase,
    /// The rate in bytes per second while the phase is `Steering`.
    rate: f64,
    /// For how much longer the probe may run. Without it, noise would keep `peak_rate` and so the floor near the start.
    probe_left: Duration,
    /// The last tick that copied anything has copied a partition that lacks a replica.
    is_urgent: bool,
    /// The delay has not risen yet, so the rate doubles.
    is_starting: bool,
    write_rate: f64,
    /// The highest rate at which one tick has copied.
    peak_rate: f64,
    baseline: Duration,
    /// The delay that was judged last.
    delay: Duration,
    /// What has happened since the delay was last judged.
    gathered: Tick,
    without_producers_for: Duration,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Phase {
    /// Catch-up has just dropped to its lowest rate, and what it had begun still delays producers.
    Settling,
    /// Catch-up stays at its lowest rate while the baseline is measured.
    Measuring,
    Steering,
    /// The broker has no producers.
    Unlimited,
}

/// What has happened on a broker during one tick.
#[derive(Clone, Debug)]
pub(super) struct Tick {
    pub elapsed: Duration,
    /// How long producers have waited.
    pub delays: Distribution,
    pub copied_bytes: u64,
    /// The bytes that producers have written to the partitions that catch up.
    pub written_bytes: u64,
    /// Some of the copied bytes were of a partition that lacks a replica.
    pub is_urgent: bool,
}

/// The state of catch-up on a broker, for metrics.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CatchUpStatus {
    /// One of [`Self::STATES`].
    pub state: &'static str,
    /// The limit in bytes per second.
    pub rate: Option<u64>,
    pub baseline: Duration,
    pub delay: Duration,
}

impl CatchUpStatus {
    pub const STATES: [&str; 5] = ["idle", "measuring", "steering", Self::FLOOR, "unlimited"];
    pub(super) const FLOOR: &str = "floor";
    pub(super) const IDLE: Self = Self { state: "idle", rate: None, baseline: Duration::ZERO, delay: Duration::ZERO };
}

impl Tick {
    const NONE: Self = Self {
        elapsed: Duration::ZERO,
        delays: Distribution::NONE,
        copied_bytes: 0,
        written_bytes: 0,
        is_urgent: false,
    };

    fn add(&mut self, other: &Self) {
        self.elapsed += other.elapsed;
        self.delays.add(&other.delays);
        self.copied_bytes += other.copied_bytes;
    }

    /// The delay, once there are enough samples to judge it.
    fn delay(&self) -> Option<Duration> {
        self.delays.quantile(QUANTILE).filter(|_| self.delays.count() >= SAMPLES_MIN || self.elapsed >= SAMPLING_MAX)
    }
}

impl Steering {
    /// Begins by measuring the baseline. If the first tick has no producers, the limit is lifted.
    pub fn new() -> Self {
        let probe_left = PROBE_MAX;
        planted!(NoCatchUpFloor => let probe_left = Duration::ZERO);
        Self {
            phase: Phase::Measuring,
            rate: START_RATE,
            probe_left,
            is_urgent: false,
            is_starting: true,
            write_rate: 0.0,
            peak_rate: 0.0,
            baseline: Duration::ZERO,
            delay: Duration::ZERO,
            gathered: Tick::NONE,
            without_producers_for: PRODUCERS_GONE_AFTER,
        }
    }

    /// The bytes per second that catch-up may copy until the next tick. `None` is no limit.
    pub fn limit(&self) -> Option<u64> {
        planted!(BaselineDuringCatchUp if matches!(self.phase, Phase::Settling | Phase::Measuring) => return None);
        match self.phase {
            Phase::Unlimited => None,
            Phase::Settling | Phase::Measuring => Some(self.gaining_rate() as u64),
            Phase::Steering => Some(self.rate.max(self.floor()) as u64),
        }
    }

    /// The limit, or the highest rate that was reached if that is lower.
    pub fn expected_rate(&self) -> Option<u64> {
        self.limit().map(|limit| limit.min(self.peak_rate as u64))
    }

    pub fn status(&self) -> CatchUpStatus {
        let state = match self.phase {
            Phase::Settling | Phase::Measuring => "measuring",
            Phase::Steering if self.rate <= self.floor() && self.is_above(SHRINK_ABOVE) => CatchUpStatus::FLOOR,
            Phase::Steering => "steering",
            Phase::Unlimited => "unlimited",
        };
        CatchUpStatus { state, rate: self.limit(), baseline: self.baseline, delay: self.delay }
    }

    /// `is_pause` says whether the tick ends within the time in which all brokers measure their baselines.
    pub fn tick(&mut self, tick: &Tick, is_pause: bool) {
        let weight = tick.elapsed.div_duration_f64(WRITE_RATE_TIME).min(1.0);
        self.write_rate += (per_second(tick.written_bytes, tick.elapsed) - self.write_rate) * weight;
        let copied = per_second(tick.copied_bytes, tick.elapsed);
        let is_rising = copied > PROBE_RISE * self.peak_rate;
        self.peak_rate = self.peak_rate.max(copied);
        if tick.copied_bytes > 0 {
            self.is_urgent = tick.is_urgent;
        }
        self.without_producers_for = match tick.delays.count() {
            0 => self.without_producers_for + tick.elapsed,
            _ => Duration::ZERO,
        };
        match self.phase {
            _ if self.without_producers_for >= PRODUCERS_GONE_AFTER => {
                *self = Self {
                    phase: Phase::Unlimited,
                    write_rate: self.write_rate,
                    peak_rate: self.peak_rate,
                    // A copy without a limit is as good as a probe.
                    probe_left: if copied > START_RATE { Duration::ZERO } else { self.probe_left },
                    ..Self::new()
                };
            }
            Phase::Unlimited => self.enter(Phase::Settling),
            Phase::Settling => self.enter(Phase::Measuring),
            Phase::Measuring => self.measure(tick, is_pause),
            Phase::Steering if is_pause => self.enter(Phase::Settling),
            Phase::Steering if !self.probe_left.is_zero() => self.probe(tick.elapsed, copied, is_rising),
            Phase::Steering => self.steer(tick),
        }
    }

    fn enter(&mut self, phase: Phase) {
        (self.phase, self.gathered) = (phase, Tick::NONE);
    }

    fn measure(&mut self, tick: &Tick, is_pause: bool) {
        // Other brokers may have resumed during the tick that ends the pause, so it counts only if it is needed.
        if is_pause || self.gathered.delay().is_none() {
            self.gathered.add(tick);
        }
        if let Some(delay) = self.gathered.delay().filter(|_| !is_pause) {
            (self.baseline, self.delay) = (delay, delay);
            self.enter(Phase::Steering);
        }
    }

    /// Doubles the rate until the copy gets no faster. While the broker at the other end still measures its baseline,
    /// the copy is below the start rate, and while that broker probes, the copy's rate rises.
    fn probe(&mut self, elapsed: Duration, copied: f64, is_rising: bool) {
        self.probe_left = self.probe_left.saturating_sub(elapsed);
        let rate = self.rate.max(self.floor());
        if copied >= PROBE_USED * rate {
            self.rate = 2.0 * rate;
        } else if copied > START_RATE && !is_rising {
            (self.rate, self.probe_left) = (SHRINKAGE * self.peak_rate, Duration::ZERO);
        }
    }

    fn steer(&mut self, tick: &Tick) {
        self.gathered.add(tick);
        let Some(delay) = self.gathered.delay() else { return };
        self.delay = delay;
        let (rate, copied) =
            (self.rate.max(self.floor()), per_second(self.gathered.copied_bytes, self.gathered.elapsed));
        self.is_starting &= !self.is_above(GROW_BELOW);
        if self.is_above(SHRINK_ABOVE) {
            // A limit that was not reached has not caused the delay, so what was copied is the measure.
            self.rate = (copied.clamp(rate / 2.0, rate) * SHRINKAGE).max(self.floor());
        } else if !self.is_above(GROW_BELOW) && copied >= rate / 2.0 {
            // Only a rate that is used grows. Otherwise it would be far too high once the other side is faster.
            self.rate = rate * if self.is_starting { 2.0 } else { GROWTH };
        }
        self.gathered = Tick::NONE;
    }

    fn is_above(&self, (factor, margin): (f64, Duration)) -> bool {
        self.delay > self.baseline.mul_f64(factor) + margin
    }

    /// The lowest rate to which the delay can drive catch-up.
    fn floor(&self) -> f64 {
        let share = if self.is_urgent { URGENT_FLOOR_SHARE } else { FLOOR_SHARE };
        planted!(NoCatchUpFloor => let share = 0.0);
        self.gaining_rate().max(share * self.peak_rate)
    }

    /// The rate at which a replica still gains on its leader, so that every move ends.
    fn gaining_rate(&self) -> f64 {
        planted!(NoCatchUpFloor => return 1024.0);
        FLOOR.0 * self.write_rate + FLOOR.1
    }
}

fn per_second(bytes: u64, elapsed: Duration) -> f64 {
    bytes as f64 / elapsed.max(Duration::from_millis(1)).as_secs_f64()
}

#[cfg(test)]
mod tests;
