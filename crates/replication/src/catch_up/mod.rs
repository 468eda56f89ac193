//! The limits on replicas that are behind their leaders: Kafka's replication throttles, which an operator sets, and the
//! pace of catch-up, which a broker steers by the delay of its producers. Each applies to what the broker sends as a
//! leader and to what it fetches as a follower. Neither ever holds back a replica that the high watermark waits for.
mod cold_pages;
mod leader_side;
mod pace;
mod quota;
mod steering;
pub mod tagged_field;
pub(crate) mod tuning;

use std::sync::Arc;
use std::time::Duration;

use env::counters::Counter;
use env::{Clock, Instant};
use metadata::Image;
use record::BrokerId;

pub(crate) use self::cold_pages::ColdPages;
pub(crate) use self::leader_side::CopyProgress;
pub use self::leader_side::FollowerRead;
use self::pace::Pace;
use self::quota::ReplicationQuota;
pub(crate) use self::quota::is_listed;
pub use self::steering::CatchUpStatus;
use self::tuning::{READ_BYTES_MAX, TICK, WRITE_RATE_TIME};
use crate::throttle::QuotaWindows;

/// The end of the client id of a catch-up fetcher, by which a leader recognises its requests.
pub const CLIENT_ID_SUFFIX: &str = "-catch-up";

pub struct ReplicationLimits {
    clock: Arc<dyn Clock>,
    quotas: [ReplicationQuota; 2],
    pace: Pace,
    copied_bytes: [Counter; 2],
}

/// The role in which a broker copies records.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Side {
    Leader,
    Follower,
}

/// The limits that apply to one replica.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct Applicable {
    /// The topic's list of throttled replicas names it, so its bytes count towards the quota.
    pub is_listed: bool,
    /// The high watermark does not wait for it, so it may be held back.
    pub is_behind: bool,
    /// It catches up at the steered rate. This implies `is_behind`.
    pub is_paced: bool,
    /// Its partition lacks a replica, so the steered rate has a higher floor. This implies `is_paced`.
    pub is_urgent: bool,
}

/// The growth of a log since a read that is longer ago than this says nothing about its present write rate.
const GROWTH_AGE_MAX: Duration = Duration::from_secs(120);

impl Applicable {
    fn is_throttled(self) -> bool {
        self.is_listed && self.is_behind
    }

    pub fn may_wait(self) -> bool {
        self.is_throttled() || self.is_paced
    }
}

impl ReplicationLimits {
    pub(crate) fn new(clock: Arc<dyn Clock>, windows: QuotaWindows) -> Self {
        let quotas = [Side::Leader, Side::Follower].map(|side| ReplicationQuota::new(side, windows));
        Self { pace: Pace::new(clock.clone()), clock, quotas, copied_bytes: Default::default() }
    }

    /// Applies the throttled rates of the metadata.
    pub(crate) fn configure(&self, image: &Image, node: BrokerId) {
        self.quotas.iter().for_each(|quota| quota.configure(image, node, self.clock.now()));
    }

    /// Notes that a producer's records have just become durable or committed, and have waited for that `since`.
    #[inline]
    pub fn producer_waited(&self, since: Instant) {
        self.pace.producer_waited(since);
    }

    /// Returns `None` if the replica may be copied now, and else when to ask again. That is within a tick, so a changed
    /// or removed throttle needs no notification.
    pub fn held_until(&self, side: Side, limits: Applicable, now: Instant) -> Option<Instant> {
        let of_quota = limits.is_throttled().then(|| self.quota(side).ready_at(now));
        let of_pace = limits.is_paced.then(|| self.pace.ready_at(side, now));
        of_quota.max(of_pace).filter(|ready_at| *ready_at > now).map(|ready_at| ready_at.min(now + TICK))
    }

    /// How many bytes one response should have at most for all replicas with these limits.
    pub fn read_bytes_max(&self, side: Side, limits: Applicable) -> usize {
        let of_quota = if limits.is_throttled() { self.quota(side).throttle.read_bytes_max() } else { usize::MAX };
        of_quota.min(if limits.is_paced { self.pace.read_bytes_max() } else { READ_BYTES_MAX } as usize)
    }

    pub(crate) fn has_throttle(&self, side: Side) -> bool {
        self.quota(side).throttle.rate().is_some()
    }

    /// Charges bytes that were sent or fetched. As in Kafka, those of a listed replica count even if it is in sync.
    pub(crate) fn copied(&self, side: Side, limits: Applicable, bytes: u64, now: Instant) {
        let quota = self.quota(side);
        if limits.is_throttled() {
            quota.throttle.record(bytes, now);
        } else if limits.is_listed {
            quota.throttle.record_exempt(bytes, now);
            quota.written(bytes, now);
        }
        if limits.is_paced {
            self.pace.copied(side, bytes, limits.is_urgent, now);
        }
        if limits.is_behind {
            self.copied_bytes[side as usize].add(bytes);
        }
    }

    /// Notes by how many bytes the leader's log has grown `since` a replica that is behind was last served.
    pub(crate) fn written(&self, side: Side, limits: Applicable, bytes: u64, since: Instant, now: Instant) {
        if limits.is_throttled() && now.since(since) <= GROWTH_AGE_MAX {
            self.quota(side).written(bytes, now);
        }
        // A partition that waits for its turn raises the floor only once it is being copied.
        if limits.is_paced && now.since(since) <= WRITE_RATE_TIME {
            self.pace.written(side, bytes);
        }
    }

    /// Says which throttles are below the write rate of their partitions.
    pub(crate) fn notices(&self) -> impl Iterator<Item = String> + use<'_> {
        self.quotas.iter().filter_map(|quota| quota.notice(self.clock.now()))
    }

    /// The bytes per second of all listed replicas, over the quota's windows.
    pub fn throttled_byte_rate(&self, side: Side) -> u64 {
        self.quota(side).throttle.byte_rate(self.clock.now())
    }

    /// The bytes that were copied for replicas that were behind, since the broker started.
    pub fn catch_up_bytes(&self, side: Side) -> u64 {
        self.copied_bytes[side as usize].value()
    }

    pub fn catch_up_status(&self) -> CatchUpStatus {
        self.pace.status(self.clock.now())
    }

    fn quota(&self, side: Side) -> &ReplicationQuota {
        &self.quotas[side as usize]
    }
}
