//! A member of a share group. The coordinator assigns its partitions, and their leaders give it records. Now and then
//! it is silent for longer than its locks last, or dies and another one takes its place.
use std::collections::BTreeMap;
use std::ops::Range;
use std::time::Duration;

use env::sim::Chance;
use env::{Env, Instant};
use protocol::ErrorCode;
use protocol::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use protocol::share_group_heartbeat_response::ShareGroupHeartbeatResponse;

use super::session::Open;
use super::{GROUPS, Scene, TOPIC};
use crate::clients::connection_pool::Reach;
use crate::clients::context::Phase;
use crate::clients::retrying_client::{Calls, GivenUp, Whom};

const HEARTBEAT_VERSION: i16 = 1;

pub struct Member {
    pub scene: Scene,
    pub env: Env,
    pub calls: Calls,
    pub chance: Chance,
    pub group: usize,
    pub life: Life,
}

/// One member id, from its first heartbeat to its end.
pub struct Life {
    pub id: String,
    /// Whether the coordinator has never answered this member.
    pub is_new: bool,
    pub epoch: i32,
    pub assigned: Vec<usize>,
    pub heartbeat_at: Instant,
    pub reach: Reach,
    pub leaders: BTreeMap<usize, usize>,
    /// The share session with each broker. Each has a connection of its own.
    pub sessions: BTreeMap<usize, Open>,
}

impl Member {
    pub fn new(scene: Scene, env: Env, calls: Calls, chance: Chance, group: usize) -> Self {
        let life = Life::new(&scene, &env);
        Self { scene, env, calls, chance, group, life }
    }

    pub async fn run(mut self) {
        while self.scene.shared.phase() != Phase::Over {
            while self.step().await.is_ok() {}
            self.die();
            self.pause(10..1_000).await;
        }
    }

    /// Another member takes the place of this one.
    fn die(&mut self) {
        for open in self.life.sessions.values() {
            self.scene.book().ends_session(open.session);
        }
        self.life = Life::new(&self.scene, &self.env);
    }

    async fn pause(&mut self, span_ms: Range<u64>) {
        let span = Duration::from_millis(self.chance.in_range(span_ms));
        self.calls.pause(span).await;
    }

    /// An error ends the life of the member.
    async fn step(&mut self) -> Result<(), GivenUp> {
        let phase = self.scene.shared.phase();
        if phase == Phase::Over {
            return Err(GivenUp);
        }
        if self.env.clock.now() >= self.life.heartbeat_at {
            self.heartbeat().await?;
        }
        if !self.life.assigned.is_empty() {
            let partition = *self.chance.pick(&self.life.assigned);
            self.visit(partition).await;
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
        let joins = self.life.epoch == 0;
        let least = if self.life.is_new { self.scene.epochs().of(GROUPS[self.group]) } else { self.life.epoch };
        let (answer, error) = self.tell_coordinator(self.life.epoch).await?;
        match error {
            ErrorCode::None => {}
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId if !joins => {
                (self.life.epoch, self.life.assigned) = (0, Vec::new());
                return Ok(()); // The member joins again at once.
            }
            error => panic!("{} of {}: a heartbeat got {error}", self.life.id, GROUPS[self.group]),
        }
        self.scene.epochs().is_told(GROUPS[self.group], &self.life.id, answer.member_epoch, least);
        (self.life.epoch, self.life.is_new) = (answer.member_epoch, false);
        if let Some(assignment) = answer.assignment {
            let partitions = assignment.topic_partitions.iter().flat_map(|topic| &topic.partitions);
            self.life.assigned = partitions.map(|partition| *partition as usize).collect();
        }
        self.life.heartbeat_at = asked_at + Duration::from_millis(self.chance.in_range(100..500));
        Ok(())
    }

    async fn leave(&mut self) -> Result<(), GivenUp> {
        let (_, error) = self.tell_coordinator(-1).await?;
        let is_gone = matches!(error, ErrorCode::None | ErrorCode::UnknownMemberId);
        assert!(is_gone, "{} of {}: it cannot leave, {error}", self.life.id, GROUPS[self.group]);
        Ok(())
    }

    async fn tell_coordinator(&mut self, epoch: i32) -> Result<(ShareGroupHeartbeatResponse, ErrorCode), GivenUp> {
        let request = ShareGroupHeartbeatRequest {
            group_id: GROUPS[self.group].to_owned(),
            member_id: self.life.id.clone(),
            member_epoch: epoch,
            subscribed_topic_names: (epoch == 0).then(|| vec![TOPIC.to_owned()]),
            ..Default::default()
        };
        let whom = Whom::CoordinatorOfGroup(GROUPS[self.group].to_owned());
        self.calls.insist(&whom, &request, HEARTBEAT_VERSION, u64::MAX, |answer| answer.error_code).await
    }
}

impl Life {
    fn new(scene: &Scene, env: &Env) -> Self {
        Self {
            id: scene.next_member(),
            is_new: true,
            epoch: 0,
            assigned: Vec::new(),
            heartbeat_at: Instant(0),
            reach: Reach::new(env.clone(), scene.shared.addresses.clone()),
            leaders: BTreeMap::new(),
            sessions: BTreeMap::new(),
        }
    }
}
