//! A simulated consumer that uses the consumer protocol (KIP-848).

use std::collections::BTreeSet;

use coordinator::GroupRequest;
use protocol::ErrorCode;
use protocol::consumer_group_heartbeat_request::{ConsumerGroupHeartbeatRequest, TopicPartitions};

use super::{Counts, Partition, Scenario};

impl Scenario {
    pub fn send_heartbeat(&mut self, index: usize, counts: &mut Counts) {
        let loses_answer = self.rng.below(12) == 0;
        let request = self.heartbeat(index);
        let (joins, said_owned) = (request.member_epoch == 0, request.topic_partitions.is_some());
        let answer = self.send_sync(1, GroupRequest::ConsumerGroupHeartbeat(request), counts);
        let answer = answer.into_consumer_group_heartbeat();
        let client = &mut self.clients[index];
        if loses_answer {
            // After any error, a client sends a full heartbeat.
            (client.says_owned, client.says_topics) = (true, true);
            *counts.entry("lost answers").or_default() += 1;
            return;
        }
        if answer.error_code != 0 {
            let lost = [ErrorCode::FencedMemberEpoch, ErrorCode::UnknownMemberId, ErrorCode::GroupIdNotFound];
            if lost.iter().any(|error| error.code() == answer.error_code) {
                client.epoch = 0;
                client.owned.clear();
                *counts.entry("fenced").or_default() += 1;
            }
            (client.says_owned, client.says_topics) = (true, true);
            return;
        }
        client.says_owned &= !said_owned;
        client.says_topics = false;
        client.heard_at = self.clock;
        assert!(joins || answer.member_epoch >= client.epoch, "seed {}: an epoch goes back: {answer:?}", self.seed);
        client.epoch = answer.member_epoch;
        if let Some(assignment) = answer.assignment {
            let topics = assignment.topic_partitions.iter();
            let assigned: BTreeSet<Partition> =
                topics.flat_map(|topic| topic.partitions.iter().map(|&index| (topic.topic_id, index))).collect();
            let before = std::mem::take(&mut client.owned);
            let gives_up = before.keys().any(|partition| !assigned.contains(partition));
            client.says_owned |= gives_up;
            *counts.entry(if gives_up { "given up" } else { "assigned" }).or_default() += 1;
            self.clients[index].owned = self.positions(&assigned, &before);
        }
    }

    fn heartbeat(&mut self, index: usize) -> ConsumerGroupHeartbeatRequest {
        if !self.clients[index].is_member {
            self.ids += 1;
            let member_id = format!("m{}", self.ids);
            let client = &mut self.clients[index];
            (client.member_id, client.is_member, client.epoch, client.heard_at) = (member_id, true, 0, self.clock);
        }
        let client = &self.clients[index];
        let joins = client.epoch == 0;
        let owned = client.owned.keys().map(|(topic_id, partition)| TopicPartitions {
            topic_id: *topic_id,
            partitions: vec![*partition],
            ..Default::default()
        });
        let names = client.topics.iter().map(|topic| (*topic).to_owned());
        ConsumerGroupHeartbeatRequest {
            group_id: "g".to_owned(),
            member_id: client.member_id.clone(),
            member_epoch: client.epoch,
            instance_id: client.instance_id.clone(),
            rebalance_timeout_ms: if joins || client.says_topics { 300_000 } else { -1 },
            subscribed_topic_names: (joins || client.says_topics).then(|| names.collect()),
            topic_partitions: (joins || client.says_owned).then(|| owned.collect()),
            ..Default::default()
        }
    }

    pub fn leave_as_consumer(&mut self, index: usize, counts: &mut Counts) {
        let client = &mut self.clients[index];
        if !client.is_member || client.epoch == 0 {
            return;
        }
        let for_a_while = client.instance_id.is_some();
        let request = ConsumerGroupHeartbeatRequest {
            group_id: "g".to_owned(),
            member_id: client.member_id.clone(),
            member_epoch: if for_a_while { -2 } else { -1 },
            instance_id: client.instance_id.clone(),
            ..Default::default()
        };
        client.forget();
        self.send_sync(1, GroupRequest::ConsumerGroupHeartbeat(request), counts);
        if for_a_while {
            *counts.entry("returned").or_default() += 1;
            self.send_heartbeat(index, counts);
        }
    }
}
