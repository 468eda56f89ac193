//! One of Kafka's two replication quotas (KIP-73), and the warning that it is too low for a replica ever to catch up.
use std::time::Duration;

use env::Instant;
use env::sync::Mutex;
use metadata::{Image, Resource};
use record::BrokerId;

use super::Side;
use crate::throttle::{QuotaWindows, Throttle};

pub(super) struct ReplicationQuota {
    side: Side,
    pub throttle: Throttle,
    /// The time over which the write rate is measured.
    span: Duration,
    demand: Mutex<Demand>,
}

/// What producers write to the throttled partitions, counted once for each throttled replica.
#[derive(Default)]
struct Demand {
    /// When the throttle last held a replica back.
    held_at: Option<Instant>,
    bytes: u64,
    bytes_since: Instant,
    /// The bytes per second of the last complete span.
    write_rate: u64,
    warned_at: Option<Instant>,
}

const WARN_EVERY: Duration = Duration::from_secs(300);
/// A throttle that has held nothing back for this long is in nobody's way. Replicas that wait ask more often.
const HOLDS_FOR: Duration = Duration::from_secs(5);

impl ReplicationQuota {
    pub fn new(side: Side, windows: QuotaWindows) -> Self {
        Self { side, throttle: Throttle::new(windows), span: windows.span(), demand: Mutex::default() }
    }

    /// As in Kafka, the rate is that of this broker or else the cluster's default, and never from the file.
    pub fn configure(&self, image: &Image, node: BrokerId, now: Instant) {
        let rate = image.configs.dynamic_broker_value(node, self.rate_key());
        self.throttle.set_rate(rate.and_then(|rate| rate.trim().parse().ok()), now);
    }

    /// The time from which a throttled replica may be served. It is `now` unless the quota is exceeded.
    pub fn ready_at(&self, now: Instant) -> Instant {
        let ready_at = self.throttle.ready_at(now);
        if ready_at > now {
            let mut demand = self.demand.lock();
            if !demand.is_holding(now) {
                *demand = Demand { bytes_since: now, warned_at: demand.warned_at, ..Demand::default() };
            }
            demand.held_at = Some(now);
        }
        ready_at
    }

    /// Notes bytes that producers have written to a partition with a throttled replica.
    pub fn written(&self, bytes: u64, now: Instant) {
        let mut demand = self.demand.lock();
        demand.bytes = demand.bytes.saturating_add(bytes);
        let elapsed = now.since(demand.bytes_since);
        if elapsed < self.span {
            return;
        }
        demand.write_rate = (demand.bytes as f64 / elapsed.as_secs_f64()) as u64;
        (demand.bytes, demand.bytes_since) = (0, now);
        if demand.warned_at.is_none_or(|at| now.since(at) >= WARN_EVERY)
            && let Some(problem) = self.problem(&demand, now)
        {
            demand.warned_at = Some(now);
            tracing::warn!("{problem}");
        }
    }

    pub fn notice(&self, now: Instant) -> Option<String> {
        self.problem(&self.demand.lock(), now)
    }

    fn problem(&self, demand: &Demand, now: Instant) -> Option<String> {
        let rate = self.throttle.rate().filter(|rate| demand.is_holding(now) && *rate <= demand.write_rate)?;
        Some(format!(
            "{} is {rate}, but the throttled replicas need {} bytes a second only to keep up with producers, so they \
             never catch up; raise or remove the throttle",
            self.rate_key(),
            demand.write_rate
        ))
    }

    fn rate_key(&self) -> &'static str {
        match self.side {
            Side::Leader => "leader.replication.throttled.rate",
            Side::Follower => "follower.replication.throttled.rate",
        }
    }
}

impl Demand {
    fn is_holding(&self, now: Instant) -> bool {
        self.held_at.is_some_and(|at| now.since(at) < HOLDS_FOR)
    }
}

/// Whether the topic's list of throttled replicas for this side names the replica of a partition on `broker`.
pub(crate) fn is_listed(image: &Image, side: Side, topic: &std::sync::Arc<str>, index: i32, broker: BrokerId) -> bool {
    let key = match side {
        Side::Leader => "leader.replication.throttled.replicas",
        Side::Follower => "follower.replication.throttled.replicas",
    };
    image.configs.lists_replica(&Resource::Topic(topic.clone()), key, index, broker)
}
