//! Runs small clusters under random faults, one for each seed, and checks that no committed record is lost.
use std::time::Duration;

use super::Mutant;
use super::faults::{DEFAULT_FAULTS, Faults};
use super::simulation::World;
use crate::kraft::Timing;
use crate::kraft::state_machine::Anomaly;

/// The seeds that a test runs: `usual` many, unless `OTTLA_QUORUM_SEEDS` overrides the count.
/// They begin at `OTTLA_SEED`, or at 0.
pub fn seeds(usual: u64) -> std::ops::Range<u64> {
    let wanted = std::env::var("OTTLA_QUORUM_SEEDS").ok();
    let first: u64 = std::env::var("OTTLA_SEED").ok().map_or(0, |seed| seed.parse().expect("a seed"));
    first..first + wanted.map_or(usual, |seeds| seeds.parse().expect("a number of seeds"))
}

fn cluster(seed: u64, bug: Option<Mutant>) -> World {
    let mut world = World::new(seed);
    world.bug = bug;
    let voters = 1 + world.rng.index(5);
    world.start_cluster(voters as i32);
    world
}

pub fn run_scenario(seed: u64, faults: Faults, bug: Option<Mutant>) -> World {
    let mut world = cluster(seed, bug);
    world.run_with_faults(faults, Duration::from_secs(2));
    world.assert_converges();
    world.anomalies.retain(|(_, anomaly)| !matches!(anomaly, Anomaly::TruncatedAfterAbsence { .. }));
    assert_eq!(world.anomalies, [], "seed {seed}");
    world
}

#[test]
fn committed_records_outlive_every_fault() {
    let (mut events, mut leaders, mut committed, mut snapshots) = (0, 0, 0, 0);
    for seed in seeds(2_000) {
        let world = run_scenario(seed, DEFAULT_FAULTS, None);
        events += world.steps;
        leaders += world.invariants.leader_changes;
        committed += world.invariants.end().0;
        snapshots += world.nodes.iter().filter(|node| node.disk.start.0 > 0).count();
    }
    println!("{events} events, {leaders} leaders, {committed} records, {snapshots} logs that begin behind a snapshot");
    assert!(leaders > 8_000 && committed > 100_000 && snapshots > 1_000, "nothing has happened");
}

#[test]
fn a_disk_that_has_lost_something_costs_no_committed_record() {
    for seed in seeds(1_000) {
        run_scenario(seed, Faults { damage: 0.02, ..DEFAULT_FAULTS }, None);
    }
}

#[test]
fn a_replaced_disk_is_another_voter() {
    for seed in seeds(1_000) {
        run_scenario(seed, Faults { wipe: 0.02, ..DEFAULT_FAULTS }, None);
    }
}

#[test]
fn voters_come_and_go_one_at_a_time() {
    for seed in seeds(1_000) {
        run_scenario(seed, Faults { remove: 0.03, ..DEFAULT_FAULTS }, None);
    }
}

#[test]
fn logs_that_begin_behind_snapshots_are_as_good_as_whole_ones() {
    for seed in seeds(1_000) {
        run_scenario(seed, Faults { snapshot: 0.5, ..DEFAULT_FAULTS }, None);
    }
}

#[test]
fn everything_at_once() {
    for seed in seeds(1_000) {
        run_scenario(seed, Faults { snapshot: 0.2, damage: 0.01, wipe: 0.01, remove: 0.02, ..DEFAULT_FAULTS }, None);
    }
}

/// The longest time from the leader's crash to a successor, if this share of the voters notices it up to 300 ms late.
fn slowest_succession_ms(late: f64) -> i32 {
    let took_ms = |seed| {
        let mut world = World::new(seed);
        (world.timing, world.refusals) = (Timing::default(), 1.0);
        world.start_cluster(3);
        world.run_ms(10_000);
        let leader = world.leader().expect("a leader is elected without faults");
        // In some seeds the last record reaches only one of the followers.
        world.propose(leader);
        world.run_ms(seed % 8);
        world.network_faults.late = late;
        world.crash(leader);
        world.network_faults.late = 0.0;
        (1..).find(|_| {
            world.run_ms(1);
            world.leader().is_some()
        })
    };
    seeds(200).map(|seed| took_ms(seed).unwrap_or(i32::MAX)).max().unwrap_or(0)
}

#[test]
fn a_leader_whose_address_refuses_has_a_successor_at_once() {
    let slowest = slowest_succession_ms(0.0);
    assert!(slowest < 200, "{slowest} ms: a voter has waited for a timeout");
}

#[test]
fn voters_that_notice_a_crash_at_different_times_need_no_election_timeout() {
    let slowest = slowest_succession_ms(0.7);
    assert!(slowest < 500, "{slowest} ms: a voter has waited for a timeout");
}

#[test]
fn a_leader_that_stops_has_a_successor_before_it_exits() {
    for seed in seeds(200) {
        let mut world = World::new(seed);
        world.timing = Timing::default();
        let all = world.start_cluster(if seed % 2 == 0 { 3 } else { 5 });
        world.run_ms(10_000);
        let leader = world.leader().expect("a leader is elected without faults");
        world.kafka = all.iter().copied().find(|node| seed % 3 == 0 && *node != leader);
        world.act(leader, |machine, now| machine.stop(now));
        let took_ms = (1..1_000).find(|_| {
            world.run_ms(1);
            world.machine(leader).may_end()
        });
        world.crash(leader);
        assert!(took_ms.is_some_and(|ms| ms < 200) && world.leader().is_some(), "seed {seed}: {took_ms:?} ms");
    }
}
