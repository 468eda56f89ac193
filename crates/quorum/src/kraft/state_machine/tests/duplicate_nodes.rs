//! Tests with two processes that use one node id, because a directory was copied or the id was assigned twice.
use connections::Address;
use protocol::Uuid;
use record::BrokerId;

use super::Mutant;
use super::disk::Disk;
use super::simulation::World;
use crate::kraft::message::{QuorumRequest, RequestBody};
use crate::kraft::replica::ReplicaKey;
use crate::kraft::state_machine::Anomaly;

/// Starts three voters and elects a leader. Returns the simulation and the node indexes, the leader first.
pub fn three(seed: u64, bug: Option<Mutant>) -> (World, [usize; 3]) {
    let mut world = World::new(seed);
    world.bug = bug;
    let all = world.start_cluster(3);
    world.run_ms(1_000);
    let leader = world.leader().expect("a leader is elected without faults");
    let others: Vec<usize> = all.into_iter().filter(|node| *node != leader).collect();
    (world, [leader, others[0], others[1]])
}

/// Starts a copy of a follower, and isolates it with the leader. If the copy counted as a voter, the two would commit
/// records that are later lost. Returns the simulation and the copied node.
pub fn a_copy_joins_the_leader(seed: u64, bug: Option<Mutant>) -> (World, usize) {
    let (mut world, [leader, copied, third]) = three(seed, bug);
    let copy = world.copy(copied);
    world.start(copy);
    world.run_ms(500);
    world.partitions = vec![(leader, copied), (leader, third)];
    for _ in 0..5 {
        let _ = world.propose(leader); // This fails if the isolated leader has already resigned.
    }
    world.run_ms(100);
    world.crash(leader);
    world.crash(copy);
    world.partitions.clear();
    world.run_ms(2_000);
    let successor = world.leader().expect("two of three are there");
    assert!(world.propose(successor));
    world.run_ms(200);
    (world, copied)
}

#[test]
fn a_copied_directory_does_not_count_as_the_voter() {
    for seed in 0..50 {
        let (world, copied) = a_copy_joins_the_leader(seed, None);
        let (key, at) = (world.nodes[copied].key(), world.nodes[copied].address.clone());
        let displaced = Anomaly::Displaced { by: key, at, has_our_directory: true };
        assert_eq!(world.anomalies, [(key.id, displaced)], "seed {seed}");
    }
}

/// The copy has registered its own address in the voter set, and the original detects it there.
#[test]
fn the_original_does_not_come_back_beside_its_copy() {
    for seed in 0..50 {
        let (mut world, [leader, copied, _]) = three(seed, None);
        world.crash(copied);
        let copy = world.copy(copied);
        world.start(copy);
        world.run_ms(1_500);
        assert_eq!(world.anomalies, [], "a directory may move to another host");
        world.start(copied);
        world.run_ms(1_500);
        let (key, at) = (world.nodes[copy].key(), world.nodes[copy].address.clone());
        let displaced = Anomaly::Displaced { by: key, at: at.clone(), has_our_directory: true };
        assert_eq!(world.anomalies, [(key.id, displaced)], "seed {seed}");
        let voters = world.nodes[leader].machine.as_ref().expect("it runs").voters().clone();
        let known = voters.endpoints(key.id);
        assert_eq!(known.iter().map(|(_, address)| address).collect::<Vec<_>>(), [&at], "the copy is the voter now");
    }
}

/// The second node with the same id has its own disk and a different address.
#[test]
fn an_id_that_is_given_twice_is_refused_to_the_second_node() {
    let (mut world, [_, taken, _]) = three(7, None);
    let second = world.copy(taken);
    world.nodes[second].disk = Disk::new(&mut world.rng);
    // With a configured cluster id the second node tries to become a voter. Otherwise it would stay an observer.
    world.configured_cluster_id = Some("x".into());
    world.start(second);
    world.run_ms(2_000);
    let (id, at): (BrokerId, _) = (world.nodes[taken].id, world.nodes[taken].address.clone());
    let displaced = Anomaly::Displaced { by: world.nodes[taken].key(), at, has_our_directory: false };
    assert_eq!(world.anomalies.last(), Some(&(id, displaced)));
    let machine = world.nodes[taken].machine.as_ref().expect("it runs");
    assert!(machine.is_voter(), "it keeps its place");
}

/// A node has moved, and another cluster, which has a node of the same id, has got its old address.
#[test]
fn a_node_of_another_cluster_at_the_old_address_is_no_obstacle() {
    let (mut world, [leader, moved, _]) = three(8, None);
    world.crash(moved);
    let new = Address::new("new", 1);
    let old = std::mem::replace(&mut world.nodes[moved].address, new.clone());
    let id = world.nodes[moved].id;
    // The other cluster's second voter never starts, so that cluster commits nothing.
    let strangers = [world.add_node(id.0), world.add_node(9)];
    world.format(&strangers);
    let stranger = strangers[0];
    assert_eq!(world.nodes[stranger].address, old);
    world.nodes[stranger].disk.election.cluster_id = Some("y".into());
    world.configured_cluster_id = Some("y".into());
    world.start(stranger);
    world.configured_cluster_id = None;
    world.start(moved);
    world.run_ms(2_000);
    assert!(world.anomalies.iter().all(|(_, anomaly)| !matches!(anomaly, Anomaly::Displaced { .. })));
    let voters = world.nodes[leader].machine.as_ref().expect("it runs").voters().clone();
    assert_eq!(voters.endpoints(id).iter().map(|(_, address)| address).collect::<Vec<_>>(), [&new]);
}

#[test]
fn a_leader_tells_its_own_request_from_that_of_a_duplicate_by_the_endpoints() {
    let (mut world, [leader, other, _]) = three(8, None);
    let from = ReplicaKey::new(world.nodes[leader].id, Uuid::ZERO);

    for (host, is_duplicate) in [(leader, false), (other, true)] {
        let cluster_id = world.machine(leader).cluster_id().cloned();
        let epoch = world.machine(leader).epoch();
        let body = RequestBody::BeginEpoch { voter: None, endpoints: world.voter(host).endpoints };
        world.send_request(leader, QuorumRequest { from, cluster_id, epoch, body });
        world.run_ms(100);
        assert_eq!(world.anomalies.contains(&(from.id, Anomaly::IdTaken { by: from })), is_duplicate);
    }
}
