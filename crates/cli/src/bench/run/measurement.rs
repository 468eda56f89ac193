//! The counts and latencies of a run, which its producers and consumers share. Rates count what happens within the
//! window. Latencies also count the responses after it, so that a stall at its end is not hidden.
use std::ops::Range;
use std::time::Duration;

use env::Instant;
use env::counters::Latencies;

use super::load::Load;
use super::payload::Stamp;
use super::random::mix;

/// A cluster keeps the rate if it ends no further behind than this share of the window, or than `LAG_MIN`.
const LAG_SHARE_MAX: f64 = 0.02;
const LAG_MIN: Duration = Duration::from_millis(100);

pub struct Measurement {
    /// The time from the end of the warm-up to the end of the load.
    pub window: Range<Instant>,
    pub acknowledgement: Latencies,
    pub end_to_end: Latencies,
    pub transaction: Latencies,
    /// The latencies of acknowledgements and of consumed records since the last line of progress.
    pub recent_acknowledgement: Latencies,
    pub recent_end_to_end: Latencies,
    pub transactions: u64,
    pub retries: u64,
    /// The records that were due before the window's end. Each producer adds its own when it ends.
    pub records_due: u64,
    /// Whether some of them were never sent, and so have no latency.
    pub has_unsent_records: bool,
    /// The records that were acknowledged or, in a transaction, committed.
    pub produced: Tally,
    pub consumed: Vec<Tally>,
}

/// The records that the producers have written, or that one consumer has read.
#[derive(Clone)]
pub struct Tally {
    pub total: u64,
    pub in_window: u64,
    before_end: u64,
    partitions: Vec<Digest>,
}

/// A set of records. Sets with the same count and the same sum of their hashed ids are taken to be equal.
#[derive(Clone, Copy, Default, Eq, PartialEq)]
struct Digest {
    count: u64,
    hash_sum: u64,
}

impl Measurement {
    pub fn new(load: &Load, window: Range<Instant>) -> Measurement {
        let partitions = vec![Digest::default(); load.partitions as usize];
        let nothing = Tally { total: 0, in_window: 0, before_end: 0, partitions };
        Measurement {
            window,
            acknowledgement: Latencies::default(),
            end_to_end: Latencies::default(),
            transaction: Latencies::default(),
            recent_acknowledgement: Latencies::default(),
            recent_end_to_end: Latencies::default(),
            transactions: 0,
            retries: 0,
            records_due: 0,
            has_unsent_records: false,
            consumed: vec![nothing.clone(); load.consumers.into()],
            produced: nothing,
        }
    }

    pub fn record_acknowledged(&mut self, stamp: Stamp, now: Instant) {
        self.recent_acknowledgement.add(now.since(stamp.due));
        if now >= self.window.start {
            self.acknowledgement.add(now.since(stamp.due));
        }
    }

    pub fn record_produced(&mut self, partition: i32, stamp: Stamp, now: Instant) {
        self.produced.add(partition, stamp, now, &self.window);
    }

    pub fn record_consumed(&mut self, consumer: usize, partition: i32, stamp: Stamp, now: Instant) {
        self.consumed[consumer].add(partition, stamp, now, &self.window);
        self.recent_end_to_end.add(now.since(stamp.due));
        if now >= self.window.start {
            self.end_to_end.add(now.since(stamp.due));
        }
    }

    pub fn transaction_committed(&mut self, due: Instant, now: Instant) {
        self.transactions += u64::from(self.window.contains(&now));
        if now >= self.window.start {
            self.transaction.add(now.since(due));
        }
    }

    pub fn duration(&self) -> Duration {
        self.window.end.since(self.window.start)
    }

    /// Returns how many acknowledged records the consumers still lack in all.
    pub fn unread(&self) -> u64 {
        let pairs = self.consumed.iter().flat_map(|tally| tally.partitions.iter().zip(&self.produced.partitions));
        pairs.map(|(read, written)| written.count.saturating_sub(read.count)).sum()
    }

    /// Describes the first difference of each consumer that has not read exactly the acknowledged records.
    pub fn differences(&self, topic: &str) -> Vec<String> {
        let difference = |(consumer, tally): (usize, &Tally)| {
            let mut pairs = tally.partitions.iter().zip(&self.produced.partitions).enumerate();
            let (partition, (read, written)) = pairs.find(|(_, (read, written))| read != written)?;
            let (read, written) = (read.count, written.count);
            Some(match read == written {
                true => {
                    format!("consumer {consumer} has read other records of {topic}/{partition} than were acknowledged")
                }
                false => format!(
                    "consumer {consumer} has read {read} records of {topic}/{partition}, but {written} were acknowledged"
                ),
            })
        };
        self.consumed.iter().enumerate().filter_map(difference).collect()
    }

    /// Returns how many due records were not yet acknowledged, or not yet read by some consumer, at the window's end.
    pub fn backlog(&self) -> u64 {
        let done = self.consumed.iter().map(|tally| tally.before_end).fold(self.produced.before_end, u64::min);
        self.records_due.saturating_sub(done)
    }

    pub fn lag_max(&self) -> Duration {
        self.duration().mul_f64(LAG_SHARE_MAX).max(LAG_MIN)
    }

    pub fn has_kept(&self, rate: u64, load: &Load) -> bool {
        // At any rate, each producer may just be waiting for one response.
        let in_flight = u64::from(load.producers) * load.transaction_records.unwrap_or(1);
        let backlog_max = in_flight.max((self.lag_max().as_secs_f64() * rate as f64) as u64);
        !self.has_unsent_records && self.backlog() <= backlog_max
    }
}

impl Tally {
    fn add(&mut self, partition: i32, stamp: Stamp, now: Instant, window: &Range<Instant>) {
        self.total += 1;
        self.in_window += u64::from(window.contains(&now));
        self.before_end += u64::from(now < window.end);

        let digest = &mut self.partitions[partition as usize];
        digest.count += 1;
        digest.hash_sum = digest.hash_sum.wrapping_add(mix(stamp.id));
    }
}

#[cfg(test)]
mod tests {
    use super::super::load::LoadName;
    use super::*;

    fn differences_after_reading(ids: &[u64]) -> Vec<String> {
        let mut measurement = Measurement::new(&Load::named(LoadName::Stream), Instant(0)..Instant(10));
        let stamp = |id| Stamp { id, due: Instant(1) };
        (1..=3).for_each(|id| measurement.record_produced(7, stamp(id), Instant(2)));
        ids.iter().for_each(|id| measurement.record_consumed(0, 7, stamp(*id), Instant(3)));
        measurement.differences("t")
    }

    #[test]
    fn a_lost_record_is_found_even_if_a_duplicate_takes_its_place() {
        assert_eq!(differences_after_reading(&[1, 2, 3]), [""; 0]);
        assert_eq!(
            differences_after_reading(&[1, 3]),
            ["consumer 0 has read 2 records of t/7, but 3 were acknowledged"]
        );
        assert_eq!(
            differences_after_reading(&[1, 2, 2, 3]),
            ["consumer 0 has read 4 records of t/7, but 3 were acknowledged"]
        );
        assert_eq!(
            differences_after_reading(&[2, 2, 2]),
            ["consumer 0 has read other records of t/7 than were acknowledged"]
        );
    }
}
