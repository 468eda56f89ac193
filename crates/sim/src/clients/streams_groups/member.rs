//! A simulated streams group member, which follows the protocol as the Java client does. It occasionally pauses for
//! longer than its session timeout, or crashes and is replaced.
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::time::Duration;

use env::Instant;
use env::sim::SeededRng;
use protocol::ErrorCode;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::streams_group_heartbeat_request::{
    StreamsGroupHeartbeatRequest, Subtopology, TaskIds, TopicInfo, Topology,
};
use protocol::streams_group_heartbeat_response::{StreamsGroupHeartbeatResponse, TaskIds as AssignedTaskIds};

use super::checker::Task;
use super::{CHANGELOG, GROUP, SESSION, SUBTOPOLOGY, StreamsGroupContext, TOPIC};
use crate::clients::retrying_client::{Destination, GivenUp, RetryingClient};
use crate::clients::shared_client_state::Phase;

const HEARTBEAT_VERSION: i16 = 1;
const OFFSET_COMMIT_VERSION: i16 = 9;
const REBALANCE_TIMEOUT: Duration = Duration::from_secs(60);

pub struct Member {
    pub context: StreamsGroupContext,
    pub calls: RetryingClient,
    pub chance: SeededRng,
    pub process: usize,
    incarnation: Incarnation,
}

/// The state of one member id, from its first heartbeat until it leaves or crashes.
#[derive(Default)]
struct Incarnation {
    id: String,
    /// Whether the member has not received any heartbeat response yet.
    is_new: bool,
    epoch: i32,
    runs: BTreeSet<Task>,
    standbys: BTreeSet<Task>,
    /// The active and the standby tasks that were revoked and have not stopped yet.
    stopping: [BTreeSet<Task>; 2],
    /// Whether the next heartbeat must list the member's tasks.
    reports_tasks: bool,
    /// The send time of the last heartbeat that got a response.
    last_heartbeat: Instant,
}

impl Incarnation {
    fn new(id: String, now: Instant) -> Self {
        Self { id, is_new: true, last_heartbeat: now, ..Self::default() }
    }

    /// Resets the member so that it rejoins without tasks.
    fn reset(&mut self, now: Instant) {
        *self = Self { is_new: self.is_new, ..Self::new(std::mem::take(&mut self.id), now) };
    }

    fn has(&self) -> BTreeSet<Task> {
        &self.runs | &self.stopping[0]
    }
}

impl Member {
    pub fn new(context: StreamsGroupContext, calls: RetryingClient, chance: SeededRng, process: usize) -> Self {
        Self { context, calls, chance, process, incarnation: Incarnation::default() }
    }

    pub async fn run(mut self) {
        while self.context.shared.phase() != Phase::Over {
            self.incarnation = Incarnation::new(self.context.next_member(), self.context.shared.now());
            while self.step().await.is_ok() {}
            self.context.checker().stops(&self.incarnation.id);
            self.pause(10..1_000).await;
        }
    }

    async fn pause(&mut self, span_ms: Range<u64>) {
        let span = Duration::from_millis(self.chance.in_range(span_ms));
        self.calls.pause(span).await;
    }

    /// Runs one iteration of the member's loop. An error means that the member crashes or leaves.
    async fn step(&mut self) -> Result<(), GivenUp> {
        let phase = self.context.shared.phase();
        if phase == Phase::Over {
            return Err(GivenUp);
        }
        self.heartbeat().await?;
        let own: Vec<Task> = self.incarnation.runs.iter().cloned().collect();
        if !own.is_empty() && self.chance.happens(0.5) {
            let (_, partition) = self.chance.pick(&own);
            self.commit(*partition).await?;
        }
        if phase == Phase::Load {
            match self.chance.in_range(0..60) {
                0 => return Err(GivenUp),
                1 => self.pause(1_000..5_000).await,
                2 => {
                    self.context.checker().stops(&self.incarnation.id);
                    self.incarnation.runs.clear();
                    self.send_heartbeat(-1).await?;
                    return Err(GivenUp);
                }
                _ => {}
            }
        }
        self.pause(50..400).await;
        Ok(())
    }

    async fn heartbeat(&mut self) -> Result<(), GivenUp> {
        let now = self.context.shared.now();
        if now >= self.incarnation.last_heartbeat + SESSION {
            self.give_up(now);
        }
        // Stopping revoked tasks may take several heartbeats.
        if self.incarnation.stopping.iter().any(|tasks| !tasks.is_empty()) {
            self.incarnation.reports_tasks = true;
            if self.chance.happens(0.5) {
                self.incarnation.stopping = Default::default();
                self.context.checker().runs(
                    &self.incarnation.id,
                    &self.incarnation.has(),
                    self.incarnation.last_heartbeat + SESSION,
                    now,
                );
            }
        }
        let lost = self.calls.lost;
        let least = if self.incarnation.is_new { self.context.epochs().of(GROUP) } else { self.incarnation.epoch };
        let (answer, error) = self.send_heartbeat(self.incarnation.epoch).await?;
        match error {
            ErrorCode::None => {}
            ErrorCode::FencedMemberEpoch | ErrorCode::UnknownMemberId if self.incarnation.epoch > 0 => {
                self.context.checker().counts.fenced += 1;
                self.give_up(self.context.shared.now());
                return Ok(());
            }
            error => panic!("{} of {GROUP}: a heartbeat got {error}", self.incarnation.id),
        }
        self.context.epochs().check_epoch(GROUP, &self.incarnation.id, answer.member_epoch, least);
        (self.incarnation.epoch, self.incarnation.is_new) = (answer.member_epoch, false);
        // After retries an older attempt may have reached the coordinator last, so the tasks are reported again.
        self.incarnation.reports_tasks = self.calls.lost > lost;
        self.incarnation.last_heartbeat = now;
        self.take(&answer);
        let Incarnation { id, epoch, runs, standbys, stopping, .. } = &self.incarnation;
        tracing::debug!(id, epoch, ?runs, ?standbys, ?stopping, status = ?answer.status, "a member has a heartbeat response");
        Ok(())
    }

    fn give_up(&mut self, now: Instant) {
        self.context.checker().stops(&self.incarnation.id);
        self.incarnation.reset(now);
    }

    fn take(&mut self, answer: &StreamsGroupHeartbeatResponse) {
        let incarnation = &mut self.incarnation;
        if let Some((active, standby)) = answer.active_tasks.as_deref().zip(answer.standby_tasks.as_deref()) {
            let (runs, standbys) = (tasks_of(active), tasks_of(standby));
            self.context.checker().record_assignment(&incarnation.id, incarnation.epoch, &runs);
            // A task that changes between active and standby stays assigned, and need not be stopped first.
            let assigned = &runs | &standbys;
            for (stopping, had) in incarnation.stopping.iter_mut().zip([&incarnation.runs, &incarnation.standbys]) {
                *stopping = &(&*stopping | had) - &assigned;
            }
            (incarnation.runs, incarnation.standbys, incarnation.reports_tasks) = (runs, standbys, true);
        }
        let now = self.context.shared.now();
        self.context.checker().runs(&incarnation.id, &incarnation.has(), incarnation.last_heartbeat + SESSION, now);
    }

    async fn send_heartbeat(&mut self, epoch: i32) -> Result<(StreamsGroupHeartbeatResponse, ErrorCode), GivenUp> {
        let (incarnation, joins) = (&self.incarnation, epoch == 0);
        let says = joins || incarnation.reports_tasks || self.chance.happens(0.2);
        let standbys = &incarnation.standbys | &incarnation.stopping[1];
        let request = StreamsGroupHeartbeatRequest {
            group_id: GROUP.to_owned(),
            member_id: incarnation.id.clone(),
            member_epoch: epoch,
            rebalance_timeout_ms: if joins { REBALANCE_TIMEOUT.as_millis() as i32 } else { -1 },
            topology: joins.then(|| topology(self.context.shared.addresses.len())),
            process_id: joins.then(|| format!("process-{}", self.process)),
            active_tasks: says.then(|| task_ids(&incarnation.has())),
            standby_tasks: says.then(|| task_ids(&standbys)),
            warmup_tasks: says.then(Vec::new),
            ..Default::default()
        };
        let whom = Destination::CoordinatorOfGroup(GROUP.to_owned());
        self.calls.retry(&whom, &request, HEARTBEAT_VERSION, u64::MAX, |answer| answer.error_code).await
    }

    /// Commits an offset that is higher than all earlier ones.
    async fn commit(&mut self, partition: i32) -> Result<(), GivenUp> {
        let offset = self.context.checker().commits(partition);
        let asked =
            OffsetCommitRequestPartition { partition_index: partition, committed_offset: offset, ..Default::default() };
        let topic = OffsetCommitRequestTopic { name: TOPIC.to_owned(), partitions: vec![asked], ..Default::default() };
        let request = OffsetCommitRequest {
            group_id: GROUP.to_owned(),
            generation_id_or_member_epoch: self.incarnation.epoch,
            member_id: self.incarnation.id.clone(),
            topics: vec![topic],
            ..Default::default()
        };
        let whom = Destination::CoordinatorOfGroup(GROUP.to_owned());
        let asked = self.calls.retry(&whom, &request, OFFSET_COMMIT_VERSION, u64::MAX, |answer| {
            answer.topics[0].partitions[0].error_code
        });
        match asked.await?.1 {
            ErrorCode::None => self.context.checker().has_committed(partition, offset),
            ErrorCode::StaleMemberEpoch | ErrorCode::UnknownMemberId => {}
            error => panic!("{} of {GROUP}: an OffsetCommit got {error}", self.incarnation.id),
        }
        Ok(())
    }
}

/// Returns a topology with one source topic and one state store with a changelog topic.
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

fn tasks_of(update_leader: &[AssignedTaskIds]) -> BTreeSet<Task> {
    let tasks = update_leader
        .iter()
        .flat_map(|ids| ids.partitions.iter().map(|partition| (ids.subtopology_id.clone(), *partition)));
    tasks.collect()
}
