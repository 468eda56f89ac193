//! A member of a consumer group that uses the classic rebalance protocol. A separate task sends the heartbeats, so that
//! slow processing of records does not get the member evicted.
use std::collections::BTreeMap;
use std::time::Duration;

use env::collections::{ColdSort, Collect};
use protocol::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, ConsumerProtocolAssignmentView, TopicPartition as AssignedTopic,
};
use protocol::consumer_protocol_subscription::{ConsumerProtocolSubscription, ConsumerProtocolSubscriptionView};
use protocol::heartbeat_request::HeartbeatRequest;
use protocol::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::join_group_response::JoinGroupResponse;
use protocol::leave_group_request::{LeaveGroupRequest, MemberIdentity};
use protocol::sync_group_request::{SyncGroupRequest, SyncGroupRequestAssignment};
use protocol::{ApiKey, ErrorCode, decode_with_version, encode_with_version};
use record::TopicPartition;
use tokio::sync::mpsc;

use super::range_assignor::{Subscriptions, range};
use crate::admin::committed_offsets;
use crate::offset_lookup::Offsets;
use crate::request_routing::is_coordinator_error;
use crate::{Connection, Error, Session};

const PROTOCOL_TYPE: &str = "consumer";
const ASSIGNOR: &str = "range";
/// The default `session.timeout.ms` of Kafka's consumers.
const SESSION_TIMEOUT: Duration = Duration::from_secs(45);
/// The default `max.poll.interval.ms` of Kafka's consumers.
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(300);
/// The default `heartbeat.interval.ms` of Kafka's consumers.
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(3);
/// Consumers of all Kafka versions can read version 1 of the consumer protocol's subscription.
const SUBSCRIPTION_VERSION: i16 = 1;

pub struct ClassicMember {
    group: String,
    topics: Vec<String>,
    /// The member id, which is empty until the coordinator has assigned one.
    id: String,
    generation: i32,
    /// Dropping this sender stops the heartbeat task of the current generation.
    heartbeats: Option<mpsc::Sender<()>>,
    events: mpsc::Receiver<FailedHeartbeat>,
    sender: mpsc::Sender<FailedHeartbeat>,
}

/// The failed heartbeat with which the heartbeat task of a generation has ended.
#[derive(Clone, Debug)]
pub struct FailedHeartbeat {
    generation: i32,
    outcome: Result<ErrorCode, String>,
}

/// How the member rejoins the group after its generation has ended.
enum Rejoin {
    /// The member rejoins with the same member id.
    SameMemberId,
    /// The member rejoins without a member id, as a new member.
    NewMemberId,
}

impl ClassicMember {
    pub fn new(group: String, topics: Vec<String>) -> ClassicMember {
        let (sender, events) = mpsc::channel(4);
        let (id, generation, heartbeats) = (String::new(), -1, None);
        ClassicMember { group, topics, id, generation, heartbeats, events, sender }
    }

    /// Tries to join until it succeeds. Returns the partitions that are assigned to this member.
    pub async fn join(&mut self, session: &Session) -> Result<Vec<TopicPartition>, Error> {
        self.heartbeats = None;
        loop {
            let coordinator = session.coordinator(&self.group, session.deadline()).await?;
            if let Some(assigned) = self.attempt(session, &coordinator).await? {
                self.start_heartbeats(session, coordinator);
                return Ok(assigned);
            }
        }
    }

    /// Sends JoinGroup and SyncGroup once. Returns the assignment, or `None` if the member must try again.
    async fn attempt(
        &mut self,
        session: &Session,
        coordinator: &Connection,
    ) -> Result<Option<Vec<TopicPartition>>, Error> {
        let subscription = ConsumerProtocolSubscription { topics: self.topics.clone(), ..Default::default() };
        let metadata = encode_with_version(&subscription, SUBSCRIPTION_VERSION).expect("topics have short names");
        let protocol =
            JoinGroupRequestProtocol { name: ASSIGNOR.to_owned(), metadata: metadata.into(), ..Default::default() };
        let request = JoinGroupRequest {
            group_id: self.group.clone(),
            session_timeout_ms: SESSION_TIMEOUT.as_millis() as i32,
            rebalance_timeout_ms: REBALANCE_TIMEOUT.as_millis() as i32,
            member_id: self.id.clone(),
            protocol_type: PROTOCOL_TYPE.to_owned(),
            protocols: vec![protocol],
            ..Default::default()
        };
        // The JoinGroup response arrives only when all members have joined.
        let timeout = REBALANCE_TIMEOUT + session.timeout;
        let joined = match coordinator.call_within(&request, 0..=9, timeout).await {
            Ok(joined) => joined,
            Err(error) if error.is_retriable() => return self.back_off(session).await,
            Err(error) => return Err(error.into()),
        };
        match ErrorCode::from_code(joined.error_code) {
            Some(ErrorCode::None) => {}
            Some(ErrorCode::MemberIdRequired) => {
                self.id = joined.member_id;
                return Ok(None);
            }
            _ => return self.failed(session, "join", joined.error_code).await,
        }
        self.id = joined.member_id.clone();
        self.generation = joined.generation_id;
        let is_leader = joined.leader == joined.member_id && !joined.skip_assignment;
        let assignments = if is_leader { self.assignments(session, &joined).await? } else { Vec::new() };
        let request = SyncGroupRequest {
            group_id: self.group.clone(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            protocol_type: Some(PROTOCOL_TYPE.to_owned()),
            protocol_name: Some(joined.protocol_name.unwrap_or_else(|| ASSIGNOR.to_owned())),
            assignments,
            ..Default::default()
        };
        let synced = match coordinator.call_within(&request, 0..=5, timeout).await {
            Ok(synced) => synced,
            Err(error) if error.is_retriable() => return self.back_off(session).await,
            Err(error) => return Err(error.into()),
        };
        if synced.error_code != ErrorCode::None.code() {
            return self.failed(session, "sync", synced.error_code).await;
        }
        assigned(&synced.assignment).map(Some)
    }

    /// Computes the assignments of all members, which is the task of the group leader.
    async fn assignments(
        &self,
        session: &Session,
        joined: &JoinGroupResponse,
    ) -> Result<Vec<SyncGroupRequestAssignment>, Error> {
        let mut subscriptions = Subscriptions::new();
        for member in &joined.members {
            let (_, subscription) = decode_with_version::<ConsumerProtocolSubscriptionView<'_>>(&member.metadata)
                .map_err(|error| Error::new(format!("the subscription of {}: {error}", member.member_id)))?;
            let topics = subscription.topics.iter().map(str::to_owned).collect();
            subscriptions.insert(member.member_id.clone(), topics);
        }
        let mut names: Vec<String> = subscriptions.values().flatten().cloned().collect();
        names.cold_sort();
        names.dedup();
        let cluster = session.topics(&names).await?;
        let count = |topic: &crate::Topic| (topic.name.clone(), topic.partitions.len() as i32);
        let partitions: BTreeMap<String, i32> = cluster.topics.iter().map(count).collect_map();
        let encode = |(member_id, topics): (String, BTreeMap<String, Vec<i32>>)| {
            let assigned_partitions = topics
                .into_iter()
                .map(|(topic, partitions)| AssignedTopic { topic, partitions, ..Default::default() })
                .collect();
            let assignment = ConsumerProtocolAssignment { assigned_partitions, ..Default::default() };
            let assignment =
                encode_with_version(&assignment, SUBSCRIPTION_VERSION).expect("topic names are short enough to encode");
            SyncGroupRequestAssignment { member_id, assignment: assignment.into(), ..Default::default() }
        };
        Ok(range(&subscriptions, &partitions).into_iter().map(encode).collect())
    }

    async fn failed(&mut self, session: &Session, what: &str, code: i16) -> Result<Option<Vec<TopicPartition>>, Error> {
        if is_coordinator_error(code) {
            return self.back_off(session).await;
        }
        match rejoin_after(code) {
            Some(Rejoin::SameMemberId) => {}
            Some(Rejoin::NewMemberId) => self.id = String::new(),
            None => {
                let mut failure = Error::from_code(&format!("group {}: {what}", self.group), code, None);
                if ErrorCode::from_code(code) == Some(ErrorCode::InconsistentGroupProtocol) {
                    failure = failure.hint("the other members do not use the assignor `range`");
                }
                return Err(failure);
            }
        }
        Ok(None)
    }

    async fn back_off(&self, session: &Session) -> Result<Option<Vec<TopicPartition>>, Error> {
        session.backoff(session.deadline()).await;
        Ok(None)
    }

    fn start_heartbeats(&mut self, session: &Session, coordinator: Connection) {
        let (alive, mut ended) = mpsc::channel::<()>(1);
        self.heartbeats = Some(alive);
        let (events, env, generation) = (self.sender.clone(), session.env.clone(), self.generation);
        let request = HeartbeatRequest {
            group_id: self.group.clone(),
            generation_id: generation,
            member_id: self.id.clone(),
            ..Default::default()
        };
        let task = async move {
            loop {
                let next = env.clock.now() + HEARTBEAT_INTERVAL;
                tokio::select! {
                    biased;
                    _ = ended.recv() => return,
                    () = env.clock.sleep_until(next) => {}
                }
                let outcome = match coordinator.call_within(&request, 0..=4, SESSION_TIMEOUT).await {
                    Ok(response) => match ErrorCode::from_code(response.error_code) {
                        Some(ErrorCode::None) => continue,
                        error => Ok(error.unwrap_or(ErrorCode::UnknownServerError)),
                    },
                    Err(error) => Err(error.to_string()),
                };
                let _ = events.send(FailedHeartbeat { generation, outcome }).await;
                return;
            }
        };
        session.env.spawn.task("heartbeat", Box::pin(task));
    }

    /// Waits until a heartbeat shows that the generation has ended. Fails if the member may not rejoin.
    pub async fn generation_ended(&mut self) -> Result<(), Error> {
        loop {
            let event = self.events.recv().await.expect("this struct holds a sender, so the channel stays open");
            if event.generation != self.generation {
                continue;
            }
            let code = match event.outcome {
                Err(_) => return Ok(()), // The coordinator is unreachable, and `join` will find the new one.
                Ok(code) if is_coordinator_error(code.code()) => return Ok(()),
                Ok(code) => code.code(),
            };
            match rejoin_after(code) {
                Some(Rejoin::SameMemberId) => {}
                Some(Rejoin::NewMemberId) => self.id = String::new(),
                None => return Err(Error::from_code(&format!("group {}: heartbeat", self.group), code, None)),
            }
            return Ok(());
        }
    }

    /// Fetches the committed offsets of those `partitions` that have one.
    pub async fn committed(&self, session: &Session, partitions: &[TopicPartition]) -> Result<Offsets, Error> {
        committed_offsets::fetch(session, &self.group, Some(partitions)).await
    }

    /// Commits offsets. Returns false if the generation is over; the partitions' new owners then read the records again.
    pub async fn commit(&self, session: &Session, offsets: &Offsets) -> Result<bool, Error> {
        committed_offsets::commit(session, &self.group, &self.id, self.generation, offsets).await
    }

    /// Sends LeaveGroup, so that the group rebalances at once. If that fails, it rebalances after the session timeout.
    pub async fn leave(&mut self, session: &Session) {
        self.heartbeats = None;
        if self.id.is_empty() {
            return;
        }
        let Ok(Ok(coordinator)) = session.client.coordinator(&self.group).await else { return };
        let Ok(version) = coordinator.version_of(ApiKey::LeaveGroup, 0..=5) else { return };
        let mut request = LeaveGroupRequest { group_id: self.group.clone(), ..Default::default() };
        match version {
            0..=2 => request.member_id = self.id.clone(),
            _ => {
                let reason = Some("the consumer is closing".to_owned());
                request.members = vec![MemberIdentity { member_id: self.id.clone(), reason, ..Default::default() }];
            }
        }
        let _ = coordinator.call_within(&request, version..=version, Duration::from_secs(2)).await;
    }
}

/// Decodes a member's assignment. The bytes are empty if the group leader assigned nothing to the member.
pub fn assigned(bytes: &[u8]) -> Result<Vec<TopicPartition>, Error> {
    if bytes.is_empty() {
        return Ok(Vec::new());
    }
    let (_, assignment) = decode_with_version::<ConsumerProtocolAssignmentView<'_>>(bytes)
        .map_err(|error| Error::new(format!("the assignment cannot be read: {error}")))?;
    let mut partitions = Vec::new();
    for topic in assignment.assigned_partitions {
        partitions.extend(topic.partitions.iter().map(|partition| TopicPartition::new(topic.topic, partition)));
    }
    Ok(partitions)
}

/// Returns how to rejoin if this error code means that the generation has ended.
fn rejoin_after(code: i16) -> Option<Rejoin> {
    match ErrorCode::from_code(code)? {
        ErrorCode::RebalanceInProgress => Some(Rejoin::SameMemberId),
        ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId => Some(Rejoin::NewMemberId),
        _ => None,
    }
}
