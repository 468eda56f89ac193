//! A client's cache of partition leaders. As in Kafka's clients, it is filled by Metadata, corrected by leader hints in
//! responses, and marked stale by errors. With a single broker it is never refreshed.
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::Instant;
use protocol::metadata_request::{MetadataRequest, MetadataRequestTopic};
use protocol::metadata_response::MetadataResponse;

use crate::clients::connection::{BrokerConnection, ConnectionError};
use crate::clients::shared_client_state::ClientContext;
use crate::cluster::id_of;
use crate::invariant_checks::partition_snapshots::TopicIdPartition;
use crate::invariant_checks::record_invariants::Deletion;

pub const METADATA_VERSION: i16 = 12;
/// The minimum time between two Metadata requests (`retry.backoff.ms`).
const BACKOFF: Duration = Duration::from_millis(100);
/// The cache is refreshed after this time even without errors, like `metadata.max.age.ms`.
const AGE_MAX: Duration = Duration::from_secs(5);

/// A client's cache of partition leaders. Clones share the same cache.
#[derive(Clone)]
pub struct LeaderCache {
    brokers: usize,
    state: Arc<Mutex<CacheState>>,
}

#[derive(Default)]
struct CacheState {
    known: BTreeMap<TopicIdPartition, Leader>,
    is_stale: bool,
    asked_at: Option<Instant>,
}

#[derive(Clone, Copy)]
struct Leader {
    /// The leader's broker index, or `None` if there is no leader or its broker is unknown.
    broker: Option<usize>,
    epoch: i32,
}

impl LeaderCache {
    pub fn new(brokers: usize) -> Self {
        Self { brokers, state: Arc::default() }
    }

    fn state(&self) -> MutexGuard<'_, CacheState> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the broker index of the partition's leader, if it is known.
    pub fn of(&self, place: TopicIdPartition) -> Option<usize> {
        match self.brokers {
            1 => Some(0),
            _ => self.state().known.get(&place).and_then(|leader| leader.broker),
        }
    }

    /// Requests a metadata refresh after an error that a leader change could explain.
    pub fn mark_stale(&self) {
        self.state().is_stale = true;
    }

    pub fn needs_refresh(&self, now: Instant) -> bool {
        let state = self.state();
        let is_due = state.asked_at.is_none_or(|at| {
            let pause = if state.is_stale { BACKOFF } else { AGE_MAX };
            at + pause <= now
        });
        self.brokers > 1 && is_due
    }

    /// Refreshes the leaders of all topics with a Metadata request.
    pub async fn ask(&self, wire: &mut BrokerConnection, shared: &ClientContext) -> Result<(), ConnectionError> {
        self.state().asked_at = Some(shared.now());
        let asked = |id| MetadataRequestTopic { topic_id: id, name: None, ..Default::default() };
        let topics: Vec<MetadataRequestTopic> = {
            let checker = shared.checker();
            let there = checker.topics.iter().filter(|(_, topic)| topic.deletion == Deletion::No);
            there.map(|(id, _)| asked(*id)).collect()
        };
        let request = MetadataRequest { topics: Some(topics), ..Default::default() };
        let response = wire.call(&request, METADATA_VERSION).await?;
        self.learn(&response);
        Ok(())
    }

    fn learn(&self, response: &MetadataResponse) {
        let mut state = self.state();
        state.is_stale = false;
        for topic in &response.topics {
            for partition in &topic.partitions {
                let place = (topic.topic_id, partition.partition_index as usize);
                state.take(place, partition.leader_id, partition.leader_epoch, self.brokers);
                // A leaderless partition will soon get a leader, so the cache stays stale.
                state.is_stale |= partition.leader_id < 0;
            }
        }
    }

    /// Applies the leader hint from a NOT_LEADER_OR_FOLLOWER response (KIP-951).
    pub fn update_leader(&self, place: TopicIdPartition, leader_id: i32, epoch: i32) {
        if leader_id >= 0 {
            self.state().take(place, leader_id, epoch, self.brokers);
        }
    }
}

impl CacheState {
    /// Stores a partition's leader, unless its leader epoch is older than the cached one.
    fn take(&mut self, place: TopicIdPartition, leader_id: i32, epoch: i32, brokers: usize) {
        let broker = (0..brokers).find(|broker| id_of(*broker).0 == leader_id);
        if self.known.get(&place).is_none_or(|known| known.epoch <= epoch) {
            self.known.insert(place, Leader { broker, epoch });
        }
    }
}

#[cfg(test)]
mod tests {
    use protocol::Uuid;

    use super::*;

    const PLACE: TopicIdPartition = (Uuid::ZERO, 0);
    const START: Instant = Instant(0);

    #[test]
    fn an_older_epoch_is_not_believed() {
        let leaders = LeaderCache::new(3);
        leaders.update_leader(PLACE, 2, 7);
        leaders.update_leader(PLACE, 1, 6);
        assert_eq!(leaders.of(PLACE), Some(1));
        leaders.update_leader(PLACE, -1, 8);
        assert_eq!(leaders.of(PLACE), Some(1), "leader id -1 is not a hint");
        leaders.update_leader(PLACE, 3, 8);
        assert_eq!(leaders.of(PLACE), Some(2));
    }

    #[test]
    fn stale_metadata_is_refreshed_after_the_backoff_and_fresh_metadata_much_later() {
        let leaders = LeaderCache::new(3);
        assert!(leaders.needs_refresh(START));
        leaders.state().asked_at = Some(START);
        assert!(!leaders.needs_refresh(START + BACKOFF));
        assert!(leaders.needs_refresh(START + AGE_MAX));
        leaders.mark_stale();
        assert!(!leaders.needs_refresh(START + BACKOFF / 2) && leaders.needs_refresh(START + BACKOFF));
    }

    #[test]
    fn in_a_cluster_of_one_nobody_asks() {
        let leaders = LeaderCache::new(1);
        leaders.mark_stale();
        assert_eq!((leaders.of(PLACE), leaders.needs_refresh(START)), (Some(0), false));
    }
}
