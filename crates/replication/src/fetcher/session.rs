//! The follower's side of an incremental fetch session (KIP-227), like Kafka's `FetchSessionHandler`. A request lists
//! only the partitions that have changed since the previous one.
use protocol::Uuid;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic};

use super::PartitionKey;
use crate::partition::FetchPosition;

#[derive(Debug, Default)]
pub struct FetchSessionHandler {
    /// The session id, or 0 until the leader has assigned one.
    id: i32,
    /// The session epoch. 0 requests a new session, and each further request increments it.
    epoch: i32,
}

impl FetchSessionHandler {
    /// Whether the next request must list all partitions.
    pub fn is_full(&self) -> bool {
        self.epoch == 0
    }

    pub fn stamp(&self, request: &mut FetchRequest) {
        (request.session_id, request.session_epoch) = (self.id, self.epoch);
    }

    /// Advances the session after a response without a top-level error.
    pub fn answered(&mut self, session_id: i32) {
        match (self.epoch, session_id) {
            // The leader has created no session, so every request is a full fetch.
            (_, 0) => *self = Self::default(),
            (0, id) => (self.id, self.epoch) = (id, 1),
            // The epoch wraps to 1, since 0 would request a new session.
            (epoch, _) => self.epoch = epoch.checked_add(1).unwrap_or(1),
        }
    }

    /// Discards the session after a reconnect or a session error. The next request still names it, so that the leader
    /// frees it.
    pub fn forget(&mut self) {
        self.epoch = 0;
    }
}

/// Lists partitions in a request: those with a position to be fetched, and the others to be forgotten.
pub(super) fn add_partitions(
    request: &mut FetchRequest,
    partitions: impl IntoIterator<Item = (PartitionKey, Option<FetchPosition>)>,
    partition_max_bytes: i32,
) {
    for ((topic, partition), position) in partitions {
        let topic_id = Uuid(topic.0);
        let Some(position) = position else {
            match request.forgotten_topics_data.last_mut() {
                Some(last) if last.topic_id == topic_id => last.partitions.push(partition),
                _ => request.forgotten_topics_data.push(ForgottenTopic {
                    topic_id,
                    partitions: vec![partition],
                    ..Default::default()
                }),
            }
            continue;
        };
        let fetched = FetchPartition {
            partition,
            current_leader_epoch: position.leader_epoch.0,
            fetch_offset: position.from.0,
            last_fetched_epoch: position.last_epoch.map_or(-1, |epoch| epoch.0),
            log_start_offset: position.log_start.0,
            partition_max_bytes,
            ..Default::default()
        };
        match request.topics.last_mut() {
            Some(last) if last.topic_id == topic_id => last.partitions.push(fetched),
            _ => request.topics.push(FetchTopic { topic_id, partitions: vec![fetched], ..Default::default() }),
        }
    }
}
