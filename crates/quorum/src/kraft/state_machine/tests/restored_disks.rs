//! Tests in which a voter restarts from an older copy of its disk. Committed records must not be overwritten.
use record::BrokerId;

use super::Mutant;
use super::duplicate_nodes::three;
use super::scenarios::seeds;
use super::simulation::World;
use crate::kraft::Timing;
use crate::kraft::state_machine::Anomaly;
use crate::kraft::state_machine::no_leader_reason::NoLeaderReason;

/// The value of `Timing::start_wait` with the simulation's shortened timeouts.
const WAIT_MS: u64 = 1_000;

/// The role of the node whose disk is restored from a backup.
#[derive(Clone, Copy, PartialEq)]
pub enum Restored {
    Follower,
    Leader,
}

/// Two voters commit records that the third lacks, and both crash. One restarts from a backup without those records.
/// Returns the simulation, the only node that still has the records, and the restored node.
fn roll_back(seed: u64, restored: Restored, restarts: bool, bug: Option<Mutant>) -> (World, usize, usize) {
    let (mut world, [leader, follower, lagging]) = three(seed, bug);
    let (restored, complete) = if restored == Restored::Leader { (leader, follower) } else { (follower, leader) };
    let copy = world.nodes[restored].disk.clone();
    world.partitions = vec![(lagging, leader), (lagging, follower)];
    world.run_ms(10);
    let before = world.invariants.end();
    (0..5).for_each(|_| assert!(world.propose(leader)));
    world.run_ms(150);
    assert!(world.invariants.end() > before);
    [leader, follower].into_iter().for_each(|node| world.crash(node));
    world.run_ms(400);
    world.partitions.clear();
    if restarts {
        world.crash(lagging);
        world.start(lagging);
    }
    let node = &mut world.nodes[restored];
    (node.epoch, node.disk) = (copy.election.epoch, copy);
    node.checked = node.disk.start;
    world.has_lost = true;
    world.start(restored);
    (world, complete, restored)
}

pub fn the_complete_voter_returns_in_time(seed: u64, restored: Restored, restarts: bool, bug: Option<Mutant>) {
    let (mut world, complete, _) = roll_back(seed, restored, restarts, bug);
    world.run_ms(WAIT_MS * 8 / 10);
    world.start(complete);
    world.assert_converges();
    assert_eq!(world.anomalies, [], "seed {seed}");
}

#[test]
fn a_restored_voter_elects_nobody_who_lacks_committed_records() {
    for seed in seeds(50) {
        for restored in [Restored::Follower, Restored::Leader] {
            for restarts in [false, true] {
                the_complete_voter_returns_in_time(seed, restored, restarts, None);
            }
        }
    }
}

#[test]
fn the_wait_names_the_absent_voter_and_ends_in_an_epoch_that_no_lost_leader_had() {
    for seed in seeds(50) {
        let (mut world, complete, restored) = roll_back(seed, Restored::Follower, seed % 2 == 0, None);
        world.run_ms(WAIT_MS / 2);
        let notice = world.machine(restored).notice(world.now());
        let (voters, wait) = (vec![world.nodes[complete].id], world.timing.start_wait());
        assert_eq!((world.leader(), notice), (None, Some(NoLeaderReason::AwaitsVoters { voters, wait })));
        // The committed records are expected to be lost now, so the invariant checker is reset.
        world.invariants = Default::default();
        world.nodes.iter_mut().for_each(|node| node.checked = node.disk.start);
        world.run_ms(WAIT_MS * 3 / 2);
        let leader = world.leader().expect("the wait is over");
        assert!(world.machine(leader).epoch().0 > world.nodes[complete].disk.election.epoch.0 + 50);
        world.nodes[complete].checked = world.nodes[complete].disk.start;
        world.assert_converges();
        assert!(matches!(world.anomalies[..], [(_, Anomaly::TruncatedAfterAbsence { .. })]), "{:?}", world.anomalies);
    }
}

/// Only a broker remembers an election, since the voters that have begun it are restored.
#[test]
fn an_observer_in_a_forgotten_epoch_gets_a_leader() {
    for seed in seeds(20) {
        let (mut world, _) = three(seed, None);
        let observer = world.add_node(4);
        world.start(observer);
        world.assert_converges();

        world.crash(observer);
        let election = &mut world.nodes[observer].disk.election;
        (election.epoch.0, election.leader) = (election.epoch.0 + 2, None);
        let forgotten = election.epoch;
        world.start(observer);
        world.run_ms(3 * WAIT_MS);

        assert!(world.machine(world.leader().expect("a leader is elected")).epoch() > forgotten, "seed {seed}");
        world.assert_converges();
    }
}

/// One of five voters is gone for good. The three that lack the records are a majority, but the fourth must win.
#[test]
fn after_the_wait_the_best_log_that_is_there_wins() {
    for seed in seeds(50) {
        let mut world = World::new(seed);
        let all = world.start_cluster(5);
        world.run_ms(1_500);
        let leader = world.leader().expect("a leader is elected without faults");
        let others: Vec<usize> = all.iter().copied().filter(|node| *node != leader).collect();
        let copy = world.nodes[others[2]].disk.clone();
        others[..2].iter().for_each(|node| world.crash(*node));
        let before = world.invariants.end();
        assert!(world.propose(leader));
        world.run_ms(150);
        assert!(world.invariants.end() > before);
        all.iter().for_each(|node| world.crash(*node));
        (world.nodes[others[2]].disk, world.has_lost) = (copy, true);
        others.iter().for_each(|node| world.start(*node));
        world.run_ms(2 * WAIT_MS);
        assert!(world.leader().is_some());
        world.assert_converges();
    }
}

/// Without the comparison of logs at startup, the election would wait for a timeout of at least a second.
#[test]
fn voters_that_restart_together_elect_at_once() {
    for seed in seeds(100) {
        let (mut world, all) = three(seed, None);
        all.iter().for_each(|node| world.crash(*node));
        world.timing = Timing::default();
        all.iter().for_each(|node| world.start(*node));
        world.run_ms(900);
        assert!(world.leader().is_some(), "seed {seed}");
    }
}

#[test]
fn a_restarted_voter_that_has_caught_up_does_not_delay_a_failover() {
    for seed in seeds(100) {
        let (mut world, [leader, follower, _]) = three(seed, None);
        world.crash(follower);
        world.start(follower);
        world.run_ms(150);
        world.crash(leader);
        world.run_ms(WAIT_MS * 9 / 10);
        assert!(world.leader().is_some(), "seed {seed}");
    }
}

#[test]
fn a_voter_that_starts_beside_one_of_kafka_does_not_wait_for_the_absent_leader() {
    for seed in seeds(50) {
        let (mut world, [leader, starting, kafka]) = three(seed, None);
        world.kafka = Some(kafka);
        [leader, starting].into_iter().for_each(|node| world.crash(node));
        world.start(starting);
        world.run_ms(WAIT_MS * 9 / 10);
        assert!(world.leader().is_some(), "seed {seed}");
    }
}

#[test]
fn a_voter_that_starts_during_a_takeover_does_not_wait_for_the_only_voter_of_kafka() {
    for seed in seeds(50) {
        let (mut world, [kafka, starting, _]) = three(seed, None);
        (world.kafka, world.replaces_voter) = (Some(kafka), true);
        [kafka, starting].into_iter().for_each(|node| world.crash(node));
        world.start(starting);
        world.run_ms(WAIT_MS * 9 / 10);
        assert!(world.leader().is_some(), "seed {seed}");
    }
}

#[test]
fn the_survivor_names_the_voters_that_its_majority_lacks() {
    let (mut world, [survivor, dead, wiped]) = three(1, None);
    world.crash(dead);
    world.wipe(wiped);
    world.start(wiped);
    world.run_ms(3_000);
    let (silent, without_log) = (vec![world.nodes[dead].id], vec![world.nodes[wiped].id]);
    let voters = [1, 2, 3].map(BrokerId).to_vec();
    assert_eq!(
        world.machine(survivor).notice(world.now()),
        Some(NoLeaderReason::NoMajority { voters, silent, without_log })
    );
}
