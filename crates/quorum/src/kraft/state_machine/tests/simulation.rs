//! The world between the simulated replicas: events in the order of their time, a network that fails, disks that take
//! time, and somebody who writes.
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use client::Address;
use env::Instant;
use env::sim::Chance;
use protocol::ErrorCode;
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch};

use super::Bug;
use super::disk::{Disk, Snapshot, Stored};
use super::invariants::Ledger;
use super::node::{Asker, AtHand, Node, Work};
use crate::kraft::message::{AnswerBody, Batch, FetchOutcome, QuorumAnswer, QuorumRequest};
use crate::kraft::replica::Endpoints;
use crate::kraft::state_machine::{Config, Effect, Founder, Machine, Surprise, Timing, Token, Unanswered};
use crate::kraft::voters::{Voter, VoterChange, VoterSet};

pub const MS: u64 = 1_000_000;
const LISTENER: &str = "CONTROLLER";
/// Every snapshot comes in two pieces.
const CHUNKS: i64 = 2;
/// A fetch brings at most this many batches, and often fewer, so that followers lag.
const BATCHES_MAX: u64 = 4;

/// Ten times as fast as Kafka's, so that more happens in less time.
const QUICK: Timing = Timing {
    election_timeout: Duration::from_millis(100),
    election_backoff_max: Duration::from_millis(100),
    fetch_timeout: Duration::from_millis(200),
    request_timeout: Duration::from_millis(200),
    retry_backoff: Duration::from_millis(5),
    fetch_wait: Duration::from_millis(50),
    look_every: Duration::from_millis(10),
};

/// How likely a message is lost, doubled or late.
#[derive(Clone, Copy, Debug)]
pub struct Weather {
    pub lost: f64,
    pub doubled: f64,
    pub late: f64,
}

pub const CALM: Weather = Weather { lost: 0.0, doubled: 0.0, late: 0.0 };
pub const STORM: Weather = Weather { lost: 0.05, doubled: 0.05, late: 0.1 };

pub struct World {
    pub seed: u64,
    /// Prints every effect. `OTTLA_QUORUM_TRACE` names the seed.
    is_traced: bool,
    pub now: u64,
    pub chance: Chance,
    events: BTreeMap<(u64, u64), Event>,
    next_event: u64,
    pub nodes: Vec<Node>,
    pub ledger: Ledger,
    pub weather: Weather,
    /// Pairs that hear nothing of each other.
    pub parted: Vec<(usize, usize)>,
    /// How often a node that is down refuses connections, and is not just silent.
    pub refusals: f64,
    pub timing: Timing,
    pub bug: Option<Bug>,
    /// A disk has lost something: then a majority need not have all that is committed.
    pub has_lost: bool,
    /// What the machines have reported as wrong.
    pub surprises: Vec<(BrokerId, Surprise)>,
    pub founders: Vec<BrokerId>,
    /// Nodes that start now make themselves voters.
    pub joins: bool,
    /// Which cluster the nodes that start now are to belong to.
    pub given: Option<Arc<str>>,
    /// How often an election was written.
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
    Tick { node: usize, incarnation: u32 },
    Request { asker: Asker, to: usize, request: QuorumRequest },
    Answer { to: Asker, answer: Result<QuorumAnswer, Unanswered>, batches: Vec<Stored>, snapshot: Option<Snapshot> },
    Stored { node: usize, incarnation: u32 },
    Synced { node: usize, incarnation: u32, cuts: u64, end: Offset },
}

impl World {
    pub fn new(seed: u64) -> Self {
        let traced = std::env::var("OTTLA_QUORUM_TRACE").ok().and_then(|seed| seed.parse().ok());
        Self {
            seed,
            is_traced: traced == Some(seed),
            now: 1_000 * MS,
            chance: Chance::new(seed),
            events: BTreeMap::new(),
            next_event: 0,
            nodes: Vec::new(),
            ledger: Ledger::default(),
            weather: CALM,
            parted: Vec::new(),
            refusals: 0.5,
            timing: QUICK,
            bug: None,
            has_lost: false,
            surprises: Vec::new(),
            founders: Vec::new(),
            joins: true,
            given: None,
            saves: 0,
            static_voters: VoterSet::default(),
            steps: 0,
        }
    }

    pub fn now(&self) -> Instant {
        Instant(self.now)
    }

    pub fn machine(&self, node: usize) -> &Machine {
        self.nodes[node].machine.as_ref().expect("it runs")
    }

    pub fn add_node(&mut self, id: i32) -> usize {
        let disk = Disk::new(&mut self.chance);
        self.add(id, Self::address(BrokerId(id)), disk)
    }

    /// Another machine with a copy of what the node's disk has now.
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
            cuts: 0,
            tokens: BTreeMap::new(),
            next_token: 0,
            checked: Offset::ZERO,
            epoch: LeaderEpoch(0),
            next_tick: None,
            alone: None,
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

    /// Gives these nodes a cluster that was founded long ago: each disk has the first batch.
    pub fn found(&mut self, voters: &[usize]) {
        let set = VoterSet::new(voters.iter().map(|node| self.voter(*node)));
        let changes = vec![(Offset(1), VoterChange::KRaftVersion(1)), (Offset(2), VoterChange::Voters(set))];
        let batch = Batch { base: Offset(0), end: Offset(3), epoch: LeaderEpoch(1), is_control: true, changes };
        for node in voters {
            let disk = &mut self.nodes[*node].disk;
            disk.append(Stored { batch: batch.clone(), content: 1 });
            disk.durable_end = Offset(3);
            disk.election.epoch = LeaderEpoch(1);
            disk.election.cluster_id = Some("x".into());
        }
    }

    pub fn start(&mut self, node: usize) {
        let own = self.voter(node);
        let founders = self.founders.iter().map(|id| Founder { id: *id, address: Self::address(*id) }).collect();
        let mut config = Config {
            own,
            listener: LISTENER.into(),
            may_become_voter: true,
            joins: self.joins,
            bootstrap: self.nodes.iter().map(|node| node.address.clone()).collect(),
            founders,
            alone: self.nodes[node].alone,
            static_voters: self.static_voters.clone(),
            cluster_id: self.given.clone().or_else(|| self.founders.is_empty().then(cluster)),
            timing: self.timing,
            seed: self.chance.next_u64(),
        };
        if config.alone.is_some() {
            (config.bootstrap, config.founders, config.cluster_id) = (Vec::new(), Vec::new(), self.given.clone());
        }
        let start = self.nodes[node].disk.open();
        let now = self.now();
        let bug = self.bug;
        let it = &mut self.nodes[node];
        assert!(it.machine.is_none());
        it.incarnation += 1;
        it.cuts = 0;
        it.checked = it.checked.min(it.disk.start);
        it.machine = Some(Machine::with_bug(config, start, now, bug));
        self.settle(node, AtHand::default());
    }

    /// The process ends, and what it had not synced is lost in part.
    pub fn crash(&mut self, node: usize) {
        let it = &mut self.nodes[node];
        if it.machine.take().is_none() {
            return;
        }
        // The write that was under way may have been completed.
        if it.is_storing && self.chance.happens(0.5) {
            match it.queue.pop_front() {
                Some(Work::Effect(Effect::Save(election))) => it.disk.election = election,
                Some(Work::Effect(Effect::Cut { to })) => it.disk.cut(to),
                Some(Work::Effect(Effect::Reset { to })) => it.disk.reset(to),
                _ => {}
            }
        }
        it.disk.crash(&mut self.chance);
        it.queue.clear();
        (it.is_storing, it.is_syncing, it.next_tick) = (false, false, None);
        // Nodes that wait for an answer see that the connection ends, and may be refused when they try again.
        for to in std::mem::take(&mut it.tokens).into_values() {
            if self.refusals > 0.0 && self.chance.happens(self.refusals) {
                let (after, answer) = (self.latency(), Err(Unanswered::Refused));
                self.schedule(after, Event::Answer { to, answer, batches: Vec::new(), snapshot: None });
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
        let usual = self.chance.in_range(MS / 5..3 * MS);
        if self.chance.happens(self.weather.late) { usual + self.chance.in_range(0..300 * MS) } else { usual }
    }

    fn are_parted(&self, one: usize, other: usize) -> bool {
        self.parted.iter().any(|pair| *pair == (one, other) || *pair == (other, one))
    }

    /// Runs until this time, event by event.
    pub fn run_until(&mut self, end: u64) {
        while let Some(entry) = self.events.first_entry() {
            if entry.key().0 > end {
                break;
            }
            let ((at, _), event) = entry.remove_entry();
            self.now = at;
            self.steps += 1;
            self.happen(event);
        }
        self.now = end;
    }

    pub fn run_for(&mut self, span: Duration) {
        self.run_until(self.now + span.as_nanos() as u64);
    }

    fn happen(&mut self, event: Event) {
        let now = self.now();
        match event {
            Event::Tick { node, incarnation } => {
                let it = &mut self.nodes[node];
                if it.incarnation == incarnation
                    && let Some(machine) = &mut it.machine
                {
                    it.next_tick = None;
                    machine.tick(now);
                    self.settle(node, AtHand::default());
                }
            }
            Event::Request { asker, to, request } => {
                let it = &mut self.nodes[to];
                let Some(machine) = &mut it.machine else {
                    let after = self.latency();
                    let is_seen = self.refusals > 0.0 && self.chance.happens(self.refusals);
                    let answer = Err(if is_seen { Unanswered::Refused } else { Unanswered::Failed });
                    self.schedule(after, Event::Answer { to: asker, answer, batches: Vec::new(), snapshot: None });
                    return;
                };
                let token = it.next_token;
                it.next_token += 1;
                it.tokens.insert(token, asker);
                machine.request(token, request, now);
                self.settle(to, AtHand::default());
            }
            Event::Answer { to, answer, batches, snapshot } => {
                let it = &mut self.nodes[to.node];
                if it.incarnation == to.incarnation
                    && let Some(machine) = &mut it.machine
                {
                    let seen: Vec<Batch> = batches.iter().map(|stored| stored.batch.clone()).collect();
                    machine.answered(to.correlation, answer, &seen, now);
                    self.settle(to.node, AtHand { batches, snapshot, proposed: None });
                }
            }
            Event::Stored { node, incarnation } => {
                if self.nodes[node].incarnation == incarnation && self.nodes[node].machine.is_some() {
                    self.stored(node);
                }
            }
            Event::Synced { node, incarnation, cuts, end } => {
                let it = &mut self.nodes[node];
                if it.incarnation != incarnation {
                    return;
                }
                it.is_syncing = false;
                if cuts == it.cuts {
                    it.disk.durable_end = it.disk.durable_end.max(end);
                }
                if let Some(machine) = &mut it.machine {
                    machine.synced(cuts, end, now);
                    self.settle(node, AtHand::default());
                }
            }
        }
    }

    /// Carries out what can be done at once, up to the next thing that must be durable first.
    fn settle(&mut self, node: usize, at_hand: AtHand) {
        self.nodes[node].take_effects(at_hand);
        self.check(node);
        while !self.nodes[node].is_storing {
            let it = &mut self.nodes[node];
            let is_slow = matches!(
                it.queue.front(),
                Some(Work::Chunk { .. } | Work::Effect(Effect::Save(_) | Effect::Cut { .. } | Effect::Reset { .. }))
            );
            if is_slow {
                it.is_storing = true;
                let incarnation = it.incarnation;
                let after = self.chance.in_range(MS / 10..5 * MS);
                self.schedule(after, Event::Stored { node, incarnation });
                break;
            }
            let Some(work) = it.queue.pop_front() else { break };
            self.carry_out(node, work);
        }
        self.sync(node);
        self.arm(node);
    }

    fn sync(&mut self, node: usize) {
        let it = &mut self.nodes[node];
        if it.machine.is_some() && !it.is_syncing && it.disk.durable_end < it.disk.end() {
            it.is_syncing = true;
            let event = Event::Synced { node, incarnation: it.incarnation, cuts: it.cuts, end: it.disk.end() };
            // Some syncs take long.
            let slow = if self.chance.happens(0.1) { 40 * MS } else { 2 * MS };
            let after = self.chance.in_range(MS / 10..slow);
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
        let machine = it.machine.as_mut().expect("just seen");
        match it.queue.pop_front() {
            Some(Work::Effect(Effect::Save(election))) => {
                assert!(election.epoch >= it.disk.election.epoch, "the epoch falls on the disk");
                it.disk.election = election;
                self.saves += 1;
            }
            Some(Work::Effect(Effect::Cut { to })) => {
                it.disk.cut(to);
                it.cuts += 1;
            }
            Some(Work::Effect(Effect::Reset { to })) => {
                it.disk.reset(to);
                it.cuts += 1;
                if to.is_none() {
                    self.ledger.forget_founding();
                }
            }
            Some(Work::Chunk { snapshot, position, size_bytes, content }) => {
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
        self.settle(node, AtHand::default());
    }

    fn carry_out(&mut self, node: usize, work: Work) {
        match work {
            Work::Append(stored) => stored.into_iter().for_each(|stored| self.nodes[node].disk.append(stored)),
            Work::Effect(effect) => self.carry_out_effect(node, effect),
            Work::Chunk { .. } => unreachable!("it is slow"),
        }
    }

    fn carry_out_effect(&mut self, node: usize, effect: Effect) {
        if self.is_traced {
            println!("{:.1} {}: {effect:?}", self.now as f64 / MS as f64, self.nodes[node].id);
        }
        let told = match &effect {
            Effect::Send { request, .. } => request.epoch,
            Effect::Answer { answer: QuorumAnswer::Told { epoch, .. }, .. } => *epoch,
            _ => LeaderEpoch(0),
        };
        self.nodes[node].epoch = self.nodes[node].epoch.max(told);
        match effect {
            Effect::Send { address, correlation, request } => {
                let asker = Asker { node, incarnation: self.nodes[node].incarnation, correlation };
                let Some(to) = self.nodes.iter().position(|node| node.address == address) else { return };
                if self.are_parted(node, to) || self.chance.happens(self.weather.lost) {
                    return;
                }
                if self.chance.happens(self.weather.doubled) {
                    let after = self.latency();
                    self.schedule(after, Event::Request { asker, to, request: request.clone() });
                }
                let after = self.latency();
                self.schedule(after, Event::Request { asker, to, request });
            }
            Effect::Answer { token, answer } => self.send_answer(node, token, answer),
            Effect::ForgetBelow { snapshot } => self.nodes[node].disk.forget_below(snapshot),
            Effect::DropDownload { snapshot } => drop(self.nodes[node].disk.snapshots.remove(&snapshot)),
            Effect::Committed { end } => self.committed(node, end),
            Effect::RoleChanged => {}
            Effect::Surprised(surprise) => self.surprises.push((self.nodes[node].id, surprise)),
            Effect::Append(_) | Effect::StoreChunk { .. } => unreachable!("they were given their bytes"),
            Effect::Save(_) | Effect::Cut { .. } | Effect::Reset { .. } => unreachable!("they are slow"),
        }
    }

    fn committed(&mut self, node: usize, end: Offset) {
        let it = &mut self.nodes[node];
        let from = std::mem::replace(&mut it.checked, end).max(it.disk.start);
        self.ledger.note_committed(it.id, &it.disk, from, end);
        let machine = self.nodes[node].machine.as_ref().expect("it says so");
        if machine.leads_from().is_some() && !self.has_lost && machine.committed() == end {
            let disks = self.nodes.iter().map(|node| (node.id, &node.disk));
            self.ledger.check_majority(machine, end, disks);
        }
    }

    fn send_answer(&mut self, node: usize, token: Token, mut answer: QuorumAnswer) {
        let batches_max = 1 + self.chance.in_range(0..BATCHES_MAX) as usize;
        let it = &mut self.nodes[node];
        let Some(asker) = it.tokens.remove(&token) else { panic!("answered twice") };
        let (mut batches, mut snapshot) = (Vec::new(), None);
        if let QuorumAnswer::Told { error: ErrorCode::None, epoch, reply, .. } = &mut answer {
            match reply {
                AnswerBody::Fetched { found: FetchOutcome::Records { from }, .. } => {
                    let is_of_epoch = |stored: &&Stored| stored.batch.epoch <= *epoch;
                    let from = it.disk.batches_from(*from).iter();
                    batches = from.take(batches_max).take_while(is_of_epoch).cloned().collect();
                }
                AnswerBody::Snapshot { id, position, size_bytes } => {
                    *size_bytes = CHUNKS;
                    snapshot = it.disk.snapshots.get(id).cloned();
                    assert!(*position < CHUNKS);
                }
                _ => {}
            }
        }
        if self.are_parted(node, asker.node) || self.chance.happens(self.weather.lost) {
            return;
        }
        if self.chance.happens(self.weather.doubled) {
            let (answer, batches, snapshot) = (Ok(answer.clone()), batches.clone(), snapshot.clone());
            let after = self.latency();
            self.schedule(after, Event::Answer { to: asker, answer, batches, snapshot });
        }
        let after = self.latency();
        self.schedule(after, Event::Answer { to: asker, answer: Ok(answer), batches, snapshot });
    }

    /// Checks one replica's invariants, after every event.
    fn check(&mut self, node: usize) {
        let it = &mut self.nodes[node];
        let Some(machine) = &it.machine else { return };
        assert!(machine.epoch() >= it.epoch, "{} goes back behind an epoch that others have heard of", it.id);
        assert!(machine.log().start <= machine.log().durable_end && machine.log().durable_end <= machine.log().end);
        assert!(machine.log().start == Offset::ZERO || !machine.log().snapshots.is_empty(), "no snapshot at the start");
        assert!(machine.committed() <= machine.log().end, "more is committed than there is");
        let key = it.key();
        self.ledger.note_leader(machine, key);
    }

    /// Proposes a batch to this node. False if it cannot take one.
    pub fn propose(&mut self, node: usize) -> bool {
        let (records, content) = (1 + self.chance.index(3), self.chance.next_u64());
        let now = self.now();
        let Some(machine) = &mut self.nodes[node].machine else { return false };
        // The controller begins when everything before its epoch is committed, and the epoch's first batch.
        if machine.leads_from().is_none_or(|start| machine.committed() <= start) {
            return false;
        }
        let (epoch, end) = (machine.epoch(), machine.log().end);
        let is_taken = machine.propose(epoch, end, records, now).is_ok();
        self.settle(node, AtHand { proposed: Some((records, content)), ..AtHand::default() });
        is_taken
    }

    /// Makes a snapshot of what is committed, if there is anything new.
    pub fn snapshot(&mut self, node: usize) {
        let now = self.now();
        let it = &mut self.nodes[node];
        let Some(machine) = &mut it.machine else { return };
        let end = it.checked.min(it.disk.end());
        let Some(epoch) = it.disk.batch_below(end).map(|stored| stored.batch.epoch) else { return };
        let id = OffsetAndEpoch { epoch, offset: end };
        let (Some(voters), Some(digest)) = (machine.may_snapshot(id), self.ledger.digest_below(end)) else { return };
        it.disk.snapshots.insert(id, Snapshot { voters, digest });
        machine.snapshot_taken(id, now);
        self.settle(node, AtHand::default());
    }

    /// Sends a request as an operator does. The answer goes nowhere.
    pub fn ask(&mut self, node: usize, request: QuorumRequest) {
        let asker = Asker { node, incarnation: 0, correlation: 0 };
        self.schedule(0, Event::Request { asker, to: node, request });
    }

    pub fn leader(&self) -> Option<usize> {
        let leads = |node: &&Node| node.machine.as_ref().is_some_and(|machine| machine.leads_from().is_some());
        let newest = self.nodes.iter().filter(leads).max_by_key(|node| node.machine.as_ref().map(Machine::epoch))?;
        self.nodes.iter().position(|node| node.id == newest.id)
    }

    /// Once nothing fails any more, a node must lead and all nodes must have everything.
    pub fn assert_settles(&mut self) {
        self.weather = CALM;
        self.parted.clear();
        for node in 0..self.nodes.len() {
            if self.nodes[node].machine.is_none() {
                self.start(node);
            }
        }
        self.run_for(Duration::from_secs(2));
        let leader = self.leader().unwrap_or_else(|| panic!("nobody leads"));
        assert!(self.propose(leader), "the leader takes nothing");
        self.run_for(Duration::from_millis(200));
        let end = self.ledger.end();
        for node in &self.nodes {
            let machine = node.machine.as_ref().expect("all were started");
            assert_eq!((machine.committed(), machine.log().end), (end, end), "{} lags", node.id);
            let newest = node.disk.snapshots.iter().next_back();
            newest.into_iter().for_each(|(id, snapshot)| self.ledger.check_snapshot(*id, snapshot.digest));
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

/// The id of a cluster that is not founded in the test.
pub fn cluster() -> Arc<str> {
    "x".into()
}
