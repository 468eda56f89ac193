//! Tests in which an operator moves, removes, replaces or recovers voters.
use std::time::Duration;

use connections::Address;
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch};

use super::disk::Snapshot;
use super::duplicate_nodes::three;
use super::scenarios::seeds;
use super::simulation::World;
use crate::kraft::state_machine::{Anomaly, RECOVERY_EPOCH_GAP, SnapshotVoters, Standalone};
use crate::kraft::voters::VoterSet;

const LISTEN_FOR: Duration = Duration::from_millis(300);

#[test]
fn voters_find_each_other_at_new_and_at_swapped_addresses() {
    for seed in seeds(100) {
        let (mut world, all) = three(seed, None);
        all.iter().for_each(|node| world.crash(*node));
        for (index, node) in world.nodes.iter_mut().enumerate() {
            node.address = match seed % 2 {
                0 => Address::new("new", index as u16),
                _ => World::address(BrokerId((index as i32 + 1) % 3 + 1)),
            };
        }
        world.assert_converges();
        let leader = world.leader().expect("it has settled");
        assert_eq!(*world.machine(leader).voters(), VoterSet::new(all.map(|node| world.voter(node))), "seed {seed}");
    }
}

#[test]
fn a_removed_voter_stays_removed_until_it_is_added() {
    for seed in seeds(50) {
        let (mut world, [leader, follower, _]) = three(seed, None);
        let removed = if seed % 2 == 0 { leader } else { follower };
        if seed % 4 == 1 {
            world.crash(removed);
        }
        world.remove_voter(removed, leader);
        world.run_ms(100);
        for _ in 0..3 {
            // After two snapshots no log has a voter set with the removed node any more.
            world.assert_converges();
            (0..3).for_each(|node| world.snapshot(node));
            assert_eq!(world.machine(removed).voters().len(), 2, "seed {seed}");
            world.crash(removed);
        }
        world.assert_converges();
        world.add_voter(removed, world.leader().expect("it has settled"));
        world.run_ms(300);
        assert!(world.machine(removed).is_voter(), "seed {seed}");
    }
}

#[test]
fn a_replacement_takes_the_place_of_its_voter_without_auto_join() {
    for seed in seeds(50) {
        let (mut world, all) = three(seed, None);
        (world.joins, world.replaces_voter) = (false, true);
        let (replaced, stranger) = (all[seed as usize % 3], world.add_node(4));
        world.wipe(replaced);
        world.nodes[replaced].address = Address::new("new", 1);
        [replaced, stranger].into_iter().for_each(|node| world.start(node));
        // The replacement crashes between the removal of the old voter and its own addition.
        while world.leader().is_none_or(|leader| world.machine(leader).voters().len() == 3) {
            assert!(world.now().0 < 10_000_000_000, "seed {seed}: the old voter is not removed");
            world.run_ms(1);
        }
        world.crash(replaced);
        world.assert_converges();
        let voters = VoterSet::new(all.map(|node| world.voter(node)));
        assert_eq!(*world.machine(stranger).voters(), voters, "seed {seed}");
    }
}

#[test]
fn a_replacement_waits_until_the_kafka_controller_with_its_id_has_stopped() {
    let (mut world, [leader, kafka, _]) = three(1, None);
    (world.joins, world.replaces_voter, world.kafka) = (false, true, Some(kafka));
    let replacement = world.copy(kafka);
    world.wipe(replacement);
    world.start(replacement);
    world.run_ms(2_000);
    assert!(world.machine(leader).voters().contains(world.nodes[kafka].key()));
    assert!(world.anomalies.iter().any(|(_, anomaly)| matches!(anomaly, Anomaly::VoterHasOtherDisk { .. })));
    world.crash(kafka);
    world.run_ms(2_000);
    assert!(world.machine(leader).voters().contains(world.nodes[replacement].key()));
}

/// The host name that both advertise still leads to Kafka's machine.
#[test]
fn a_replacement_stops_if_kafka_responds_at_its_own_address() {
    let (mut world, [leader, kafka, _]) = three(1, None);
    (world.joins, world.replaces_voter, world.kafka) = (false, true, Some(kafka));
    let replacement = world.copy(kafka);
    world.wipe(replacement);
    world.nodes[replacement].address = world.nodes[kafka].address.clone();
    world.start(replacement);
    world.run_ms(2_000);
    assert!(world.machine(leader).voters().contains(world.nodes[kafka].key()));
    assert!(matches!(world.anomalies[..], [(_, Anomaly::Displaced { .. })]), "{:?}", world.anomalies);
}

#[test]
fn a_replacement_that_knows_no_other_node_forms_no_cluster() {
    for listen_for in [Duration::ZERO, LISTEN_FOR] {
        let mut world = World::new(1);
        let node = world.add_node(1);
        world.nodes[node].standalone =
            Some(Standalone { listen_for, has_configured_cluster_id: false, may_form: false });
        world.start(node);
        world.run_ms(2_000);
        assert_eq!(world.anomalies, [(BrokerId(1), Anomaly::NoClusterToJoin)]);
        assert_eq!(world.nodes[node].disk.end(), Offset::ZERO);
    }
}

/// Wipes the first node of a cluster that has grown to three. That node is still configured as standalone.
fn first_node_without_its_disk(seed: u64, has_configured_cluster_id: bool) -> World {
    let (mut world, _) = three(seed, None);
    world.wipe(0);
    world.nodes[0].standalone = Some(Standalone { listen_for: LISTEN_FOR, has_configured_cluster_id, may_form: true });
    world.configured_cluster_id = has_configured_cluster_id.then(|| "x".into());
    world
}

#[test]
fn an_empty_node_that_names_no_others_joins_its_former_peers() {
    for seed in seeds(100) {
        let mut world = first_node_without_its_disk(seed, seed % 2 == 0);
        world.run_ms(seed % 3 * 1_000);
        world.assert_converges();
        assert!(world.machine(0).is_voter() && world.machine(0).voters().len() == 3, "seed {seed}");
    }
}

#[test]
fn a_second_cluster_stops_when_a_former_peer_appears() {
    for seed in seeds(50) {
        let mut world = first_node_without_its_disk(seed, seed % 2 == 0);
        world.partitions = vec![(0, 1), (0, 2)];
        world.run_ms(1_000);
        // The second cluster gets its own invariant checker. The first cluster commits nothing meanwhile.
        let first = std::mem::take(&mut world.invariants);
        world.nodes[0].checked = Offset::ZERO;
        world.start(0);
        world.run_for(LISTEN_FOR * 9 / 10);
        assert_eq!(world.machine(0).leads_from(), None, "it listens first");
        world.run_ms(100);
        assert!(world.machine(0).committed() > Offset::ZERO);
        world.invariants = first;
        world.invariants.forget_leader(BrokerId(1));
        world.partitions.clear();
        while !world.anomalies.iter().any(|(_, anomaly)| matches!(anomaly, Anomaly::SecondCluster { .. })) {
            assert!(world.now().0 < 10_000_000_000, "seed {seed}: it does not stop");
            world.run_ms(1);
        }
    }
}

#[test]
fn voters_from_before_a_recovery_stop_and_form_no_second_quorum() {
    for seed in seeds(20) {
        let (mut world, all) = three(seed, None);
        all.iter().for_each(|node| world.crash(*node));
        world.wipe(0);
        let voters = SnapshotVoters { kraft_version: 1, voters: Some(VoterSet::new([world.voter(0)])) };
        let id = OffsetAndEpoch { epoch: LeaderEpoch(RECOVERY_EPOCH_GAP + 10), offset: Offset(1_000) };
        let disk = &mut world.nodes[0].disk;
        disk.snapshots.insert(id, Snapshot { voters, digest: 0 });
        disk.reset(Some(id));
        (disk.election.epoch, disk.election.cluster_id) = (id.epoch, Some("x".into()));
        world.invariants.skip_to(id);
        world.nodes[0].standalone = (seed % 2 == 0).then_some(Standalone {
            listen_for: LISTEN_FOR,
            has_configured_cluster_id: false,
            may_form: true,
        });
        (0..3).for_each(|node| world.start(node));
        world.run_ms(3_000);
        world.anomalies.sort_by_key(|(id, _)| *id);
        assert_eq!(world.anomalies, [2, 3].map(|id| (BrokerId(id), Anomaly::Recovered)), "seed {seed}");
        assert_eq!(world.leader(), Some(0));
        all.iter().for_each(|node| world.crash(*node));
        (1..3).for_each(|node| world.start(node));
        world.run_ms(5_000);
        assert_eq!(world.leader(), None);
    }
}
