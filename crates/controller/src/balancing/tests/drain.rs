//! Tests draining and removing brokers, and what is refused.

use metadata::Resource;
use private_api::admin_messages::Operation;
use protocol::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use record::BrokerId;

use super::test_cluster::{GIB, TOPIC, TestCluster, drain, on_three_brokers, remove};
use crate::{partitions, replica_placement, topics};

#[test]
fn two_brokers_are_drained_as_the_preview_says() {
    let mut cluster = TestCluster::new(5, &on_three_brokers(6));
    let preview = cluster.run(&drain(&[1, 2]));
    assert_eq!((preview.move_count, preview.bytes), (6, 120 * GIB));
    assert_eq!(cluster.status().remaining[0].bytes, preview.bytes, "the status need not wait for a round");
    cluster.pass(60);
    assert_eq!((cluster.replica_counts(), cluster.started), (vec![0, 0, 6, 6, 6], 12));
    assert!(cluster.status().remaining.is_empty() && cluster.entries("move.").is_empty());
    assert_eq!(cluster.entries("drain."), ["1", "2"]);
}

#[test]
fn a_drain_that_cannot_end_is_refused_with_the_reason() {
    let mut cluster = TestCluster::new(4, &on_three_brokers(3));
    assert!(cluster.refusal(&drain(&[])).contains("No broker is named"));
    assert!(cluster.refusal(&drain(&[1, 9])).contains("Broker 9 does not exist"));
    assert!(cluster.refusal(&drain(&[1, 2])).contains("Add a broker"));
    cluster.other_bytes.insert(4, 785 * GIB);
    cluster.pass(5);
    assert!(cluster.refusal(&drain(&[1])).contains("% full"));
    assert!(!cluster.run(&Operation::Drain { brokers: vec![1], remove: false, force: true }).blocked.is_empty());
    cluster.run(&drain(&[1]));

    let racks = TestCluster::in_racks(&["a", "b", "c", "c"].map(Some), &[&[1, 2, 3]]);
    assert!(racks.refusal(&drain(&[1])).contains("racks"));
}

#[test]
fn draining_the_last_in_sync_replica_is_warned_of_and_refused_if_its_broker_is_down() {
    let mut cluster = TestCluster::new(3, &[&[1], &[2]]);
    assert!(cluster.run(&drain(&[1])).warnings[0].contains("only in-sync replica"));
    cluster.kill(2);
    assert!(cluster.refusal(&remove(2)).contains("without a leader"));
}

#[test]
fn a_drain_warns_of_a_throttle_below_the_write_rate() {
    let mut cluster = TestCluster::new(4, &[&[1, 2, 3]]);
    cluster.write_rate = 2000;
    cluster.set(&Resource::topic(TOPIC), "leader.replication.throttled.replicas", "0:1");
    cluster.set(&Resource::Broker(BrokerId(1)), "leader.replication.throttled.rate", "1000");
    cluster.pass(5);
    assert!(cluster.run(&drain(&[2])).warnings[0].contains("leader.replication.throttled.rate of broker 1"));
}

#[test]
fn only_the_broker_that_leaves_may_run_an_older_release() {
    let mut cluster = TestCluster::new(4, &[&[1, 2, 3]]);
    cluster.start_with(3, None, false);
    assert!(cluster.refusal(&drain(&[1])).contains("Node 3 runs Kafka or an older release"));
    cluster.run(&drain(&[3]));
    cluster.pass(20);
    assert_eq!(cluster.replicas(0), [1, 2, 4]);
}

#[test]
fn cancelling_a_drain_restores_the_assignments() {
    let mut cluster = TestCluster::new(4, &[&[1, 2, 3]]);
    cluster.copies = false;
    cluster.run(&drain(&[1]));
    cluster.pass(5);
    assert_eq!(cluster.run(&Operation::CancelDrain { brokers: vec![1] }).move_count, 1);
    cluster.pass(20);
    assert_eq!((cluster.replicas(0), cluster.entries("")), (vec![1, 2, 3], vec!["created".to_owned()]));
}

#[test]
fn a_broker_is_unregistered_once_it_is_empty_stopped_and_no_voter() {
    let mut cluster = TestCluster::new(4, &[&[1, 2, 3]]);
    let obstacle = |cluster: &TestCluster| cluster.status().blocked[0].message.clone();
    cluster.world.state.quorum.voters.push(BrokerId(3));
    cluster.run(&remove(3));
    cluster.run(&drain(&[3]));
    cluster.pass(20);
    assert!(obstacle(&cluster).contains("voter"));
    cluster.world.state.quorum.voters.pop();
    cluster.pass(10);
    assert!(obstacle(&cluster).contains("Stop its process"));
    cluster.kill(3);
    cluster.pass(10);
    assert_eq!((cluster.replica_counts(), cluster.entries("")), (vec![1, 1, 1], vec!["created".to_owned()]));
}

#[test]
fn a_draining_broker_gets_new_partitions_only_if_it_is_needed_and_never_leads_them() {
    let mut cluster = TestCluster::in_racks(&["a", "b", "c", "c"].map(Some), &[]);
    cluster.run(&drain(&[1]));
    let placed =
        |factor| replica_placement::place(&cluster.world.state, &cluster.world.state.image, 0..12, factor).unwrap();
    assert!(placed(3).iter().all(|replicas| !replicas.contains(&BrokerId(1))));
    assert!(placed(4).iter().all(|replicas| replicas[1..].contains(&BrokerId(1))));
}

#[test]
fn a_draining_broker_does_not_get_its_leaderships_back() {
    let mut cluster = TestCluster::new(3, &[&[1, 2, 3]]);
    cluster.run(&Operation::Drain { brokers: vec![1], remove: false, force: true });
    cluster.start(1);
    cluster.pass(10);
    cluster.world.execute(partitions::elect_preferred(&cluster.world.state));
    assert_eq!((cluster.leader(0), cluster.partition(0).isr.len()), (2, 3));
}

#[test]
fn a_broker_that_dies_during_a_blocked_drain_is_healed() {
    let mut cluster = TestCluster::in_racks(&["a", "b", "c", "c"].map(Some), &[&[1, 2, 3]]);
    cluster.run(&Operation::Drain { brokers: vec![1], remove: false, force: true });
    cluster.kill(1);
    cluster.pass(890);
    assert_eq!(cluster.started, 0, "a drain gives up no rack");
    cluster.pass(30);
    assert_eq!(cluster.replicas(0), [4, 2, 3]);
}

#[test]
fn a_broker_that_has_just_stopped_is_removed_within_a_session_timeout() {
    let mut cluster = TestCluster::new(4, &[&[1, 2, 3]]);
    cluster.kill(4);
    cluster.fetchers = vec![BrokerId(4)];
    cluster.run(&remove(4));
    cluster.pass(30);
    assert!(cluster.status().blocked[0].message.contains("If it still runs, stop it"));
    cluster.fetchers.clear();
    cluster.pass(10);
    assert_eq!(cluster.replica_counts(), [1, 1, 1]);
}

#[test]
fn a_partition_counts_as_one_move_from_the_preview_to_its_last_replica() {
    let mut cluster = TestCluster::new(5, &on_three_brokers(3));
    let left = |cluster: &TestCluster| cluster.status().remaining.iter().map(|it| it.moves).sum::<u64>();
    cluster.copies = false;
    assert_eq!((cluster.run(&drain(&[1, 2])).move_count, left(&cluster)), (3, 3));
    for _ in 0..3 {
        cluster.pass(5);
        assert_eq!((cluster.status().moving.len(), left(&cluster)), (3, 3));
    }
}

#[test]
fn partitions_that_are_added_during_a_move_get_the_factor_of_the_topic() {
    let mut cluster = TestCluster::new(4, &[&[1, 2, 3]]);
    cluster.copies = false;
    cluster.run(&drain(&[1]));
    cluster.pass(5);
    assert_eq!(cluster.replicas(0).len(), 4);
    let topics = vec![CreatePartitionsTopic { name: TOPIC.into(), count: 2, assignments: None, ..Default::default() }];
    let request = CreatePartitionsRequest { topics, ..Default::default() };
    cluster.world.execute(topics::create_partitions(&cluster.world.state, &request, &Default::default()));
    assert_eq!(cluster.replicas(1).len(), 3);
}
