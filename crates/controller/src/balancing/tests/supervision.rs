//! Tests what happens to a move while it is under way.

use balancer::plan::{Cause, Reason};
use metadata::Resource;
use private_api::admin_messages::Operation;
use protocol::Uuid;
use protocol::remove_topic_record::RemoveTopicRecord;
use record::BrokerId;

use super::test_cluster::{GIB, TOPIC, TOPIC_ID, TestCluster, drain, on_three_brokers, remove};
use crate::owned_moves::OwnedMove;

/// Five brokers, and one partition that moves from the draining broker 1 to the returned target and copies nothing.
fn during_a_move(replicas: &[i32]) -> (TestCluster, i32) {
    let mut cluster = TestCluster::new(5, &[replicas]);
    cluster.copies = false;
    cluster.run(&drain(&[1]));
    cluster.pass(5);
    let target = target_of(&cluster);
    (cluster, target)
}

fn target_of(cluster: &TestCluster) -> i32 {
    cluster.partition(0).adding[0].value()
}

#[test]
fn a_broker_takes_part_in_four_large_moves_or_in_bundles_of_tiny_ones() {
    for (partition_bytes, expected) in [(GIB, 4), (1000, 64)] {
        let mut cluster = TestCluster::new(4, &on_three_brokers(70));
        (cluster.partition_bytes, cluster.copies) = (partition_bytes, false);
        cluster.pass(5);
        cluster.run(&drain(&[1]));
        cluster.pass(15);
        let status = cluster.status();
        assert_eq!((status.moving.len(), status.remaining[0].moves), (expected, 70));
        cluster.set_isr(status.moving[0].planned.partition, &[1, 2, 3, 4]);
        let state = &cluster.world.state;
        assert!(cluster.world.balancing.next_round_at() - state.now < std::time::Duration::from_millis(100));
        cluster.pass(5);
        assert_eq!((cluster.status().moving.len(), cluster.started), (expected, expected + 1));
    }
}

#[test]
fn a_leader_is_the_source_of_four_moves_at_most() {
    let mut cluster = TestCluster::new(6, &[&[1, 2][..]; 12]);
    cluster.copies = false;
    cluster.run(&drain(&[2]));
    cluster.pass(15);
    assert_eq!(cluster.started, 4);
}

#[test]
fn a_move_keeps_its_old_replica_until_min_isr_remains_without_it() {
    let (mut cluster, target) = during_a_move(&[1, 2, 3]);
    cluster.set_isr(0, &[1, target]);
    cluster.pass(5);
    assert!(cluster.partition(0).is_reassigning());
    assert_eq!(cluster.blocked(), [(Reason::Drain, Cause::Waiting)]);
    let cancelled = cluster.run(&Operation::CancelDrain { brokers: vec![1] });
    assert_eq!(
        (cancelled.move_count, cancelled.warnings.len()),
        (0, 1),
        "the new replica keeps the ISR at its minimum"
    );
    cluster.set_isr(0, &[1, 2, target]);
    assert_eq!(cluster.replicas(0), [target, 2, 3]);
}

#[test]
fn a_restart_of_the_draining_broker_does_not_drop_one_of_the_last_two_copies() {
    let (mut cluster, target) = during_a_move(&[1, 2, 3]);
    cluster.set_isr(0, &[1, target]);
    cluster.kill(1);
    cluster.pass(60);
    assert_eq!((cluster.replicas(0), cluster.leader(0)), (vec![target, 2, 3, 1], target));
    assert_eq!(cluster.partition(0).elr[..], [BrokerId(1)]);
}

#[test]
fn a_lost_replica_stays_eligible_while_running_replicas_can_still_restore_min_isr() {
    let (mut cluster, target) = during_a_move(&[1, 2, 3]);
    cluster.set_isr(0, &[1, target]);
    cluster.kill(1);
    cluster.pass(960);
    assert_eq!((cluster.replicas(0), &cluster.partition(0).elr[..]), (vec![target, 2, 3, 1], &[BrokerId(1)][..]));
    cluster.set_isr(0, &[target, 2]);
    assert_eq!(cluster.replicas(0), [target, 2, 3]);
}

#[test]
fn a_move_that_waits_for_a_lost_replica_replaces_that_one_instead() {
    let (mut cluster, target) = during_a_move(&[1, 2]);
    cluster.kill(2);
    cluster.set_isr(0, &[1, target]);
    cluster.pass(890);
    assert_eq!(cluster.replicas(0), [target, 2, 1]);
    cluster.copies = true;
    cluster.pass(40);
    assert_eq!((cluster.replica_counts()[..2].to_vec(), cluster.partition(0).isr.len()), (vec![0, 0], 2));
}

#[test]
fn healing_ends_even_if_min_isr_needs_two_new_replicas() {
    let mut cluster = TestCluster::new(8, &[&[1, 2, 3]]);
    cluster.set(&Resource::topic(TOPIC), "min.insync.replicas", "3");
    cluster.kill(2);
    cluster.kill(3);
    cluster.pass(960);
    assert_eq!((cluster.partition(0).isr.len(), cluster.replicas(0).len()), (3, 3));
}

#[test]
fn a_returned_broker_cancels_a_heal_once_it_is_in_sync() {
    let mut cluster = TestCluster::new(4, &[&[3, 1, 2]]);
    cluster.copies = false;
    cluster.kill(3);
    cluster.pass(905);
    cluster.start(3);
    cluster.pass(10);
    assert_eq!(cluster.replicas(0), [4, 1, 2, 3]);
    cluster.set_isr(0, &[1, 2, 3]);
    cluster.pass(5);
    assert_eq!(cluster.replicas(0), [3, 1, 2]);
    assert_eq!(cluster.world.state.sessions.moves.summary().finished.len(), 0);
}

#[test]
fn a_move_survives_a_restart_of_its_target_but_gets_another_if_that_stays_away() {
    let (mut cluster, target) = during_a_move(&[1, 2, 3]);
    cluster.kill(target);
    cluster.pass(50);
    cluster.start(target);
    cluster.pass(20);
    assert_eq!((cluster.started, target_of(&cluster)), (1, target));
    cluster.kill(target);
    cluster.pass(75);
    assert_eq!((cluster.started, cluster.replicas(0)), (2, vec![9 - target, 2, 3, 1]));
}

#[test]
fn a_move_goes_on_when_its_source_dies_and_after_a_failover() {
    let (mut cluster, target) = during_a_move(&[1, 2, 3]);
    cluster.kill(1);
    cluster.fail_over();
    cluster.copies = true;
    cluster.pass(15);
    assert_eq!((cluster.started, cluster.replicas(0), cluster.leader(0)), (1, vec![target, 2, 3], target));
}

#[test]
fn a_move_is_not_cancelled_while_its_partition_has_no_leader() {
    let (mut cluster, target) = during_a_move(&[1]);
    cluster.kill(1);
    cluster.kill(target);
    cluster.pass(1000);
    assert_eq!(cluster.replicas(0), [target, 1]);
    assert!(cluster.blocked().contains(&(Reason::Drain, Cause::NoLeader)));
}

#[test]
fn a_move_gets_another_target_when_a_disk_passes_95_percent() {
    let (mut cluster, target) = during_a_move(&[1, 2, 3]);
    cluster.other_bytes.insert(target, 950 * GIB);
    cluster.pass(15);
    assert_eq!(target_of(&cluster), target);
    cluster.other_bytes.insert(target, 951 * GIB);
    cluster.pass(15);
    assert_eq!(target_of(&cluster), 9 - target);
}

#[test]
fn a_target_that_a_move_has_filled_does_not_get_it_again_at_once() {
    for limit in ["85", "90"] {
        let mut cluster = TestCluster::new(4, &[&[1, 2, 3]]);
        cluster.set(&Resource::BrokerDefault, "ottla.balance.disk.percent.max", limit);
        (cluster.copies, cluster.copied_bytes) = (false, 995 * GIB);
        cluster.run(&drain(&[1]));
        cluster.pass(60);
        assert_eq!((cluster.started, cluster.replicas(0)), (1, vec![1, 2, 3]), "{limit}");
    }
}

#[test]
fn a_stalled_move_gets_another_leader_and_then_another_target() {
    let (mut cluster, target) = during_a_move(&[1, 2, 3]);
    cluster.pass(500);
    cluster.copied_bytes = GIB;
    cluster.pass(590);
    assert_eq!((cluster.leader(0), cluster.status().remaining[0].bytes), (1, 9 * GIB));
    cluster.pass(20);
    assert_eq!((cluster.leader(0), target_of(&cluster)), (2, target));
    cluster.pass(615);
    assert_eq!(target_of(&cluster), 9 - target);
}

#[test]
fn an_operators_throttle_is_reported_and_cancels_nothing() {
    let (mut cluster, target) = during_a_move(&[1, 2, 3]);
    cluster.write_rate = 2000;
    cluster.set(&Resource::topic(TOPIC), "follower.replication.throttled.replicas", "*");
    cluster.set(&Resource::BrokerDefault, "follower.replication.throttled.rate", "1000");
    cluster.pass(5);
    assert!(cluster.status().blocked[0].message.contains("follower.replication.throttled.rate"));
    cluster.pass(1300);
    assert_eq!((cluster.started, cluster.leader(0), target_of(&cluster)), (1, 1, target));
    assert_eq!(cluster.blocked(), [(Reason::Drain, Cause::Stalled)]);
}

#[test]
fn the_entry_of_a_deleted_topic_is_deleted() {
    let (mut cluster, _) = during_a_move(&[1, 2, 3]);
    cluster.write(RemoveTopicRecord { topic_id: Uuid(TOPIC_ID.0), ..Default::default() });
    cluster.pass(10);
    assert!(cluster.entries("move.").is_empty() && cluster.status().remaining.is_empty());
}

#[test]
fn a_move_that_an_operator_cancels_stays_away_for_an_hour_or_until_the_command_is_repeated() {
    let (mut cluster, _) = during_a_move(&[1, 2, 3]);
    cluster.reassign(0, None);
    cluster.fail_over();
    cluster.pass(3590);
    assert_eq!((cluster.started, cluster.blocked()), (1, vec![(Reason::Drain, Cause::Cancelled)]));
    cluster.pass(30);
    assert_eq!(cluster.started, 2);
    cluster.reassign(0, None);
    cluster.pass(10);
    assert_eq!(cluster.run(&drain(&[1])).move_count, 1);
    cluster.pass(10);
    assert_eq!(cluster.started, 3);
}

#[test]
fn a_reassignment_of_somebody_else_is_only_reported() {
    let mut cluster = TestCluster::new(5, &[&[1, 2, 3]]);
    cluster.copies = false;
    cluster.reassign(0, Some(&[1, 2, 4]));
    // An older controller has left the entry of an earlier move with the same target behind.
    let replicas = |ids: [i32; 3]| ids.into_iter().map(BrokerId).collect();
    let stale = OwnedMove {
        reason: Reason::Heal,
        old_replicas: replicas([1, 2, 5]),
        new_replicas: replicas([1, 2, 4]),
        bytes: 0,
    };
    cluster.write(OwnedMove::record((TOPIC_ID, 0), Some(&stale)));
    cluster.kill(4);
    cluster.run(&remove(4));
    cluster.pass(1000);
    assert_eq!(cluster.replicas(0), [1, 2, 4, 3]);
    let blocked = cluster.blocked();
    assert!(blocked.contains(&(Reason::Requested, Cause::Stalled)), "{blocked:?}");
    assert!(blocked.contains(&(Reason::Heal, Cause::OtherReassignment)), "{blocked:?}");
}

#[test]
fn an_operator_takes_a_move_over_by_reassigning_its_partition() {
    let (mut cluster, target) = during_a_move(&[1, 2, 3]);
    cluster.reassign(0, Some(&[target, 2, 3]));
    assert!(cluster.entries("move.").is_empty());
    cluster.set_isr(0, &[1, target]);
    assert_eq!(cluster.replicas(0), [target, 2, 3], "it completes by Kafka's rule");
}
