//! Randomized tests of consumer groups: members join, leave, crash, change subscriptions and switch protocols,
//! responses are lost, topics grow, and the coordinator fails over. No partition may have two owners, epochs and
//! committed offsets never decrease, and after the faults stop every subscribed partition has an owner.

mod classic_client;
mod consumer_client;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use coordinator::{GroupConfig, GroupRequest, GroupResponse, Responses};
use protocol::Uuid;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};

use crate::support::consumer::topic_id;
use crate::support::rng::SplitMix64;
use crate::support::{TestShard, caller, error_code};

const EVENTS_PER_SCENARIO: usize = 400;
const CLIENTS: usize = 6;
const TOPICS: [&str; 3] = ["t", "u", "v"];
const SESSION: Duration = Duration::from_secs(45);

type Partition = (Uuid, i32);
type Counts = BTreeMap<&'static str, usize>;

#[test]
fn nobody_owns_what_another_owns() {
    let mut counts = Counts::new();
    for seed in 0..60 {
        Scenario::new(seed, false).run(&mut counts);
    }
    println!("{counts:?}");
    for what in ["assigned", "fenced", "given up", "lost answers", "restarts", "returned", "silent", "topics grown"] {
        assert!(counts.get(what).is_some_and(|count| *count >= 10), "hardly any {what}: {counts:?}");
    }
}

#[test]
fn nobody_owns_what_another_owns_in_the_other_protocol() {
    let mut counts = Counts::new();
    for seed in 0..60 {
        Scenario::new(seed, true).run(&mut counts);
    }
    println!("{counts:?}");
    for what in ["committed", "downgraded", "joined", "led", "refused commits", "switched", "synced", "upgraded"] {
        assert!(counts.get(what).is_some_and(|count| *count >= 20), "hardly any {what}: {counts:?}");
    }
}

#[cfg(feature = "mutants")]
#[test]
fn every_planted_bug_that_clients_can_see_is_found() {
    use coordinator::{Mutant, plant};
    /// These bugs change only timing or records, which clients cannot observe. The transcript tests find them.
    const INVISIBLE: [Mutant; 5] = [
        Mutant::AssignorForgetsTarget,
        Mutant::AwayRestartsSession,
        Mutant::EpochPrecedesRevocation,
        Mutant::OldEpochUnproved,
        Mutant::RevocationUntimedAfterLoad,
    ];
    let is_found = |seed| {
        let run = || (0..2).for_each(|mixed| Scenario::new(seed, mixed == 1).run(&mut Counts::new()));
        std::panic::catch_unwind(run).is_err()
    };
    let seen = Mutant::OF_CONSUMER_GROUPS.into_iter().filter(|mutant| !INVISIBLE.contains(mutant));
    let lost = seen.filter(|mutant| {
        plant(Some(*mutant));
        let found = (0..200).find(|seed| is_found(*seed));
        plant(None);
        println!("{mutant:?}: {found:?}");
        found.is_none()
    });
    let lost: Vec<Mutant> = lost.collect();
    assert!(lost.is_empty(), "not found: {lost:?}");
}

/// A simulated consumer that follows its protocol as the Java client does.
#[derive(Clone, Debug, Default)]
struct Client {
    instance_id: Option<String>,
    speaks_classic: bool,
    member_id: String,
    /// The member epoch, or the generation in the classic protocol.
    epoch: i32,
    is_member: bool,
    topics: BTreeSet<&'static str>,
    /// The owned partitions, each with the consumer's position.
    owned: BTreeMap<Partition, i64>,
    /// Whether the next heartbeat must list the owned partitions.
    says_owned: bool,
    /// Whether the next heartbeat must list the subscribed topics.
    says_topics: bool,
    heard_at: Duration,
    classic: classic_client::ClassicClientState,
}

struct Scenario {
    seed: u64,
    rng: SplitMix64,
    /// Whether some clients use the classic protocol.
    is_mixed: bool,
    /// Whether the final phase has begun, in which no response is lost.
    is_quiet: bool,
    world: TestShard,
    clock: Duration,
    clients: Vec<Client>,
    partitions: BTreeMap<&'static str, i32>,
    committed: BTreeMap<Partition, i64>,
    is_consumer_group: bool,
    ids: usize,
    request_count: usize,
}

impl Scenario {
    fn new(seed: u64, is_mixed: bool) -> Scenario {
        let clients = (0..CLIENTS).map(|index| Client {
            instance_id: (index % 3 == 0).then(|| format!("i{index}")),
            speaks_classic: is_mixed && index % 2 == 0,
            topics: TOPICS[..1 + index % 3].iter().copied().collect(),
            ..Client::default()
        });
        let config = GroupConfig { initial_rebalance_delay: Duration::ZERO, ..GroupConfig::default() };
        let mut scenario = Scenario {
            seed,
            rng: SplitMix64(seed),
            is_mixed,
            is_quiet: false,
            world: TestShard::new(config),
            clock: Duration::ZERO,
            clients: clients.collect(),
            partitions: BTreeMap::from([("t", 5), ("u", 3)]),
            committed: BTreeMap::new(),
            is_consumer_group: false,
            ids: 0,
            request_count: 0,
        };
        scenario.publish_topics();
        scenario
    }

    fn run(mut self, counts: &mut Counts) {
        for _ in 0..EVENTS_PER_SCENARIO {
            self.event(counts);
            self.check_owners();
            self.note_kind(counts);
        }
        self.settle(counts);
    }

    fn event(&mut self, counts: &mut Counts) {
        let index = self.rng.below(CLIENTS);
        match self.rng.below(100) {
            0..60 => self.act(index, counts),
            60..85 => {
                let span = if self.rng.below(10) == 0 { 20_000 } else { self.rng.below(2_000) as u64 };
                self.pass(Duration::from_millis(span), counts);
            }
            85..88 => self.leave(index, counts),
            88..91 => {
                // The client's process is killed, and its session expires later.
                self.clients[index].forget();
                *counts.entry("silent").or_default() += 1;
            }
            91..94 => {
                let topic = TOPICS[self.rng.below(TOPICS.len())];
                let client = &mut self.clients[index];
                if !client.topics.remove(topic) {
                    client.topics.insert(topic);
                }
                client.says_topics = true;
            }
            94..96 => {
                let topic = TOPICS[self.rng.below(TOPICS.len())];
                *self.partitions.entry(topic).or_default() += 1;
                self.publish_topics();
                *counts.entry("topics grown").or_default() += 1;
            }
            96..98 => {
                self.world.log.refuse_next = Some(coordinator::runtime::AppendError::NotEnoughReplicas);
                self.act(index, counts);
                self.world.log.refuse_next = None;
            }
            _ => {
                let unused = TestShard::new(GroupConfig::default()).shard;
                let waiting = std::mem::replace(&mut self.world.shard, unused).resign();
                self.take(waiting, counts);
                assert!(self.world.restart().is_empty());
                *counts.entry("restarts").or_default() += 1;
            }
        }
        if self.is_mixed && self.rng.below(25) == 0 {
            let index = self.rng.below(CLIENTS);
            self.leave(index, counts);
            let client = &mut self.clients[index];
            client.forget();
            client.speaks_classic = !client.speaks_classic;
            *counts.entry("switched").or_default() += 1;
        }
    }

    fn act(&mut self, index: usize, counts: &mut Counts) {
        // A client that has not reached its coordinator for a session timeout drops its partitions on its own.
        let client = &mut self.clients[index];
        let waits = matches!(client.classic, classic_client::ClassicClientState::Waits(_));
        if client.is_member && !waits && self.clock - client.heard_at >= SESSION {
            (client.epoch, client.says_owned, client.classic) =
                (0, false, classic_client::ClassicClientState::default());
            client.owned.clear();
        }
        match self.clients[index].speaks_classic {
            true => self.act_as_classic(index, counts),
            false => self.send_heartbeat(index, counts),
        }
        if !self.clients[index].owned.is_empty() && self.rng.below(3) == 0 {
            self.commit(index, counts);
        }
    }

    fn leave(&mut self, index: usize, counts: &mut Counts) {
        match self.clients[index].speaks_classic {
            true => self.leave_as_classic(index, counts),
            false => self.leave_as_consumer(index, counts),
        }
    }

    fn publish_topics(&mut self) {
        let topics: Vec<(&str, i32)> = self.partitions.iter().map(|(name, count)| (*name, *count)).collect();
        self.world.set_topics(&topics);
    }

    fn pass(&mut self, span: Duration, counts: &mut Counts) {
        let answers = self.world.advance(span);
        self.take(answers, counts); // The responses count as received at the start of the interval.
        self.clock += span;
    }

    /// Sends a request, and returns its response, or its handle if it is pending. Other clients get their responses.
    fn send(&mut self, version: i16, request: GroupRequest, counts: &mut Counts) -> Result<GroupResponse, String> {
        self.request_count += 1;
        let handle = self.request_count.to_string();
        let mut answers: Responses<String> = self.world.request(&caller(version), request, &handle);
        let own = answers.iter().position(|(answered, _)| *answered == handle).map(|at| answers.remove(at).1);
        self.take(answers, counts);
        own.ok_or(handle)
    }

    fn send_sync(&mut self, version: i16, request: GroupRequest, counts: &mut Counts) -> GroupResponse {
        self.send(version, request, counts).expect("everything is committed at once")
    }

    /// Advances and commits the position of each owned partition, and asserts that no committed offset decreases.
    fn commit(&mut self, index: usize, counts: &mut Counts) {
        let client = &mut self.clients[index];
        client.owned.values_mut().for_each(|offset| *offset += 1);
        let topics = client.owned.iter().map(|((id, partition_index), offset)| OffsetCommitRequestTopic {
            name: TOPICS.into_iter().find(|topic| topic_id(topic) == *id).expect("one of them").to_owned(),
            topic_id: *id,
            partitions: vec![OffsetCommitRequestPartition {
                partition_index: *partition_index,
                committed_offset: *offset,
                ..Default::default()
            }],
            ..Default::default()
        });
        let request = OffsetCommitRequest {
            group_id: "g".to_owned(),
            generation_id_or_member_epoch: client.epoch,
            member_id: client.member_id.clone(),
            group_instance_id: client.instance_id.clone(),
            topics: topics.collect(),
            ..Default::default()
        };
        let owned = client.owned.clone();
        let answer = self.send_sync(9, GroupRequest::OffsetCommit(request), counts);
        if error_code(&answer) != 0 {
            *counts.entry("refused commits").or_default() += 1;
            return;
        }
        *counts.entry("committed").or_default() += 1;
        for (partition, offset) in owned {
            let before = self.committed.insert(partition, offset).unwrap_or(0);
            assert!(offset >= before, "seed {}: {partition:?} goes back from {before} to {offset}", self.seed);
        }
    }

    /// Returns a client's positions, fetching the offsets of new partitions, and asserts that none was lost.
    fn positions(
        &mut self,
        partitions: &BTreeSet<Partition>,
        before: &BTreeMap<Partition, i64>,
    ) -> BTreeMap<Partition, i64> {
        let position = |partition: &Partition| {
            if let Some(offset) = before.get(partition) {
                return (*partition, *offset);
            }
            let name = TOPICS.into_iter().find(|topic| topic_id(topic) == partition.0).expect("one of them");
            let topic = OffsetFetchRequestTopics {
                name: name.to_owned(),
                partition_indexes: vec![partition.1],
                ..Default::default()
            };
            let group = OffsetFetchRequestGroup {
                group_id: "g".to_owned(),
                member_epoch: -1,
                topics: Some(vec![topic]),
                ..Default::default()
            };
            let request = GroupRequest::OffsetFetch { group, require_stable: true };
            let (_, answer) = self.world.request(&caller(9), request, "fetch").pop().expect("an immediate response");
            let found = answer.into_offset_fetch(9).topics[0].partitions[0].committed_offset;
            let committed = self.committed.get(partition).copied().unwrap_or(-1);
            assert_eq!(found, committed, "seed {}: an offset is lost", self.seed);
            (*partition, found.max(0))
        };
        partitions.iter().map(position).collect()
    }

    /// Asserts that no partition has two owners. Clients whose session has expired are ignored.
    fn check_owners(&self) {
        let mut owners: BTreeMap<Partition, &str> = BTreeMap::new();
        for client in self.clients.iter().filter(|client| self.clock - client.heard_at < SESSION) {
            for partition in client.owned.keys() {
                let other = owners.insert(*partition, &client.member_id);
                assert_eq!(other, None, "seed {}: {partition:?} is also that of {}", self.seed, client.member_id);
            }
        }
    }

    fn note_kind(&mut self, counts: &mut Counts) {
        let described =
            self.world.request(&caller(1), GroupRequest::ConsumerGroupDescribe(vec!["g".to_owned()]), "kind");
        let (_, described) = described.into_iter().next().expect("an immediate response");
        let described = described.into_consumer_group_describe().remove(0);
        let is_consumer_group = described.error_code == 0;
        if is_consumer_group != self.is_consumer_group && self.is_mixed {
            let change = if is_consumer_group { "upgraded" } else { "downgraded" };
            *counts.entry(change).or_default() += 1;
        }
        self.is_consumer_group = is_consumer_group;
    }

    /// Lets all clients run without faults, and asserts that the group converges.
    fn settle(&mut self, counts: &mut Counts) {
        self.is_quiet = true;
        for _ in 0..60 {
            self.pass(Duration::from_secs(3), counts);
            for index in 0..CLIENTS {
                self.act(index, counts);
                self.check_owners();
            }
        }
        self.note_kind(counts);
        let speaks_consumer = self.clients.iter().any(|client| !client.speaks_classic);
        assert_eq!(self.is_consumer_group, speaks_consumer, "seed {}: the group has the wrong protocol", self.seed);
        let wanted = self
            .partitions
            .iter()
            .filter(|(topic, _)| self.clients.iter().any(|client| client.topics.contains(*topic)));
        let wanted: BTreeSet<Partition> =
            wanted.flat_map(|(topic, count)| (0..*count).map(|index| (topic_id(topic), index))).collect();
        let owned: BTreeSet<Partition> = self.clients.iter().flat_map(|client| client.owned.keys().copied()).collect();
        assert_eq!(owned, wanted, "seed {}: not everything has an owner: {:?}", self.seed, self.clients);
        for client in &self.clients {
            let subscribed = |(id, _): &Partition| client.topics.iter().any(|topic| topic_id(topic) == *id);
            assert!(client.owned.keys().all(subscribed), "seed {}: {client:?}", self.seed);
        }
        if speaks_consumer && self.clients.iter().all(|client| client.topics == self.clients[0].topics) {
            let sizes: Vec<usize> = self.clients.iter().map(|client| client.owned.len()).collect();
            let (least, most) = (sizes.iter().min(), sizes.iter().max());
            assert!(most.zip(least).is_some_and(|(most, least)| most - least <= 1), "seed {}: {sizes:?}", self.seed);
        }
    }
}

impl Client {
    /// Simulates a crash, in which the client loses its membership and partitions.
    fn forget(&mut self) {
        (self.is_member, self.epoch, self.classic) = (false, 0, classic_client::ClassicClientState::default());
        self.owned.clear();
    }
}
