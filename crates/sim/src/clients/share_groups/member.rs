//! A simulated share group member. It occasionally pauses for longer than its record locks last, or crashes and is
//! replaced.
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use env::sim::SeededRng;
use env::{Env, Instant};
use protocol::ErrorCode;
use protocol::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use protocol::share_group_heartbeat_response::ShareGroupHeartbeatResponse;

use super::session::OpenSession;
use super::{GROUPS, ShareGroupContext, TOPIC};
use crate::clients::connection_pool::ConnectionPool;
use crate::clients::retrying_client::{Destination, GivenUp, RetryingClient};
use crate::clients::shared_client_state::Phase;

const HEARTBEAT_VERSION: i16 = 1;

pub struct Member {
    pub context: ShareGroupContext,
    pub env: Env,
    pub calls: RetryingClient,
    pub chance: SeededRng,
    pub group: usize,
    pub incarnation: Incarnation,
}

/// The state of one member id, from its first heartbeat until it leaves or crashes.
pub struct Incarnation {
    pub id: String,
    /// Whether the member has not received any heartbeat response yet.
    pub is_new: bool,
    pub epoch: i32,
    pub assigned: Vec<usize>,
    /// Whether the response to an earlier attempt may have had an assignment. As in Kafka's clients, the next heartbeat
    /// is then a full one, which the coordinator answers with the assignment.
    pub may_lack_assignment: bool,
    pub heartbeat_at: Instant,
    pub reach: ConnectionPool,
    pub leaders: BTreeMap<usize, usize>,
    /// The share session with each broker. Each has a connection of its own.
    pub sessions: BTreeMap<usize, OpenSession>,
}

impl Member {
    pub fn new(context: ShareGroupContext, env: Env, calls: RetryingClient, chance: SeededRng, group: usize) -> Self {
        let incarnation = Incarnation::new(&context, &env);
        Self { context, env, calls, chance, group, incarnation }
    }

    pub async fn run(mut self) {
        while self.context.shared.phase() != Phase::Over {
            while self.step().await.is_ok() {}
            self.die();
            self.pause(10..1_000).await;
        }
    }

    /// Simulates a crash: ends the member's sessions and continues under a new member id.
    fn die(&mut self) {
        for open in self.incarnation.sessions.values() {
            self.context.checker().ends_session(open.session);
        }
        self.incarnation = Incarnation::new(&self.context, &self.env);
    }

    async fn pause(&mut self, span_ms: Range<u64>) {
        let span = Duration::from_millis(self.chance.in_range(span_ms));
        self.calls.pause(span).await;
    }

    /// Runs one iteration of the member's poll loop. An error means that the member crashes or leaves.
    async fn step(&mut self) -> Result<(), GivenUp> {
        let phase = self.context.shared.phase();
        if phase == Phase::Over {
            return Err(GivenUp);
        }
        if self.env.clock.now() >= self.incarnation.heartbeat_at {
            self.heartbeat().await?;
        }
        if !self.incarnation.assigned.is_empty() {
            let partition = *self.chance.pick(&self.incarnation.assigned);
            self.poll_partition(partition).await?;
        }
        if phase == Phase::Load {
            match self.chance.in_range(0..200) {
                0 => return Err(GivenUp),
                1 => self.pause(500..5_000).await,
                2 => {
                    self.leave().await?;
                    return Err(GivenUp);
                }
                _ => {}
            }
        }
        self.pause(1..40).await;
        Ok(())
    }

    async fn heartbeat(&mut self) -> Result<(), GivenUp> {
        let asked_at = self.env.clock.now();
        let joins = self.incarnation.epoch == 0;
        let least =
            if self.incarnation.is_new { self.context.epochs().of(GROUPS[self.group]) } else { self.incarnation.epoch };
        let retries = self.calls.retries;
        let (answer, error) = self.send_heartbeat(self.incarnation.epoch).await?;
        self.incarnation.may_lack_assignment = self.calls.retries > retries && answer.assignment.is_none();
        match error {
            ErrorCode::None => {}
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId if !joins => {
                (self.incarnation.epoch, self.incarnation.assigned) = (0, Vec::new());
                return Ok(()); // The member rejoins the group at once, with epoch 0.
            }
            error => panic!("{} of {}: a heartbeat got {error}", self.incarnation.id, GROUPS[self.group]),
        }
        let (member, epoch, assignment) = (&self.incarnation.id, answer.member_epoch, &answer.assignment);
        tracing::debug!(member, epoch, ?assignment, "a member has a heartbeat response");
        self.context.epochs().check_epoch(GROUPS[self.group], &self.incarnation.id, answer.member_epoch, least);
        (self.incarnation.epoch, self.incarnation.is_new) = (answer.member_epoch, false);
        if let Some(assignment) = answer.assignment {
            let partitions = assignment.topic_partitions.iter().flat_map(|topic| &topic.partitions);
            self.incarnation.assigned = partitions.map(|partition| *partition as usize).collect();
        }
        self.incarnation.heartbeat_at = asked_at + Duration::from_millis(self.chance.in_range(100..500));
        Ok(())
    }

    async fn leave(&mut self) -> Result<(), GivenUp> {
        let (_, error) = self.send_heartbeat(-1).await?;
        let is_gone = matches!(error, ErrorCode::None | ErrorCode::UnknownMemberId);
        assert!(is_gone, "{} of {}: it cannot leave, {error}", self.incarnation.id, GROUPS[self.group]);
        Ok(())
    }

    async fn send_heartbeat(&mut self, epoch: i32) -> Result<(ShareGroupHeartbeatResponse, ErrorCode), GivenUp> {
        let is_full = epoch == 0 || self.incarnation.may_lack_assignment;
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUPS[self.group].to_owned(),
            member_id: self.incarnation.id.clone(),
            member_epoch: epoch,
            subscribed_topic_names: is_full.then(|| vec![TOPIC.to_owned()]),
            ..Default::default()
        };
        let whom = Destination::CoordinatorOfGroup(GROUPS[self.group].to_owned());
        self.calls.retry(&whom, &request, HEARTBEAT_VERSION, u64::MAX, |answer| answer.error_code).await
    }
}

impl Incarnation {
    fn new(context: &ShareGroupContext, env: &Env) -> Self {
        Self {
            id: context.next_member(),
            is_new: true,
            epoch: 0,
            assigned: Vec::new(),
            may_lack_assignment: false,
            heartbeat_at: Instant(0),
            reach: ConnectionPool::new(env.clone(), context.shared.addresses.clone()),
            leaders: BTreeMap::new(),
            sessions: BTreeMap::new(),
        }
    }
}
