//! What one client knows of the leaders of partitions. As with Kafka's clients, Metadata names them, answers of brokers
//! correct them, and every failure puts them in doubt. Nobody asks if there is only one broker.
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::time::Duration;

use env::Instant;
use protocol::metadata_request::{MetadataRequest, MetadataRequestTopic};
use protocol::metadata_response::MetadataResponse;

use crate::checks::partition_state::TopicIdPartition;
use crate::checks::records::Deletion;
use crate::clients::connection::{Wire, WireError};
use crate::clients::context::Shared;
use crate::cluster::id_of;

pub const METADATA_VERSION: i16 = 12;
/// The least time between two questions (`retry.backoff.ms`).
const BACKOFF: Duration = Duration::from_millis(100);
/// After this time a client asks again even if nothing is wrong. Kafka's clients do so after 5 minutes.
const AGE_MAX: Duration = Duration::from_secs(5);

/// Cheap to clone; every clone is the same.
#[derive(Clone)]
pub struct Leaders {
    brokers: usize,
    state: Arc<Mutex<State>>,
}

#[derive(Default)]
struct State {
    known: BTreeMap<TopicIdPartition, Leader>,
    is_doubted: bool,
    asked_at: Option<Instant>,
}

#[derive(Clone, Copy)]
struct Leader {
    /// `None` if there is no leader, or if its broker is unknown.
    broker: Option<usize>,
    epoch: i32,
}

impl Leaders {
    pub fn new(brokers: usize) -> Self {
        Self { brokers, state: Arc::default() }
    }

    fn state(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// The place of the partition's leader, if it is known.
    pub fn of(&self, place: TopicIdPartition) -> Option<usize> {
        match self.brokers {
            1 => Some(0),
            _ => self.state().known.get(&place).and_then(|leader| leader.broker),
        }
    }

    /// Notes a failure that another leader would explain.
    pub fn doubt(&self) {
        self.state().is_doubted = true;
    }

    pub fn are_to_be_asked(&self, now: Instant) -> bool {
        let state = self.state();
        let is_due = state.asked_at.is_none_or(|at| {
            let pause = if state.is_doubted { BACKOFF } else { AGE_MAX };
            at + pause <= now
        });
        self.brokers > 1 && is_due
    }

    /// Asks the connected broker for the leaders of all topics.
    pub async fn ask(&self, wire: &mut Wire, shared: &Shared) -> Result<(), WireError> {
        self.state().asked_at = Some(shared.now());
        let asked = |id| MetadataRequestTopic { topic_id: id, name: None, ..Default::default() };
        let topics: Vec<MetadataRequestTopic> = {
            let ledger = shared.ledger();
            let there = ledger.topics.iter().filter(|(_, topic)| topic.deletion == Deletion::No);
            there.map(|(id, _)| asked(*id)).collect()
        };
        let request = MetadataRequest { topics: Some(topics), ..Default::default() };
        let response = wire.call(&request, METADATA_VERSION).await?;
        self.learn(&response);
        Ok(())
    }

    fn learn(&self, response: &MetadataResponse) {
        let mut state = self.state();
        state.is_doubted = false;
        for topic in &response.topics {
            for partition in &topic.partitions {
                let place = (topic.topic_id, partition.partition_index as usize);
                state.take(place, partition.leader_id, partition.leader_epoch, self.brokers);
                // The partition will get a leader, so the client soon asks again.
                state.is_doubted |= partition.leader_id < 0;
            }
        }
    }

    /// A broker that does not lead has said who does (KIP-951).
    pub fn told(&self, place: TopicIdPartition, leader_id: i32, epoch: i32) {
        if leader_id >= 0 {
            self.state().take(place, leader_id, epoch, self.brokers);
        }
    }
}

impl State {
    /// Ignores an older epoch, since the broker that names it is behind.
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
        let leaders = Leaders::new(3);
        leaders.told(PLACE, 2, 7);
        leaders.told(PLACE, 1, 6);
        assert_eq!(leaders.of(PLACE), Some(1));
        leaders.told(PLACE, -1, 8);
        assert_eq!(leaders.of(PLACE), Some(1), "nobody is no hint");
        leaders.told(PLACE, 3, 8);
        assert_eq!(leaders.of(PLACE), Some(2));
    }

    #[test]
    fn who_doubts_asks_after_a_pause_and_who_does_not_much_later() {
        let leaders = Leaders::new(3);
        assert!(leaders.are_to_be_asked(START));
        leaders.state().asked_at = Some(START);
        assert!(!leaders.are_to_be_asked(START + BACKOFF));
        assert!(leaders.are_to_be_asked(START + AGE_MAX));
        leaders.doubt();
        assert!(!leaders.are_to_be_asked(START + BACKOFF / 2) && leaders.are_to_be_asked(START + BACKOFF));
    }

    #[test]
    fn in_a_cluster_of_one_nobody_asks() {
        let leaders = Leaders::new(1);
        leaders.doubt();
        assert_eq!((leaders.of(PLACE), leaders.are_to_be_asked(START)), (Some(0), false));
    }
}
