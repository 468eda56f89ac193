//! Chooses what a catch-up fetcher requests next: one partition with one large read, the most endangered first and then
//! the one that lacks least. Once a second the partition that has waited longest gets a read, so that none starves.
use std::collections::VecDeque;
use std::time::Duration;

use env::Instant;

use super::lane_partitions::{FollowedPartition, LanePartitions};
use super::plan::FetchPlan;
use super::{Fetcher, Lane, PartitionKey};
use crate::catch_up::Side;

#[derive(Default)]
pub(super) struct CatchUpQueue {
    /// The partitions without a throttle, those that only the leader throttles, and those that this broker throttles.
    /// The classes take turns, so that a throttle does not slow down the partitions that it does not name.
    classes: [Class; 3],
    next_class: usize,
    sorted_at: Instant,
}

#[derive(Default)]
struct Class {
    /// This may still have partitions that have left the lane.
    order: VecDeque<PartitionKey>,
    longest_waiting: Option<PartitionKey>,
}

const UNTHROTTLED: usize = 0;
const SORT_EVERY: Duration = Duration::from_secs(1);
/// Up to this many partitions of unknown size share a request, since they may be tiny or empty.
const UNKNOWN_MAX: usize = 64;
/// A request that the leader may throttle waits at most this long if another class has partitions.
const SHARED_WAIT_MAX: Duration = Duration::from_millis(5);

impl CatchUpQueue {
    pub fn plan(&mut self, fetcher: &Fetcher) -> FetchPlan {
        let now = fetcher.common.env.clock.now();
        if !fetcher.partitions().take_changed(now).is_empty() || now >= self.sorted_at + SORT_EVERY {
            self.sort(fetcher, now);
        }
        let (partitions, mut plan) = (fetcher.partitions(), FetchPlan::empty(fetcher));
        for class in &mut self.classes {
            while class.order.pop_front_if(|key| !partitions.followed.contains_key(key)).is_some() {}
        }
        let is_shared = self.classes.iter().filter(|class| !class.order.is_empty()).count() > 1;
        for index in (0..self.classes.len()).map(|turn| (self.next_class + turn) % self.classes.len()) {
            self.classes[index].choose(fetcher, &partitions, self.sorted_at, now, &mut plan);
            if !plan.positions.is_empty() {
                if is_shared && index != UNTHROTTLED {
                    plan.wait_max = plan.wait_max.min(SHARED_WAIT_MAX);
                }
                self.next_class = index + 1;
                break;
            }
        }
        plan
    }

    fn sort(&mut self, fetcher: &Fetcher, now: Instant) {
        let mut ranked: [Vec<_>; 3] = Default::default();
        for (key, followed) in &fetcher.partitions().followed {
            let (standing, lag) = (followed.standing, followed.lag());
            let class = if standing.is_listed { 2 } else { usize::from(standing.is_leader_listed) };
            let size_bytes = lag.served.map(|_| lag.bytes);
            ranked[class].push((standing.spare_replicas, size_bytes, *key, lag.served.map(|served| served.at)));
        }
        // The lock is not held while sorting, since the in-sync fetcher needs it.
        self.classes = ranked.map(|mut ranked| {
            ranked.sort_unstable();
            let longest_waiting = ranked.iter().min_by_key(|(.., served_at)| *served_at).map(|(_, _, key, _)| *key);
            Class { order: ranked.into_iter().map(|(_, _, key, _)| key).collect(), longest_waiting }
        });
        self.sorted_at = now;
    }
}

impl Class {
    /// Adds the next partitions of this class to an empty plan, or notes in it when to try again.
    fn choose(&self, fetcher: &Fetcher, lane: &LanePartitions, sorted_at: Instant, now: Instant, plan: &mut FetchPlan) {
        let limits = &fetcher.common.limits;
        let held_until =
            |one: &FollowedPartition| limits.held_until(Side::Follower, one.standing.limits(Lane::CatchUp), now);
        let still_waits = |key: &PartitionKey| {
            let was_served = |one: &FollowedPartition| one.lag().served.is_some_and(|served| served.at >= sorted_at);
            lane.followed.get(key).is_some_and(|one| !was_served(one) && held_until(one).is_none())
        };
        let mut first: Option<&FollowedPartition> = None;
        for key in self.longest_waiting.filter(still_waits).iter().chain(&self.order) {
            let Some(one) = lane.followed.get(key) else { continue };
            let is_like = |first: &FollowedPartition| {
                first.lag().served.or(one.lag().served).is_none()
                    && first.standing.limits(Lane::CatchUp) == one.standing.limits(Lane::CatchUp)
            };
            if first.is_some_and(|first| !is_like(first)) || plan.positions.len() == UNKNOWN_MAX {
                return;
            }
            if first.is_none()
                && let Some(until) = held_until(one)
            {
                // Partitions below min ISR come first, so all that follow are held back too.
                plan.next_due = plan.next_due.min(until);
                return;
            }
            if plan.add(*key, one, &lane.slow_directories, now) {
                first = first.or(Some(one));
                let bytes_max = limits.read_bytes_max(Side::Follower, one.standing.limits(Lane::CatchUp));
                let bytes_max = bytes_max.min(one.partition.directory().memory_bytes_max() / BUFFER_SHARE);
                plan.bytes_max = plan.bytes_max.min(bytes_max as i32);
                if one.lag().high_watermark.is_none() {
                    plan.wait_max = Duration::ZERO; // The replica may lack nothing, and must then be handed over.
                }
            }
        }
    }
}

/// One read takes at most this fraction of the write buffers of a log directory.
const BUFFER_SHARE: usize = 8;
