//! How far a replica outside the ISR is behind its leader, and which of the two fetchers should therefore have it. A
//! Fetch response has only offsets, so bytes are estimated by the mean size of the records that were fetched last.
use std::time::Duration;

use env::Instant;
use planted_bugs::planted;
use record::Offset;

use super::Lane;
use crate::catch_up::ColdPages;
use crate::catch_up::tuning::{FAR_BYTES, NEAR_BYTES};

#[derive(Debug)]
pub(super) struct Lag {
    /// The leader's high watermark in its last response.
    pub high_watermark: Option<Offset>,
    /// The estimated bytes below that high watermark which the replica lacks.
    pub bytes: u64,
    /// The last response that had records.
    pub served: Option<Served>,
    /// The last time at which the replica may have been caught up, as far as it knows.
    pub caught_up_at: Instant,
    pub cold: ColdPages,
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Served {
    pub at: Instant,
    pub high_watermark: Offset,
    /// The mean over the last `sampled_bytes`, which are at most [`FAR_BYTES`] or one response. By a single small response
    /// with a large record, the replica would seem far behind, and each change of the fetcher costs time.
    pub bytes_per_offset: f64,
    sampled_bytes: u64,
}

/// What one response has brought for a partition.
#[derive(Clone, Copy, Debug)]
pub(super) struct Progress {
    pub from: Offset,
    /// The replica's log end offset after the append.
    pub end: Offset,
    pub bytes: u64,
    pub high_watermark: Offset,
    /// Whether the high watermark waits for this replica, if the leader says so.
    pub is_awaited: Option<bool>,
    pub at: Instant,
}

impl Lag {
    /// A replica may have been caught up just before its broker restarted, and its leader still knows that.
    pub const fn new(now: Instant) -> Self {
        Self { high_watermark: None, bytes: 0, served: None, caught_up_at: now, cold: ColdPages::NEW }
    }

    /// Notes a response to the fetcher `lane`, and returns the fetcher that is to send the next request. `lag_max` is
    /// `replica.lag.time.max.ms`.
    pub fn update(&mut self, progress: &Progress, lane: Lane, is_throttled: bool, lag_max: Duration) -> Lane {
        let Progress { from, end, bytes, high_watermark, at, .. } = *progress;
        if end > from {
            let earlier_bytes = self.served.map_or(0, |it| it.sampled_bytes.min(FAR_BYTES.saturating_sub(bytes)));
            let earlier = self.served.filter(|_| earlier_bytes > 0);
            let earlier_offsets = earlier.map_or(0.0, |it| earlier_bytes as f64 / it.bytes_per_offset);
            let sampled_bytes = earlier_bytes + bytes;
            let bytes_per_offset = sampled_bytes as f64 / (earlier_offsets + (end - from) as f64);
            self.served = Some(Served { at, high_watermark, bytes_per_offset, sampled_bytes });
        }
        let offsets = (high_watermark - end).max(0) as u64;
        self.bytes = offsets.max(self.served.map_or(0.0, |served| offsets as f64 * served.bytes_per_offset) as u64);
        let was_passed =
            self.high_watermark.replace(high_watermark).is_some_and(|then| high_watermark > then.max(from));
        planted!(ThrottleCountingFollower if lane == Lane::CatchUp => return lane);
        // A leader waits for a follower from the fetch that reaches its earlier log end offset, which is at least the
        // high watermark, and goes on waiting for `lag_max`. So the replica changes fetchers before that fetch.
        let is_near = !is_throttled && self.served.is_some() && self.bytes <= bytes.max(NEAR_BYTES);
        if offsets == 0 || progress.is_awaited == Some(true) || lane == Lane::CatchUp && is_near {
            self.caught_up_at = at;
            return Lane::InSync;
        }
        // Kafka's leaders do not say whom they wait for, but a high watermark that passes a replica does not wait.
        let is_not_awaited = progress.is_awaited == Some(false) || was_passed || at.since(self.caught_up_at) > lag_max;
        if is_not_awaited && (is_throttled || self.bytes > FAR_BYTES) { Lane::CatchUp } else { lane }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const LAG_MAX: Duration = Duration::from_secs(30);

    /// A response at `second` with records of 1 KiB.
    fn response(from: i64, end: i64, high_watermark: i64, is_awaited: Option<bool>, second: u64) -> Progress {
        let (bytes, at) = ((end - from) as u64 * 1024, Instant(0) + Duration::from_secs(second));
        Progress { from: Offset(from), end: Offset(end), bytes, high_watermark: Offset(high_watermark), is_awaited, at }
    }

    fn lane_after(mut lane: Lane, is_throttled: bool, responses: &[Progress]) -> Lane {
        let mut lag = Lag::new(Instant(0));
        for response in responses {
            lane = lag.update(response, lane, is_throttled, LAG_MAX);
        }
        lane
    }

    #[test]
    fn only_a_replica_that_is_far_behind_or_throttled_leaves_the_in_sync_fetcher() {
        let (near, far) = (response(0, 1000, 5000, Some(false), 0), response(0, 1000, 50_000, Some(false), 0));
        assert_eq!(lane_after(Lane::InSync, false, &[near]), Lane::InSync);
        assert_eq!(lane_after(Lane::InSync, true, &[near]), Lane::CatchUp);
        assert_eq!(lane_after(Lane::InSync, false, &[far]), Lane::CatchUp);
    }

    #[test]
    fn one_large_record_does_not_make_a_replica_far_behind_but_many_do() {
        let large = |from| Progress { bytes: 100 << 10, ..response(from, from + 1, 4000, Some(false), 0) };
        let mut responses = vec![response(0, 1000, 4000, Some(false), 0), large(1000)];
        assert_eq!(lane_after(Lane::InSync, false, &responses), Lane::InSync);
        responses.extend((1001..1050).map(large));
        assert_eq!(lane_after(Lane::InSync, false, &responses), Lane::CatchUp);
    }

    #[test]
    fn a_replica_that_the_high_watermark_waits_for_belongs_to_the_in_sync_fetcher_however_far_behind() {
        for lane in [Lane::InSync, Lane::CatchUp] {
            assert_eq!(lane_after(lane, true, &[response(0, 1000, 50_000, Some(true), 0)]), Lane::InSync);
        }
    }

    #[test]
    fn a_leader_of_kafka_may_wait_until_its_high_watermark_moves_or_the_lag_time_is_over() {
        let after = |high_watermark, second| {
            let responses = [response(0, 1000, 50_000, None, 0), response(1000, 2000, high_watermark, None, second)];
            lane_after(Lane::InSync, false, &responses)
        };
        assert_eq!(
            [after(50_000, 29), after(50_001, 1), after(50_000, 31)],
            [Lane::InSync, Lane::CatchUp, Lane::CatchUp]
        );
    }

    #[test]
    fn a_replica_is_handed_over_one_read_before_the_end_or_at_the_end_if_it_is_throttled() {
        let after = |is_throttled, end| lane_after(Lane::CatchUp, is_throttled, &[response(0, end, 10_000, None, 0)]);
        assert_eq!(
            [after(false, 0), after(false, 4999), after(false, 5000)],
            [Lane::CatchUp, Lane::CatchUp, Lane::InSync]
        );
        assert_eq!([after(true, 9999), after(true, 10_000)], [Lane::CatchUp, Lane::InSync]);
    }
}
