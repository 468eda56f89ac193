//! Tests that a cluster forms without a format step, and only once, under scripted and random faults.
use std::time::Duration;

use record::{BrokerId, Offset};

use super::Mutant;
use super::disk::Disk;
use super::faults::{DEFAULT_FAULTS, Faults};
use super::scenarios::seeds;
use super::simulation::World;
use crate::kraft::state_machine::{Anomaly, BlockerReason, InitialVoter};

fn initial_voters(seed: u64, count: usize) -> World {
    let mut world = World::new(seed);
    for id in 1..=count {
        world.add_node(id as i32);
        world.initial_voters.push(BrokerId(id as i32));
    }
    world
}

impl World {
    pub fn run_ms(&mut self, ms: u64) {
        self.run_for(Duration::from_millis(ms));
    }

    fn cluster_id(&self, node: usize) -> Option<String> {
        let machine = self.nodes[node].machine.as_ref().expect("it runs");
        machine.cluster_id().filter(|_| machine.committed() > Offset::ZERO).map(|id| id.to_string())
    }

    pub fn wipe(&mut self, node: usize) {
        self.crash(node);
        self.nodes[node].disk = Disk::new(&mut self.rng);
        self.nodes[node].epoch = Default::default();
        self.has_lost = true;
    }
}

#[test]
fn a_node_alone_leads_at_once_and_saves_twice() {
    let mut world = initial_voters(1, 1);
    world.start(0);
    assert_eq!(world.leader(), Some(0), "before any time has passed");
    world.run_ms(20);
    let id = world.cluster_id(0).expect("it is committed");
    assert_eq!(world.nodes[0].disk.election.cluster_id.as_deref(), Some(&*id));
    assert_eq!(world.saves, 2, "its leadership, and then the cluster's id");
    // After a restart, the single node also becomes the leader immediately.
    world.crash(0);
    world.start(0);
    assert_eq!((world.leader(), world.saves), (Some(0), 2));
    world.run_ms(20);
    assert_eq!((world.cluster_id(0), world.saves), (Some(id), 3));
}

#[test]
fn initial_voters_find_each_other_in_any_order() {
    for seed in 0..100 {
        let mut world = initial_voters(seed, 3);
        let late = world.rng.index(3);
        for node in (0..3).filter(|node| *node != late) {
            world.start(node);
            let pause = world.rng.in_range(0..200);
            world.run_ms(pause);
        }
        // However long they wait, two of three initial voters do not form a cluster.
        world.run_ms(5_000);
        assert_eq!(world.invariants.end(), Offset::ZERO, "two of three form no cluster");
        let waiting = world.nodes[(late + 1) % 3].machine.as_ref().unwrap().waiting();
        assert_eq!(
            waiting.iter().filter(|waiting| waiting.reason == BlockerReason::NoResponse).count(),
            1,
            "{waiting:?}"
        );
        world.start(late);
        world.assert_converges();
        assert_eq!(world.anomalies, []);
        assert!(world.cluster_id(0).is_some() && (0..3).all(|node| world.cluster_id(node) == world.cluster_id(0)));
    }
}

#[test]
fn an_initial_voter_that_dies_early_forms_the_same_cluster_again() {
    for seed in 0..200 {
        let mut world = initial_voters(seed, 3);
        (0..3).for_each(|node| world.start(node));
        let pause = world.rng.in_range(10..120);
        world.run_ms(pause);
        world.crash(0);
        world.run_ms(1_000);
        world.start(0);
        world.assert_converges();
        let saved: Vec<_> = world.nodes.iter().map(|node| node.disk.election.cluster_id.clone()).collect();
        assert!(saved[0].is_some() && saved.iter().all(|id| *id == saved[0]));
    }
}

pub fn two_new_disks_of_three(bug: Option<Mutant>) {
    let mut world = initial_voters(3, 3);
    world.bug = bug;
    (0..3).for_each(|node| world.start(node));
    world.assert_converges();
    let id = world.cluster_id(0);
    world.crash(2);
    (0..2).for_each(|node| world.wipe(node));
    (0..2).for_each(|node| world.start(node));
    world.run_ms(10_000);
    assert_eq!([world.cluster_id(0), world.cluster_id(1)], [None, None], "they wait for the third");
    // Only the third node has the data, and it is no majority, so an operator must intervene.
    world.start(2);
    world.run_ms(10_000);
    assert_eq!(world.nodes[2].machine.as_ref().unwrap().cluster_id().map(|id| id.to_string()), id);
    assert!(world.leader().is_none() && world.nodes[2].disk.end() > Offset(3));
}

#[test]
fn two_new_disks_of_three_form_no_second_cluster() {
    two_new_disks_of_three(None);
}

#[test]
fn one_new_disk_of_three_joins() {
    let mut world = initial_voters(4, 3);
    (0..3).for_each(|node| world.start(node));
    world.assert_converges();
    let id = world.cluster_id(0);
    for node in [1, 0, 2] {
        world.wipe(node);
        world.assert_converges();
        assert!((0..3).all(|node| world.cluster_id(node) == id));
        let voters = world.nodes[0].machine.as_ref().unwrap().voters();
        assert!(voters.contains(world.nodes[node].key()), "it has made itself a voter");
    }
}

#[test]
fn a_log_with_nothing_in_it_gives_way_where_nobody_is_left_to_agree_on_it() {
    let mut world = initial_voters(5, 3);
    (0..3).for_each(|node| world.start(node));
    // Run until the first leader has synced its first batch, before the others have fetched it.
    while world.nodes[0].disk.durable_end == Offset::ZERO {
        world.run_ms(1);
    }
    world.crash(0);
    (1..3).for_each(|node| world.wipe(node));
    assert_eq!(world.nodes[0].disk.end(), Offset(3));
    world.assert_converges();
    assert!(world.cluster_id(0).is_some());
}

#[test]
fn a_directory_of_another_cluster_stops_the_formation() {
    let mut world = initial_voters(6, 3);
    world.format(&[2]);
    world.nodes[2].disk.election.cluster_id = Some("other".into());
    // These two nodes have a configured cluster id.
    world.configured_cluster_id = Some("mine".into());
    (0..2).for_each(|node| world.start(node));
    world.configured_cluster_id = None;
    world.start(2);
    world.run_ms(5_000);
    assert_eq!([world.cluster_id(0), world.cluster_id(1)], [None, None]);
    let waiting = world.nodes[0].machine.as_ref().unwrap().waiting();
    let other = BlockerReason::OtherCluster { cluster_id: "other".into() };
    assert!(waiting.iter().any(|waiting| waiting.reason == other), "{waiting:?}");
}

#[test]
fn a_node_that_cannot_reach_its_own_address_takes_the_others_word() {
    let mut world = initial_voters(7, 3);
    world.partitions = (0..3).map(|node| (node, node)).collect();
    (0..3).for_each(|node| world.start(node));
    world.run_ms(2_000);
    assert!(world.cluster_id(0).is_some() && world.leader().is_some());
}

/// Node 1 lists only itself as a voter, so it forms a cluster alone. The others list all three, and join it.
#[test]
fn who_lists_other_voters_than_the_log_has_says_so() {
    let mut world = initial_voters(9, 3);
    let listed = std::mem::replace(&mut world.initial_voters, vec![BrokerId(1)]);
    world.start(0);
    world.run_ms(100);
    (world.initial_voters, world.joins) = (listed.clone(), false);
    (1..3).for_each(|node| world.start(node));
    world.run_ms(2_000);
    let id = world.cluster_id(0);
    assert!(id.is_some() && (1..3).all(|node| world.cluster_id(node) == id), "there is one cluster");
    let listed: Vec<InitialVoter> =
        listed.iter().map(|id| InitialVoter { id: *id, address: World::address(*id) }).collect();
    let says = |id| (BrokerId(id), Anomaly::OtherVoters { listed: listed.clone(), voters: vec![BrokerId(1)] });
    assert!(world.anomalies.contains(&says(2)) && world.anomalies.contains(&says(3)));
    // Once all three nodes are voters, their configured lists match the log, and the warnings stop.
    world.joins = true;
    for node in 1..3 {
        world.crash(node);
        world.start(node);
        world.run_ms(2_000);
    }
    world.anomalies.clear();
    world.run_ms(2_000);
    assert_eq!(world.anomalies, []);
}

#[test]
fn a_node_whose_address_another_process_has_waits() {
    let mut world = initial_voters(8, 3);
    (0..3).for_each(|node| world.start(node));
    world.assert_converges();
    // A second node is configured with id 1 and the same voters, but the original node 1 has that address.
    let stranger = world.add_node(1);
    world.start(stranger);
    world.run_ms(3_000);
    let machine = world.nodes[stranger].machine.as_ref().unwrap();
    assert!(!machine.is_voter() && machine.leads_from().is_none());
    assert!(world.nodes[0].machine.as_ref().unwrap().voters().contains(world.nodes[0].key()), "it took nobody's place");
}

/// Injects random faults while a cluster forms, and checks that exactly one cluster exists in the end.
fn form_with_faults(seed: u64) {
    let mut world = initial_voters(seed, 2 + (seed % 3) as usize);
    let faults = Faults { crash: 0.03, wipe: 0.03, write: 0.1, ..DEFAULT_FAULTS };
    world.run_with_faults(faults, Duration::from_millis(1_500));
    world.assert_converges();
    let id = world.cluster_id(0);
    assert!(id.is_some() && (0..world.nodes.len()).all(|node| world.cluster_id(node) == id));
}

#[test]
fn whatever_fails_there_is_one_cluster_in_the_end() {
    for seed in seeds(1_000) {
        form_with_faults(seed);
    }
}
