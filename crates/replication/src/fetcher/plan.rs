//! Decides what the next Fetch request asks for, and which syncs it must wait for. The leader treats all records below a
//! fetch offset as durable on this follower.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::Instant;
use record::Offset;

use super::lane_partitions::FollowedPartition;
use super::{Fetcher, Lane, PartitionKey};
use crate::Partition;
use crate::catch_up::tuning::HANDOVER_WAIT_MAX;
use crate::partition::FetchPosition;
use crate::planted_bugs::{Mutant, has};

/// How often an adding replica of a topic with `durability=relaxed` looks whether its log is synced.
pub(super) const SYNC_POLL: Duration = Duration::from_millis(5);

/// The partitions, offsets and limits of the next Fetch request.
pub(super) struct FetchPlan {
    /// The partitions of a catch-up request. The in-sync fetcher keeps its positions in the lane, from one request to
    /// the next.
    pub positions: BTreeMap<PartitionKey, FetchPosition>,
    /// Whether there is any partition to fetch.
    pub has_partitions: bool,
    pub bytes_max: i32,
    pub wait_max: Duration,
    /// The earliest time at which a backoff or a limit ends.
    pub next_due: Instant,
    /// Logs whose last records are not durable yet, with their end offsets. The next Fetch waits for them.
    pub unsafe_ends: Vec<(Arc<Partition>, Offset)>,
    /// One of those logs is in the ISR, so producers wait for it too.
    pub delays_producers: bool,
}

/// Whether a partition can be fetched.
enum Readiness {
    /// The leader must not see the offset yet, since the log is not durable up to it.
    AfterSync(FetchPosition),
    /// With [`Instant::NEVER`], only an event that marks the partition as changed can make it ready.
    NotBefore(Instant),
    Ready(FetchPosition),
}

impl Fetcher {
    /// Plans a request for all partitions of the in-sync lane, by looking only at those that have changed.
    pub(super) fn plan_in_sync(&self, is_any_catching_up: bool) -> FetchPlan {
        let (now, mut plan) = (self.common.env.clock.now(), FetchPlan::empty(self));
        let mut partitions = self.partitions();
        for key in partitions.take_changed(now) {
            let Some(followed) = partitions.followed.get(&key) else { continue };
            match readiness(followed, Lane::InSync, now) {
                Readiness::AfterSync(_) if has(Mutant::LosePartitionAtSync) => partitions.set_position(key, None),
                Readiness::AfterSync(position) => {
                    plan.wait_for_sync(followed, position);
                    partitions.mark_changed(key);
                }
                // The partition leaves the session, or the leader would repeat its error in every response.
                Readiness::NotBefore(at) => {
                    partitions.set_position(key, None);
                    partitions.mark_changed_at(key, at);
                }
                Readiness::Ready(position) => partitions.set_position(key, Some(position)),
            }
        }
        (plan.has_partitions, plan.next_due) = (partitions.has_positions(), partitions.next_due());
        if is_any_catching_up {
            plan.wait_max = plan.wait_max.min(HANDOVER_WAIT_MAX);
        }
        plan
    }
}

impl FetchPlan {
    pub fn empty(fetcher: &Fetcher) -> Self {
        let settings = &fetcher.common.settings;
        Self {
            positions: BTreeMap::new(),
            has_partitions: false,
            bytes_max: settings.response_bytes_max,
            wait_max: settings.wait_max,
            next_due: Instant::NEVER,
            unsafe_ends: Vec::new(),
            delays_producers: false,
        }
    }

    /// Adds a partition to a catch-up request if it can be fetched now, and returns whether it can.
    pub fn add(&mut self, key: PartitionKey, followed: &FollowedPartition, now: Instant) -> bool {
        let position = match readiness(followed, Lane::CatchUp, now) {
            Readiness::AfterSync(position) => {
                self.wait_for_sync(followed, position);
                position
            }
            Readiness::NotBefore(at) => {
                self.next_due = self.next_due.min(at);
                return false;
            }
            Readiness::Ready(position) => position,
        };
        self.positions.insert(key, position);
        self.has_partitions = true;
        true
    }

    /// How long the leader may hold the request. A partition that becomes due must not wait behind it.
    pub fn max_wait_ms(&self, now: Instant) -> i32 {
        self.wait_max.min(self.next_due.since(now).max(SYNC_POLL)).as_micros().div_ceil(1000) as i32
    }

    fn wait_for_sync(&mut self, followed: &FollowedPartition, position: FetchPosition) {
        self.unsafe_ends.push((followed.partition.clone(), position.from));
        self.delays_producers |= followed.standing.is_in_isr;
    }
}

fn readiness(followed: &FollowedPartition, lane: Lane, now: Instant) -> Readiness {
    let FollowedPartition { partition, standing, backoff, .. } = followed;
    if backoff.until > now {
        return Readiness::NotBefore(backoff.until);
    }
    let Some(position) = partition.position(followed.epoch) else { return Readiness::NotBefore(Instant::NEVER) };
    // An offset below the leader's high watermark can neither advance it nor bring a replica into the ISR. So a replica
    // that is far behind fetches its next records while its disk takes the previous ones.
    let may_count = lane == Lane::InSync || Some(position.from) >= followed.lag().high_watermark;
    let is_new = standing.is_adding && !standing.is_in_isr && !has(Mutant::FetchBeforeSync);
    if may_count && !partition.is_safe_up_to(position.from) {
        Readiness::AfterSync(position)
    } else if may_count && is_new && partition.log().ends().durable_end < position.from {
        // Once this replica is in the ISR another is deleted, so it is synced first even with `durability=relaxed`. The
        // other partitions are fetched meanwhile.
        Readiness::NotBefore(now + SYNC_POLL)
    } else {
        Readiness::Ready(position)
    }
}
