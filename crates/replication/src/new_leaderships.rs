//! Ends a follower's delayed Fetch when this broker has begun to lead a partition that the Fetch lacks. The follower can
//! ask for that partition only in its next Fetch, and until then the high watermark stands still. Without this, the
//! first acks=all after a failover or a topic's creation would wait for up to `replica.fetch.wait.max.ms`.
use std::collections::{BTreeMap, VecDeque};
use std::pin::pin;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::sync::Mutex;
use env::{Clock, Instant};
use record::BrokerId;
use tokio::sync::Notify;

use crate::Partition;

/// For how long a new leadership shortens a follower's Fetches, if the follower does not ask for the partition.
const AWAITED_MAX: Duration = Duration::from_secs(2);
/// The least delay of a shortened Fetch, since the follower may not have the new metadata yet.
const DELAY_MIN: Duration = Duration::from_millis(2);

#[derive(Default)]
pub(crate) struct NewLeaderships {
    /// For each follower, the partitions that it may not have fetched in their new leader epoch, oldest first.
    by_follower: Mutex<BTreeMap<BrokerId, VecDeque<NewLeadership>>>,
    /// Counts how often a broker has become active, that is, eligible for ISRs.
    activations: AtomicU64,
    added: Notify,
}

struct NewLeadership {
    partition: Weak<Partition>,
    began_at: Instant,
}

impl NewLeaderships {
    /// Notes that the partition has begun a leader epoch in which its high watermark waits for these followers.
    pub fn add(&self, partition: &Arc<Partition>, followers: impl Iterator<Item = BrokerId>, now: Instant) {
        let mut by_follower = self.by_follower.lock();
        for follower in followers {
            let awaited = by_follower.entry(follower).or_default();
            while awaited.pop_front_if(|old| old.began_at + AWAITED_MAX <= now).is_some() {}
            awaited.push_back(NewLeadership { partition: Arc::downgrade(partition), began_at: now });
        }
    }

    /// Wakes the delayed Fetches, once all leaderships of a metadata update have been added.
    pub fn announce(&self) {
        if !self.by_follower.lock().is_empty() {
            self.added.notify_waiters();
        }
    }

    /// Ends all delayed Fetches, because a broker has become active. It began to fetch while it was still opening its
    /// replicas, so its Fetch may lack most of them.
    pub fn note_activation(&self) {
        self.activations.fetch_add(1, Ordering::Relaxed);
        self.added.notify_waiters();
    }

    /// Returns when a delayed Fetch of this follower should be completed, although it has no records.
    pub async fn until_missed(&self, follower: BrokerId, clock: &dyn Clock) {
        let activations = self.activations.load(Ordering::Relaxed);
        loop {
            let added = pin!(self.added.notified());
            if self.activations.load(Ordering::Relaxed) != activations {
                return;
            }
            if let Some(began_at) = self.missed_since(follower, clock) {
                // The delay grows, so that a follower that lags behind in its metadata does not fetch in a busy loop.
                let now = clock.now();
                return clock.sleep_until(now + (now.since(began_at) / 4).max(DELAY_MIN)).await;
            }
            added.await;
        }
    }

    /// When the newest leadership began that still awaits the follower. Each other one is looked at only once.
    fn missed_since(&self, follower: BrokerId, clock: &dyn Clock) -> Option<Instant> {
        let mut by_follower = self.by_follower.lock();
        let awaited = by_follower.get_mut(&follower)?;
        let now = clock.now();
        while let Some(newest) = awaited.back().filter(|newest| now < newest.began_at + AWAITED_MAX) {
            if newest.partition.upgrade().is_some_and(|partition| partition.followers().contains(&(follower, None))) {
                return Some(newest.began_at);
            }
            awaited.pop_back();
        }
        by_follower.remove(&follower);
        None
    }
}
