//! The partitions of one fetcher, and which of them it must look at before its next request. The cost of a request
//! depends only on the partitions that have changed, so every event that may change a partition's fetch position, or
//! whether it can be fetched, must reach [`LanePartitions::mark_changed`] or the queue of due times.
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use env::{Backoff, Instant};
use record::LeaderEpoch;
use rustc_hash::FxHashMap;

use super::failing_partitions::FailingPartitions;
use super::lag::Lag;
use super::slow_directories::{DirectoryState, DirectoryStates};
use super::tiered_starts::StartQuery;
use super::{BACKOFF_MIN, PartitionKey, REVIEW_EVERY, Standing};
use crate::Partition;
use crate::partition::FetchPosition;

#[derive(Default)]
pub(super) struct LanePartitions {
    /// The order of this map must not reach a request.
    pub followed: FxHashMap<PartitionKey, FollowedPartition>,
    /// The partitions to pass to the other lane before the next request.
    pub leaving: BTreeSet<PartitionKey>,
    changed: BTreeSet<PartitionKey>,
    /// Partitions that count as changed from a time on. An entry may outlive its reason.
    due: BTreeSet<(Instant, PartitionKey)>,
    /// What the next request must tell the fetch session: a partition's new position, or `None` to forget it.
    unsent: BTreeMap<PartitionKey, Option<FetchPosition>>,
    /// The partitions that have not learned the leader's high watermark since they came to this lane or diverged.
    unanswered: BTreeSet<PartitionKey>,
    /// The number of partitions that have a `position`.
    fetched_count: usize,
    /// The backoff of all partitions after a connection or a whole request has failed.
    pub backoff: BackoffState,
    /// When the last Fetch response arrived, unless a connection or a request has failed since.
    pub responded_at: Option<Instant>,
    pub failing: FailingPartitions,
    /// The log directories that were slow or stuck when the fetcher last planned a request.
    pub slow_directories: DirectoryStates,
    offline_directories: usize,
    review_at: Instant,
}

/// A partition that this node follows, in one leader epoch.
pub(super) struct FollowedPartition {
    pub partition: Arc<Partition>,
    pub epoch: LeaderEpoch,
    pub standing: Standing,
    pub backoff: BackoffState,
    /// The position that the fetch session has, or gets with the next request. It changes only between requests, so a
    /// response refers to it. It is `None` for a partition outside the session.
    position: Option<FetchPosition>,
    /// This is kept only while the replica is outside the ISR.
    pub lag: Option<Box<Lag>>,
    /// If the log was empty in this leader epoch: the `removals` of the leader's removal horizon at that time.
    pub copy_began_after: Option<u64>,
    /// When the follower began to wait for another leader, since this one cannot read the next records.
    pub met_damage_at: Option<Instant>,
    pub start_query: StartQuery,
}

/// How far a partition or a fetcher is in its exponential backoff.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct BackoffState {
    /// Nothing is fetched before this time.
    pub until: Instant,
    /// The number of consecutive errors.
    errors: u8,
}

impl LanePartitions {
    pub fn insert(&mut self, key: PartitionKey, followed: FollowedPartition) {
        assert!(self.followed.insert(key, followed).is_none(), "a partition is removed before it is added again");
        self.changed.insert(key);
        self.unanswered.insert(key);
    }

    pub fn remove(&mut self, key: PartitionKey) -> Option<FollowedPartition> {
        self.set_position(key, None);
        let removed = self.followed.remove(&key)?;
        self.leaving.remove(&key);
        self.changed.remove(&key);
        self.unanswered.remove(&key);
        self.failing.forget(key);
        if self.followed.len() < self.followed.capacity() / 8 {
            self.followed.shrink_to_fit();
        }
        Some(removed)
    }

    pub fn in_epoch(&mut self, key: PartitionKey, epoch: LeaderEpoch) -> Option<&mut FollowedPartition> {
        self.followed.get_mut(&key).filter(|followed| followed.epoch == epoch)
    }

    /// Like [`Self::in_epoch`], for a partition that has just applied a response.
    pub fn answered(&mut self, key: PartitionKey, epoch: LeaderEpoch) -> Option<&mut FollowedPartition> {
        let followed = self.followed.get_mut(&key).filter(|followed| followed.epoch == epoch)?;
        self.unanswered.remove(&key);
        self.failing.forget(key);
        Some(followed)
    }

    /// Makes the fetcher look at the partition before its next request. Returns false if the lane does not have it.
    pub fn mark_changed(&mut self, key: PartitionKey) -> bool {
        let is_followed = self.followed.contains_key(&key);
        if is_followed {
            self.changed.insert(key);
        }
        is_followed
    }

    pub fn mark_unanswered(&mut self, key: PartitionKey) {
        if self.followed.contains_key(&key) {
            self.unanswered.insert(key);
        }
    }

    pub fn mark_all_changed(&mut self) {
        self.changed = self.followed.keys().copied().collect();
    }

    /// Notes the states of the log directories. The replicas in a stuck or failed one leave the session, or the leader
    /// would take them for alive. The logs' own notification of a failure may be late, since its thread uses the disk.
    pub fn set_directories(&mut self, slow: DirectoryStates, offline_count: usize) {
        let is_stuck = |(_, state): &(_, &DirectoryState)| **state == DirectoryState::Stuck;
        let are_same = slow.iter().filter(is_stuck).eq(self.slow_directories.iter().filter(is_stuck));
        if !are_same || offline_count != self.offline_directories {
            self.mark_all_changed();
        }
        (self.slow_directories, self.offline_directories) = (slow, offline_count);
    }

    /// From time to time logs lasting failures, and marks the partitions outside the session as changed, so that a
    /// missed event cannot stop one for good. Returns when to call it again.
    pub fn review(&mut self, now: Instant) -> Instant {
        if now >= self.review_at {
            self.review_at = now + REVIEW_EVERY;
            self.failing.log(now);
            if self.fetched_count < self.followed.len() {
                let outside = self.followed.iter().filter(|(_, followed)| followed.position.is_none());
                self.changed.extend(outside.map(|(key, _)| *key));
            }
        }
        if self.followed.is_empty() { Instant::NEVER } else { self.review_at }
    }

    pub fn mark_changed_at(&mut self, key: PartitionKey, at: Instant) {
        if at != Instant::NEVER {
            self.due.insert((at, key));
        }
    }

    /// Returns the partitions that have changed or become due since the last call. Some may have left the lane.
    pub fn take_changed(&mut self, now: Instant) -> BTreeSet<PartitionKey> {
        while self.next_due() <= now
            && let Some((_, key)) = self.due.pop_first()
        {
            self.changed.insert(key);
        }
        std::mem::take(&mut self.changed)
    }

    pub fn next_due(&self) -> Instant {
        self.due.first().map_or(Instant::NEVER, |(at, _)| *at)
    }

    /// Puts a partition into the fetch session at this position, or takes it out, from the next request on.
    pub fn set_position(&mut self, key: PartitionKey, position: Option<FetchPosition>) {
        let Some(followed) = self.followed.get_mut(&key).filter(|followed| followed.position != position) else {
            return;
        };
        let before = std::mem::replace(&mut followed.position, position);
        self.fetched_count = self.fetched_count + usize::from(position.is_some()) - usize::from(before.is_some());
        self.unsent.insert(key, position);
    }

    /// Whether the last response has omitted a partition of the session that is still `unanswered`. The partitions that
    /// it has named count as changed.
    pub fn has_omitted_unanswered(&self) -> bool {
        let is_in_session = |key| self.followed.get(key).is_some_and(|followed| followed.position.is_some());
        self.unanswered.iter().any(|key| is_in_session(key) && !self.changed.contains(key))
    }

    /// Whether the fetch session has any partition from the next request on.
    pub fn has_positions(&self) -> bool {
        self.fetched_count > 0
    }

    /// Returns what the next request must say: all positions if it `is_full`, and else the changes since the last one.
    pub fn take_unsent(&mut self, is_full: bool) -> BTreeMap<PartitionKey, Option<FetchPosition>> {
        let unsent = std::mem::take(&mut self.unsent);
        if !is_full {
            return unsent;
        }
        let positions = self.followed.iter().map(|(key, followed)| (*key, followed.position));
        positions.filter(|(_, position)| position.is_some()).collect()
    }
}

impl FollowedPartition {
    pub fn new(partition: Arc<Partition>, epoch: LeaderEpoch, standing: Standing, now: Instant) -> Self {
        let backoff = BackoffState::default();
        let mut followed = Self {
            partition,
            epoch,
            standing,
            backoff,
            position: None,
            lag: None,
            copy_began_after: None,
            met_damage_at: None,
            start_query: StartQuery::NotSent,
        };
        followed.set_standing(standing, now);
        followed
    }

    pub fn set_standing(&mut self, standing: Standing, now: Instant) {
        self.standing = standing;
        self.lag = (!standing.is_in_isr).then(|| self.lag.take().unwrap_or_else(|| Box::new(Lag::new(now))));
    }

    pub fn position(&self) -> Option<FetchPosition> {
        self.position
    }

    pub fn lag(&self) -> &Lag {
        static UNKNOWN: Lag = Lag::new(Instant(0));
        self.lag.as_deref().unwrap_or(&UNKNOWN)
    }
}

impl BackoffState {
    /// Begins the next backoff, which is twice as long as the previous one, up to `backoff_max`.
    pub fn failed(&mut self, now: Instant, backoff_max: Duration) {
        let backoff = Backoff::new(BACKOFF_MIN, backoff_max.max(BACKOFF_MIN));
        self.until = now + backoff.delay(self.errors.into());
        self.errors = self.errors.saturating_add(1);
    }

    /// Shortens the backoff to the initial one.
    pub fn restart(&mut self, now: Instant) {
        *self = Self { until: self.until.min(now + BACKOFF_MIN), errors: 0 };
    }

    pub fn succeeded(&mut self) {
        self.errors = 0;
    }
}
