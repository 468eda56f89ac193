//! Tests of quorums with kraft.version 0, whose voters are known by node id alone, and of their upgrade.
use std::time::Duration;

use protocol::{ErrorCode, Uuid};
use record::{BrokerId, LeaderEpoch, Offset};

use super::Mutant;
use super::faults::{DEFAULT_FAULTS, Faults};
use super::scenarios::seeds;
use super::simulation::World;
use crate::kraft::message::{Identity, LastFetches, QuorumResponse};
use crate::kraft::replica::ReplicaKey;
use crate::kraft::state_machine::no_leader_reason::NoLeaderReason;
use crate::kraft::state_machine::{Anomaly, RequestFailure};
use crate::kraft::voters::{Voter, VoterSet};

/// Sets `controller.quorum.voters` for the nodes that are started from now on.
fn list_voters(world: &mut World, nodes: &[usize]) {
    let listed = |voter: Voter| Voter { key: ReplicaKey::new(voter.key.id, Uuid::ZERO), ..voter };
    world.static_voters = VoterSet::new(nodes.iter().map(|node| listed(world.voter(*node))));
}

/// Starts a static quorum as Kafka leaves it, and elects a leader. Returns the node indexes too, the leader first.
fn static_quorum(seed: u64, count: i32, bug: Option<Mutant>) -> (World, Vec<usize>) {
    let mut world = World::new(seed);
    world.bug = bug;
    let mut all: Vec<usize> = (1..=count).map(|id| world.add_node(id)).collect();
    list_voters(&mut world, &all);
    if seed.is_multiple_of(2) {
        // Without `ottla.takeover`, the same list also names the initial voters of a new cluster.
        world.initial_voters = (1..=count).map(BrokerId).collect();
    }
    world.format(&all);
    for node in &all {
        world.nodes[*node].disk.batches[0].batch.changes.clear();
        world.start(*node);
    }
    world.run_ms(1_000);
    let leader = world.leader().expect("a leader is elected without faults");
    assert!(world.propose(leader));
    world.run_ms(150);
    all.swap(0, leader);
    (world, all)
}

fn run_scenario(seed: u64, faults: Faults) -> World {
    let (mut world, all) = static_quorum(seed, 1 + (seed / 2 % 5) as i32, None);
    if seed.is_multiple_of(3) {
        world.kafka = all.last().copied();
    }
    world.run_with_faults(faults, Duration::from_secs(2));
    world.assert_converges();
    // A voter with a new disk may be told that it leads, and is missing for a moment if it replaces its old directory.
    let is_expected = |it: &Anomaly| {
        matches!(it, Anomaly::TruncatedAfterAbsence { .. } | Anomaly::NotLeading { .. } | Anomaly::OtherVoters { .. })
    };
    world.anomalies.retain(|(_, anomaly)| !is_expected(anomaly));
    assert_eq!(world.anomalies, [], "seed {seed}");
    assert!((0..all.len()).all(|node| world.machine(node).is_voter() && !world.machine(node).is_suspect()));
    world
}

#[test]
fn a_static_quorum_outlives_every_fault_and_stays_static() {
    let (mut leaders, mut snapshots) = (0, 0);
    for seed in seeds(300) {
        let world = run_scenario(seed, Faults { snapshot: 0.2, damage: 0.01, wipe: 0.02, ..DEFAULT_FAULTS });
        leaders += world.invariants.leader_changes;
        for disk in world.nodes.iter().map(|node| &node.disk) {
            assert!(disk.batches.iter().all(|stored| stored.batch.changes.is_empty()));
            assert!(disk.snapshots.values().all(|it| it.voters.kraft_version == 0 && it.voters.voters.is_none()));
            snapshots += disk.snapshots.len();
        }
    }
    assert!(leaders > 900 && snapshots > 600, "nothing has happened");
}

#[test]
fn an_upgrade_under_faults_loses_nothing_and_keeps_every_voter() {
    let mut upgraded = 0;
    for seed in seeds(300) {
        let mut world = run_scenario(seed, Faults { upgrade: 0.05, wipe: 0.02, ..DEFAULT_FAULTS });
        let leader = world.leader().expect("it has settled");
        upgraded += world.machine(leader).kraft_version();
        world.run_ms(500);
        assert!(world.upgrade(leader), "seed {seed}");
        world.assert_converges();
        let voters = VoterSet::new((0..world.nodes.len()).map(|node| world.voter(node)));
        assert!((0..world.nodes.len()).all(|node| *world.machine(node).voters() == voters), "seed {seed}");
    }
    assert!(upgraded > 100, "only {upgraded} quorums were upgraded during the faults");
}

#[test]
fn an_upgrade_waits_for_a_voter_whose_disk_was_replaced() {
    let (mut world, all) = static_quorum(1, 3, None);
    let (leader, other, replaced) = (all[0], all[1], all[2]);
    world.run_ms(500);
    assert_eq!(world.machine(leader).voters_blocking_upgrade(), []);
    world.wipe(replaced);
    world.partitions = vec![(replaced, other)];
    world.start(replaced);
    world.run_ms(1_000);
    assert!(!world.upgrade(leader));
    assert_eq!(world.machine(leader).voters_blocking_upgrade(), [world.nodes[replaced].id]);
    let voters = vec![world.nodes[other].id];
    assert_eq!(world.machine(replaced).notice(world.now()), Some(NoLeaderReason::AwaitsEpochs { voters }));
    world.assert_converges();
    assert!(world.upgrade(leader));
    assert!(world.machine(leader).voters().iter().any(|voter| voter.key == world.nodes[replaced].key()));
}

/// A voter elects one candidate and loses its disk. Then another candidate asks for its vote in the same epoch.
pub fn a_voter_is_replaced_between_two_votes(seed: u64, bug: Option<Mutant>) {
    let (mut world, all) = static_quorum(seed, 3, bug);
    let (voter, first, second) = (all[0], all[1], all[2]);
    let epoch = world.machine(voter).epoch();
    world.partitions = vec![(second, voter), (second, first)];
    assert!(world.propose(voter));
    world.run_ms(150);
    world.act(voter, |machine, now| machine.resign(epoch, now));
    world.run_ms(100);
    assert_eq!((world.leader(), world.machine(first).epoch().0), (Some(first), epoch.0 + 1));
    assert_eq!(world.machine(second).epoch(), epoch);
    world.wipe(voter);
    world.partitions = vec![(first, voter), (first, second)];
    world.start(voter);
    world.run_ms(2_000);
    world.assert_converges();
}

#[test]
fn a_voter_with_a_new_disk_does_not_vote_twice_in_an_epoch() {
    seeds(20).for_each(|seed| a_voter_is_replaced_between_two_votes(seed, None));
}

/// Two voters elect a successor of an isolated leader. One of them loses its disk, and then reaches only the old leader.
pub fn a_replaced_voter_meets_a_deposed_leader(seed: u64, bug: Option<Mutant>) {
    let (mut world, all) = static_quorum(seed, 3, bug);
    let deposed = all[0];
    world.partitions = vec![(deposed, all[1]), (deposed, all[2])];
    let committed = world.invariants.end();
    while world.invariants.end() == committed {
        world.run_ms(1);
    }
    let successor = world.leader().expect("it has committed a record");
    let replaced = if successor == all[1] { all[2] } else { all[1] };
    world.wipe(replaced);
    world.partitions = vec![(successor, deposed), (successor, replaced)];
    world.start(replaced);
    for _ in 0..10 {
        world.propose(deposed);
        world.run_ms(50);
    }
    world.assert_converges();
}

#[test]
fn a_voter_with_a_new_disk_commits_nothing_for_a_deposed_leader() {
    seeds(50).for_each(|seed| a_replaced_voter_meets_a_deposed_leader(seed, None));
}

#[test]
fn two_new_disks_of_three_elect_nobody_and_form_no_cluster() {
    for seed in seeds(10) {
        let (mut world, all) = static_quorum(seed, 3, None);
        let (leader, end) = (all[0], world.invariants.end());
        for node in &all[1..] {
            world.wipe(*node);
            world.start(*node);
        }
        world.propose(leader);
        world.run_ms(5_000);
        assert_eq!((world.leader(), world.invariants.end()), (None, end), "seed {seed}");
        assert!(world.nodes[leader].disk.end() > end);
    }
}

#[test]
fn one_new_disk_of_five_recovers_while_another_voter_is_down() {
    for seed in seeds(20) {
        let (mut world, all) = static_quorum(seed, 5, None);
        world.crash(all[3]);
        world.wipe(all[4]);
        world.start(all[4]);
        // The check for its predecessor takes a fetch timeout, and two election timeouts follow.
        world.run_ms(390);
        assert!(world.machine(all[4]).is_suspect(), "an election with its old vote may still be open");
        world.run_ms(500);
        assert!(!world.machine(all[4]).is_suspect() && world.machine(all[4]).log().end > Offset::ZERO);
    }
}

#[test]
fn a_controller_without_the_list_of_a_static_quorum_says_so() {
    let (mut world, all) = static_quorum(1, 3, None);
    world.crash(all[1]);
    world.static_voters = VoterSet::default();
    world.start(all[1]);
    world.run_ms(500);
    assert_eq!(world.machine(all[1]).notice(world.now()), Some(NoLeaderReason::NoStaticVoters));
}

#[test]
fn a_replacement_stops_while_the_kafka_voter_with_its_id_runs() {
    for seed in seeds(20) {
        let (mut world, all) = static_quorum(seed, 3, None);
        let (leader, kafka) = (all[0], all[1]);
        (world.replaces_voter, world.kafka) = (true, Some(kafka));
        let replacement = world.copy(kafka);
        world.wipe(replacement);
        world.start(replacement);
        world.run_ms(1_000);
        let is_displaced = |(_, anomaly): &(BrokerId, Anomaly)| matches!(anomaly, Anomaly::Displaced { .. });
        assert!(world.anomalies.iter().any(is_displaced), "seed {seed}");

        // The leader and the replacement are no majority.
        world.partitions = vec![(leader, kafka), (leader, all[2])];
        let committed = world.machine(leader).committed();
        assert!(world.propose(leader));
        world.run_ms(100);
        assert_eq!(world.machine(leader).committed(), committed, "seed {seed}");

        world.partitions.clear();
        [kafka, replacement].into_iter().for_each(|node| world.crash(node));
        world.start(replacement);
        world.run_ms(3_000);
        assert!(!world.machine(replacement).is_suspect(), "seed {seed}");
    }
}

/// Starts a node with the id of the running voter `all[1]`, an empty disk, and its own address in its list of voters.
fn replace_on_a_new_machine(world: &mut World, all: &[usize]) -> usize {
    let replacement = world.copy(all[1]);
    world.wipe(replacement);
    list_voters(world, &[all[0], replacement, all[2]]);
    world.initial_voters.clear();
    world.start(replacement);
    world.run_ms(1_500);
    replacement
}

#[test]
fn a_replacement_with_a_new_address_counts_only_once_the_old_voter_has_stopped() {
    for seed in seeds(20) {
        let (mut world, all) = static_quorum(seed, 3, None);
        let (leader, old) = (all[0], all[1]);
        (world.replaces_voter, world.kafka) = (true, Some(all[seed as usize % 2]));
        let replacement = replace_on_a_new_machine(&mut world, &all);
        let in_use = NoLeaderReason::VoterIdInUse { id: world.nodes[old].id };
        assert_eq!(world.machine(replacement).notice(world.now()), Some(in_use), "seed {seed}");

        // The leader and the replacement are no majority, since the other two can elect a leader without them.
        world.partitions = vec![(leader, old), (leader, all[2])];
        let committed = world.machine(leader).committed();
        assert!(world.propose(leader));
        world.run_ms(100);
        assert_eq!(world.machine(leader).committed(), committed, "seed {seed}");

        world.partitions.clear();
        world.crash(old);
        world.run_ms(3_000);
        let machine = world.machine(replacement);
        assert_eq!((machine.is_suspect(), machine.notice(world.now())), (false, None), "seed {seed}");
    }
}

#[test]
fn a_replacement_without_a_leader_names_the_missing_majority_and_recovers_once_that_is_back() {
    let (mut world, all) = static_quorum(1, 3, None);
    world.replaces_voter = true;
    let replacement = replace_on_a_new_machine(&mut world, &all);
    assert!(world.machine(replacement).predecessor_check.is_running());
    world.crash(all[0]);
    world.crash(all[1]);
    world.run_ms(3_000);
    let notice = world.machine(replacement).notice(world.now());
    assert!(matches!(notice, Some(NoLeaderReason::NoMajority { .. })), "{notice:?}");
    world.start(all[0]);
    world.run_ms(5_000);
    assert!(!world.machine(replacement).is_suspect());
}

#[test]
fn a_voter_whose_replaced_process_runs_again_counts_for_no_commit_until_one_of_them_stops() {
    for seed in seeds(20) {
        let (mut world, all) = static_quorum(seed, 3, None);
        let (leader, old) = (all[0], all[1]);
        let shared = (world.nodes[leader].id, Anomaly::VoterIdShared { id: world.nodes[old].id });
        world.crash(old);
        world.replaces_voter = true;
        let replacement = replace_on_a_new_machine(&mut world, &all);
        world.run_ms(1_500);
        assert!(!world.machine(replacement).is_suspect() && !world.anomalies.contains(&shared), "seed {seed}");

        world.replaces_voter = false;
        list_voters(&mut world, &all);
        world.start(old);
        world.run_ms(2_000);
        assert!(world.anomalies.contains(&shared), "seed {seed}");

        world.partitions = vec![(leader, all[2])];
        let committed = world.machine(leader).committed();
        assert!(world.propose(leader));
        world.run_ms(100);
        assert_eq!(world.machine(leader).committed(), committed, "seed {seed}");

        world.crash(old);
        world.run_ms(1_000);
        assert!(world.machine(leader).committed() > committed, "seed {seed}");
    }
}

#[test]
fn only_a_leader_that_has_waited_or_that_refuses_to_tell_ends_the_check_for_a_predecessor() {
    let identity = |identity| Ok(QuorumResponse::Identity(identity));
    let without_fetch = |epoch| {
        let last_fetches = Some(LastFetches { epoch: LeaderEpoch(epoch), ages: Vec::new() });
        identity(Identity { last_fetches, ..Identity::default() })
    };
    for (responses, passes) in [
        (vec![without_fetch(50)], false),
        (vec![without_fetch(50), without_fetch(51)], false),
        (vec![without_fetch(50), without_fetch(50)], true),
        (vec![Err(RequestFailure::Failed)], false),
        (vec![identity(Identity { is_kafka_follower: true, ..Identity::default() })], false),
        (vec![Ok(QuorumResponse::Error(ErrorCode::BrokerNotAvailable))], false),
        (vec![Ok(QuorumResponse::Error(ErrorCode::ClusterAuthorizationFailed))], true),
        (vec![identity(Identity::default())], true),
    ] {
        let (mut world, all) = static_quorum(1, 3, None);
        let replacement = replace_on_a_new_machine(&mut world, &all);
        let has_passed = world.act(replacement, |machine, now| {
            for response in responses.clone() {
                machine.predecessor_checked(response, now);
            }
            machine.predecessor_check.passed_at().is_some()
        });
        assert_eq!(has_passed, passes, "{responses:?}");
    }
}
