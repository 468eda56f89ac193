//! Counts a topic's offsets over time. It reads no records: the brokers' time indexes say at which offset each bucket
//! begins. So markers and compacted records count too, and a late record counts with those that it arrived with.
use std::collections::BTreeMap;

use super::Leaders;
use super::leaders::Listed;
use crate::Error;
use crate::offset_lookup::LATEST;

/// The special timestamp with which ListOffsets requests the record with the largest timestamp (KIP-734).
const MAX_TIMESTAMP: i64 = -3;
/// With many partitions there are fewer buckets, so that the brokers make about this many lookups at most.
const LOOKUPS_MAX: usize = 4000;
const BUCKETS_MIN: usize = 4;
const BUCKETS_MAX: usize = 90;
/// The end of the year 9999. Later timestamps count as this one.
const TIME_MS_MAX: i64 = 253_402_300_799_999;

const MINUTE_MS: i64 = 60_000;
const HOUR_MS: i64 = 60 * MINUTE_MS;
const DAY_MS: i64 = 24 * HOUR_MS;
#[rustfmt::skip]
const WIDTHS_MS: [i64; 24] = [
    1, 2, 5, 10, 20, 50, 100, 200, 500, 1000, 2000, 5000, 15_000, 30_000,
    MINUTE_MS, 2 * MINUTE_MS, 5 * MINUTE_MS, 15 * MINUTE_MS, 30 * MINUTE_MS,
    HOUR_MS, 2 * HOUR_MS, 6 * HOUR_MS, 12 * HOUR_MS, DAY_MS,
];

#[derive(Debug, Default)]
pub struct Histogram {
    pub start_ms: i64,
    pub bucket_ms: i64,
    pub counts: Vec<i64>,
    /// The errors of the partitions that are not counted.
    pub failures: Vec<Error>,
}

/// By default it reaches from the first record to the newest.
pub async fn histogram(mut leaders: Leaders, since_ms: Option<i64>, until_ms: Option<i64>) -> Result<Histogram, Error> {
    let since_ms = since_ms.map(|ms| ms.clamp(0, TIME_MS_MAX));
    let ends = leaders.list_offsets(LATEST, false, &|_| true).await?;
    let mut next = leaders.list_offsets(since_ms.unwrap_or(0), false, &|_| true).await?;
    next.retain(|index, listed| listed.offset >= 0 && ends.contains_key(index));
    let last_ms = match until_ms {
        Some(until_ms) => Some(until_ms.saturating_sub(1)),
        None => {
            let newest = leaders.list_offsets(MAX_TIMESTAMP, false, &|index| next.contains_key(&index)).await?;
            newest.values().chain(next.values()).map(|listed| listed.timestamp_ms).max()
        }
    };
    let mut histogram = Histogram::default();
    let first_ms = since_ms.or(next.values().map(|listed| listed.timestamp_ms.min(TIME_MS_MAX)).min());
    if let Some((first_ms, last_ms)) = first_ms.zip(last_ms).filter(|(first_ms, last_ms)| first_ms <= last_ms) {
        let (last_ms, buckets) = (last_ms.min(TIME_MS_MAX), LOOKUPS_MAX / next.len().max(1));
        let width_ms = (last_ms - first_ms) / buckets.clamp(BUCKETS_MIN, BUCKETS_MAX) as i64 + 1;
        let whole_days = (width_ms + DAY_MS - 1) / DAY_MS * DAY_MS;
        histogram.bucket_ms = WIDTHS_MS.into_iter().find(|round| *round >= width_ms).unwrap_or(whole_days);
        histogram.start_ms = first_ms - first_ms % histogram.bucket_ms;
        for start_ms in (histogram.start_ms..=last_ms).step_by(histogram.bucket_ms as usize) {
            let end_ms = (start_ms + histogram.bucket_ms).min(last_ms + 1);
            histogram.counts.push(count_until(&mut leaders, end_ms, &mut next, &ends).await?);
        }
    }
    Ok(Histogram { failures: leaders.failed.into_values().collect(), ..histogram })
}

/// Advances `next`, the first record of each partition that is not yet counted, to `end_ms`.
async fn count_until(
    leaders: &mut Leaders,
    end_ms: i64,
    next: &mut BTreeMap<i32, Listed>,
    ends: &BTreeMap<i32, Listed>,
) -> Result<i64, Error> {
    let is_in_bucket = |index| next.get(&index).is_some_and(|listed| listed.timestamp_ms < end_ms);
    let mut count = 0;
    for (index, listed) in leaders.list_offsets(end_ms, false, &is_in_bucket).await? {
        let before = if listed.offset < 0 { next.remove(&index) } else { next.insert(index, listed) };
        if let Some((before, end)) = before.zip(ends.get(&index)) {
            count += (if listed.offset < 0 { end.offset } else { listed.offset } - before.offset).max(0);
        }
    }
    Ok(count)
}
