//! A test controller with brokers that send heartbeats and load reports, and copy replicas when the test lets them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use balancer::plan::{Cause, Reason};
use metadata::load_report::{DirectoryLoad, LoadReport, Rates, Reachability, ReplicaLoad};
use metadata::ottla_configs::config_record;
use metadata::{Partition, PartitionId, Resource, ottla_version, shared_configs};
use private_api::admin_messages::{Operation, Preview, Response, Status};
use protocol::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use protocol::alter_partition_request::{AlterPartitionRequest, PartitionData, TopicData};
use protocol::broker_registration_request::Feature;
use protocol::topic_record::TopicRecord;
use protocol::{MetadataRecord, Uuid};
use record::{BrokerId, TopicId};

use crate::balancing::{self, Balancing};
use crate::brokers::{self, OldProcess};
use crate::controller_result::{Decision, ImageDraft};
use crate::owned_moves::OwnedMove;
use crate::partitions;
use crate::tests::test_controller::{TestController, directories, heartbeat, registration};

pub const TOPIC: &str = "letters";
pub const TOPIC_ID: TopicId = TopicId([7; 16]);
pub const GIB: u64 = 1 << 30;
/// The time between heartbeats. It is below the session timeout.
const STEP: Duration = Duration::from_secs(5);

pub struct TestCluster {
    pub world: TestController,
    running: BTreeSet<BrokerId>,
    /// The size of each partition and of each broker's disk.
    pub partition_bytes: u64,
    pub disk_bytes: u64,
    /// What other files take on a broker's disk.
    pub other_bytes: BTreeMap<i32, u64>,
    /// Whether replicas catch up and join the ISR at the next step. If not, new ones stay at `copied_bytes`.
    pub copies: bool,
    pub copied_bytes: u64,
    /// What producers have written in the last seconds, after a long pause.
    pub write_rate: u64,
    pub unconfirmed_logs: u64,
    /// Whether brokers have new logs for the replicas of their directories that are gone.
    pub has_replaced_disks: bool,
    /// The fenced brokers that the running ones report as fetching.
    pub fetchers: Vec<BrokerId>,
    /// The one static config that a broker states when it next starts. A broker without an entry states none.
    pub files: BTreeMap<i32, (&'static str, &'static str)>,
    /// The host that a broker advertises when it next starts, instead of its own.
    pub hosts: BTreeMap<i32, &'static str>,
    /// The host of a second listener that brokers advertise when they next start.
    pub load_balancer: Option<&'static str>,
    /// The brokers that the running ones report as unreached. With `None` they do not report that, as older releases.
    pub unreached: Option<Vec<BrokerId>>,
    /// The number of reassignments that the controller has started.
    pub started: usize,
    sequence: u64,
}

impl TestCluster {
    /// Starts brokers 1 to `brokers`, and creates [`TOPIC`] with these unpinned assignments and min ISR 2.
    pub fn new(brokers: i32, assignments: &[&[i32]]) -> Self {
        Self::in_racks(&vec![None; brokers as usize], assignments)
    }

    pub fn in_racks(racks: &[Option<&str>], assignments: &[&[i32]]) -> Self {
        let mut cluster = Self {
            world: TestController::new(),
            running: BTreeSet::new(),
            partition_bytes: 10 * GIB,
            disk_bytes: 1000 * GIB,
            other_bytes: BTreeMap::new(),
            copies: true,
            copied_bytes: 0,
            write_rate: 0,
            unconfirmed_logs: 0,
            has_replaced_disks: false,
            fetchers: Vec::new(),
            files: BTreeMap::new(),
            hosts: BTreeMap::new(),
            load_balancer: None,
            unreached: None,
            started: 0,
            sequence: 0,
        };
        (1..).zip(racks).for_each(|(id, rack)| cluster.start_with(id, *rack, true));
        cluster.write(TopicRecord { name: TOPIC.into(), topic_id: Uuid(TOPIC_ID.0), ..Default::default() });
        for (index, assignment) in (0..).zip(assignments) {
            let replicas: metadata::Replicas = assignment.iter().copied().map(BrokerId).collect();
            let partition = Partition {
                directories: replicas.iter().map(|id| directories(*id)[0]).collect(),
                leader: Some(replicas[0]),
                isr: replicas.clone(),
                replicas,
                ..Partition::default()
            };
            cluster.write(partition.to_record(TOPIC_ID, index, cluster.world.state.image.metadata_version()));
        }
        cluster.set(&Resource::topic(TOPIC), "min.insync.replicas", "2");
        cluster.pass(70);
        cluster
    }

    pub fn write(&mut self, record: impl Into<MetadataRecord>) {
        let mut draft = ImageDraft::of(&self.world.state.image);
        draft.push(record);
        self.world.execute(Decision { draft, response: (), note: None });
    }

    pub fn set(&mut self, resource: &Resource, name: &str, value: &str) {
        self.write(config_record(resource, None, name, Some(value)));
    }

    pub fn start(&mut self, id: i32) {
        let rack = self.world.state.image.brokers.find(BrokerId(id)).and_then(|broker| broker.rack.clone());
        self.start_with(id, rack.as_deref(), true);
    }

    pub fn start_with(&mut self, id: i32, rack: Option<&str>, runs_this_release: bool) {
        let (id, state) = (BrokerId(id), &self.world.state);
        self.sequence += 1;
        let mut request = registration(id, self.sequence, state.image.brokers.find(id).map_or(-1, |it| it.epoch));
        let max_supported_version = if runs_this_release { *ottla_version::LEVELS.end() } else { 1 };
        request.features.push(Feature {
            name: ottla_version::FEATURE.into(),
            max_supported_version,
            ..Default::default()
        });
        let stated =
            self.files.get(&id.0).map(|line| shared_configs::feature_names(&[*line].into_iter().collect(), []));
        request.features.extend(stated.into_iter().flatten().map(|name| Feature { name, ..Default::default() }));
        if let Some(host) = self.hosts.get(&id.0) {
            request.listeners[0].host = (*host).to_owned();
        }
        if let Some(host) = self.load_balancer {
            let mut second = request.listeners[0].clone();
            (second.name, second.host, second.port) = ("BOOTSTRAP".to_owned(), host.to_owned(), 9094);
            request.listeners.push(second);
        }
        request.rack = rack.map(str::to_owned);
        assert_eq!(self.world.execute(brokers::register(state, &request, OldProcess::Dead)).error_code, 0);
        self.running.insert(id);
        self.send_heartbeat(id);
    }

    pub fn kill(&mut self, id: i32) {
        let (id, state) = (BrokerId(id), &self.world.state);
        self.running.remove(&id);
        self.world.execute(brokers::suspect(state, id, state.image.brokers.find(id).unwrap().epoch));
    }

    /// Makes another controller active, which has applied the same records at the same times.
    pub fn fail_over(&mut self) {
        let state = &mut self.world.state;
        state.sessions.begin(&state.image, state.now);
        state.absences.observe(&state.image.brokers, state.now);
        self.world.balancing = Balancing::new(state.now, state.wall_ms);
    }

    fn send_heartbeat(&mut self, id: BrokerId) {
        let (request, state) = (heartbeat(&self.world, id), &self.world.state);
        state.sessions.on_heartbeat(id, request.broker_epoch, &state.image, state.now);
        self.sequence += 1;
        state.sessions.loads.on_heartbeat(id, request.broker_epoch, self.report(id), &state.image, state.now);
        self.world.execute(brokers::heartbeat(state, &request));
    }

    fn report(&self, id: BrokerId) -> LoadReport {
        let broker = self.world.state.image.brokers.find(id).unwrap();
        let is_online = |directory| broker.has_online_directory(directory) || self.has_replaced_disks;
        let held = self.partitions().into_iter().filter(|(_, it)| it.directory_of(id).is_some_and(is_online));
        let load = |partition: &Partition| ReplicaLoad {
            size_bytes: if partition.adding.contains(&id) { self.copied_bytes } else { self.partition_bytes },
            untiered_bytes: None,
            rates: Some(Rates { write: 0, read: 0, write_peak: self.write_rate }),
        };
        let replicas: Vec<_> = held.map(|(id, partition)| (id, Some(load(&partition)))).collect();
        let replica_bytes: u64 = replicas.iter().filter_map(|(_, load)| *load).map(|load| load.size_bytes).sum();
        let used_bytes = replica_bytes + self.other_bytes.get(&id.value()).unwrap_or(&0);
        let free_bytes = self.disk_bytes.saturating_sub(used_bytes);
        let directory =
            |id: &Uuid| DirectoryLoad { id: *id, used_bytes, free_bytes, file_system: 0, takes_replicas: true };
        LoadReport {
            sequence: self.sequence,
            unconfirmed_logs: self.unconfirmed_logs,
            is_first: true,
            is_complete: true,
            directories: broker.directories.iter().map(directory).collect(),
            fenced_fetchers: self.fetchers.clone(),
            replicas,
            reachability: self.unreached.clone().map(|unreached| Reachability { newest_epoch: i64::MAX, unreached }),
        }
    }

    /// Lets this many seconds pass, with heartbeats, copying and the rounds that are due.
    pub fn pass(&mut self, seconds: u64) {
        for _ in 0..seconds.div_ceil(STEP.as_secs()) {
            self.world.pass(STEP);
            if self.copies {
                self.catch_up();
            }
            self.running.clone().into_iter().for_each(|id| self.send_heartbeat(id));
            if self.world.balancing.next_round_at() <= self.world.state.now {
                self.round();
            }
        }
    }

    /// Runs a round. Its decision is made twice, as it is when the log has moved on before the proposal.
    fn round(&mut self) {
        let before = self.partitions();
        if let Some(job) = balancing::prepare_round(&mut self.world.state, &mut self.world.balancing) {
            self.world.balancing.take_agenda(job.run(), self.world.state.now);
            assert!(
                balancing::prepare_round(&mut self.world.state, &mut self.world.balancing).is_none(),
                "a new agenda is used at once"
            );
        }
        let dropped = balancing::decide_round(&self.world.state, &self.world.balancing);
        let decision = balancing::decide_round(&self.world.state, &self.world.balancing);
        assert_eq!(dropped.draft.records(), decision.draft.records());
        let events = self.world.execute(decision);
        for (id, _) in events.started.iter().filter(|(_, owned)| !owned.adding().is_empty()) {
            assert!(OwnedMove::under_way(&self.world.state.image, *id).is_some(), "the entry is in the same batch");
            self.started += 1;
        }
        balancing::conclude_round(&self.world.state, &mut self.world.balancing, Some(events));
        for ((_, old), (_, new)) in before.iter().zip(self.partitions()) {
            assert!(new.isr.len() >= old.isr.len().min(2), "a round took the ISR below its minimum: {old:?} {new:?}");
            assert!(old.leader.is_some() || *old == new, "a partition without a leader was changed");
            assert_eq!(old.replicas.len() - old.adding.len(), new.replicas.len() - new.adding.len());
        }
    }

    fn catch_up(&mut self) {
        for ((_, index), partition) in self.partitions() {
            let image = &self.world.state.image;
            let online = partition.replicas.iter().filter(|id| !image.is_offline(&partition, **id));
            let isr: Vec<i32> = online.map(|id| id.value()).collect();
            if partition.leader.is_some() && isr.len() > partition.isr.len() {
                self.set_isr(index, &isr);
            }
        }
    }

    pub fn set_isr(&mut self, index: i32, isr: &[i32]) {
        let partition = self.partition(index);
        let leader = self.world.state.image.brokers.find(partition.leader.unwrap()).unwrap();
        let wanted = PartitionData {
            partition_index: index,
            leader_epoch: partition.leader_epoch.value(),
            partition_epoch: partition.partition_epoch,
            new_isr: isr.to_vec(),
            ..Default::default()
        };
        let request = AlterPartitionRequest {
            broker_id: leader.id.value(),
            broker_epoch: leader.epoch,
            topics: vec![TopicData { topic_id: Uuid(TOPIC_ID.0), partitions: vec![wanted], ..Default::default() }],
            ..Default::default()
        };
        self.world.execute(partitions::alter(&self.world.state, &request));
    }

    /// Reassigns a partition as Kafka's tool does. `None` cancels its reassignment.
    pub fn reassign(&mut self, index: i32, replicas: Option<&[i32]>) {
        let replicas = replicas.map(<[i32]>::to_vec);
        let partitions = vec![ReassignablePartition { partition_index: index, replicas, ..Default::default() }];
        let topics = vec![ReassignableTopic { name: TOPIC.into(), partitions, ..Default::default() }];
        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        let response = self.world.execute(partitions::reassign(&self.world.state, &request));
        assert_eq!(response.responses[0].partitions[0].error_code, 0);
    }

    pub fn run(&mut self, operation: &Operation) -> Preview {
        match self.world.execute(balancing::run(
            &self.world.state,
            &self.world.balancing,
            operation,
            &Default::default(),
        )) {
            Response::Accepted(preview) => preview,
            other => panic!("{other:?}"),
        }
    }

    /// The reasons for which an operation is refused. It must write nothing.
    pub fn refusal(&self, operation: &Operation) -> String {
        let decision = balancing::run(&self.world.state, &self.world.balancing, operation, &Default::default());
        let Response::Refused { reasons, .. } = decision.response else { panic!("{:?}", decision.response) };
        assert!(decision.draft.records().is_empty());
        reasons.join(" ")
    }

    pub fn status(&self) -> Status {
        balancing::status(&self.world.state, &self.world.balancing)
    }

    pub fn blocked(&self) -> Vec<(Reason, Cause)> {
        let blocked: BTreeSet<_> = self.status().blocked.iter().map(|it| (it.reason, it.cause)).collect();
        blocked.into_iter().collect()
    }

    fn partitions(&self) -> Vec<(PartitionId, Partition)> {
        let partitions = self.world.state.image.topics.by_id(TOPIC_ID).into_iter().flat_map(|it| it.partitions.iter());
        partitions.map(|(index, partition)| ((TOPIC_ID, index), Partition::clone(partition))).collect()
    }

    pub fn partition(&self, index: i32) -> Partition {
        Partition::clone(self.world.state.image.topics.partition((TOPIC_ID, index)).unwrap())
    }

    pub fn replicas(&self, index: i32) -> Vec<i32> {
        self.partition(index).replicas.iter().map(|id| id.value()).collect()
    }

    pub fn leader(&self, index: i32) -> i32 {
        self.partition(index).leader.unwrap_or(BrokerId::NONE).value()
    }

    /// The number of replicas on each registered broker.
    pub fn replica_counts(&self) -> Vec<u64> {
        self.status().brokers.iter().map(|broker| broker.replicas).collect()
    }

    /// The keys of the stored entries that begin with `prefix`, without it.
    pub fn entries(&self, prefix: &str) -> Vec<String> {
        self.world.state.image.operations.with_prefix(prefix).map(|(key, _)| key.to_owned()).collect()
    }
}

pub fn drain(brokers: &[i32]) -> Operation {
    Operation::Drain { brokers: brokers.to_vec(), remove: false, force: false }
}

pub fn remove(broker: i32) -> Operation {
    Operation::Drain { brokers: vec![broker], remove: true, force: false }
}

/// The assignments of `count` partitions that are spread evenly over brokers 1 to 3.
pub fn on_three_brokers(count: usize) -> Vec<&'static [i32]> {
    [&[1, 2, 3][..], &[2, 3, 1], &[3, 1, 2]].into_iter().cycle().take(count).collect()
}
