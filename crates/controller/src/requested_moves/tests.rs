use metadata::Resource;
use metadata::load_report::{DirectoryLoad, LoadReport, Rates, ReplicaLoad};
use metadata::ottla_configs::config_record;
use private_api::admin_messages::Operation;

use super::*;
use crate::tests::operated_cluster::{accepted, assert_refused, reassignment};
use crate::tests::test_controller::{TestController, directories, heartbeat};

const GIB: u64 = 1 << 30;

/// Five brokers, of which broker 15 has little space. Topic `t` has two unpinned partitions of 10 GiB on the first three.
fn cluster() -> TestController {
    let mut world = TestController::with_brokers(5);
    world.create_assigned("t", &[&[11, 12, 13][..]; 2], 2);
    accepted(world.operate(Operation::Unpin { topic: "t".into(), partitions: Vec::new() }));
    let load = ReplicaLoad {
        size_bytes: 10 * GIB,
        untiered_bytes: None,
        rates: Some(Rates { write: 1000, read: 0, write_peak: 1000 }),
    };
    for broker in (11..=15).map(BrokerId) {
        let free_bytes = if broker.value() == 15 { GIB } else { 1000 * GIB };
        let directory = |id| DirectoryLoad { id, used_bytes: GIB, free_bytes, file_system: 0, takes_replicas: true };
        let replicas =
            (0..2).filter(|_| broker.value() <= 13).map(|index| (world.partition_id("t", index), Some(load)));
        let report = LoadReport {
            sequence: 1,
            is_first: true,
            is_complete: true,
            directories: directories(broker).into_iter().map(directory).collect(),
            replicas: replicas.collect(),
            ..Default::default()
        };
        let (state, epoch) = (&world.state, heartbeat(&world, broker).broker_epoch);
        state.sessions.loads.on_heartbeat(broker, epoch, report, &state.image, state.now);
    }
    world
}

fn moving(assignments: &[(i32, &[i32])], force: bool) -> Operation {
    let assignment = |(partition, replicas): &(i32, &[i32])| Assignment {
        topic: "t".into(),
        partition: *partition,
        replicas: replicas.to_vec(),
    };
    Operation::Move { assignments: assignments.iter().map(assignment).collect(), force }
}

#[test]
fn a_move_is_a_pinned_reassignment_and_can_be_repeated() {
    let mut world = cluster();
    let operation = moving(&[(0, &[14, 12, 13]), (1, &[11, 12, 13])], false);
    let Response::Accepted(preview) = world.preview_of(operation.clone()) else { panic!("it is refused") };
    assert_eq!((preview.move_count, preview.bytes), (1, 10 * GIB));
    accepted(world.operate(operation.clone()));
    assert_eq!(world.partition_of("t", 0).adding[..], [BrokerId(14)]);
    assert_eq!(world.pins_of("t"), "0-1");
    assert!(OwnedMove::under_way(&world.state.image, world.partition_id("t", 0)).is_some());
    accepted(world.operate(operation));
    assert!(world.written.is_empty());
    assert_refused(world.operate(moving(&[(0, &[11, 12, 14])], true)), false, "is being reassigned");
    world.reassign_one("t", 0, None);
    assert_eq!(world.pins_of("t"), "1");
}

#[test]
fn one_bad_assignment_refuses_all_even_with_force() {
    let mut world = cluster();
    world.set_isr("t", 1, &[11]);
    let cases: [(i32, &[i32], &str); 7] = [
        (1, &[11, 12, 99], "broker 99, which does not exist"),
        (1, &[11, 12, 12], "two replicas on one broker"),
        (1, &[], "no replica"),
        (1, &[11, 12, 15], "Broker 15 has no space"),
        (1, &[12, 13], "last in-sync replica"),
        (0, &[11, 12, 13], "named twice"),
        (2, &[11, 12, 13], "t-2 does not exist"),
    ];
    for (index, replicas, part) in cases {
        assert_refused(world.operate(moving(&[(0, &[11, 12, 14]), (index, replicas)], true)), false, part);
        assert!(world.written.is_empty());
    }
    assert_refused(world.operate(moving(&[], true)), false, "1 to 10000 partitions");
    world.kill_broker(11);
    assert_refused(world.operate(moving(&[(1, &[11, 12, 14])], true)), false, "no leader");
    world.start_broker_of(15, 1);
    assert_refused(world.operate(moving(&[(0, &[12, 13, 14])], true)), false, "Node 15 runs Kafka");
}

#[test]
fn a_cordoned_broker_keeps_its_replica_and_gets_no_new_one() {
    let mut world = cluster();
    for broker in [12, 15].map(BrokerId) {
        let mut request = heartbeat(&world, broker);
        request.cordoned_log_dirs = Some(directories(broker));
        world.execute(crate::brokers::heartbeat(&world.state, &request));
    }
    let by_kafkas_tool = partitions::reassign(&world.state, &reassignment("t", 0, Some(&[14, 12, 13])));
    assert_ne!(by_kafkas_tool.response.responses[0].partitions[0].error_code, 0);
    accepted(world.operate(moving(&[(0, &[14, 12, 13])], false)));
    assert_refused(world.operate(moving(&[(1, &[15, 12, 13])], true)), false, "broker 15 is full, failing or cordoned");
}

#[test]
fn a_risk_needs_force() {
    let assert_warns = |world: &mut TestController, replicas: &[i32], part: &str| {
        assert_refused(world.operate(moving(&[(0, replicas)], false)), false, part);
        assert!(world.written.is_empty());
        assert!(accepted(world.preview_of(moving(&[(0, replicas)], true))).contains(part));
    };
    let mut world = cluster();
    assert_warns(&mut world, &[11, 12], "2 replicas instead of 3");
    assert_warns(&mut world, &[11, 12, 13, 14], "replication factor would increase for t-0");

    let mut draft = ImageDraft::of(&world.state.image);
    draft.push(config_record(&Resource::topic("t"), None, "follower.replication.throttled.replicas", Some("0:14")));
    draft.push(config_record(&Resource::BrokerDefault, None, "follower.replication.throttled.rate", Some("999")));
    world.execute(Decision { draft, response: (), note: None });
    assert_warns(&mut world, &[11, 12, 14], "999 bytes per second, and producers write 1000");

    world.set_isr("t", 0, &[11]);
    assert_warns(&mut world, &[14, 12, 13], "do not end until it is: t-0");
    world.kill_broker(14);
    assert_warns(&mut world, &[11, 12, 14], "Broker 14 is down");
}

#[test]
fn a_check_from_the_planners_thread_counts_only_while_its_partitions_are_unchanged() {
    let mut world = cluster();
    let Operation::Move { assignments, .. } = moving(&[(0, &[14, 12, 13])], false) else { unreachable!() };
    let before = world.state.image.topics.clone();
    world.reassign_one("t", 1, Some(&[11, 12, 14]));
    assert!(are_unchanged(&assignments, &before, &world.state.image.topics));
    world.reassign_one("t", 0, Some(&[11, 12, 14]));
    assert!(!are_unchanged(&assignments, &before, &world.state.image.topics));
}
