use private_api::admin_messages::Operation;
use private_api::advertised_addresses::{AddressState, ReportAddresses};
use protocol::create_topics_request::CreatableTopic;

use super::*;
use crate::bootstrap::activation_records;
use crate::tests::operated_cluster::{accepted, assert_refused};
use crate::tests::test_controller::TestController;

const MINUTE: Duration = Duration::from_secs(60);

/// Four brokers, and a topic whose one partition is on the first three, with a min ISR of 2.
fn cluster() -> TestController {
    let mut world = TestController::with_brokers(4);
    world.create_assigned("t", &[&[11, 12, 13]], 2);
    world
}

fn begin(broker: i32) -> Operation {
    Operation::BeginMaintenance { broker, force: false }
}

fn holder(world: &TestController) -> Option<i32> {
    world.state.image.operations.maintenance().map(|lease| lease.broker.value())
}

fn leader(world: &TestController, topic: &str) -> Option<i32> {
    world.partition_of(topic, 0).leader.map(BrokerId::value)
}

fn supervise_after(world: &mut TestController, time: Duration) {
    world.pass_with_heartbeats(time);
    world.execute(supervise(&world.state));
}

#[test]
fn one_node_holds_the_lease_also_after_a_failover() {
    let mut world = cluster();
    accepted(world.preview_of(begin(12)));
    accepted(world.operate(begin(11)));
    world.check_read_back();
    world.execute(Decision { draft: activation_records(&world.state, false), response: (), note: None });
    assert_refused(world.operate(begin(14)), true, "Node 11 is in maintenance");
    accepted(world.operate(begin(11)));
    assert!(accepted(world.operate(Operation::EndMaintenance { broker: 14 })).contains("Node 11 is, and stays so"));
    accepted(world.operate(Operation::EndMaintenance { broker: 11 }));
    accepted(world.operate(begin(14)));
    assert_refused(world.operate(begin(99)), false, "no node 99");
    assert_refused(world.operate(Operation::EndMaintenance { broker: 99 }), false, "no node 99");
}

#[test]
fn a_replica_counts_only_if_it_is_in_sync_and_known_to_be_alive() {
    let mut world = cluster();
    world.set_isr("t", 0, &[11, 12]);
    assert_refused(world.operate(begin(11)), true, "t-0");
    accepted(world.preview_of(begin(13)));
    world.set_isr("t", 0, &[11, 12, 13]);

    // Broker 13 has died, and its session has not expired yet.
    world.pass(Duration::from_secs(2));
    let since = world.state.now;
    [11, 12, 14].into_iter().for_each(|broker| world.send_heartbeat(broker, false));
    assert!(!has_contact(&world.state, BrokerId(11), since));
    assert_refused(world.operate(begin(11)), true, "t-0");
    world.send_heartbeat(13, false);
    assert!(has_contact(&world.state, BrokerId(11), since));
    accepted(world.operate(begin(11)));

    // A renewal is judged again, and its refusal leaves the lease in place.
    world.send_heartbeat(12, true);
    assert_refused(world.operate(begin(11)), true, "t-0");
    assert_eq!(holder(&world), Some(11));
}

#[test]
fn partitions_with_too_few_replicas_need_force() {
    let mut world = cluster();
    world.create_assigned("single", &[&[11][..]; 12], 1);
    assert_refused(world.operate(begin(11)), false, "single-8, single-9 and 2 more");
    let forced = Operation::BeginMaintenance { broker: 11, force: true };
    assert!(accepted(world.preview_of(forced.clone())).contains("single-0"));
    world.kill_broker(13);
    assert_refused(world.operate(forced), true, "t-0");
}

#[test]
fn both_outcomes_of_a_reassignment_must_be_safe() {
    let mut world = cluster();
    world.start_broker(15);
    // A cancellation would leave only broker 12 in sync.
    world.reassign_one("t", 0, Some(&[11, 14, 15]));
    world.set_isr("t", 0, &[11, 12, 14]);
    assert_refused(world.operate(begin(11)), true, "t-0");
    // The completion would leave only broker 14 in sync.
    world.create_assigned("u", &[&[15, 12, 11, 13]], 2);
    world.reassign_one("t", 0, None);
    world.reassign_one("u", 0, Some(&[15, 14]));
    assert_refused(world.operate(begin(15)), false, "u-0");
}

#[test]
fn the_holder_leads_only_where_no_other_replica_can() {
    let mut world = cluster();
    accepted(world.operate(begin(11)));
    assert_eq!((leader(&world, "t"), world.partition_of("t", 0).isr.len()), (Some(12), 3));
    world.execute(partitions::elect_preferred(&world.state));
    assert_eq!(leader(&world, "t"), Some(12));
    world.create_assigned("new", &[&[11, 14]], 1);
    assert_eq!(leader(&world, "new"), Some(14));
    world.kill_broker(12);
    assert_eq!(leader(&world, "t"), Some(13));
    world.kill_broker(13);
    assert_eq!(leader(&world, "t"), Some(11));
    world.start_broker(12);
    world.set_isr("t", 0, &[11, 12]);
    supervise_after(&mut world, SUPERVISE_INTERVAL);
    assert_eq!(leader(&world, "t"), Some(12));
}

#[test]
fn the_lease_ends_when_a_new_process_is_in_all_isrs_and_the_leaders_return_in_steps() {
    let mut world = TestController::with_brokers(3);
    world.create_assigned("t", &[&[11, 12, 13][..]; 150], 2);
    accepted(world.operate(begin(11)));
    supervise_after(&mut world, MINUTE);
    assert_eq!(holder(&world), Some(11), "it is in sync, but has not restarted");
    world.kill_broker(11);
    world.start_broker(11);
    (1..150).for_each(|index| world.set_isr("t", index, &[11, 12, 13]));
    supervise_after(&mut world, SUPERVISE_INTERVAL);
    assert_refused(world.operate(begin(11)), true, "still catching up");
    world.set_isr("t", 0, &[11, 12, 13]);
    for imbalanced in [50, 0] {
        assert!(needs_supervision(&world.state.image));
        supervise_after(&mut world, SUPERVISE_INTERVAL);
        assert_eq!((holder(&world), world.state.image.topics.imbalanced().count()), (None, imbalanced));
    }
    assert!(!needs_supervision(&world.state.image));
}

#[test]
fn the_lease_expires_an_hour_after_the_stop_or_the_last_renewal() {
    let mut world = cluster();
    accepted(world.operate(begin(11)));
    (0..3).for_each(|_| supervise_after(&mut world, 50 * MINUTE));
    assert_eq!(holder(&world), Some(11), "its operator may still stop it");
    world.kill_broker(11);
    supervise_after(&mut world, 59 * MINUTE);
    assert_eq!(holder(&world), Some(11));
    accepted(world.operate(begin(11)));
    supervise_after(&mut world, SUPERVISE_INTERVAL);
    supervise_after(&mut world, 59 * MINUTE);
    assert_eq!(holder(&world), Some(11));
    supervise_after(&mut world, MINUTE);
    assert_eq!(holder(&world), None);
    assert_refused(world.operate(begin(12)), true, "t-0");
}

#[test]
fn a_caught_up_majority_of_the_voters_remains() {
    let mut world = cluster();
    assert_refused(world.operate(begin(1)), false, "too few voters");
    assert!(
        accepted(world.preview_of(Operation::BeginMaintenance { broker: 1, force: true })).contains("too few voters")
    );
    world.start_voter(3, 2);
    world.pass_with_heartbeats(MINUTE);
    world.start_voter(2, 2);
    assert_refused(world.operate(begin(2)), true, "have caught up: 3.");
    accepted(world.preview_of(begin(11)));
    accepted(world.operate(begin(3)));

    supervise_after(&mut world, SUPERVISE_INTERVAL);
    assert_eq!(holder(&world), Some(3));
    world.start_voter(3, 2);
    world.state.quorum.caught_up_at.remove(0);
    supervise_after(&mut world, SUPERVISE_INTERVAL);
    assert_eq!(holder(&world), Some(3), "it has restarted, but has not caught up");
    world.state.quorum.caught_up_at.insert(0, (BrokerId(3), world.state.now));
    supervise_after(&mut world, SUPERVISE_INTERVAL);
    assert!(!needs_supervision(&world.state.image));
}

fn report(world: &TestController, node: i32, broker: AddressState, controller: AddressState) {
    world
        .state
        .sessions
        .addresses
        .record(ReportAddresses { node, broker, controller, is_lasting: false }, world.state.now);
}

fn wrong_address() -> AddressState {
    AddressState::Unreachable("its address is wrong".to_owned())
}

#[test]
fn no_node_is_stopped_beside_an_unreachable_voter_but_such_voters_are_repaired() {
    let mut world = cluster();
    (2..=5).for_each(|voter| world.start_voter(voter, 2));
    let forced = |broker| Operation::BeginMaintenance { broker, force: true };
    report(&world, 2, AddressState::Accepted, AddressState::Pending);
    assert!(!has_contact(&world.state, BrokerId(3), world.state.now));
    report(&world, 2, AddressState::Accepted, wrong_address());
    assert_refused(world.operate(begin(3)), true, "Node 2 reports that its address is wrong.");
    assert!(accepted(world.preview_of(forced(3))).contains("Node 2 reports"), "three of five voters remain");

    // Node 1 is the active controller, so its stop needs an election.
    [1, 3].into_iter().for_each(|voter| report(&world, voter, AddressState::Accepted, wrong_address()));
    assert_refused(world.operate(forced(4)), true, "no caught-up majority");
    assert_refused(world.operate(begin(1)), true, "no caught-up majority");
    accepted(world.preview_of(begin(2)));

    world.pass_with_heartbeats(MINUTE);
    (2..=5).for_each(|voter| world.start_voter(voter, 2));
    accepted(world.preview_of(begin(4)));
}

#[test]
fn an_unreachable_broker_keeps_its_lease_and_may_stop_although_its_followers_are_out_of_sync() {
    let mut world = cluster();
    world.set_isr("t", 0, &[11]);
    assert_refused(world.operate(begin(11)), true, "t-0");
    report(&world, 11, wrong_address(), AddressState::Accepted);
    assert!(accepted(world.preview_of(begin(11))).contains("cannot reach broker 11"));

    world.set_isr("t", 0, &[11, 12, 13]);
    accepted(world.operate(begin(11)));
    world.kill_broker(11);
    world.start_broker(11);
    world.set_isr("t", 0, &[11, 12, 13]);
    supervise_after(&mut world, SUPERVISE_INTERVAL);
    assert_eq!((holder(&world), leader(&world, "t")), (Some(11), Some(12)));
    accepted(world.preview_of(begin(11)));
    report(&world, 11, AddressState::Accepted, AddressState::Accepted);
    supervise_after(&mut world, SUPERVISE_INTERVAL);
    assert_eq!((holder(&world), leader(&world, "t")), (None, Some(11)));
}

#[test]
fn a_voter_with_a_new_disk_keeps_the_lease_until_it_is_a_voter_again() {
    let mut world = cluster();
    [2, 14].into_iter().for_each(|voter| world.start_voter(voter, 2));
    accepted(world.operate(begin(14)));
    supervise_after(&mut world, SUPERVISE_INTERVAL);
    world.kill_broker(14);
    world.start_broker(14);
    supervise_after(&mut world, SUPERVISE_INTERVAL);
    assert_eq!(holder(&world), Some(14), "only its old process has caught up");
    world.state.quorum.voters.retain(|voter| voter.value() != 14);
    supervise_after(&mut world, SUPERVISE_INTERVAL);
    assert_eq!(holder(&world), Some(14), "its old voter is removed, and the new one is not added yet");
    world.start_voter(14, 2);
    supervise_after(&mut world, SUPERVISE_INTERVAL);
    assert_eq!(holder(&world), None);
}

#[test]
fn a_combined_node_becomes_only_a_controller() {
    let mut world = cluster();
    [2, 14].into_iter().for_each(|voter| world.start_voter(voter, 2));
    accepted(world.operate(begin(14)));
    world.kill_broker(14);
    supervise_after(&mut world, SUPERVISE_INTERVAL);
    assert_eq!(holder(&world), Some(14));
    world.start_voter(14, 2);
    supervise_after(&mut world, Duration::ZERO);
    assert!(!needs_supervision(&world.state.image));
    accepted(world.operate(begin(2)));
}

#[test]
fn no_lease_is_granted_beside_older_nodes() {
    let mut world = cluster();
    world.create_topic(CreatableTopic {
        name: "u".into(),
        num_partitions: 1,
        replication_factor: 3,
        ..Default::default()
    });
    accepted(world.operate(begin(11)));
    world.start_broker_of(14, 1);
    world.kill_broker(14);
    assert_refused(world.operate(begin(11)), false, "Node 14 runs Kafka or an older release");
    accepted(world.operate(Operation::EndMaintenance { broker: 11 }));
    world.start_voter(2, 0);
    world.state.quorum.voters.push(BrokerId(3));
    assert_refused(world.operate(begin(11)), false, "Nodes 2, 3, 14 run Kafka");
    assert_eq!(release_gate::check(&world.state, &[2, 3, 14].map(BrokerId)), Ok(()));
}
