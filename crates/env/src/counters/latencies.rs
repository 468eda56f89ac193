//! A single-threaded latency histogram for benchmarks. Its buckets are at most 1.6 % wide, much finer than those of
//! [`crate::counters::Histogram`], and it always takes 24 KB.
use std::time::Duration;

/// Each power of two has this many buckets.
const PARTS: u64 = 64;
const PARTS_BITS: u32 = PARTS.trailing_zeros();
/// Latencies are capped at 2^52 nanoseconds, which is 52 days.
const POWERS: u32 = 52;
const BUCKETS: usize = (PARTS * (POWERS - PARTS_BITS + 1) as u64) as usize;

#[derive(Clone, Debug)]
pub struct Latencies {
    buckets: Vec<u64>,
    count: u64,
    sum_nanos: u64,
    max_nanos: u64,
}

impl Default for Latencies {
    fn default() -> Latencies {
        Latencies { buckets: vec![0; BUCKETS], count: 0, sum_nanos: 0, max_nanos: 0 }
    }
}

impl Latencies {
    pub fn add(&mut self, latency: Duration) {
        let nanos = u64::try_from(latency.as_nanos()).unwrap_or(u64::MAX).min((1 << POWERS) - 1);
        self.buckets[bucket(nanos)] += 1;
        self.count += 1;
        self.sum_nanos = self.sum_nanos.saturating_add(nanos);
        self.max_nanos = self.max_nanos.max(nanos);
    }

    pub fn count(&self) -> u64 {
        self.count
    }

    /// Returns the quantile `share` (0.0 to 1.0) in milliseconds, or 0 if no latency was recorded.
    pub fn quantile_ms(&self, share: f64) -> f64 {
        let rank = ((self.count as f64 * share).ceil() as u64).max(1);
        let mut seen = 0;
        let found = self.buckets.iter().position(|count| {
            seen += count;
            seen >= rank
        });
        found.map_or(0.0, |bucket| ms(highest(bucket).min(self.max_nanos)))
    }

    /// Returns the mean latency in milliseconds, or 0 if no latency was recorded.
    pub fn mean_ms(&self) -> f64 {
        ms(self.sum_nanos) / self.count.max(1) as f64
    }

    pub fn max_ms(&self) -> f64 {
        ms(self.max_nanos)
    }
}

fn ms(nanos: u64) -> f64 {
    nanos as f64 / 1e6
}

/// Returns a latency's bucket. Buckets are 1 ns wide below `2 * PARTS` ns, and double with each power of two.
fn bucket(nanos: u64) -> usize {
    let shift = (u64::BITS - nanos.leading_zeros()).saturating_sub(PARTS_BITS + 1);
    (u64::from(shift) * PARTS + (nanos >> shift)) as usize
}

/// The greatest latency in a bucket.
fn highest(bucket: usize) -> u64 {
    let bucket = bucket as u64;
    let shift = (bucket / PARTS).saturating_sub(1);
    ((bucket - shift * PARTS + 1) << shift) - 1
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_latency_is_in_a_bucket_that_is_hardly_wider_than_it() {
        let all = (0..100_000).chain((0..POWERS).flat_map(|power| [(1 << power) - 1, 1 << power, (1 << power) + 1]));
        for nanos in all {
            let found = bucket(nanos);
            assert!(found < BUCKETS, "{nanos}");
            let highest = highest(found);
            assert!(highest >= nanos && highest - nanos <= nanos / PARTS, "{nanos} {highest}");
        }
    }

    #[test]
    fn quantiles_are_hardly_above_the_exact_ones() {
        let mut latencies = Latencies::default();
        assert_eq!((latencies.quantile_ms(0.5), latencies.mean_ms()), (0.0, 0.0));
        for ms in 1..=1000 {
            latencies.add(Duration::from_millis(ms));
        }
        for (share, expected) in [(0.0, 1.0), (0.5, 500.0), (0.99, 990.0), (0.999, 999.0), (1.0, 1000.0)] {
            let found = latencies.quantile_ms(share);
            assert!(found >= expected && found <= expected * 1.016, "{share}: {found}");
        }
        assert_eq!((latencies.count(), latencies.mean_ms(), latencies.max_ms()), (1000, 500.5, 1000.0));
        latencies.add(Duration::MAX);
        assert!(latencies.max_ms() > 1e9);
    }
}
