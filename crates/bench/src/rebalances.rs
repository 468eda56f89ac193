//! Measures how long a large group rebalances until each member has its new assignment. All members rejoin in the
//! classic protocol, and one in the consumer protocol. They send each request as soon as they can, so that the
//! coordinator is measured, and not the clients' heartbeat interval.
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use bytes::Bytes;
use counters::Latencies;
use protocol::consumer_group_heartbeat_request::{ConsumerGroupHeartbeatRequest, TopicPartitions};
use protocol::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use protocol::{ErrorCode, Request};

use crate::Topic;
use crate::connection::{Connection, Error, TIMEOUT, without_error};
use crate::coordinator_requests::{CoordinatorOf, member_id};

#[derive(Clone, clap::Args)]
pub struct Options {
    /// Topic of the group, made with one partition for each member
    #[arg(long)]
    topic: String,
    #[arg(long, default_value_t = 100)]
    members: usize,
    #[arg(long, value_enum, default_value_t)]
    protocol: Protocol,
    #[arg(long, default_value_t = 5)]
    rounds: usize,
}

#[derive(Clone, Copy, Default, PartialEq, clap::ValueEnum)]
enum Protocol {
    #[default]
    Classic,
    Consumer,
}

const SESSION_MS: i32 = 45_000;
const REBALANCE_MS: i32 = 60_000;

pub fn run(address: SocketAddr, options: &Options) -> Result<serde_json::Value, Error> {
    let topic = Topic { topic: options.topic.clone(), partitions: options.members as i32, config: Vec::new() };
    let mut wire = Connection::connect(address)?;
    wire.prepare_topic(&topic)?;
    let group_id = format!("{}-{}", options.topic, std::process::id());
    wire.until_coordinated(CoordinatorOf::Group, &group_id)?;
    let wires = (0..options.members).map(|_| Connection::connect(address)).collect::<Result<Vec<_>, _>>()?;
    let taken = match options.protocol {
        Protocol::Classic => Classic::join(wires, &group_id)?.rebalances(options.rounds)?,
        Protocol::Consumer => Consumers::join(wires, &group_id, &topic)?.rebalances(options.rounds)?,
    };
    let mut latencies = Latencies::default();
    taken.into_iter().for_each(|time| latencies.add(time));
    Ok(
        serde_json::json!({ "rounds": latencies.count(), "p50_ms": latencies.quantile_ms(0.5), "p99_ms": latencies.quantile_ms(0.99) }),
    )
}

/// Sends one request on each connection, and only then reads the responses.
fn ask_all<'w, R: Request>(
    wires: impl Iterator<Item = &'w mut Connection>,
    requests: &[R],
    version: i16,
) -> Result<Vec<R::Response>, Error> {
    let mut wires: Vec<&mut Connection> = wires.collect();
    for (wire, request) in wires.iter_mut().zip(requests) {
        wire.request(request, version)?;
    }
    wires.iter_mut().zip(requests).map(|(wire, _)| wire.response::<R>(version)).collect()
}

/// Members of the classic protocol, whose leader assigns.
struct Classic {
    members: Vec<(Connection, String)>,
    group_id: String,
}

const JOIN_VERSION: i16 = 5;
const SYNC_VERSION: i16 = 3;

impl Classic {
    fn join(wires: Vec<Connection>, group_id: &str) -> Result<Self, Error> {
        let mut group = Self { members: Vec::new(), group_id: group_id.to_owned() };
        for mut wire in wires {
            let named = wire.ask(&group.join_request("", 0), JOIN_VERSION)?;
            if named.error_code != ErrorCode::MemberIdRequired.code() {
                return Err(format!("JoinGroup without a member id: error {}", named.error_code).into());
            }
            group.members.push((wire, named.member_id));
        }
        group.rebalance(0)?; // The first rebalance waits for more members, so it is not measured.
        Ok(group)
    }

    /// The protocol metadata changes with each round, which makes the coordinator rebalance the group.
    fn join_request(&self, member_id: &str, round: usize) -> JoinGroupRequest {
        let protocol = JoinGroupRequestProtocol {
            name: "range".to_owned(),
            metadata: Bytes::from(round.to_be_bytes().to_vec()),
            ..Default::default()
        };
        JoinGroupRequest {
            group_id: self.group_id.clone(),
            session_timeout_ms: SESSION_MS,
            rebalance_timeout_ms: REBALANCE_MS,
            member_id: member_id.to_owned(),
            protocol_type: "consumer".to_owned(),
            protocols: vec![protocol],
            ..Default::default()
        }
    }

    fn rebalance(&mut self, round: usize) -> Result<Duration, Error> {
        let began = Instant::now();
        let joins: Vec<_> = self.members.iter().map(|(_, id)| self.join_request(id, round)).collect();
        let joined = ask_all(self.members.iter_mut().map(|(wire, _)| wire), &joins, JOIN_VERSION)?;
        joined.iter().try_for_each(|answer| without_error("JoinGroup", answer.error_code))?;
        let assignment = |member_id: &String| SyncGroupRequestAssignment {
            member_id: member_id.clone(),
            assignment: Bytes::from(member_id.clone().into_bytes()),
            ..Default::default()
        };
        let sync = |answer: &protocol::join_group_response::JoinGroupResponse| SyncGroupRequest {
            group_id: self.group_id.clone(),
            generation_id: answer.generation_id,
            member_id: answer.member_id.clone(),
            assignments: answer.members.iter().map(|member| assignment(&member.member_id)).collect(),
            ..Default::default()
        };
        let syncs: Vec<_> = joined.iter().map(sync).collect();
        let synced = ask_all(self.members.iter_mut().map(|(wire, _)| wire), &syncs, SYNC_VERSION)?;
        for (answer, (_, member_id)) in synced.iter().zip(&self.members) {
            without_error("SyncGroup", answer.error_code)?;
            if answer.assignment != member_id.as_bytes() {
                return Err("SyncGroup gave a member another one's assignment".into());
            }
        }
        Ok(began.elapsed())
    }

    fn rebalances(mut self, rounds: usize) -> Result<Vec<Duration>, Error> {
        (1..=rounds).map(|round| self.rebalance(round)).collect()
    }
}

/// Members of the consumer protocol, to whom the coordinator assigns.
struct Consumers {
    members: Vec<Consumer>,
    group_id: String,
    topic: String,
    partitions: usize,
}

struct Consumer {
    wire: Connection,
    id: String,
    epoch: i32,
    owned: Vec<TopicPartitions>,
}

const HEARTBEAT_VERSION: i16 = 1;
const LEAVING: i32 = -1;

impl Consumers {
    fn join(wires: Vec<Connection>, group_id: &str, topic: &Topic) -> Result<Self, Error> {
        let member = |(number, wire)| {
            let id = member_id(number);
            Consumer { wire, id, epoch: 0, owned: Vec::new() }
        };
        let members = wires.into_iter().enumerate().map(member).collect();
        let partitions = topic.partitions as usize;
        let mut group = Self { members, group_id: group_id.to_owned(), topic: topic.topic.clone(), partitions };
        group.settle()?;
        Ok(group)
    }

    fn heartbeat(&self, member: &Consumer) -> ConsumerGroupHeartbeatRequest {
        ConsumerGroupHeartbeatRequest {
            group_id: self.group_id.clone(),
            member_id: member.id.clone(),
            member_epoch: member.epoch,
            rebalance_timeout_ms: if member.epoch == 0 { REBALANCE_MS } else { -1 },
            subscribed_topic_names: (member.epoch == 0).then(|| vec![self.topic.clone()]),
            topic_partitions: Some(member.owned.clone()),
            ..Default::default()
        }
    }

    /// Sends heartbeats until all members have the same epoch, every partition has an owner and every member a
    /// partition.
    fn settle(&mut self) -> Result<(), Error> {
        let began = Instant::now();
        while began.elapsed() < TIMEOUT {
            let heartbeats: Vec<_> = self.members.iter().map(|member| self.heartbeat(member)).collect();
            let wires = self.members.iter_mut().map(|member| &mut member.wire);
            let answers = ask_all(wires, &heartbeats, HEARTBEAT_VERSION)?;
            for (member, answer) in self.members.iter_mut().zip(answers) {
                without_error("ConsumerGroupHeartbeat", answer.error_code)?;
                member.epoch = answer.member_epoch;
                if let Some(assignment) = answer.assignment {
                    let owned = |topic: protocol::consumer_group_heartbeat_response::TopicPartitions| TopicPartitions {
                        topic_id: topic.topic_id,
                        partitions: topic.partitions,
                        ..Default::default()
                    };
                    member.owned = assignment.topic_partitions.into_iter().map(owned).collect();
                }
            }
            let owned = |member: &Consumer| member.owned.iter().map(|topic| topic.partitions.len()).sum::<usize>();
            let is_settled = self.members.iter().map(owned).sum::<usize>() == self.partitions
                && self.members.iter().all(|member| owned(member) > 0 && member.epoch == self.members[0].epoch);
            if is_settled {
                return Ok(());
            }
        }
        Err(format!("the group does not settle in {TIMEOUT:?}").into())
    }

    /// In each round the last member leaves and joins again. The time counts from its first heartbeat on.
    fn rebalances(mut self, rounds: usize) -> Result<Vec<Duration>, Error> {
        let round = |_| {
            let mut last = self.members.pop().ok_or("a group without members")?;
            last.epoch = LEAVING;
            let left = self.heartbeat(&last);
            without_error("leaving", last.wire.ask(&left, HEARTBEAT_VERSION)?.error_code)?;
            self.settle()?;
            (last.epoch, last.owned) = (0, Vec::new());
            self.members.push(last);
            let began = Instant::now();
            self.settle()?;
            Ok(began.elapsed())
        };
        (0..rounds).map(round).collect()
    }
}
