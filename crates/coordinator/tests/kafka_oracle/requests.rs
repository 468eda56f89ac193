//! Generates random requests to classic groups. Most are valid, and some are not.

use coordinator::GroupRequest;
use protocol::consumer_protocol_subscription::ConsumerProtocolSubscription;
use protocol::delete_groups_request::DeleteGroupsRequest;
use protocol::describe_groups_request::DescribeGroupsRequest;
use protocol::heartbeat_request::HeartbeatRequest;
use protocol::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use protocol::list_groups_request::ListGroupsRequest;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_delete_request::{OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use protocol::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use protocol::{ApiKey, Uuid, encode_with_version};

use super::{GROUPS, MEMBERS_MAX, PRODUCERS, Scenario, TOPICS};
use crate::coordinator_pair::{EncodedRequest, encode};
use crate::support::caller;

impl Scenario {
    pub fn request(&mut self, die: usize) -> Option<EncodedRequest> {
        let group = if self.rng.one_in(30) { "" } else { GROUPS[self.rng.below(2)] };
        let built = match die {
            0..40 => {
                let (version, request) = self.join(group)?;
                (ApiKey::JoinGroup, version, encode(&request, version), GroupRequest::JoinGroup(request))
            }
            40..55 => {
                let (version, request) = self.sync(group);
                (ApiKey::SyncGroup, version, encode(&request, version), GroupRequest::SyncGroup(request))
            }
            55..62 => {
                let (version, (member_id, group_instance_id)) = (self.rng.below(5) as i16, self.member_or_id(group));
                let group_instance_id = group_instance_id.filter(|_| version >= 3);
                let generation_id = self.generation(group);
                let request = HeartbeatRequest {
                    group_id: group.into(),
                    generation_id,
                    member_id,
                    group_instance_id,
                    ..Default::default()
                };
                (ApiKey::Heartbeat, version, encode(&request, version), GroupRequest::Heartbeat(request))
            }
            65..70 => {
                let (version, request) = self.leave(group);
                (ApiKey::LeaveGroup, version, encode(&request, version), GroupRequest::LeaveGroup(request))
            }
            70..76 => {
                let (version, request) = self.commit_in_transaction(group);
                let body = encode(&request, version);
                (ApiKey::TxnOffsetCommit, version, body, GroupRequest::TxnOffsetCommit { request, guard: 0 })
            }
            76..82 => {
                let (version, request) = self.commit(group);
                // The server resolves ids to names, and names to ids where it knows them.
                (ApiKey::OffsetCommit, version, encode(&request, version), GroupRequest::OffsetCommit(request))
            }
            82..86 => {
                let topics = self.rng.one_in(2).then(|| {
                    let partition_indexes = vec![self.partition(), self.partition()];
                    vec![OffsetFetchRequestTopics {
                        name: self.topic().into(),
                        partition_indexes,
                        ..Default::default()
                    }]
                });
                let group = OffsetFetchRequestGroup { group_id: group.into(), topics, ..Default::default() };
                let require_stable = !self.rng.one_in(3);
                let request = OffsetFetchRequest { groups: vec![group.clone()], require_stable, ..Default::default() };
                let body = encode(&request, 9);
                (ApiKey::OffsetFetch, 9, body, GroupRequest::OffsetFetch { group, require_stable })
            }
            86..90 => {
                let partitions =
                    vec![OffsetDeleteRequestPartition { partition_index: self.partition(), ..Default::default() }];
                let topic = OffsetDeleteRequestTopic { name: self.topic().into(), partitions, ..Default::default() };
                let request = OffsetDeleteRequest { group_id: group.into(), topics: vec![topic], ..Default::default() };
                (ApiKey::OffsetDelete, 0, encode(&request, 0), GroupRequest::OffsetDelete(request))
            }
            90..94 => {
                let (version, groups) = (self.rng.below(7) as i16, vec![group.to_owned()]);
                let request = DescribeGroupsRequest { groups: groups.clone(), ..Default::default() };
                (ApiKey::DescribeGroups, version, encode(&request, version), GroupRequest::DescribeGroups(groups))
            }
            94..98 => {
                let version = 4 + self.rng.below(2) as i16;
                let states = ["stable", "Empty", "PreparingRebalance", " completingrebalance", "dead", "x"];
                let states_filter =
                    if self.rng.one_in(2) { vec![(*self.rng.pick(&states)).to_owned()] } else { vec![] };
                let types_filter = match version {
                    5 => vec![(*self.rng.pick(&["classic", "Classic", "consumer", "x"])).to_owned()],
                    _ => vec![],
                };
                let request = ListGroupsRequest { states_filter, types_filter, ..Default::default() };
                (ApiKey::ListGroups, version, encode(&request, version), GroupRequest::ListGroups(request))
            }
            _ => {
                let groups_names = vec![group.to_owned()];
                let request = DeleteGroupsRequest { groups_names: groups_names.clone(), ..Default::default() };
                (ApiKey::DeleteGroups, 2, encode(&request, 2), GroupRequest::DeleteGroups(groups_names))
            }
        };
        Some(built)
    }

    /// Builds a random JoinGroup that cannot push the group above `MEMBERS_MAX`.
    fn join(&mut self, group: &'static str) -> Option<(i16, JoinGroupRequest)> {
        let version = *self.rng.pick(&[0, 1, 2, 3, 3, 4, 5, 6, 7, 8, 9, 9, 9]);
        let members = self.members(group);
        let crowded = members.len() >= MEMBERS_MAX;
        let (member_id, group_instance_id) = if crowded && !self.rng.one_in(5) {
            // An existing member rejoins, with or without its member id.
            let member_id = self.rng.pick(&members).clone();
            let known = self.ids.iter().find(|(id, _)| *id == member_id).cloned().unwrap_or((member_id, None));
            let forgotten = known.1.is_some() && version >= 5 && self.rng.one_in(2);
            if forgotten { (String::new(), known.1) } else { known }
        } else if crowded {
            // An unknown member id, which cannot join.
            ("nobody".to_owned(), None)
        } else {
            match self.rng.below(5) {
                0 => (String::new(), None),
                1 | 2 => (String::new(), Some((*self.rng.pick(&["a", "b"])).to_owned())),
                _ => self.id(),
            }
        };
        let group_instance_id = group_instance_id.filter(|_| version >= 5);
        let protocol = |name: &str, topic: &str| {
            let subscription = ConsumerProtocolSubscription { topics: vec![topic.to_owned()], ..Default::default() };
            let metadata = encode_with_version(&subscription, 1).expect("a small subscription").into();
            JoinGroupRequestProtocol { name: name.to_owned(), metadata, ..Default::default() }
        };
        let topic = if self.rng.one_in(8) { "u" } else { "t" };
        let protocols = match self.rng.below(12) {
            0 => vec![],
            1 => vec![protocol("sticky", topic)],
            2 => {
                vec![JoinGroupRequestProtocol { name: "range".into(), metadata: vec![1].into(), ..Default::default() }]
            }
            3..12 => vec![protocol("range", topic), protocol("sticky", topic)],
            _ => vec![protocol("range", topic)],
        };
        let request = JoinGroupRequest {
            group_id: group.to_owned(),
            session_timeout_ms: match self.rng.below(20) {
                0 => *self.rng.pick(&[-1, 5999, 1_800_001]),
                _ => 6001 + self.rng.below(40_000) as i32,
            },
            rebalance_timeout_ms: if version == 0 { -1 } else { 1001 + self.rng.below(50_000) as i32 },
            member_id,
            group_instance_id,
            protocol_type: (*self.rng.pick(&["consumer", "consumer", "consumer", "consumer", "connect", ""]))
                .to_owned(),
            protocols,
            reason: (version >= 8 && self.rng.one_in(2)).then(|| "a reason".to_owned()),
            ..Default::default()
        };
        Some((version, request))
    }

    fn sync(&mut self, group: &'static str) -> (i16, SyncGroupRequest) {
        let version = self.rng.below(6) as i16;
        let (member_id, group_instance_id) = self.member_or_id(group);
        let assignments = self.members(group).into_iter().filter(|_| !self.rng.one_in(5)).map(|member_id| {
            let assignment = format!("part of {member_id}").into();
            SyncGroupRequestAssignment { member_id, assignment, ..Default::default() }
        });
        let assignments = assignments.collect();
        let names = version >= 5 && !self.rng.one_in(10);
        let request = SyncGroupRequest {
            group_id: group.to_owned(),
            generation_id: self.generation(group),
            member_id,
            group_instance_id: group_instance_id.filter(|_| version >= 3),
            protocol_type: names.then(|| (*self.rng.pick(&["consumer", "consumer", "connect"])).to_owned()),
            protocol_name: names.then(|| (*self.rng.pick(&["range", "range", "sticky"])).to_owned()),
            assignments,
            ..Default::default()
        };
        (version, request)
    }

    fn leave(&mut self, group: &'static str) -> (i16, LeaveGroupRequest) {
        let version = self.rng.below(6) as i16;
        let group_id = group.to_owned();
        if version < 3 {
            return (version, LeaveGroupRequest { group_id, member_id: self.id().0, ..Default::default() });
        }
        let members = (0..1 + self.rng.below(2)).map(|_| {
            let (member_id, group_instance_id) = self.id();
            let by_name = group_instance_id.is_some() && self.rng.one_in(2);
            let member_id = if by_name { String::new() } else { member_id };
            MemberIdentity { member_id, group_instance_id, ..Default::default() }
        });
        (version, LeaveGroupRequest { group_id, members: members.collect(), ..Default::default() })
    }

    fn commit(&mut self, group: &'static str) -> (i16, OffsetCommitRequest) {
        let version = 2 + self.rng.below(8) as i16;
        let alone = self.rng.one_in(3);
        let (member_id, group_instance_id) = match alone {
            true => (String::new(), None),
            false if self.rng.one_in(6) => fenced(),
            false => self.member_or_id(group),
        };
        let partitions = (0..1 + self.rng.below(2)).map(|_| OffsetCommitRequestPartition {
            partition_index: self.partition(),
            committed_offset: self.rng.below(1000) as i64,
            committed_leader_epoch: if version >= 6 { self.rng.below(4) as i32 - 2 } else { -1 },
            committed_metadata: match self.rng.below(8) {
                0 => None,
                1 => Some("ü".repeat(4096)), // The limit counts characters, not bytes.
                2 => Some("m".repeat(4097)),
                _ => Some("metadata".to_owned()),
            },
            ..Default::default()
        });
        let topic = OffsetCommitRequestTopic {
            partitions: partitions.collect(),
            name: self.topic().into(),
            ..Default::default()
        };
        let request = OffsetCommitRequest {
            group_id: group.to_owned(),
            generation_id_or_member_epoch: if alone { -1 } else { self.generation(group) },
            member_id,
            group_instance_id: group_instance_id.filter(|_| version >= 7),
            retention_time_ms: if version <= 4 { *self.rng.pick(&[-1, 30_000]) } else { -1 },
            topics: vec![topic],
            ..Default::default()
        };
        (version, request)
    }

    fn commit_in_transaction(&mut self, group: &'static str) -> (i16, TxnOffsetCommitRequest) {
        let mut commit = self.commit(group).1;
        let version = *self.rng.pick(&[0, 1, 2, 3, 4, 5, 5, 6, 6, 6]);
        let names_member = version >= 3;
        if self.rng.one_in(6) {
            (commit.member_id, commit.group_instance_id) = fenced();
        }
        let topics = commit.topics.into_iter().map(|topic| TxnOffsetCommitRequestTopic {
            name: if version >= 6 { "t".to_owned() } else { topic.name },
            partitions: topic
                .partitions
                .into_iter()
                .map(|partition| TxnOffsetCommitRequestPartition {
                    partition_index: partition.partition_index,
                    committed_offset: partition.committed_offset,
                    committed_leader_epoch: if version >= 2 { partition.committed_leader_epoch } else { -1 },
                    committed_metadata: partition.committed_metadata,
                    ..Default::default()
                })
                .collect(),
            ..Default::default()
        });
        let request = TxnOffsetCommitRequest {
            transactional_id: "transaction".to_owned(),
            group_id: commit.group_id,
            producer_id: self.rng.below(PRODUCERS) as i64,
            producer_epoch: 0,
            generation_id_or_member_epoch: if names_member { commit.generation_id_or_member_epoch } else { -1 },
            member_id: if names_member { commit.member_id } else { String::new() },
            group_instance_id: commit.group_instance_id.filter(|_| names_member),
            topics: topics.collect(),
            ..Default::default()
        };
        (version, request)
    }

    /// Picks a member id that the coordinator once returned, or an unknown one.
    fn id(&mut self) -> (String, Option<String>) {
        let recent = self.ids.len().saturating_sub(4);
        match self.rng.below(8) {
            0 => ("nobody".to_owned(), None),
            1 if !self.ids.is_empty() => self.rng.pick(&self.ids).clone(),
            2 => fenced(),
            _ if self.ids.is_empty() => (String::new(), None),
            _ => self.rng.pick(&self.ids[recent..]).clone(),
        }
    }

    fn member_or_id(&mut self, group: &str) -> (String, Option<String>) {
        let members = self.members(group);
        if members.is_empty() || self.rng.one_in(6) {
            return self.id();
        }
        let member_id = self.rng.pick(&members).clone();
        self.ids.iter().find(|(id, _)| *id == member_id).cloned().unwrap_or((member_id, None))
    }

    fn generation(&mut self, group: &str) -> i32 {
        let generation = self.generations.get(group).copied().unwrap_or_default();
        if self.rng.one_in(8) { generation + self.rng.below(3) as i32 - 1 } else { generation }
    }

    pub fn topic(&mut self) -> &'static str {
        TOPICS[self.rng.below(TOPICS.len())]
    }

    fn partition(&mut self) -> i32 {
        self.rng.below(3) as i32
    }

    pub fn topic_id(&mut self) -> Uuid {
        Uuid(u128::from(self.rng.below(3) as u32).to_be_bytes())
    }

    /// Returns the group's member ids, as our coordinator describes them.
    pub fn members(&mut self, group: &str) -> Vec<String> {
        let answers = self.pair.ours.request(&caller(5), GroupRequest::DescribeGroups(vec![group.to_owned()]), "peek");
        let [(_, answer)] = <[_; 1]>::try_from(answers).expect("one response");
        let described = answer.into_describe_groups().remove(0);
        described.members.into_iter().map(|member| member.member_id).collect()
    }
}

/// The identity of a fenced static member: instance id `a` with a wrong member id.
fn fenced() -> (String, Option<String>) {
    ("nobody".to_owned(), Some("a".to_owned()))
}
