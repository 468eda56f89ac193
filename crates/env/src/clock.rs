//! The clock interface: monotonic time for intervals, wall-clock time for timestamps, and timers. The wall clock may
//! jump, so no safety decision may depend on it.
use std::ops::{Add, Sub};
use std::time::Duration;

use crate::BoxFuture;

pub trait Clock: Send + Sync {
    fn now(&self) -> Instant;
    /// Milliseconds since the Unix epoch, for timestamps. In a cluster this is the time that the nodes' clocks agree
    /// on, or the latest plausible time if they disagree. Deletion by age uses [`Clock::expiry_ms`] instead.
    fn wall_ms(&self) -> i64;
    /// Returns a future that completes once `now() >= at`. It is cheap to drop.
    fn sleep_until(&self, at: Instant) -> BoxFuture<()>;

    /// The host's own wall-clock time, even if it disagrees with the clocks of the other nodes.
    fn host_wall_ms(&self) -> i64 {
        self.wall_ms()
    }

    fn cluster_time(&self) -> ClusterTime {
        ClusterTime::Unchecked
    }

    /// The earliest plausible wall-clock time, for retention and expiration. `None` suspends all deletion by age.
    fn expiry_ms(&self) -> Option<i64> {
        match self.cluster_time() {
            ClusterTime::Confirmed { now_ms } => Some(now_ms),
            ClusterTime::Disputed { earliest_ms, .. } => Some(earliest_ms),
            ClusterTime::Unchecked => Some(self.wall_ms()),
            ClusterTime::Unknown { .. } => None,
        }
    }

    /// An id that is equal for all processes that read the same host clock, also in different containers.
    fn machine_id(&self) -> Option<u128> {
        None
    }

    /// The ids of the nodes that do not report their clocks, while no majority of the clocks agrees without them.
    fn awaited_nodes(&self) -> Vec<i32> {
        Vec::new()
    }
}

/// What a node knows about the time from comparing its wall clock with those of the other nodes.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum ClusterTime {
    /// A majority of the clocks agrees on this time, or did so earlier and the monotonic clock has carried it forward.
    Confirmed { now_ms: i64 },
    /// The clocks disagree, and nothing shows which of them is right. `confirmed_ms` is the time that this node has carried
    /// forward since a majority last agreed.
    Disputed { earliest_ms: i64, latest_ms: i64, confirmed_ms: Option<i64> },
    /// No other node can report its clock, so the host's clock is trusted.
    Unchecked,
    /// There may be other nodes, but too few of them respond.
    Unknown { since: Instant },
}

/// Nanoseconds of the monotonic clock since some fixed point before this node started.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, Ord, PartialEq, PartialOrd)]
pub struct Instant(pub u64);

impl Instant {
    /// A deadline that is never reached.
    pub const NEVER: Instant = Instant(u64::MAX);

    pub fn since(self, earlier: Instant) -> Duration {
        Duration::from_nanos(self.0.saturating_sub(earlier.0))
    }
}

impl Add<Duration> for Instant {
    type Output = Instant;

    fn add(self, span: Duration) -> Instant {
        let nanos = u64::try_from(span.as_nanos()).unwrap_or(u64::MAX);
        Instant(self.0.saturating_add(nanos))
    }
}

impl Sub for Instant {
    type Output = Duration;

    fn sub(self, earlier: Instant) -> Duration {
        self.since(earlier)
    }
}
