//! Randomized tests of streams groups: members join, leave and crash, responses are lost, topics grow, and the
//! coordinator fails over. The invariants: no task is active twice or twice in one process; epochs never decrease;
//! Kafka could replay the log, and it holds the whole state; and after the faults stop every task is assigned, with its
//! standbys. Planted bugs must be found.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use coordinator::group::{Replayed, StreamsChange};
use coordinator::{GroupConfig, GroupRecord, GroupRequest, GroupResponse};
use protocol::ErrorCode;
use protocol::streams_group_heartbeat_request::{StreamsGroupHeartbeatRequest, TaskIds};
use protocol::streams_group_heartbeat_response::{StreamsGroupHeartbeatResponse, TaskIds as Told};

use crate::support::rng::SplitMix64;
use crate::support::{LogEntry, TestShard, caller, streams};

const SCENARIOS: u64 = 40;
const EVENTS_PER_SCENARIO: usize = 300;
const CLIENTS: usize = 6;
const PROCESSES: usize = 4;
const SESSION: Duration = Duration::from_secs(45);

/// A subtopology id and a partition.
type Task = (String, i32);

#[test]
fn no_task_runs_twice() {
    let mut counts = BTreeMap::new();
    for seed in 0..SCENARIOS {
        Scenario::new(seed, None).run(&mut counts);
    }
    println!("{counts:?}");
    for what in ["assigned", "fenced", "given up", "lost answers", "restarts", "returned", "silent", "topics grown"] {
        assert!(counts.get(what).is_some_and(|count| *count >= 10), "hardly any {what}: {counts:?}");
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum Bug {
    /// Tasks count as released as soon as their member is asked to revoke them.
    NoProofOfRelease,
    /// The assignment epoch is not written.
    NoTargetEpoch,
    /// A member's tombstone is written before that of its current assignment.
    MemberGoesFirst,
    /// Standby tasks may go to the process that runs the active task.
    NoProcesses,
}

#[test]
fn planted_bugs_are_found() {
    for bug in [Bug::NoProofOfRelease, Bug::NoTargetEpoch, Bug::MemberGoesFirst, Bug::NoProcesses] {
        let finds = |seed: &u64| {
            catch_unwind(AssertUnwindSafe(|| Scenario::new(*seed, Some(bug)).run(&mut BTreeMap::new()))).is_err()
        };
        assert!((0..10).any(|seed| finds(&seed)), "nothing finds {bug:?}");
    }
}

/// A simulated Streams client that follows the protocol as the Java client does.
#[derive(Clone, Debug, Default)]
struct Client {
    instance_id: Option<String>,
    process: usize,
    member_id: String,
    epoch: i32,
    is_member: bool,
    runs: BTreeSet<Task>,
    keeps: BTreeSet<Task>,
    /// The active and standby tasks that the client must revoke, and has not closed yet.
    stopping: [BTreeSet<Task>; 2],
    /// Whether the next heartbeat must list the owned tasks.
    says_tasks: bool,
    heard_at: Duration,
}

struct Scenario {
    seed: u64,
    bug: Option<Bug>,
    rng: SplitMix64,
    world: TestShard,
    clock: Duration,
    clients: Vec<Client>,
    partitions: i32,
    ids: usize,
    request_count: usize,
}

impl Scenario {
    fn new(seed: u64, bug: Option<Bug>) -> Scenario {
        let clients = (0..CLIENTS).map(|index| Client {
            instance_id: (index % 3 == 0).then(|| format!("i{index}")),
            process: index % PROCESSES,
            ..Client::default()
        });
        let mut config = GroupConfig::default();
        config.streams.standby_replicas = (seed % 3) as i32;
        let mut scenario = Scenario {
            seed,
            bug,
            rng: SplitMix64(seed),
            world: TestShard::new(config),
            clock: Duration::ZERO,
            clients: clients.collect(),
            partitions: 4,
            ids: 0,
            request_count: 0,
        };
        scenario.publish_topics();
        scenario
    }

    fn run(mut self, counts: &mut BTreeMap<&'static str, usize>) {
        for _ in 0..EVENTS_PER_SCENARIO {
            self.event(counts);
        }
        self.settle(counts);
        self.check_log();
    }

    fn event(&mut self, counts: &mut BTreeMap<&'static str, usize>) {
        let index = self.rng.below(CLIENTS);
        match self.rng.below(100) {
            0..60 => self.send_heartbeat(index, counts),
            60..85 => {
                let span = if self.rng.below(10) == 0 { 20_000 } else { self.rng.below(2_000) as u64 };
                self.pass(Duration::from_millis(span));
            }
            85..89 => self.leave(index, counts),
            89..92 => {
                // The client's process is killed, and its session expires later.
                self.clients[index].stop();
                *counts.entry("silent").or_default() += 1;
            }
            92..93 => {
                self.partitions += 1;
                self.publish_topics();
                *counts.entry("topics grown").or_default() += 1;
            }
            93..96 => {
                self.world.log.refuse_next = Some(coordinator::runtime::AppendError::NotEnoughReplicas);
                self.send_heartbeat(index, counts);
                self.world.log.refuse_next = None;
            }
            _ => {
                self.restart();
                *counts.entry("restarts").or_default() += 1;
            }
        }
    }

    /// Publishes the topics. The changelog topic grows with the source topic, as an operator would arrange.
    fn publish_topics(&mut self) {
        let count = self.partitions;
        self.world.set_topics(&[("t", count), ("s", count)]);
    }

    fn restart(&mut self) {
        if self.bug == Some(Bug::NoTargetEpoch) {
            let is_epoch = |written: &LogEntry| matches!(change(written), Some(StreamsChange::TargetEpoch(Some(value))) if value.assignment_timestamp > 0);
            if let Some(at) = self.world.log.records.iter().rposition(is_epoch) {
                self.world.log.records.remove(at);
            }
        }
        let before = self.described();
        assert!(self.world.restart().is_empty());
        assert_eq!(self.described(), before, "seed {}: the log does not restore the whole group", self.seed);
    }

    /// Describes the group without the topology, whose partition counts are not persisted.
    fn described(&mut self) -> String {
        let answer = self.send(GroupRequest::StreamsGroupDescribe(vec!["g".to_owned()]));
        let mut groups = answer.into_streams_group_describe();
        groups.iter_mut().for_each(|group| group.topology = None);
        streams::described(&groups)
    }

    fn pass(&mut self, span: Duration) {
        self.clock += span;
        self.world.advance(span);
    }

    /// Sends a client's heartbeat. A client whose session has timed out first drops its tasks.
    fn send_heartbeat(&mut self, index: usize, counts: &mut BTreeMap<&'static str, usize>) {
        if self.clients[index].is_member && self.clock - self.clients[index].heard_at >= SESSION {
            self.clients[index].rejoin();
        }
        let loses_answer = self.rng.below(12) == 0;
        let request = self.request(index);
        let (joins, said_tasks) = (request.member_epoch == 0, request.active_tasks.is_some());
        let answer = self.send(GroupRequest::StreamsGroupHeartbeat(Box::new(request)));
        let answer = answer.into_streams_group_heartbeat().response;
        let client = &mut self.clients[index];
        if loses_answer {
            client.says_tasks = true; // After any error, a client sends a full heartbeat.
            *counts.entry("lost answers").or_default() += 1;
            return;
        }
        if answer.error_code != 0 {
            let lost = [ErrorCode::FencedMemberEpoch, ErrorCode::UnknownMemberId, ErrorCode::GroupIdNotFound];
            if lost.iter().any(|error| error.code() == answer.error_code) {
                client.rejoin();
                *counts.entry("fenced").or_default() += 1;
            }
            client.says_tasks = true;
            return;
        }
        client.says_tasks &= !said_tasks;
        client.heard_at = self.clock;
        assert!(joins || answer.member_epoch >= client.epoch, "seed {}: an epoch goes back: {answer:?}", self.seed);
        client.epoch = answer.member_epoch;
        client.take(&answer, counts);
        self.check_tasks();
    }

    fn request(&mut self, index: usize) -> StreamsGroupHeartbeatRequest {
        if !self.clients[index].is_member {
            self.ids += 1;
            let member_id = format!("m{}", self.ids);
            let client = &mut self.clients[index];
            (client.member_id, client.is_member, client.epoch, client.heard_at) = (member_id, true, 0, self.clock);
        }
        let has_stopped = self.rng.below(2) == 0;
        let client = &mut self.clients[index];
        if client.stopping.iter().any(|tasks| !tasks.is_empty()) {
            client.says_tasks = true;
            if has_stopped {
                client.stopping = Default::default();
            }
        }
        let joins = client.epoch == 0;
        // With this bug, clients always report no tasks, which falsely acknowledges every revocation.
        let asks_nobody = self.bug == Some(Bug::NoProofOfRelease);
        let says = joins || client.says_tasks || asks_nobody;
        let [runs, keeps] = match asks_nobody {
            true => Default::default(),
            false => [&client.runs | &client.stopping[0], &client.keeps | &client.stopping[1]],
        };
        let process = match self.bug {
            Some(Bug::NoProcesses) => format!("that of {}", client.member_id),
            _ => format!("p{}", client.process),
        };
        StreamsGroupHeartbeatRequest {
            group_id: "g".to_owned(),
            member_id: client.member_id.clone(),
            member_epoch: client.epoch,
            instance_id: client.instance_id.clone(),
            rebalance_timeout_ms: if joins { 300_000 } else { -1 },
            topology: joins.then(|| streams::topology("store", 0)),
            process_id: joins.then_some(process),
            active_tasks: says.then(|| task_ids(&runs)),
            standby_tasks: says.then(|| task_ids(&keeps)),
            warmup_tasks: says.then(Vec::new),
            ..Default::default()
        }
    }

    fn leave(&mut self, index: usize, counts: &mut BTreeMap<&'static str, usize>) {
        let client = &mut self.clients[index];
        if !client.is_member || client.epoch == 0 {
            return;
        }
        let for_a_while = client.instance_id.is_some();
        let request = StreamsGroupHeartbeatRequest {
            group_id: "g".to_owned(),
            member_id: client.member_id.clone(),
            member_epoch: if for_a_while { -2 } else { -1 },
            instance_id: client.instance_id.clone(),
            ..Default::default()
        };
        client.stop();
        self.send(GroupRequest::StreamsGroupHeartbeat(Box::new(request)));
        if for_a_while {
            *counts.entry("returned").or_default() += 1;
            self.send_heartbeat(index, counts);
        }
    }

    fn send(&mut self, request: GroupRequest) -> GroupResponse {
        self.request_count += 1;
        let handle = self.request_count.to_string();
        let mut answers = self.world.request(&caller(1), request, &handle);
        let (answered, answer) = answers.pop().expect("everything is committed at once");
        assert_eq!((answered, answers.len()), (handle, 0), "seed {}", self.seed);
        answer
    }

    /// Asserts that no task is active twice or twice in one process. Clients whose session has expired are ignored.
    fn check_tasks(&self) {
        let (mut runners, mut places) = (BTreeMap::new(), BTreeSet::new());
        for client in self.clients.iter().filter(|client| self.clock - client.heard_at < SESSION) {
            for task in client.runs.iter().chain(&client.stopping[0]) {
                let other = runners.insert(task, &client.member_id);
                assert_eq!(other, None, "seed {}: {task:?} runs on {} too", self.seed, client.member_id);
            }
            let stopping = client.stopping.iter().flatten();
            for task in client.runs.iter().chain(&client.keeps).chain(stopping) {
                let is_first = places.insert((client.process, task));
                assert!(is_first, "seed {}: process {} has {task:?} twice", self.seed, client.process);
            }
        }
    }

    /// Lets all clients run without faults, and asserts that every task is assigned.
    fn settle(&mut self, counts: &mut BTreeMap<&'static str, usize>) {
        for _ in 0..40 {
            self.pass(Duration::from_secs(5));
            for index in 0..CLIENTS {
                self.send_heartbeat(index, counts);
            }
        }
        let tasks: BTreeSet<Task> = (0..self.partitions).map(|partition| ("0".to_owned(), partition)).collect();
        let running: BTreeSet<Task> = self.clients.iter().flat_map(|client| client.runs.clone()).collect();
        assert_eq!(running, tasks, "seed {}: {:?}", self.seed, self.clients);
        let replicas = (self.seed % 3) as usize;
        for task in &tasks {
            let copies = self.clients.iter().filter(|client| client.keeps.contains(task)).count();
            assert_eq!(copies, replicas, "seed {}: copies of {task:?}: {:?}", self.seed, self.clients);
        }
    }

    /// Asserts that the records are in an order that Kafka can replay (`GroupMetadataManager.replay`).
    fn check_log(&self) {
        let (mut members, mut targets, mut has_target_epoch) = (BTreeMap::new(), BTreeSet::new(), false);
        let mut changes: Vec<StreamsChange> = self.world.log.records.iter().filter_map(change).collect();
        if self.bug == Some(Bug::MemberGoesFirst) {
            let is_end = |change: &StreamsChange| matches!(change, StreamsChange::Member { value: None, .. });
            if let Some(at) = changes.iter().position(is_end) {
                changes.swap(at, at - 1);
            }
        }
        for change in changes {
            match change {
                StreamsChange::Group(Some(_)) | StreamsChange::Topology(_) => {}
                StreamsChange::Group(None) => assert!(members.is_empty() && !has_target_epoch),
                StreamsChange::Member { member_id, value: Some(_) } => _ = members.entry(member_id).or_insert(false),
                StreamsChange::Member { member_id, value: None } => {
                    assert!(!targets.contains(&member_id), "{member_id} goes before its target");
                    assert_ne!(members.remove(&member_id), Some(true), "{member_id} goes before what it has");
                }
                StreamsChange::Progress { member_id, value } => _ = members.insert(member_id, value.is_some()),
                StreamsChange::Target { member_id, value: Some(_) } => _ = targets.insert(member_id),
                StreamsChange::Target { member_id, value: None } => _ = targets.remove(&member_id),
                StreamsChange::TargetEpoch(value) => {
                    has_target_epoch = value.is_some();
                    assert!(has_target_epoch || targets.is_empty());
                }
            }
        }
    }
}

impl Client {
    fn stop(&mut self) {
        self.rejoin();
        self.is_member = false;
    }

    fn rejoin(&mut self) {
        self.epoch = 0;
        self.runs.clear();
        self.keeps.clear();
        self.stopping = Default::default();
    }

    fn take(&mut self, answer: &StreamsGroupHeartbeatResponse, counts: &mut BTreeMap<&'static str, usize>) {
        let Some((runs, keeps)) = answer.active_tasks.as_deref().zip(answer.standby_tasks.as_deref()) else { return };
        assert_eq!(answer.warmup_tasks.as_deref(), Some(&[][..]), "Kafka 4.4 warms nothing up");
        let (runs, keeps) = (tasks(runs), tasks(keeps));
        let gives_up = !self.runs.is_subset(&runs) || !self.keeps.is_subset(&keeps);
        *counts.entry(if gives_up { "given up" } else { "assigned" }).or_default() += 1;
        self.says_tasks |= gives_up;
        // A task that only changes its role does not have to be closed first.
        let assigned = &runs | &keeps;
        for (stopping, had) in self.stopping.iter_mut().zip([&self.runs, &self.keeps]) {
            stopping.extend(had.difference(&assigned).cloned());
            stopping.retain(|task| !assigned.contains(task));
        }
        (self.runs, self.keeps) = (runs, keeps);
    }
}

fn tasks(lists: &[Told]) -> BTreeSet<Task> {
    lists.iter().flat_map(|ids| ids.partitions.iter().map(|index| (ids.subtopology_id.clone(), *index))).collect()
}

fn task_ids(tasks: &BTreeSet<Task>) -> Vec<TaskIds> {
    let ids = |(subtopology_id, partition): &Task| TaskIds {
        subtopology_id: subtopology_id.clone(),
        partitions: vec![*partition],
        ..Default::default()
    };
    tasks.iter().map(ids).collect()
}

fn change(written: &LogEntry) -> Option<StreamsChange> {
    let LogEntry::Plain { key, value } = written else { return None };
    match GroupRecord::replay(Some(key), value.as_deref()) {
        Ok(Replayed::Record(GroupRecord::Streams { change, .. })) => Some(*change),
        _ => None,
    }
}
