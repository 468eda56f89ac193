//! Measures every group of this coordinator for a scrape of the metrics. Unlike a snapshot it has no limit on the number
//! of offsets: it holds one batch of groups at a time, and leaves unknown what it cannot learn before its deadline.
use std::time::Duration;

use coordinator::group::GroupSummary;
use env::Instant;

use super::leader_queries::Leaders;
use super::measurement::{MeasuredGroup, count_offsets, measure_records};
use super::scan_times::{ScanTimes, TimeReads};
use crate::broker::Broker;
use crate::future_combinators::BoxedFuture;

pub struct LagScan<'a> {
    broker: &'a Broker,
    began_at: Instant,
    /// The partitions of `__consumer_offsets` that have not been read yet.
    shards: Vec<i32>,
    /// The groups of the current shard that are in no batch yet.
    summaries: Vec<GroupSummary>,
    leaders: Leaders,
    times: &'a ScanTimes,
    reads: TimeReads,
}

/// A batch ends with the group that brings it to this many groups and offsets.
const BATCH_ENTRIES: usize = 20_000;
/// A broker that has not responded in this time is not asked again in the same scan.
const TIMEOUT: Duration = Duration::from_millis(1500);
/// No read of timestamps begins after this time, so that the rest is left for the lag in records.
const TIMESTAMPS_TIME_MAX: Duration = Duration::from_secs(3);
/// No other broker is waited for after this time. Prometheus gives a scrape ten seconds by default.
const TIME_MAX: Duration = Duration::from_secs(7);

impl<'a> LagScan<'a> {
    /// The deadlines count from `began_at`, which is before any wait for other scans.
    pub fn new(broker: &'a Broker, times: &'a ScanTimes, began_at: Instant) -> LagScan<'a> {
        LagScan {
            broker,
            began_at,
            shards: broker.groups.shards(),
            summaries: Vec::new(),
            leaders: Leaders::new(TIMEOUT, began_at + TIME_MAX),
            times,
            reads: TimeReads::until(began_at + TIMESTAMPS_TIME_MAX),
        }
    }

    /// Measures the next groups, or returns `None` after the last one.
    pub fn next_batch(&mut self) -> BoxedFuture<'_, Option<Vec<MeasuredGroup>>> {
        Box::pin(async move {
            let summaries = self.next_summaries().await;
            if summaries.is_empty() {
                self.times.forget_unseen_since(self.began_at);
                return None;
            }

            let mut groups = measure_records(self.broker, summaries, &mut self.leaders).await;
            self.times.fill(self.broker, &mut groups, &self.leaders, &mut self.reads).await;
            Some(groups)
        })
    }

    async fn next_summaries(&mut self) -> Vec<GroupSummary> {
        let mut batch = Vec::new();
        let mut entries = 0;
        while entries < BATCH_ENTRIES {
            if let Some(summary) = self.summaries.pop() {
                entries += 1 + count_offsets(&summary);
                batch.push(summary);
            } else if let Some(shard) = self.shards.pop() {
                self.summaries = self.broker.groups.summaries(shard);
                env::yield_now().await;
            } else {
                break;
            }
        }
        batch
    }
}
