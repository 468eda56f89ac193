//! A simulated classic consumer with eager rebalancing: it revokes all partitions before it rejoins.

use std::collections::{BTreeMap, BTreeSet};

use coordinator::{GroupRequest, GroupResponse, Responses};
use protocol::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, ConsumerProtocolAssignmentView, TopicPartition,
};
use protocol::consumer_protocol_subscription::{ConsumerProtocolSubscription, ConsumerProtocolSubscriptionView};
use protocol::heartbeat_request::HeartbeatRequest;
use protocol::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::join_group_response::JoinGroupResponse;
use protocol::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use protocol::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use protocol::{ErrorCode, decode_with_version, encode_with_version};

use super::{Counts, Partition, SESSION, Scenario};
use crate::support::consumer::topic_id;
use crate::support::error_code;

#[derive(Clone, Debug, Default)]
pub enum ClassicClientState {
    /// The client must send JoinGroup next.
    #[default]
    Out,
    /// The client waits for the response to the request with this handle.
    Waits(String),
    /// The client has joined. If it is the leader, the map holds the members' subscriptions.
    Joined(BTreeMap<String, Vec<String>>),
    Synced,
}

impl Scenario {
    pub fn act_as_classic(&mut self, index: usize, counts: &mut Counts) {
        let client = &self.clients[index];
        let (group_id, member_id) = ("g".to_owned(), client.member_id.clone());
        let (group_instance_id, generation_id) = (client.instance_id.clone(), client.epoch);
        let says_topics = client.says_topics;
        let request = match client.classic.clone() {
            ClassicClientState::Waits(_) => return,
            ClassicClientState::Synced if !says_topics => GroupRequest::Heartbeat(HeartbeatRequest {
                group_id,
                generation_id,
                member_id,
                group_instance_id,
                ..Default::default()
            }),
            ClassicClientState::Joined(members) => GroupRequest::SyncGroup(SyncGroupRequest {
                group_id,
                generation_id,
                member_id,
                group_instance_id,
                protocol_type: Some("consumer".to_owned()),
                protocol_name: Some("range".to_owned()),
                assignments: self.assign(&members),
                ..Default::default()
            }),
            ClassicClientState::Out | ClassicClientState::Synced => GroupRequest::JoinGroup(self.join(index)),
        };
        match self.send(9, request, counts) {
            Ok(answer) => self.answered(index, answer, counts),
            Err(handle) => self.clients[index].classic = ClassicClientState::Waits(handle),
        }
    }

    fn join(&mut self, index: usize) -> JoinGroupRequest {
        let clock = self.clock;
        let client = &mut self.clients[index];
        client.owned.clear();
        client.says_topics = false;
        if !client.is_member {
            (client.is_member, client.heard_at) = (true, clock);
            client.member_id.clear();
        }
        let topics = client.topics.iter().map(|topic| (*topic).to_owned()).collect();
        let subscription = ConsumerProtocolSubscription { topics, ..Default::default() };
        let metadata = encode_with_version(&subscription, 1).expect("a small subscription").into();
        JoinGroupRequest {
            group_id: "g".to_owned(),
            session_timeout_ms: SESSION.as_millis() as i32,
            rebalance_timeout_ms: 300_000,
            member_id: client.member_id.clone(),
            group_instance_id: client.instance_id.clone(),
            protocol_type: "consumer".to_owned(),
            protocols: vec![JoinGroupRequestProtocol { name: "range".to_owned(), metadata, ..Default::default() }],
            ..Default::default()
        }
    }

    /// Computes the leader's assignment: each topic's partitions go round-robin to its subscribers.
    fn assign(&self, members: &BTreeMap<String, Vec<String>>) -> Vec<SyncGroupRequestAssignment> {
        let mut assigned: BTreeMap<&str, Vec<TopicPartition>> = BTreeMap::new();
        for (topic, count) in &self.partitions {
            let wants = |topics: &&Vec<String>| topics.iter().any(|wanted| wanted == topic);
            let subscribers: Vec<&String> =
                members.iter().filter(|(_, topics)| wants(topics)).map(|(id, _)| id).collect();
            for (place, member_id) in subscribers.iter().enumerate() {
                let partitions = (0..*count).filter(|index| *index as usize % subscribers.len() == place).collect();
                let topic = TopicPartition { topic: (*topic).to_owned(), partitions, ..Default::default() };
                assigned.entry(member_id).or_default().push(topic);
            }
        }
        let assigned = members.keys().map(|member_id| (member_id, assigned.remove(&**member_id).unwrap_or_default()));
        let assignments = assigned.map(|(member_id, assigned_partitions)| {
            let assignment = ConsumerProtocolAssignment { assigned_partitions, ..Default::default() };
            let assignment = encode_with_version(&assignment, 1).expect("a small assignment").into();
            SyncGroupRequestAssignment { member_id: member_id.clone(), assignment, ..Default::default() }
        });
        assignments.collect()
    }

    /// Delivers responses to the clients that wait for them. Responses to crashed clients are dropped.
    pub fn take(&mut self, answers: Responses<String>, counts: &mut Counts) {
        for (handle, answer) in answers {
            let waits = |progress: &ClassicClientState| matches!(progress, ClassicClientState::Waits(waited) if *waited == handle);
            if let Some(index) = self.clients.iter().position(|client| waits(&client.classic)) {
                self.answered(index, answer, counts);
            }
        }
    }

    fn answered(&mut self, index: usize, answer: GroupResponse, counts: &mut Counts) {
        let (clock, loses_answer) = (self.clock, self.rng.below(20) == 0 && !self.is_quiet);
        let client = &mut self.clients[index];
        let code = error_code(&answer);
        if loses_answer {
            // The client rejoins with the same member id.
            client.classic = ClassicClientState::Out;
            *counts.entry("lost answers").or_default() += 1;
            return;
        }
        if code != 0 {
            client.classic = ClassicClientState::Out;
            let lost = [ErrorCode::IllegalGeneration, ErrorCode::UnknownMemberId, ErrorCode::FencedInstanceId];
            if let GroupResponse::JoinGroup(join) = answer
                && code == ErrorCode::MemberIdRequired.code()
            {
                client.member_id = join.member_id;
            } else if lost.iter().any(|error| error.code() == code) {
                client.owned.clear();
                client.member_id.clear();
                *counts.entry("fenced").or_default() += 1;
            }
            return;
        }
        client.heard_at = clock;
        match answer {
            GroupResponse::JoinGroup(join) => self.joined(index, join, counts),
            GroupResponse::SyncGroup(sync) => {
                client.classic = ClassicClientState::Synced;
                let read = decode_with_version::<ConsumerProtocolAssignmentView<'_>>(&sync.assignment);
                let topics = read.iter().flat_map(|(_, read)| read.assigned_partitions.iter());
                let assigned: BTreeSet<Partition> = topics
                    .flat_map(|topic| topic.partitions.iter().map(move |index| (topic_id(topic.topic), index)))
                    .collect();
                self.clients[index].owned = self.positions(&assigned, &BTreeMap::new());
                *counts.entry("synced").or_default() += 1;
            }
            _ => {}
        }
    }

    fn joined(&mut self, index: usize, join: JoinGroupResponse, counts: &mut Counts) {
        let subscriptions = join.members.iter().map(|member| {
            let read = decode_with_version::<ConsumerProtocolSubscriptionView<'_>>(&member.metadata);
            let (_, read) = read.expect("ours");
            (member.member_id.clone(), read.topics.iter().map(str::to_owned).collect())
        });
        let subscriptions: BTreeMap<String, Vec<String>> = subscriptions.collect();
        *counts.entry(if subscriptions.is_empty() { "joined" } else { "led" }).or_default() += 1;
        let client = &mut self.clients[index];
        client.classic = ClassicClientState::Joined(subscriptions);
        (client.member_id, client.epoch) = (join.member_id, join.generation_id);
    }

    /// Stops a classic client. A static member sends no LeaveGroup, since it is expected to return.
    pub fn leave_as_classic(&mut self, index: usize, counts: &mut Counts) {
        let client = &mut self.clients[index];
        let member_id = client.member_id.clone();
        let (is_member, is_static) = (client.is_member && !member_id.is_empty(), client.instance_id.is_some());
        client.forget();
        if is_member && !is_static {
            let member = MemberIdentity { member_id, ..Default::default() };
            let request = LeaveGroupRequest { group_id: "g".to_owned(), members: vec![member], ..Default::default() };
            self.send_sync(5, GroupRequest::LeaveGroup(request), counts);
        }
    }
}
