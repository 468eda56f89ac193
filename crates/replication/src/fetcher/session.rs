//! The follower's side of an incremental fetch session (KIP-227), like Kafka's `FetchSessionHandler`. A request lists
//! only the partitions that have changed since the previous one.
use std::collections::BTreeMap;

use protocol::Uuid;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic, ForgottenTopic};

use super::PartitionKey;
use crate::partition::FetchPosition;

#[derive(Debug, Default)]
pub(super) struct FetchSessionHandler {
    /// The session id, or 0 until the leader has assigned one.
    id: i32,
    /// The session epoch. 0 requests a new session, and each further request increments it.
    epoch: i32,
    /// The partitions and fetch positions that the leader has cached for this session.
    sent: BTreeMap<PartitionKey, FetchPosition>,
}

impl FetchSessionHandler {
    /// Fills in the session fields, the changed partitions and the forgotten partitions of a request for `wanted`.
    pub fn build_request(
        &mut self,
        wanted: &BTreeMap<PartitionKey, FetchPosition>,
        partition_bytes_max: i32,
        request: &mut FetchRequest,
    ) {
        (request.session_id, request.session_epoch) = (self.id, self.epoch);
        let is_new =
            |key: &PartitionKey, position: &FetchPosition| self.epoch == 0 || self.sent.get(key) != Some(position);
        for ((topic, partition), position) in wanted.iter().filter(|(key, position)| is_new(key, position)) {
            let topic_id = Uuid(topic.0);
            if request.topics.last().is_none_or(|last| last.topic_id != topic_id) {
                request.topics.push(FetchTopic { topic_id, ..Default::default() });
            }
            let topic = request.topics.last_mut().expect("one was just pushed, if there was none");
            topic.partitions.push(FetchPartition {
                partition: *partition,
                current_leader_epoch: position.leader_epoch.0,
                fetch_offset: position.from.0,
                last_fetched_epoch: position.last_epoch.map_or(-1, |epoch| epoch.0),
                log_start_offset: position.log_start.0,
                partition_max_bytes: partition_bytes_max,
                ..Default::default()
            });
        }
        for (topic, partition) in self.sent.keys().filter(|key| self.epoch > 0 && !wanted.contains_key(key)) {
            let topic_id = Uuid(topic.0);
            match request.forgotten_topics_data.last_mut() {
                Some(last) if last.topic_id == topic_id => last.partitions.push(*partition),
                _ => request.forgotten_topics_data.push(ForgottenTopic {
                    topic_id,
                    partitions: vec![*partition],
                    ..Default::default()
                }),
            }
        }
        self.sent = wanted.clone();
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

    /// Discards the session after a reconnect or a session error.
    pub fn forget(&mut self) {
        *self = Self::default();
    }
}

#[cfg(test)]
mod tests {
    use record::{LeaderEpoch, Offset, TopicId};

    use super::*;

    fn wanted(partitions: &[(u8, i32, i64)]) -> BTreeMap<PartitionKey, FetchPosition> {
        let position = |from| FetchPosition {
            leader_epoch: LeaderEpoch(1),
            from: Offset(from),
            last_epoch: None,
            log_start: Offset::ZERO,
        };
        partitions.iter().map(|&(topic, index, from)| ((TopicId([topic; 16]), index), position(from))).collect()
    }

    /// A request's session id, session epoch, fetched partitions and forgotten partitions.
    type RequestSummary = (i32, i32, Vec<(u8, i32, i64)>, Vec<(u8, i32)>);

    fn build_request(session: &mut FetchSessionHandler, partitions: &[(u8, i32, i64)]) -> RequestSummary {
        let mut request = FetchRequest::default();
        session.build_request(&wanted(partitions), 1, &mut request);
        let asked = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|partition| (topic.topic_id.0[0], partition.partition, partition.fetch_offset))
        });
        let forgotten = request.forgotten_topics_data.iter();
        let forgotten = forgotten.flat_map(|topic| topic.partitions.iter().map(|index| (topic.topic_id.0[0], *index)));
        (request.session_id, request.session_epoch, asked.collect(), forgotten.collect())
    }

    #[test]
    fn only_what_has_changed_is_said_again() {
        let mut session = FetchSessionHandler::default();
        assert_eq!(build_request(&mut session, &[(1, 0, 0), (1, 1, 0), (2, 0, 0)]).2.len(), 3);
        session.answered(77);
        assert_eq!(build_request(&mut session, &[(1, 0, 0), (1, 1, 5), (2, 0, 0)]), (77, 1, vec![(1, 1, 5)], vec![]));
        session.answered(77);
        assert_eq!(
            build_request(&mut session, &[(1, 1, 5), (3, 0, 0)]),
            (77, 2, vec![(3, 0, 0)], vec![(1, 0), (2, 0)])
        );
    }

    #[test]
    fn after_a_lost_connection_everything_is_said_again() {
        let mut session = FetchSessionHandler::default();
        build_request(&mut session, &[(1, 0, 0)]);
        session.answered(77);
        session.forget();
        assert_eq!(build_request(&mut session, &[(1, 0, 0)]), (0, 0, vec![(1, 0, 0)], vec![]));
    }

    #[test]
    fn without_a_session_every_request_is_a_full_fetch() {
        let mut session = FetchSessionHandler::default();
        for _ in 0..3 {
            assert_eq!(build_request(&mut session, &[(1, 0, 0)]), (0, 0, vec![(1, 0, 0)], vec![]));
            session.answered(0);
        }
    }
}
