//! A discrete-event simulation of several Raft state machines, with an unreliable network, disk latency, and a client
//! that proposes records.
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use connections::Address;
use env::Instant;
use env::sim::SeededRng;
use protocol::ErrorCode;
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch};

use super::disk::{Disk, Snapshot, StoredBatch};
use super::invariants::InvariantChecker;
use super::node::{EventPayload, Node, QueuedEffect, Requester};
use super::{Mutant, kafka_identity};
use crate::kraft::message::{Batch, FetchOutcome, QuorumRequest, QuorumResponse, RequestBody, ResponseBody};
use crate::kraft::replica::Endpoints;
use crate::kraft::state_machine::{
    Anomaly, Config, Effect, InitialVoter, RaftStateMachine, RequestFailure, Timing, Token,
};
use crate::kraft::voters::{Voter, VoterChange, VoterSet};

pub const MS: u64 = 1_000_000;
const LISTENER: &str = "CONTROLLER";
/// The number of chunks in which a simulated snapshot is fetched.
const CHUNKS: i64 = 2;
/// A fetch brings at most this many batches, and often fewer, so that followers lag.
const BATCHES_MAX: u64 = 4;

/// Timeouts that are about a tenth of Kafka's defaults, so that more happens in less simulated time.
const QUICK: Timing = Timing {
    election_timeout: Duration::from_millis(100),
    election_backoff_max: Duration::from_millis(100),
    fetch_timeout: Duration::from_millis(200),
    request_timeout: Duration::from_millis(200),
    retry_backoff: Duration::from_millis(5),
    fetch_wait: Duration::from_millis(50),
    discovery_interval: Duration::from_millis(10),
};

/// The probabilities that a message is lost, duplicated or delayed.
#[derive(Clone, Copy, Debug)]
pub struct NetworkFaults {
    pub lost: f64,
    pub doubled: f64,
    pub late: f64,
}

pub const RELIABLE: NetworkFaults = NetworkFaults { lost: 0.0, doubled: 0.0, late: 0.0 };
pub const UNRELIABLE: NetworkFaults = NetworkFaults { lost: 0.05, doubled: 0.05, late: 0.1 };

pub struct World {
    pub seed: u64,
    /// Whether to print every effect. Set `OTTLA_QUORUM_TRACE` to a seed to turn this on.
    is_traced: bool,
    pub now: u64,
    pub rng: SeededRng,
    events: BTreeMap<(u64, u64), Event>,
    next_event: u64,
    pub nodes: Vec<Node>,
    pub invariants: InvariantChecker,
    pub network_faults: NetworkFaults,
    /// The pairs of nodes that are separated by a network partition.
    pub partitions: Vec<(usize, usize)>,
    /// The probability that a crashed node's host refuses a connection, instead of not responding.
    pub refusals: f64,
    pub timing: Timing,
    pub bug: Option<Mutant>,
    /// Whether a disk has lost data, after which committed records may be on less than a majority.
    pub has_lost: bool,
    /// The anomalies that the state machines have reported, with the id of each reporter.
    pub anomalies: Vec<(BrokerId, Anomaly)>,
    pub initial_voters: Vec<BrokerId>,
    /// Whether nodes that are started from now on add themselves to the voter set.
    pub joins: bool,
    /// Whether nodes that are started from now on take the place of a voter with their id.
    pub replaces_voter: bool,
    /// The node that, like Kafka 3.9, supports no pre-vote, and does not identify itself unless it leads.
    pub kafka: Option<usize>,
    /// The cluster id to configure on nodes that are started from now on.
    pub configured_cluster_id: Option<Arc<str>>,
    /// How many times any node has written its election state to disk.
    pub saves: usize,
    pub static_voters: VoterSet,
    pub steps: u64,
}

/// Prints the seed and the states of all nodes if a test fails.
impl Drop for World {
    fn drop(&mut self) {
        if std::thread::panicking() {
            println!("seed {}, after {} events{}", self.seed, self.steps, self.states());
        }
    }
}

enum Event {
    Tick {
        node: usize,
        incarnation: u32,
    },
    Request {
        from: Requester,
        to: usize,
        request: QuorumRequest,
    },
    Response {
        to: Requester,
        response: Result<QuorumResponse, RequestFailure>,
        batches: Vec<StoredBatch>,
        snapshot: Option<Snapshot>,
    },
    Stored {
        node: usize,
        incarnation: u32,
    },
    Synced {
        node: usize,
        incarnation: u32,
        truncations: u64,
        end: Offset,
    },
}

impl World {
    pub fn new(seed: u64) -> Self {
        let traced = std::env::var("OTTLA_QUORUM_TRACE").ok().and_then(|seed| seed.parse().ok());
        Self {
            seed,
            is_traced: traced == Some(seed),
            now: 1_000 * MS,
            rng: SeededRng::new(seed),
            events: BTreeMap::new(),
            next_event: 0,
            nodes: Vec::new(),
            invariants: InvariantChecker::default(),
            network_faults: RELIABLE,
            partitions: Vec::new(),
            refusals: 0.5,
            timing: QUICK,
            bug: None,
            has_lost: false,
            anomalies: Vec::new(),
            initial_voters: Vec::new(),
            joins: true,
            replaces_voter: false,
            kafka: None,
            configured_cluster_id: None,
            saves: 0,
            static_voters: VoterSet::default(),
            steps: 0,
        }
    }

    pub fn now(&self) -> Instant {
        Instant(self.now)
    }

    pub fn machine(&self, node: usize) -> &RaftStateMachine {
        self.nodes[node].machine.as_ref().expect("it runs")
    }

    pub fn add_node(&mut self, id: i32) -> usize {
        let disk = Disk::new(&mut self.rng);
        self.add(id, Self::address(BrokerId(id)), disk)
    }

    /// Adds a node with the same id and a copy of the given node's disk, but at another address.
    pub fn copy(&mut self, node: usize) -> usize {
        let (id, disk) = (self.nodes[node].id, self.nodes[node].disk.clone());
        self.add(id.0, Address::new("copy", id.0 as u16), disk)
    }

    fn add(&mut self, id: i32, address: Address, disk: Disk) -> usize {
        self.nodes.push(Node {
            id: BrokerId(id),
            address,
            machine: None,
            incarnation: 0,
            disk,
            queue: VecDeque::new(),
            is_storing: false,
            is_syncing: false,
            truncations: 0,
            tokens: BTreeMap::new(),
            next_token: 0,
            checked: Offset::ZERO,
            epoch: LeaderEpoch(0),
            next_tick: None,
            standalone: None,
        });
        self.nodes.len() - 1
    }

    pub fn address(id: BrokerId) -> Address {
        Address::new("node", id.0 as u16)
    }

    pub fn voter(&self, node: usize) -> Voter {
        let endpoints = Endpoints::new([(LISTENER.to_owned(), self.nodes[node].address.clone())]);
        Voter { key: self.nodes[node].key(), endpoints, kraft_versions: 0..=1 }
    }

    /// Initializes the disks of these nodes as an existing cluster, each with the first batch and the voter set.
    pub fn format(&mut self, voters: &[usize]) {
        let set = VoterSet::new(voters.iter().map(|node| self.voter(*node)));
        let changes = vec![(Offset(1), VoterChange::KRaftVersion(1)), (Offset(2), VoterChange::Voters(set))];
        let batch = Batch { base: Offset(0), end: Offset(3), epoch: LeaderEpoch(1), is_control: true, changes };
        for node in voters {
            let disk = &mut self.nodes[*node].disk;
            disk.append(StoredBatch { batch: batch.clone(), content: 1 });
            disk.durable_end = Offset(3);
            disk.election.epoch = LeaderEpoch(1);
            disk.election.cluster_id = Some("x".into());
        }
    }

    /// Starts an existing cluster with `count` voters, and returns their node indexes.
    pub fn start_cluster(&mut self, count: i32) -> Vec<usize> {
        let all: Vec<usize> = (1..=count).map(|id| self.add_node(id)).collect();
        self.format(&all);
        all.iter().for_each(|node| self.start(*node));
        all
    }

    pub fn start(&mut self, node: usize) {
        let own = self.voter(node);
        let initial_voters =
            self.initial_voters.iter().map(|id| InitialVoter { id: *id, address: Self::address(*id) }).collect();
        let mut config = Config {
            own,
            listener: LISTENER.into(),
            may_become_voter: true,
            joins: self.joins,
            replaces_voter: self.replaces_voter,
            bootstrap: self.nodes.iter().map(|node| node.address.clone()).collect(),
            initial_voters,
            standalone: self.nodes[node].standalone,
            static_voters: self.static_voters.clone(),
            cluster_id: self.configured_cluster_id.clone().or_else(|| self.initial_voters.is_empty().then(cluster)),
            timing: self.timing,
            seed: self.rng.next_u64(),
        };
        if config.standalone.is_some() {
            (config.bootstrap, config.initial_voters, config.cluster_id) =
                (Vec::new(), Vec::new(), self.configured_cluster_id.clone());
        }
        let start = self.nodes[node].disk.open();
        let now = self.now();
        let bug = self.bug;
        let it = &mut self.nodes[node];
        assert!(it.machine.is_none());
        it.incarnation += 1;
        it.truncations = 0;
        it.checked = it.checked.min(it.disk.start);
        it.machine = Some(RaftStateMachine::with_bug(config, start, now, bug));
        self.run_effects(node, EventPayload::default());
    }

    /// Crashes a node, which loses a random part of its unsynced data.
    pub fn crash(&mut self, node: usize) {
        let it = &mut self.nodes[node];
        if it.machine.take().is_none() {
            return;
        }
        // The write that was under way may have been completed.
        if it.is_storing && self.rng.happens(0.5) {
            match it.queue.pop_front() {
                Some(QueuedEffect::Effect(Effect::Save(election))) => it.disk.election = election,
                Some(QueuedEffect::Effect(Effect::Truncate { to })) => it.disk.truncate(to),
                Some(QueuedEffect::Effect(Effect::Reset { to })) => it.disk.reset(to),
                _ => {}
            }
        }
        it.disk.crash(&mut self.rng);
        it.queue.clear();
        (it.is_storing, it.is_syncing, it.next_tick) = (false, false, None);
        // The nodes with requests in flight to the crashed node may get a refused connection.
        for to in std::mem::take(&mut it.tokens).into_values() {
            if self.refusals > 0.0 && self.rng.happens(self.refusals) {
                let (after, response) = (self.latency(), Err(RequestFailure::ConnectionRefused));
                self.schedule(after, Event::Response { to, response, batches: Vec::new(), snapshot: None });
            }
        }
    }

    fn schedule(&mut self, after: u64, event: Event) -> (u64, u64) {
        let key = (self.now + after, self.next_event);
        self.next_event += 1;
        self.events.insert(key, event);
        key
    }

    fn latency(&mut self) -> u64 {
        let usual = self.rng.in_range(MS / 5..3 * MS);
        if self.rng.happens(self.network_faults.late) { usual + self.rng.in_range(0..300 * MS) } else { usual }
    }

    fn are_partitioned(&self, one: usize, other: usize) -> bool {
        self.partitions.iter().any(|pair| *pair == (one, other) || *pair == (other, one))
    }

    /// Processes the scheduled events in order, up to the simulated time `end`.
    pub fn run_until(&mut self, end: u64) {
        while let Some(entry) = self.events.first_entry() {
            if entry.key().0 > end {
                break;
            }
            let ((at, _), event) = entry.remove_entry();
            self.now = at;
            self.steps += 1;
            self.handle(event);
        }
        self.now = end;
    }

    pub fn run_for(&mut self, span: Duration) {
        self.run_until(self.now + span.as_nanos() as u64);
    }

    fn handle(&mut self, event: Event) {
        let now = self.now();
        match event {
            Event::Tick { node, incarnation } => {
                let it = &mut self.nodes[node];
                if it.incarnation == incarnation
                    && let Some(machine) = &mut it.machine
                {
                    it.next_tick = None;
                    machine.tick(now);
                    self.run_effects(node, EventPayload::default());
                }
            }
            Event::Request { from, to, request } => {
                let it = &mut self.nodes[to];
                let Some(machine) = &mut it.machine else {
                    let after = self.latency();
                    let is_seen = self.refusals > 0.0 && self.rng.happens(self.refusals);
                    let response =
                        Err(if is_seen { RequestFailure::ConnectionRefused } else { RequestFailure::Failed });
                    self.schedule(after, Event::Response { to: from, response, batches: Vec::new(), snapshot: None });
                    return;
                };
                if self.kafka == Some(to) && matches!(request.body, RequestBody::Vote { is_pre_vote: true, .. }) {
                    let response = Err(RequestFailure::Unsupported);
                    self.schedule(0, Event::Response { to: from, response, batches: Vec::new(), snapshot: None });
                    return;
                }
                let token = it.next_token;
                it.next_token += 1;
                it.tokens.insert(token, from);
                machine.request(token, request, now);
                self.run_effects(to, EventPayload::default());
            }
            Event::Response { to, response, batches, snapshot } => {
                let it = &mut self.nodes[to.node];
                if it.incarnation == to.incarnation
                    && let Some(machine) = &mut it.machine
                {
                    let seen: Vec<Batch> = batches.iter().map(|stored| stored.batch.clone()).collect();
                    machine.handle_response(to.correlation, response, &seen, now);
                    self.run_effects(to.node, EventPayload { batches, snapshot, proposed: None });
                }
            }
            Event::Stored { node, incarnation } => {
                if self.nodes[node].incarnation == incarnation && self.nodes[node].machine.is_some() {
                    self.stored(node);
                }
            }
            Event::Synced { node, incarnation, truncations, end } => {
                let it = &mut self.nodes[node];
                if it.incarnation != incarnation {
                    return;
                }
                it.is_syncing = false;
                if truncations == it.truncations {
                    it.disk.durable_end = it.disk.durable_end.max(end);
                }
                if let Some(machine) = &mut it.machine {
                    machine.synced(truncations, end, now);
                    self.run_effects(node, EventPayload::default());
                }
            }
        }
    }

    /// Executes a node's queued effects, up to the next one that must wait for the disk.
    fn run_effects(&mut self, node: usize, payload: EventPayload) {
        self.nodes[node].take_effects(payload);
        self.check(node);
        while !self.nodes[node].is_storing {
            let it = &mut self.nodes[node];
            let is_slow = matches!(
                it.queue.front(),
                Some(
                    QueuedEffect::Chunk { .. }
                        | QueuedEffect::Effect(Effect::Save(_) | Effect::Truncate { .. } | Effect::Reset { .. })
                )
            );
            if is_slow {
                it.is_storing = true;
                let incarnation = it.incarnation;
                let after = self.rng.in_range(MS / 10..5 * MS);
                self.schedule(after, Event::Stored { node, incarnation });
                break;
            }
            let Some(work) = it.queue.pop_front() else { break };
            self.execute(node, work);
        }
        self.sync(node);
        self.arm(node);
    }

    fn sync(&mut self, node: usize) {
        let it = &mut self.nodes[node];
        if it.machine.is_some() && !it.is_syncing && it.disk.durable_end < it.disk.end() {
            it.is_syncing = true;
            let event =
                Event::Synced { node, incarnation: it.incarnation, truncations: it.truncations, end: it.disk.end() };
            // One sync in ten is slow.
            let slow = if self.rng.happens(0.1) { 40 * MS } else { 2 * MS };
            let after = self.rng.in_range(MS / 10..slow);
            self.schedule(after, event);
        }
    }

    fn arm(&mut self, node: usize) {
        let Some(machine) = &self.nodes[node].machine else { return };
        let at = machine.wake_at().0;
        let before = self.nodes[node].next_tick;
        if at == u64::MAX || before.is_some_and(|(known, _)| known <= at && known >= self.now) {
            return;
        }
        if let Some(key) = before {
            self.events.remove(&key);
        }
        let incarnation = self.nodes[node].incarnation;
        let key = self.schedule(at.saturating_sub(self.now), Event::Tick { node, incarnation });
        self.nodes[node].next_tick = Some(key);
    }

    fn stored(&mut self, node: usize) {
        let now = self.now();
        let it = &mut self.nodes[node];
        it.is_storing = false;
        let machine = it.machine.as_mut().expect("checked above");
        match it.queue.pop_front() {
            Some(QueuedEffect::Effect(Effect::Save(election))) => {
                assert!(election.epoch >= it.disk.election.epoch, "the epoch falls on the disk");
                it.disk.election = election;
                self.saves += 1;
            }
            Some(QueuedEffect::Effect(Effect::Truncate { to })) => {
                it.disk.truncate(to);
                it.truncations += 1;
            }
            Some(QueuedEffect::Effect(Effect::Reset { to })) => {
                it.disk.reset(to);
                it.truncations += 1;
                if to.is_none() {
                    self.invariants.forget_formation();
                }
            }
            Some(QueuedEffect::Chunk { snapshot, position, size_bytes, content }) => {
                if position + 1 < size_bytes {
                    machine.chunk_stored(snapshot, position + 1, now);
                } else {
                    let content = content.expect("the last chunk brings it");
                    let voters = content.voters.clone();
                    it.disk.snapshots.insert(snapshot, content);
                    machine.snapshot_stored(snapshot, Some(voters), now);
                }
            }
            other => unreachable!("only what is slow is waited for: {other:?}"),
        }
        self.run_effects(node, EventPayload::default());
    }

    fn execute(&mut self, node: usize, work: QueuedEffect) {
        match work {
            QueuedEffect::Append(stored) => stored.into_iter().for_each(|stored| self.nodes[node].disk.append(stored)),
            QueuedEffect::Effect(effect) => self.execute_effect(node, effect),
            QueuedEffect::Chunk { .. } => unreachable!("it waits for the disk"),
        }
    }

    fn execute_effect(&mut self, node: usize, effect: Effect) {
        if self.is_traced {
            println!("{:.1} {}: {effect:?}", self.now as f64 / MS as f64, self.nodes[node].id);
        }
        let notified = match &effect {
            Effect::Send { request, .. } => request.epoch,
            Effect::Respond { response: QuorumResponse::Partition { epoch, .. }, .. } => *epoch,
            _ => LeaderEpoch(0),
        };
        self.nodes[node].epoch = self.nodes[node].epoch.max(notified);
        match effect {
            Effect::Send { address, correlation, request } => {
                let from = Requester { node, incarnation: self.nodes[node].incarnation, correlation };
                let Some(to) = self.nodes.iter().position(|node| node.address == address) else { return };
                if self.are_partitioned(node, to) || self.rng.happens(self.network_faults.lost) {
                    return;
                }
                if self.rng.happens(self.network_faults.doubled) {
                    let after = self.latency();
                    self.schedule(after, Event::Request { from, to, request: request.clone() });
                }
                let after = self.latency();
                self.schedule(after, Event::Request { from, to, request });
            }
            Effect::Respond { token, response } => self.send_response(node, token, response),
            Effect::AdvanceLogStart { snapshot } => self.nodes[node].disk.advance_log_start(snapshot),
            Effect::DropDownload { snapshot } => drop(self.nodes[node].disk.snapshots.remove(&snapshot)),
            Effect::Committed { end } => self.committed(node, end),
            Effect::RoleChanged => {}
            Effect::Anomaly(anomaly) => self.anomalies.push((self.nodes[node].id, anomaly)),
            Effect::Append(_) | Effect::StoreChunk { .. } => unreachable!("these effects are queued with their bytes"),
            Effect::Save(_) | Effect::Truncate { .. } | Effect::Reset { .. } => unreachable!("they wait for the disk"),
        }
    }

    fn committed(&mut self, node: usize, end: Offset) {
        let it = &mut self.nodes[node];
        let from = std::mem::replace(&mut it.checked, end).max(it.disk.start);
        self.invariants.note_committed(it.id, &it.disk, from, end);
        let machine = self.nodes[node].machine.as_ref().expect("the node is running");
        if machine.leads_from().is_some() && !self.has_lost && machine.committed() == end {
            let disks = self.nodes.iter().map(|node| (node.id, &node.disk));
            self.invariants.check_majority(machine, end, disks);
        }
    }

    fn send_response(&mut self, node: usize, token: Token, mut response: QuorumResponse) {
        let batches_max = 1 + self.rng.in_range(0..BATCHES_MAX) as usize;
        let now = self.now();
        let it = &mut self.nodes[node];
        let Some(from) = it.tokens.remove(&token) else { panic!("a request got two responses") };
        // Real Kafka does not look for duplicates, so the node that stands in for it must recognize itself.
        if let (QuorumResponse::Identity(_), Some(machine)) = (&response, &mut it.machine)
            && self.kafka == Some(node)
            && from.node != node
        {
            response = kafka_identity::of(machine, it.id, now);
        }
        // On the wire, every leader describes its voters as Kafka's does.
        if let (QuorumResponse::Identity(identity), Some(machine)) = (&mut response, &mut it.machine)
            && let QuorumResponse::Identity(described) = kafka_identity::of(machine, it.id, now)
        {
            identity.last_fetches = described.last_fetches;
        }
        let (mut batches, mut snapshot) = (Vec::new(), None);
        if let QuorumResponse::Partition { error: ErrorCode::None, epoch, body, .. } = &mut response {
            match body {
                ResponseBody::Fetched { found: FetchOutcome::Records { from }, .. } => {
                    let is_of_epoch = |stored: &&StoredBatch| stored.batch.epoch <= *epoch;
                    let stored = it.disk.batches_from(*from).iter();
                    batches = stored.take(batches_max).take_while(is_of_epoch).cloned().collect();
                }
                ResponseBody::Snapshot { id, position, size_bytes } => {
                    *size_bytes = CHUNKS;
                    snapshot = it.disk.snapshots.get(id).cloned();
                    assert!(*position < CHUNKS);
                }
                _ => {}
            }
        }
        if self.are_partitioned(node, from.node) || self.rng.happens(self.network_faults.lost) {
            return;
        }
        if self.rng.happens(self.network_faults.doubled) {
            let (response, batches, snapshot) = (Ok(response.clone()), batches.clone(), snapshot.clone());
            let after = self.latency();
            self.schedule(after, Event::Response { to: from, response, batches, snapshot });
        }
        let after = self.latency();
        self.schedule(after, Event::Response { to: from, response: Ok(response), batches, snapshot });
    }

    /// Checks one replica's invariants, after every event.
    fn check(&mut self, node: usize) {
        let it = &mut self.nodes[node];
        let Some(machine) = &it.machine else { return };
        assert!(machine.epoch() >= it.epoch, "{} has returned to an epoch below one that it has sent", it.id);
        assert!(machine.log().start <= machine.log().durable_end && machine.log().durable_end <= machine.log().end);
        assert!(machine.log().start == Offset::ZERO || !machine.log().snapshots.is_empty(), "no snapshot at the start");
        assert!(machine.committed() <= machine.log().end, "more is committed than there is");
        let key = it.key();
        self.invariants.note_leader(machine, key);
    }

    /// Proposes a batch to this node. False if it cannot take one.
    pub fn propose(&mut self, node: usize) -> bool {
        let (records, content) = (1 + self.rng.index(3), self.rng.next_u64());
        let now = self.now();
        let Some(machine) = &mut self.nodes[node].machine else { return false };
        // Like the real controller, propose only after the first batch of the leader's epoch is committed.
        if machine.leads_from().is_none_or(|start| machine.committed() <= start) {
            return false;
        }
        let (epoch, end) = (machine.epoch(), machine.log().end);
        let is_taken = machine.propose(epoch, end, records, now).is_ok();
        self.run_effects(node, EventPayload { proposed: Some((records, content)), ..EventPayload::default() });
        is_taken
    }

    /// Calls a running node's state machine, and executes the effects.
    pub fn act<T>(&mut self, node: usize, call: impl FnOnce(&mut RaftStateMachine, Instant) -> T) -> T {
        let now = self.now();
        let outcome = call(self.nodes[node].machine.as_mut().expect("it runs"), now);
        self.run_effects(node, EventPayload::default());
        outcome
    }

    /// Asks a node to raise `kraft.version`. Returns whether it is the leader, and its log has level 1 now.
    pub fn upgrade(&mut self, node: usize) -> bool {
        self.nodes[node].machine.is_some()
            && self.act(node, |machine, now| machine.upgrade_kraft_version(machine.epoch(), now)) == Ok(true)
    }

    /// Makes a snapshot of what is committed, if there is anything new.
    pub fn snapshot(&mut self, node: usize) {
        let now = self.now();
        let it = &mut self.nodes[node];
        let Some(machine) = &mut it.machine else { return };
        let end = it.checked.min(it.disk.end());
        let Some(epoch) = it.disk.batch_below(end).map(|stored| stored.batch.epoch) else { return };
        let id = OffsetAndEpoch { epoch, offset: end };
        let (Some(voters), Some(digest)) = (machine.may_snapshot(id), self.invariants.digest_below(end)) else {
            return;
        };
        it.disk.snapshots.insert(id, Snapshot { voters, digest });
        machine.snapshot_taken(id, now);
        self.run_effects(node, EventPayload::default());
    }

    /// Sends a request to a node as an admin tool would. The response is discarded.
    pub fn send_request(&mut self, node: usize, request: QuorumRequest) {
        let from = Requester { node, incarnation: 0, correlation: 0 };
        self.schedule(0, Event::Request { from, to: node, request });
    }

    pub fn leader(&self) -> Option<usize> {
        let leads = |node: &&Node| node.machine.as_ref().is_some_and(|machine| machine.leads_from().is_some());
        let newest =
            self.nodes.iter().filter(leads).max_by_key(|node| node.machine.as_ref().map(RaftStateMachine::epoch))?;
        self.nodes.iter().position(|node| node.id == newest.id)
    }

    /// Ends all faults, and checks that a leader is elected and that all nodes catch up with it.
    pub fn assert_converges(&mut self) {
        self.network_faults = RELIABLE;
        self.partitions.clear();
        for node in 0..self.nodes.len() {
            if self.nodes[node].machine.is_none() {
                self.start(node);
            }
        }
        self.run_for(Duration::from_secs(2));
        let leader = self.leader().unwrap_or_else(|| panic!("nobody leads"));
        assert!(self.propose(leader), "the leader takes nothing");
        self.run_for(Duration::from_millis(200));
        let end = self.invariants.end();
        for node in &self.nodes {
            let machine = node.machine.as_ref().expect("all were started");
            assert_eq!((machine.committed(), machine.log().end), (end, end), "{} lags", node.id);
            let newest = node.disk.snapshots.iter().next_back();
            newest.into_iter().for_each(|(id, snapshot)| self.invariants.check_snapshot(*id, snapshot.digest));
        }
    }

    fn states(&self) -> String {
        let state = |node: &Node| match &node.machine {
            None => format!("\n{} is down", node.id),
            Some(it) => format!(
                "\n{} {} {:?} epoch={} leader={:?} last={:?} committed={} voters={:?}",
                node.key(),
                it.state_name(),
                it.is_suspect(),
                it.epoch(),
                it.leader().map(|leader| leader.id.0),
                it.log().last(),
                it.committed(),
                it.voters().iter().map(|voter| voter.key.to_string()).collect::<Vec<_>>(),
            ),
        };
        self.nodes.iter().map(state).collect()
    }
}

/// The cluster id of tests that start with an existing cluster.
pub fn cluster() -> Arc<str> {
    "x".into()
}
