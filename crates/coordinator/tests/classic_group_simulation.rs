//! Randomized tests of classic groups on a log that lags, rejects appends and fails. The invariants: every request gets
//! one response; only committed writes are acknowledged; generations increase and have one leader; a member gets what
//! its leader assigned in that generation, or nothing; the last committed offset in the log wins; and a reload restores
//! what the log holds.

mod client_actions;

use std::collections::BTreeMap;
use std::time::Duration;

use coordinator::runtime::AppendError;
use coordinator::{GroupConfig, GroupRecord, GroupRequest, GroupResponse, Responses};
use protocol::ErrorCode;
use protocol::join_group_response::JoinGroupResponse;
use protocol::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use record::Offset;

use crate::support::rng::SplitMix64;
use crate::support::{TestShard, caller, error_code, offsets_reference_model};

const SCENARIOS: u64 = 200;
const EVENTS_PER_SCENARIO: usize = 500;
const GROUPS: [&str; 2] = ["g", "h"];

#[test]
fn invariants_hold_in_random_scenarios() {
    let mut counts = BTreeMap::new();
    for seed in 0..SCENARIOS {
        Scenario::new(seed).run(&mut counts);
    }
    println!("{counts:?}");
    for what in [
        "joined",
        "synced",
        "committed",
        "committed in transactions",
        "ended transactions",
        "failed",
        "restarts",
        "losses",
        "refusals",
        "skipped assignments",
        "unstable offsets",
    ] {
        assert!(counts.get(what).is_some_and(|count| *count >= 50), "hardly any {what}: {counts:?}");
    }
}

/// A simulated group member, which sometimes sends requests out of order.
#[derive(Clone, Default)]
struct Client {
    group: &'static str,
    instance_id: Option<String>,
    member_id: String,
    generation: i32,
    leads: bool,
    synced: bool,
    /// The member ids that the client has received as the group's leader.
    members: Vec<String>,
    /// The handle of the client's pending request.
    handle: Option<String>,
}

struct SentRequest {
    /// The index of the sending client, or `None` for a transactional request.
    client: Option<usize>,
    /// The log end offset right after the request was handled.
    log_end: Offset,
    generation: i32,
    /// How often a group with this id had been deleted when the request was sent.
    deleted: usize,
}

struct Scenario {
    seed: u64,
    rng: SplitMix64,
    world: TestShard,
    clients: Vec<Client>,
    request_count: usize,
    waiting: BTreeMap<String, SentRequest>,
    /// The latest generation that any member of each group has received, with its leader.
    generations: BTreeMap<&'static str, (i32, String)>,
    deleted: BTreeMap<String, usize>,
}

impl Scenario {
    fn new(seed: u64) -> Scenario {
        let mut scenario = Scenario {
            seed,
            rng: SplitMix64(seed),
            world: TestShard::new(GroupConfig {
                initial_rebalance_delay: Duration::from_millis(if seed.is_multiple_of(2) { 0 } else { 500 }),
                members_max: if seed.is_multiple_of(5) { 3 } else { 100 },
                retention: Duration::from_secs(40),
                retention_check_interval: Duration::from_secs(15),
                ..GroupConfig::default()
            }),
            clients: Vec::new(),
            request_count: 0,
            waiting: BTreeMap::new(),
            generations: BTreeMap::new(),
            deleted: BTreeMap::new(),
        };
        scenario.world.held = true; // This test advances the high watermark itself.
        for index in 0..7 {
            let instance_id = (index % 3 == 0).then(|| format!("i{index}"));
            scenario.clients.push(Client {
                group: GROUPS[index % 2],
                instance_id,
                generation: -1,
                ..Client::default()
            });
        }
        scenario
    }

    fn run(&mut self, counts: &mut BTreeMap<&'static str, usize>) {
        for _ in 0..EVENTS_PER_SCENARIO {
            self.event(counts);
            let waiting = self.waiting.len();
            assert_eq!(
                self.world.shard.pending_requests(),
                waiting,
                "seed {}: the count of pending requests is wrong",
                self.seed
            );
            if self.world.shard.is_unloaded() {
                assert_eq!(waiting, 0, "seed {}: unloading must complete all requests", self.seed);
                *counts.entry("losses").or_default() += 1;
                self.restart(counts);
            }
        }
        self.commit_up_to(self.world.log.end(), counts);
        self.check_offsets(counts);
        self.restart(counts);
        self.check_offsets(counts);
    }

    fn event(&mut self, counts: &mut BTreeMap<&'static str, usize>) {
        match self.rng.below(100) {
            0..12 => {
                let span = if self.rng.below(12) == 0 { 12_000 } else { self.rng.below(800) };
                let answers = self.world.advance(Duration::from_millis(span as u64));
                self.take(answers, counts);
            }
            12..40 => {
                let (from, to) = (self.world.high_watermark.0, self.world.log.end().0);
                let some = from + self.rng.below((to - from + 1) as usize) as i64;
                let up_to = if self.rng.below(3) == 0 { some } else { to };
                self.commit_up_to(Offset(up_to), counts);
            }
            40 => {
                let errors = [
                    AppendError::TooLarge,
                    AppendError::NotEnoughReplicas,
                    AppendError::TooLarge,
                    AppendError::NotLeader,
                ];
                self.world.log.refuse_next = Some(errors[self.rng.below(errors.len())]);
                *counts.entry("refusals").or_default() += 1;
            }
            41 if self.rng.below(8) == 0 => self.restart(counts),
            42..47 => self.act_in_transaction(counts),
            _ => {
                let index = self.rng.below(self.clients.len());
                self.act(index, counts);
            }
        }
    }

    fn commit_up_to(&mut self, offset: Offset, counts: &mut BTreeMap<&'static str, usize>) {
        self.world.high_watermark = offset;
        let answers = self.world.shard.committed(offset);
        self.take(answers, counts);
    }

    fn restart(&mut self, counts: &mut BTreeMap<&'static str, usize>) {
        *counts.entry("restarts").or_default() += 1;
        let unused = TestShard::new(GroupConfig::default()).shard;
        let answers = std::mem::replace(&mut self.world.shard, unused).resign();
        self.take(answers, counts);
        assert!(self.waiting.is_empty(), "seed {}: resigning must complete all requests", self.seed);
        let answers = self.world.restart();
        assert!(answers.is_empty());
        // A generation is lost in a reload if its assignment was never written.
        self.generations = GROUPS
            .map(|group| (group, (offsets_reference_model::generation(&self.world.log.records, group), String::new())))
            .into();
    }

    fn take(&mut self, answers: Responses<String>, counts: &mut BTreeMap<&'static str, usize>) {
        for record in self.world.log.appended.drain(..) {
            if let GroupRecord::GroupMetadata { group_id, value: None } = record {
                self.generations.retain(|group, _| *group != group_id); // A new group with this id starts over.
                *self.deleted.entry(group_id).or_default() += 1;
            }
        }
        for (handle, answer) in answers {
            let asked = self.waiting.remove(&handle);
            let asked =
                asked.unwrap_or_else(|| panic!("seed {}: {handle} got a second response: {answer:?}", self.seed));
            let Some(client) = asked.client else {
                if error_code(&answer) == 0 {
                    let ends = matches!(answer, GroupResponse::EndTransaction(_));
                    let what = if ends { "ended transactions" } else { "committed in transactions" };
                    *counts.entry(what).or_default() += 1;
                    self.check_acknowledged(&asked);
                }
                continue;
            };
            if self.clients[client].handle.as_ref() != Some(&handle) {
                continue; // The client that sent the request has crashed.
            }
            self.clients[client].handle = None;
            if error_code(&answer) != 0 {
                *counts.entry("failed").or_default() += 1;
                self.failed(client, &answer);
                continue;
            }
            match answer {
                GroupResponse::JoinGroup(join) => self.joined(client, &asked, join, counts),
                GroupResponse::SyncGroup(sync) => {
                    *counts.entry("synced").or_default() += 1;
                    self.clients[client].synced = true;
                    self.check_acknowledged(&asked);
                    let assignment = String::from_utf8(sync.assignment.to_vec()).expect("ours");
                    if let Some((generation, member_id)) = assignment.split_once('/') {
                        assert_eq!(generation, asked.generation.to_string(), "seed {}", self.seed);
                        let client = &self.clients[client];
                        // A static member inherits the assignment of its previous member id.
                        assert!(client.instance_id.is_some() || member_id == client.member_id, "seed {}", self.seed);
                    }
                }
                GroupResponse::OffsetCommit(_) => {
                    *counts.entry("committed").or_default() += 1;
                    self.check_acknowledged(&asked);
                }
                GroupResponse::LeaveGroup(_) => {
                    let client = &mut self.clients[client];
                    (client.member_id, client.generation) = (String::new(), -1);
                }
                _ => {}
            }
        }
    }

    fn deleted(&self, group: &str) -> usize {
        self.deleted.get(group).copied().unwrap_or_default()
    }

    fn joined(
        &mut self,
        index: usize,
        asked: &SentRequest,
        join: JoinGroupResponse,
        counts: &mut BTreeMap<&'static str, usize>,
    ) {
        *counts.entry(if join.skip_assignment { "skipped assignments" } else { "joined" }).or_default() += 1;
        let is_of_a_former_group = asked.deleted < self.deleted(self.clients[index].group);
        let client = &mut self.clients[index];
        client.member_id.clone_from(&join.member_id);
        client.generation = join.generation_id;
        client.synced = false;
        client.leads = join.leader == join.member_id;
        client.members = join.members.iter().map(|member| member.member_id.clone()).collect();
        assert!(join.members.is_empty() || client.leads, "seed {}: only the leader learns who is there", self.seed);
        assert!(!client.leads || !client.members.is_empty(), "seed {}: a leader has to know the members", self.seed);
        assert!(
            !client.leads || client.members.contains(&join.member_id),
            "seed {}: the leader is a member",
            self.seed
        );
        if is_of_a_former_group {
            return; // The response was computed before the group was deleted, and then deferred.
        }
        let (generation, leader) = self.generations.entry(client.group).or_insert((-1, String::new()));
        assert!(join.generation_id >= *generation, "seed {}: generation {generation}, then {join:?}", self.seed);
        let is_static = |member_id: &str| member_id.starts_with('i');
        if join.generation_id == *generation && !leader.is_empty() && !is_static(leader) {
            assert_eq!(join.leader, *leader, "seed {}: a generation has one leader", self.seed);
        }
        (*generation, *leader) = (join.generation_id, join.leader);
    }

    fn failed(&mut self, index: usize, answer: &GroupResponse) {
        use protocol::ErrorCode::{IllegalGeneration, MemberIdRequired, RebalanceInProgress, UnknownMemberId};
        let code = error_code(answer);
        let client = &mut self.clients[index];
        match answer {
            GroupResponse::JoinGroup(join) if code == MemberIdRequired.code() => {
                client.member_id.clone_from(&join.member_id)
            }
            _ if code == RebalanceInProgress.code() || code == IllegalGeneration.code() => client.generation = -1,
            _ if code == UnknownMemberId.code() => (client.member_id, client.generation) = (String::new(), -1),
            _ => {}
        }
    }

    /// Asserts that the records of an acknowledged request are below the high watermark.
    fn check_acknowledged(&self, asked: &SentRequest) {
        let (high_watermark, log_end) = (self.world.high_watermark, asked.log_end);
        assert!(high_watermark >= log_end, "seed {}: acknowledged at {high_watermark}, needs {log_end}", self.seed);
    }

    /// Asserts that OffsetFetch returns the log's last committed offset, or an error while a transaction is open.
    fn check_offsets(&mut self, counts: &mut BTreeMap<&'static str, usize>) {
        let said = offsets_reference_model::offsets(&self.world.log.records);
        for group in GROUPS {
            for partition in 0..2 {
                let offsets = said.get(&(group.to_owned(), partition)).map(Vec::as_slice).unwrap_or_default();
                let counting = offsets.iter().rev().find(|(producer_id, _)| producer_id.is_none());
                let last = counting.map_or(-1, |(_, offset)| *offset);
                assert_eq!(self.fetch(group, partition, false), (last, 0), "seed {}", self.seed);
                let is_open = offsets.iter().any(|(producer_id, _)| producer_id.is_some());
                let stable = if is_open { (-1, ErrorCode::UnstableOffsetCommit.code()) } else { (last, 0) };
                assert_eq!(self.fetch(group, partition, true), stable, "seed {}", self.seed);
                *counts.entry("unstable offsets").or_default() += usize::from(is_open);
            }
        }
    }

    /// Fetches the committed offset of a partition, with its error code.
    fn fetch(&mut self, group: &str, partition: i32, require_stable: bool) -> (i64, i16) {
        let topic =
            OffsetFetchRequestTopics { name: "t".to_owned(), partition_indexes: vec![partition], ..Default::default() };
        let group =
            OffsetFetchRequestGroup { group_id: group.to_owned(), topics: Some(vec![topic]), ..Default::default() };
        let answers = self.world.request(&caller(9), GroupRequest::OffsetFetch { group, require_stable }, "check");
        let (_, answer) = answers.into_iter().find(|(handle, _)| handle == "check").expect("all is committed");
        let found = &answer.into_offset_fetch(9).topics[0].partitions[0];
        (found.committed_offset, found.error_code)
    }
}
