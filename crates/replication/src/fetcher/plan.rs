//! Decides what the next Fetch request asks for, and which syncs it must wait for. The leader treats all records below a
//! fetch offset as durable on this follower.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use env::Instant;
use planted_bugs::planted;
use record::Offset;

use super::catch_up_queue::CatchUpQueue;
use super::lane_partitions::FollowedPartition;
use super::slow_directories::{DirectoryState, DirectoryStates};
use super::tiered_starts::StartQuery;
use super::{Fetcher, Lane, PartitionKey};
use crate::Partition;
use crate::catch_up::tuning::HANDOVER_WAIT_MAX;
use crate::partition::FetchPosition;

/// How often an adding replica of a topic with `durability=relaxed` looks whether its log is synced.
pub(super) const SYNC_POLL: Duration = Duration::from_millis(5);

/// How often a partition in a slow log directory looks whether its log is synced.
const SLOW_SYNC_POLL: Duration = Duration::from_millis(20);
/// How often a fetcher looks whether a slow or stuck log directory has recovered.
const DIRECTORY_POLL: Duration = Duration::from_millis(250);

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
    /// Plans the next request, and waits until the logs are durable up to its fetch offsets. Logs that take too long
    /// are left out of it.
    pub(super) async fn next_plan(&self, queue: &mut CatchUpQueue) -> FetchPlan {
        let common = &self.common;
        loop {
            let (now, expects_handover) = (common.env.clock.now(), self.lanes.pass_on(self.index));
            let slow = common.slow_directories.check(now);
            let poll_at = if slow.is_empty() { Instant::NEVER } else { now + DIRECTORY_POLL };
            let (backoff_end, review_at) = {
                let mut partitions = self.partitions();
                partitions.set_directories(slow, common.directories.offline_count());
                (partitions.backoff.until, partitions.review(now))
            };
            let mut plan = match self.lane {
                _ if backoff_end > now => FetchPlan { next_due: backoff_end, ..FetchPlan::empty(self) },
                Lane::InSync => self.plan_in_sync(expects_handover),
                Lane::CatchUp => queue.plan(self),
            };
            if plan.unsafe_ends.is_empty() {
                plan.next_due = plan.next_due.min(poll_at);
                if !plan.has_partitions {
                    plan.next_due = plan.next_due.min(review_at);
                }
                return plan;
            }
            self.await_syncs(&plan.unsafe_ends).await;
            if plan.delays_producers {
                common.limits.producer_waited(now);
            }
        }
    }

    /// Plans a request for all partitions of the in-sync lane, by looking only at those that have changed.
    pub(super) fn plan_in_sync(&self, expects_handover: bool) -> FetchPlan {
        let (now, mut plan) = (self.common.env.clock.now(), FetchPlan::empty(self));
        let mut partitions = self.partitions();
        for key in partitions.take_changed(now) {
            let Some(followed) = partitions.followed.get(&key) else { continue };
            match readiness(followed, &partitions.slow_directories, Lane::InSync, now) {
                Readiness::AfterSync(position) => {
                    planted!(LosePartitionAtSync => {
                        partitions.set_position(key, None);
                        continue;
                    });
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
        if expects_handover {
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
    pub fn add(
        &mut self,
        key: PartitionKey,
        followed: &FollowedPartition,
        slow: &DirectoryStates,
        now: Instant,
    ) -> bool {
        let position = match readiness(followed, slow, Lane::CatchUp, now) {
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

fn readiness(followed: &FollowedPartition, slow: &DirectoryStates, lane: Lane, now: Instant) -> Readiness {
    let FollowedPartition { partition, standing, backoff, .. } = followed;
    if followed.start_query == StartQuery::Pending {
        return Readiness::NotBefore(Instant::NEVER);
    }
    if backoff.until > now {
        return Readiness::NotBefore(backoff.until);
    }
    let state = if slow.is_empty() { None } else { slow.get(&partition.directory().id()).copied() };
    let position = partition.position(followed.epoch).filter(|_| state != Some(DirectoryState::Stuck));
    let Some(position) = position else { return Readiness::NotBefore(Instant::NEVER) };
    if partition.fetch_holds.load(Ordering::Acquire) > 0 {
        return Readiness::NotBefore(Instant::NEVER);
    }
    // An offset below the leader's high watermark can neither advance it nor bring a replica into the ISR. So a replica
    // that is far behind fetches its next records while its disk takes the previous ones.
    let may_count = lane == Lane::InSync || Some(position.from) >= followed.lag().high_watermark;
    let is_new = standing.is_adding && !standing.is_in_isr;
    planted!(FetchBeforeSync => let is_new = false);
    if may_count && !partition.is_safe_up_to(position.from) {
        match (state, lane) {
            (Some(_), Lane::InSync) => Readiness::NotBefore(now + SLOW_SYNC_POLL),
            _ => Readiness::AfterSync(position),
        }
    } else if may_count && is_new && partition.log().ends().durable_end < position.from {
        // Once this replica is in the ISR another is deleted, so it is synced first even with `durability=relaxed`. The
        // other partitions are fetched meanwhile.
        Readiness::NotBefore(now + SYNC_POLL)
    } else {
        Readiness::Ready(position)
    }
}
