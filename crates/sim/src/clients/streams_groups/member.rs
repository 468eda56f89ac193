//! A member of a streams group, which keeps to the protocol as the Java client does: it runs the tasks that it is given, stops
//! those that it is to give up and says so, and commits how far it has come. Now and then it is silent for longer than its
//! session, or dies and another one takes its place.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use env::Instant;
use env::sim::Chance;
use protocol::ErrorCode;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::streams_group_heartbeat_request::{
    StreamsGroupHeartbeatRequest, Subtopology, TaskIds, TopicInfo, Topology,
};
use protocol::streams_group_heartbeat_response::{StreamsGroupHeartbeatResponse, TaskIds as Told};

use super::checker::Task;
use super::{CHANGELOG, GROUP, SESSION, SUBTOPOLOGY, Scene, TOPIC};
use crate::clients::context::Phase;
use crate::clients::retrying_client::{Calls, GivenUp, Whom};

const HEARTBEAT_VERSION: i16 = 1;
const OFFSET_COMMIT_VERSION: i16 = 9;
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Member {
    pub scene: Scene,
    pub calls: Calls,
    pub chance: Chance,
    pub process: usize,
    life: Life,
}

/// One member id, from its first heartbeat to its end.
#[derive(Default)]
struct Life {
    id: String,
    /// Whether the coordinator has never answered this member.
    is_new: bool,
    epoch: i32,
    runs: BTreeSet<Task>,
    keeps: BTreeSet<Task>,
    /// The active and the standby tasks that the member was told to give up and has not stopped yet.
    stopping: [BTreeSet<Task>; 2],
    /// The next heartbeat names the member's tasks.
    says_tasks: bool,
    /// When the last answered heartbeat was sent.
    heard: Instant,
}

impl Life {
    fn new(id: String, now: Instant) -> Self {
        Self { id, is_new: true, heard: now, ..Self::default() }
    }

    /// Lets the member join once more, without tasks.
    fn anew(&mut self, now: Instant) {
        *self = Self { is_new: self.is_new, ..Self::new(std::mem::take(&mut self.id), now) };
    }

    fn has(&self) -> BTreeSet<Task> {
        &self.runs | &self.stopping[0]
    }
}

impl Member {
    pub fn new(scene: Scene, calls: Calls, chance: Chance, process: usize) -> Self {
        Self { scene, calls, chance, process, life: Life::default() }
    }

    pub async fn run(mut self) {
        while self.scene.shared.phase() != Phase::Over {
            self.life = Life::new(self.scene.next_member(), self.scene.shared.now());
            while self.step().await.is_ok() {}
            self.scene.book().stops(&self.life.id);
            self.pause(10..1_000).await;
        }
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
        self.heartbeat().await?;
        let own: Vec<Task> = self.life.runs.iter().cloned().collect();
        if !own.is_empty() && self.chance.happens(0.5) {
            let (_, partition) = self.chance.pick(&own);
            self.commit(*partition).await?;
        }
        if phase == Phase::Load {
            match self.chance.in_range(0..60) {
                0 => return Err(GivenUp),
                1 => self.pause(1_000..5_000).await,
                2 => {
                    self.scene.book().stops(&self.life.id);
                    self.life.runs.clear();
                    self.tell_coordinator(-1).await?;
                    return Err(GivenUp);
                }
                _ => {}
            }
        }
        self.pause(50..400).await;
        Ok(())
    }

    async fn heartbeat(&mut self) -> Result<(), GivenUp> {
        let now = self.scene.shared.now();
        if now >= self.life.heard + SESSION {
            self.give_up(now);
        }
        // The member takes its time to stop tasks.
        if self.life.stopping.iter().any(|tasks| !tasks.is_empty()) {
            self.life.says_tasks = true;
            if self.chance.happens(0.5) {
                self.life.stopping = Default::default();
                self.scene.book().runs(&self.life.id, &self.life.has(), self.life.heard + SESSION, now);
            }
        }
        let lost = self.calls.lost;
        let least = if self.life.is_new { self.scene.epochs().of(GROUP) } else { self.life.epoch };
        let (answer, error) = self.tell_coordinator(self.life.epoch).await?;
        match error {
            ErrorCode::None => {}
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId if self.life.epoch > 0 => {
                self.scene.book().counts.fenced += 1;
                self.give_up(self.scene.shared.now());
                return Ok(());
            }
            error => panic!("{} of {GROUP}: a heartbeat got {error}", self.life.id),
        }
        self.scene.epochs().is_told(GROUP, &self.life.id, answer.member_epoch, least);
        (self.life.epoch, self.life.is_new) = (answer.member_epoch, false);
        // After several attempts the coordinator may have heard an earlier one last.
        self.life.says_tasks = self.calls.lost > lost;
        self.life.heard = now;
        self.take(&answer);
        let Life { id, epoch, runs, keeps, stopping, .. } = &self.life;
        tracing::debug!(id, epoch, ?runs, ?keeps, ?stopping, status = ?answer.status, "a member has its answer");
        Ok(())
    }

    fn give_up(&mut self, now: Instant) {
        self.scene.book().stops(&self.life.id);
        self.life.anew(now);
    }

    fn take(&mut self, answer: &StreamsGroupHeartbeatResponse) {
        let life = &mut self.life;
        if let Some((active, standby)) = answer.active_tasks.as_deref().zip(answer.standby_tasks.as_deref()) {
            let (runs, keeps) = (tasks_of(active), tasks_of(standby));
            self.scene.book().is_given(&life.id, life.epoch, &runs);
            // A task changes between active and standby at once, without a stop.
            let assigned = &runs | &keeps;
            for (stopping, had) in life.stopping.iter_mut().zip([&life.runs, &life.keeps]) {
                *stopping = &(&*stopping | had) - &assigned;
            }
            (life.runs, life.keeps, life.says_tasks) = (runs, keeps, true);
        }
        let now = self.scene.shared.now();
        self.scene.book().runs(&life.id, &life.has(), life.heard + SESSION, now);
    }

    async fn tell_coordinator(&mut self, epoch: i32) -> Result<(StreamsGroupHeartbeatResponse, ErrorCode), GivenUp> {
        let (life, joins) = (&self.life, epoch == 0);
        let says = joins || life.says_tasks || self.chance.happens(0.2);
        let keeps = &life.keeps | &life.stopping[1];
        let request = StreamsGroupHeartbeatRequest {
            group_id: GROUP.to_owned(),
            member_id: life.id.clone(),
            member_epoch: epoch,
            rebalance_timeout_ms: if joins { REBALANCE_TIMEOUT.as_millis() as i32 } else { -1 },
            topology: joins.then(|| topology(self.scene.shared.addresses.len())),
            process_id: joins.then(|| format!("process-{}", self.process)),
            active_tasks: says.then(|| task_ids(&life.has())),
            standby_tasks: says.then(|| task_ids(&keeps)),
            warmup_tasks: says.then(Vec::new),
            ..Default::default()
        };
        let whom = Whom::CoordinatorOfGroup(GROUP.to_owned());
        self.calls.insist(&whom, &request, HEARTBEAT_VERSION, u64::MAX, |answer| answer.error_code).await
    }

    /// Commits a higher offset than anybody before.
    async fn commit(&mut self, partition: i32) -> Result<(), GivenUp> {
        let offset = self.scene.book().commits(partition);
        let asked =
            OffsetCommitRequestPartition { partition_index: partition, committed_offset: offset, ..Default::default() };
        let topic = OffsetCommitRequestTopic { name: TOPIC.to_owned(), partitions: vec![asked], ..Default::default() };
        let request = OffsetCommitRequest {
            group_id: GROUP.to_owned(),
            generation_id_or_member_epoch: self.life.epoch,
            member_id: self.life.id.clone(),
            topics: vec![topic],
            ..Default::default()
        };
        let whom = Whom::CoordinatorOfGroup(GROUP.to_owned());
        let asked = self.calls.insist(&whom, &request, OFFSET_COMMIT_VERSION, u64::MAX, |answer| {
            answer.topics[0].partitions[0].error_code
        });
        match asked.await?.1 {
            ErrorCode::None => self.scene.book().has_committed(partition, offset),
            ErrorCode::StaleMemberEpoch | ErrorCode::UnknownMemberId => {}
            error => panic!("{} of {GROUP}: an OffsetCommit got {error}", self.life.id),
        }
        Ok(())
    }
}

/// Reads a topic, and keeps a state that each task writes down in a topic of the group's own.
fn topology(brokers: usize) -> Topology {
    let changelog = TopicInfo {
        name: CHANGELOG.to_owned(),
        replication_factor: brokers.min(crate::clients::admin::REPLICAS_MAX) as i16,
        ..Default::default()
    };
    let subtopology = Subtopology {
        subtopology_id: SUBTOPOLOGY.to_owned(),
        source_topics: vec![TOPIC.to_owned()],
        state_changelog_topics: vec![changelog],
        ..Default::default()
    };
    Topology { subtopologies: vec![subtopology], ..Default::default() }
}

fn task_ids(tasks: &BTreeSet<Task>) -> Vec<TaskIds> {
    let mut lists: BTreeMap<&str, Vec<i32>> = BTreeMap::new();
    tasks.iter().for_each(|(subtopology, partition)| lists.entry(subtopology).or_default().push(*partition));
    let ids = lists.into_iter().map(|(subtopology, partitions)| TaskIds {
        subtopology_id: subtopology.to_owned(),
        partitions,
        ..Default::default()
    });
    ids.collect()
}

fn tasks_of(told: &[Told]) -> BTreeSet<Task> {
    let tasks =
        told.iter().flat_map(|ids| ids.partitions.iter().map(|partition| (ids.subtopology_id.clone(), *partition)));
    tasks.collect()
}
