//! The lag of the groups that this broker coordinates, in records and in time. It is measured when a query asks for
//! it, in each scrape of the metrics, and periodically for the history. Nothing here runs in a Produce, Fetch or OffsetCommit request.
mod history;
mod leader_queries;
pub mod local_logs;
mod measurement;
mod record_times;
mod scan;
mod scan_times;
pub(crate) mod state;

use std::hash::{Hash, Hasher};
use std::sync::Arc;
use std::time::Duration;

use env::Backoff;
use env::collections::ColdSort;
use private_api::groups::GroupLagDetail;
use protocol::ErrorCode;
use rustc_hash::FxHasher;

use crate::broker::Broker;
use crate::future_combinators::BoxedFuture;
pub use history::{series, trend};
pub use measurement::{MeasuredGroup, MeasuredOffset};
use measurement::{Turn, count_offsets, measure};
pub use scan::LagScan;
pub use scan_times::ScanTimes;
pub use state::{LagMonitor, LagSnapshot};

/// The most offsets that one snapshot covers. The lag of further groups is unknown.
const OFFSETS_MAX: usize = 200_000;
/// Queries reuse a measurement for this long per offset, so small clusters show every change at once.
const REUSE_PER_OFFSET: Duration = Duration::from_micros(100);
const REUSE_MAX: Duration = Duration::from_secs(2);
/// The history is sampled at this interval, but covers at most 2,000 offsets a second.
const SAMPLE_INTERVAL: Duration = Duration::from_secs(5);
const SAMPLE_INTERVAL_PER_OFFSET: Duration = Duration::from_micros(500);
/// The interval doubles up to this while no offset moves. It cannot grow for ever, because a coordinator does not see
/// what is produced to other brokers.
const IDLE_SAMPLE_INTERVAL: Duration = Duration::from_secs(30);

/// Returns a recent measurement of all groups. A new one is also added to the history. This future and
/// that of [`describe`] are boxed, so that the crates that await them do not compile the measurement again.
pub fn snapshot(broker: &Broker) -> BoxedFuture<'_, Arc<LagSnapshot>> {
    Box::pin(async move {
        let asked_at = broker.env.clock.now();
        let mut latest = broker.group_lag.latest.lock().await;
        let reuse = (REUSE_PER_OFFSET * latest.offsets).min(REUSE_MAX);
        if latest.ended_at.is_none_or(|ended_at| asked_at >= ended_at + reuse) {
            let next = measure_all(broker).await;
            history::record(broker, &latest, &next).await;
            *latest = Arc::new(next);
        }
        latest.clone()
    })
}

/// Measures one group now, or returns the error that a request for it would get.
pub fn describe<'a>(broker: &'a Broker, group_id: &'a str) -> BoxedFuture<'a, Result<GroupLagDetail, ErrorCode>> {
    Box::pin(async move {
        let summary = broker.groups.summary(group_id)?;
        let coordinator_since_ms = Some(broker.groups.rebalances(group_id, broker.env.clock.now())?.since_ms);
        let (groups, _) = measure(broker, vec![summary], &broker.group_lag.record_times).await;
        Ok(GroupLagDetail {
            group: groups[0].totals(broker.node_id),
            coordinator_since_ms,
            partitions: groups[0].partitions(),
        })
    })
}

/// Starts the task that fills the history, and ends when the broker is dropped. A broker whose groups have no offsets
/// reads nothing and sends nothing.
pub fn start_sampler(broker: &Arc<Broker>) {
    if !broker.activity.is_enabled() {
        return;
    }
    let (weak, clock) = (Arc::downgrade(broker), broker.env.clock.clone());
    let task = async move {
        let backoff = Backoff::new(SAMPLE_INTERVAL, IDLE_SAMPLE_INTERVAL);
        let mut interval = SAMPLE_INTERVAL;
        let mut fingerprint = 0;
        loop {
            clock.sleep_until(clock.now() + interval).await;
            let Some(broker) = weak.upgrade() else { return };
            let snapshot = snapshot(&broker).await;
            let is_idle = std::mem::replace(&mut fingerprint, snapshot.fingerprint) == snapshot.fingerprint;
            // Without offsets a sample costs nothing, so the first group need not wait for a long interval.
            let backs_off = is_idle && snapshot.offsets > 0;
            interval = if backs_off { backoff.after(interval) } else { SAMPLE_INTERVAL };
            interval = interval.max(SAMPLE_INTERVAL_PER_OFFSET * snapshot.offsets);
        }
    };
    broker.env.spawn.task("lag sampler", Box::pin(task));
}

async fn measure_all(broker: &Broker) -> LagSnapshot {
    let (mut summaries, mut offsets) = (Vec::new(), 0);
    for shard in broker.groups.shards() {
        for mut summary in broker.groups.summaries(shard) {
            let count = count_offsets(&summary);
            match offsets + count <= OFFSETS_MAX {
                true => offsets += count,
                false => (summary.committed, summary.share_partitions) = Default::default(),
            }
            summaries.push(summary);
        }
        env::yield_now().await;
    }
    summaries.cold_sort_by(|left, right| left.group_id.cmp(&right.group_id));
    let (groups, waiting) = measure(broker, summaries, &broker.group_lag.record_times).await;
    broker.group_lag.record_times.retain(&waiting);
    let (mut hasher, mut totals, mut turn) = (FxHasher::default(), Vec::with_capacity(groups.len()), Turn::default());
    for group in &groups {
        group.offsets.iter().for_each(|offset| (offset.committed, offset.bounds).hash(&mut hasher));
        totals.push(group.totals(broker.node_id));
        turn.spend(1 + group.offsets.len()).await;
    }
    LagSnapshot {
        groups: totals,
        ended_at: Some(broker.env.clock.now()),
        offsets: offsets as u32,
        fingerprint: hasher.finish(),
    }
}
