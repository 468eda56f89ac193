//! Generates random requests from members of both protocols. Most are valid, and some are not.

use coordinator::GroupRequest;
use protocol::consumer_group_describe_request::ConsumerGroupDescribeRequest;
use protocol::consumer_group_heartbeat_request::{ConsumerGroupHeartbeatRequest, TopicPartitions};
use protocol::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, ConsumerProtocolAssignmentView, TopicPartition as Assigned,
};
use protocol::consumer_protocol_subscription::{ConsumerProtocolSubscription, TopicPartition as Owned};
use protocol::heartbeat_request::HeartbeatRequest;
use protocol::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use protocol::{ApiKey, decode_with_version, encode_with_version};

use super::{GROUP, Member, Scenario};
use crate::coordinator_pair::{EncodedRequest, encode};
use crate::support::consumer::topic_id;

const MEMBERS_MAX: usize = 3;
/// With more members, Kafka's hash map order would decide who succeeds a classic group's leader.
const CLASSIC_MEMBERS_MAX: usize = 2;

/// Decodes the partitions of topic `t` from a classic assignment.
pub fn partitions_of(assignment: &[u8]) -> Vec<i32> {
    let read = decode_with_version::<ConsumerProtocolAssignmentView<'_>>(assignment);
    let topics = read.iter().flat_map(|(_, read)| read.assigned_partitions.iter());
    topics.filter(|topic| topic.topic == "t").flat_map(|topic| topic.partitions.iter().collect::<Vec<_>>()).collect()
}

impl Scenario {
    pub fn request(&mut self, die: usize) -> Option<EncodedRequest> {
        let members = self.members();
        let (classic, consumers): (Vec<Member>, Vec<Member>) =
            members.iter().cloned().partition(|member| member.is_classic);
        match die {
            0..34 => self.send_heartbeat(&consumers),
            34..42 if members.len() < MEMBERS_MAX => self.join_as_consumer(&members),
            42..46 => self.leave_as_consumer(&consumers),
            46..61 => self.join(&members, &classic),
            61..72 => self.sync(&members, &classic),
            72..82 => {
                let member = self.one_of(&classic)?;
                let (generation_id, member_id) = (self.around(member.epoch), member.id);
                let group_instance_id = member.instance_id;
                let request = HeartbeatRequest {
                    group_id: GROUP.into(),
                    generation_id,
                    member_id,
                    group_instance_id,
                    ..Default::default()
                };
                Some((ApiKey::Heartbeat, 4, encode(&request, 4), GroupRequest::Heartbeat(request)))
            }
            82..85 => {
                let leaving = self.one_of(&members)?;
                let by_name = leaving.instance_id.is_some() && self.rng.one_in(2);
                let member_id = if by_name { String::new() } else { leaving.id };
                let leaving =
                    MemberIdentity { member_id, group_instance_id: leaving.instance_id, ..Default::default() };
                let request =
                    LeaveGroupRequest { group_id: GROUP.into(), members: vec![leaving], ..Default::default() };
                Some((ApiKey::LeaveGroup, 5, encode(&request, 5), GroupRequest::LeaveGroup(request)))
            }
            85..92 => self.commit(&members),
            92..96 => self.fetch(&members),
            _ => {
                let groups = vec![GROUP.to_owned()];
                let request = ConsumerGroupDescribeRequest { group_ids: groups.clone(), ..Default::default() };
                let body = encode(&request, 1);
                Some((ApiKey::ConsumerGroupDescribe, 1, body, GroupRequest::ConsumerGroupDescribe(groups)))
            }
        }
    }

    fn one_of(&mut self, members: &[Member]) -> Option<Member> {
        if members.is_empty() { None } else { Some(self.rng.pick(members).clone()) }
    }

    fn around(&mut self, epoch: i32) -> i32 {
        if self.rng.one_in(10) { epoch + self.rng.below(3) as i32 - 1 } else { epoch }
    }

    fn instance(&mut self) -> Option<String> {
        self.rng.one_in(2).then(|| (*self.rng.pick(&["a", "b"])).to_owned())
    }

    fn send_heartbeat(&mut self, consumers: &[Member]) -> Option<EncodedRequest> {
        let member = self.one_of(consumers)?;
        let epoch = if self.rng.one_in(20) { 0 } else { self.around(member.epoch).max(0) };
        let owned = match self.rng.below(3) {
            _ if epoch == 0 => Some(vec![]),
            0 => None,
            1 => Some(member.owned.iter().copied().filter(|_| !self.rng.one_in(3)).collect()),
            _ => Some(member.owned.clone()),
        };
        Some(self.heartbeat(member, epoch, owned))
    }

    fn heartbeat(&mut self, member: Member, member_epoch: i32, owned: Option<Vec<i32>>) -> EncodedRequest {
        let says_all = member_epoch == 0 || self.rng.one_in(8);
        let owned = owned.map(|partitions| match partitions.is_empty() {
            true => vec![],
            false => vec![TopicPartitions { topic_id: topic_id("t"), partitions, ..Default::default() }],
        });
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: member.id,
            member_epoch,
            instance_id: member.instance_id,
            rebalance_timeout_ms: if says_all { 20_003 } else { -1 },
            subscribed_topic_names: says_all.then(|| self.topics()),
            topic_partitions: owned,
            ..Default::default()
        };
        let body = encode(&request, 1);
        (ApiKey::ConsumerGroupHeartbeat, 1, body, GroupRequest::ConsumerGroupHeartbeat(request))
    }

    fn topics(&mut self) -> Vec<String> {
        let topics: &[&str] = if self.rng.one_in(5) { &["t", "u"] } else { &["t"] };
        topics.iter().map(|topic| (*topic).to_owned()).collect()
    }

    fn join_as_consumer(&mut self, members: &[Member]) -> Option<EncodedRequest> {
        self.ids += 1;
        let instance_id = self.instance();
        // Only sometimes reuse an instance id, since replacing a member briefly makes the group larger.
        let is_free = instance_id.is_none() || !members.iter().any(|member| member.instance_id == instance_id);
        let id = format!("consumer-{}", self.ids);
        let member = Member { id, instance_id, is_classic: false, epoch: 0, owned: vec![] };
        (is_free || !self.rng.one_in(3)).then(|| self.heartbeat(member, 0, Some(vec![])))
    }

    fn leave_as_consumer(&mut self, consumers: &[Member]) -> Option<EncodedRequest> {
        let member = self.one_of(consumers)?;
        let request = ConsumerGroupHeartbeatRequest {
            group_id: GROUP.into(),
            member_id: member.id,
            member_epoch: if member.instance_id.is_some() && self.rng.one_in(2) { -2 } else { -1 },
            instance_id: member.instance_id,
            ..Default::default()
        };
        let body = encode(&request, 1);
        Some((ApiKey::ConsumerGroupHeartbeat, 1, body, GroupRequest::ConsumerGroupHeartbeat(request)))
    }

    fn join(&mut self, members: &[Member], classic: &[Member]) -> Option<EncodedRequest> {
        let version = *self.rng.pick(&[3, 5, 9, 9]);
        let is_full = classic.len() >= CLASSIC_MEMBERS_MAX || members.len() >= MEMBERS_MAX;
        let known = self.one_of(classic).filter(|_| is_full || !self.rng.one_in(4));
        let replaced = members.iter().find(|member| member.instance_id.is_some() && !self.rng.one_in(3)).cloned();
        let (member_id, group_instance_id, owned) = match (known, replaced) {
            (_, Some(replaced)) if classic.len() < CLASSIC_MEMBERS_MAX && version >= 5 && self.rng.one_in(3) => {
                (String::new(), replaced.instance_id, vec![])
            }
            (Some(known), _) => {
                let forgotten = known.instance_id.is_some() && version >= 5 && self.rng.one_in(4);
                (if forgotten { String::new() } else { known.id }, known.instance_id, known.owned)
            }
            (None, _) if is_full => return None,
            (None, _) => {
                let instance_id = self.instance().filter(|_| version >= 5);
                let is_free = instance_id.is_none() || !members.iter().any(|member| member.instance_id == instance_id);
                (String::new(), instance_id.filter(|_| is_free), vec![])
            }
        };
        let owned = if self.rng.one_in(3) { vec![] } else { owned };
        let owned = match owned.is_empty() {
            true => vec![],
            false => vec![Owned { topic: "t".into(), partitions: owned, ..Default::default() }],
        };
        let subscription =
            ConsumerProtocolSubscription { topics: self.topics(), owned_partitions: owned, ..Default::default() };
        let metadata = encode_with_version(&subscription, 1 + self.rng.below(3) as i16).expect("a small subscription");
        let protocol = |name: &str| {
            let metadata = metadata.clone().into();
            JoinGroupRequestProtocol { name: name.to_owned(), metadata, ..Default::default() }
        };
        let protocols = match self.rng.below(12) {
            0 => vec![protocol("sticky")],
            1 => vec![protocol("other")],
            _ => vec![protocol("range"), protocol("sticky")],
        };
        let request = JoinGroupRequest {
            group_id: GROUP.into(),
            session_timeout_ms: 6001 + self.rng.below(40_000) as i32,
            rebalance_timeout_ms: 5001 + self.rng.below(30_000) as i32,
            member_id,
            group_instance_id: group_instance_id.filter(|_| version >= 5),
            protocol_type: "consumer".into(),
            protocols,
            ..Default::default()
        };
        Some((ApiKey::JoinGroup, version, encode(&request, version), GroupRequest::JoinGroup(request)))
    }

    /// Builds a SyncGroup. Every member sends an assignment, but only the leader's is used.
    fn sync(&mut self, members: &[Member], classic: &[Member]) -> Option<EncodedRequest> {
        let member = self.one_of(classic)?;
        let (count, partitions) = (members.len() as i32, self.partitions);
        let assignments = (0..).zip(members).map(|(place, member)| {
            let partitions = (0..partitions).filter(|index| index % count == place).collect();
            let assigned = Assigned { topic: "t".into(), partitions, ..Default::default() };
            let assignment = ConsumerProtocolAssignment { assigned_partitions: vec![assigned], ..Default::default() };
            let assignment = encode_with_version(&assignment, 1).expect("a small assignment").into();
            SyncGroupRequestAssignment { member_id: member.id.clone(), assignment, ..Default::default() }
        });
        let request = SyncGroupRequest {
            group_id: GROUP.into(),
            generation_id: self.around(member.epoch),
            member_id: member.id,
            group_instance_id: member.instance_id,
            protocol_type: Some("consumer".into()),
            protocol_name: Some((*self.rng.pick(&["range", "range", "range", "sticky"])).to_owned()),
            assignments: assignments.collect(),
            ..Default::default()
        };
        Some((ApiKey::SyncGroup, 5, encode(&request, 5), GroupRequest::SyncGroup(request)))
    }

    fn commit(&mut self, members: &[Member]) -> Option<EncodedRequest> {
        let member = self.one_of(members)?;
        let version = *self.rng.pick(&[8, 9, 9, 9]);
        let owned = self.rng.pick(&[0, 1, 2, 3]);
        let partition_index = member.owned.first().copied().filter(|_| !self.rng.one_in(4)).unwrap_or(*owned);
        let partitions =
            vec![OffsetCommitRequestPartition { partition_index, committed_offset: 7, ..Default::default() }];
        let topic =
            OffsetCommitRequestTopic { name: "t".into(), topic_id: topic_id("t"), partitions, ..Default::default() };
        let request = OffsetCommitRequest {
            group_id: GROUP.into(),
            generation_id_or_member_epoch: if self.rng.one_in(3) {
                member.epoch - 1
            } else {
                self.around(member.epoch)
            },
            member_id: member.id,
            group_instance_id: member.instance_id,
            topics: vec![topic],
            ..Default::default()
        };
        Some((ApiKey::OffsetCommit, version, encode(&request, version), GroupRequest::OffsetCommit(request)))
    }

    fn fetch(&mut self, members: &[Member]) -> Option<EncodedRequest> {
        let member = self.one_of(members)?;
        let topic = OffsetFetchRequestTopics { name: "t".into(), partition_indexes: vec![0, 1], ..Default::default() };
        let group = OffsetFetchRequestGroup {
            group_id: GROUP.into(),
            member_id: Some(member.id),
            member_epoch: self.around(member.epoch),
            topics: Some(vec![topic]),
            ..Default::default()
        };
        let request = OffsetFetchRequest { groups: vec![group.clone()], require_stable: true, ..Default::default() };
        Some((ApiKey::OffsetFetch, 9, encode(&request, 9), GroupRequest::OffsetFetch { group, require_stable: true }))
    }
}
