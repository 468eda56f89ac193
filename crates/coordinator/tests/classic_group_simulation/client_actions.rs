//! The random requests of consumers and transactional producers in the classic group simulation.

use std::collections::BTreeMap;

use coordinator::GroupRequest;
use protocol::heartbeat_request::HeartbeatRequest;
use protocol::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use protocol::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use record::Offset;

use super::{Client, Scenario, SentRequest};
use crate::support::caller;

impl Scenario {
    /// Lets a client send its next request, or sometimes a random one.
    pub fn act(&mut self, index: usize, counts: &mut BTreeMap<&'static str, usize>) {
        let client = self.clients[index].clone();
        let (group_id, group_instance_id) = (client.group.to_owned(), client.instance_id.clone());
        let dies = client.handle.is_some() && self.rng.below(6) == 0;
        if dies {
            // The client's process crashes and restarts.
            self.clients[index] =
                Client { group: client.group, instance_id: client.instance_id, generation: -1, ..Client::default() };
            return;
        }
        if client.handle.is_some() {
            return;
        }
        let member_id = client.member_id.clone();
        let joined = client.generation >= 0;
        // A client usually sends JoinGroup, then SyncGroup, then heartbeats and commits.
        let usual = match (joined, client.synced) {
            (false, _) => 11,
            (true, false) => 0,
            (true, true) => 3 + self.rng.below(6),
        };
        let request = match if self.rng.below(8) == 0 { self.rng.below(12) } else { usual } {
            0..3 if joined => {
                let assignments = client.members.iter().map(|member_id| SyncGroupRequestAssignment {
                    member_id: member_id.clone(),
                    assignment: format!("{}/{member_id}", client.generation).into(),
                    ..Default::default()
                });
                let (generation_id, assignments) = (client.generation, assignments.collect());
                GroupRequest::SyncGroup(SyncGroupRequest {
                    group_id,
                    generation_id,
                    member_id,
                    group_instance_id,
                    protocol_type: Some("consumer".to_owned()),
                    protocol_name: Some("range".to_owned()),
                    assignments,
                    ..Default::default()
                })
            }
            3..6 if joined => {
                let generation_id = client.generation;
                GroupRequest::Heartbeat(HeartbeatRequest {
                    group_id,
                    generation_id,
                    member_id,
                    group_instance_id,
                    ..Default::default()
                })
            }
            6..9 if joined || self.rng.below(3) == 0 => {
                let partition = OffsetCommitRequestPartition {
                    partition_index: self.rng.below(2) as i32,
                    committed_offset: self.request_count as i64,
                    ..Default::default()
                };
                let topic = OffsetCommitRequestTopic {
                    name: "t".to_owned(),
                    partitions: vec![partition],
                    ..Default::default()
                };
                let generation = client.generation;
                GroupRequest::OffsetCommit(OffsetCommitRequest {
                    group_id,
                    generation_id_or_member_epoch: generation,
                    member_id,
                    group_instance_id,
                    topics: vec![topic],
                    ..Default::default()
                })
            }
            9 if joined && self.rng.below(4) == 0 => {
                let member = MemberIdentity { member_id, group_instance_id, ..Default::default() };
                GroupRequest::LeaveGroup(LeaveGroupRequest { group_id, members: vec![member], ..Default::default() })
            }
            _ => {
                // Sometimes the client loses its member id, as in a restart.
                let member_id = if self.rng.below(5) == 0 { String::new() } else { member_id };
                let metadata = vec![self.rng.below(2) as u8].into();
                let protocols =
                    vec![JoinGroupRequestProtocol { name: "range".to_owned(), metadata, ..Default::default() }];
                GroupRequest::JoinGroup(JoinGroupRequest {
                    group_id,
                    session_timeout_ms: 6000 + self.rng.below(4000) as i32,
                    rebalance_timeout_ms: 2000,
                    member_id,
                    group_instance_id,
                    protocol_type: "consumer".to_owned(),
                    protocols,
                    ..Default::default()
                })
            }
        };
        let (generation, deleted) = (client.generation, self.deleted(client.group));
        let asked = SentRequest { client: Some(index), log_end: Offset(0), generation, deleted };
        self.send(request, asked, counts);
    }

    /// Lets one of three producers send TxnOffsetCommit, with or without a member id, or end its transaction.
    pub fn act_in_transaction(&mut self, counts: &mut BTreeMap<&'static str, usize>) {
        let producer_id = self.rng.below(3) as i64;
        let request = if self.rng.below(4) == 0 {
            GroupRequest::EndTransaction {
                producer_id: producer_id.into(),
                producer_epoch: 0.into(),
                coordinator_epoch: 0,
                committed: self.rng.below(2) == 0,
                version: 0,
            }
        } else {
            let index = self.rng.below(self.clients.len());
            let member = self.clients[index].clone();
            let mut request = TxnOffsetCommitRequest {
                group_id: member.group.to_owned(),
                producer_id,
                topics: vec![TxnOffsetCommitRequestTopic {
                    name: "t".to_owned(),
                    partitions: vec![TxnOffsetCommitRequestPartition {
                        partition_index: self.rng.below(2) as i32,
                        committed_offset: self.request_count as i64,
                        ..Default::default()
                    }],
                    ..Default::default()
                }],
                ..Default::default()
            };
            if self.rng.below(2) == 0 {
                request.generation_id_or_member_epoch = member.generation;
                request.member_id = member.member_id;
                request.group_instance_id = member.instance_id;
            }
            GroupRequest::TxnOffsetCommit { request, guard: 0 }
        };
        self.send(request, SentRequest { client: None, log_end: Offset(0), generation: -1, deleted: 0 }, counts);
    }

    fn send(&mut self, request: GroupRequest, asked: SentRequest, counts: &mut BTreeMap<&'static str, usize>) {
        self.request_count += 1;
        let handle = self.request_count.to_string();
        if let Some(client) = asked.client {
            self.clients[client].handle = Some(handle.clone());
        }
        self.waiting.insert(handle.clone(), asked);
        let answers = self.world.request(&caller(9), request, &handle);
        let log_end = self.world.log.end();
        self.waiting.get_mut(&handle).expect("just put in").log_end = log_end;
        self.take(answers, counts);
    }
}
