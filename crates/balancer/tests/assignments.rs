//! The check of assignments that an operator has chosen.

use balancer::planner::{CheckedAssignments, check_assignments};
use private_api::admin_messages::Assignment;

use crate::cluster::{Cluster, GIB, directory};

/// Two partitions of 10 GiB on brokers 1, 2 and 3.
fn cluster() -> Cluster {
    let mut cluster = Cluster::in_racks("abcca");
    (0..2).for_each(|_| _ = cluster.add_partition("orders", &[1, 2, 3], 10 * GIB));
    cluster
}

fn check(cluster: &Cluster, assignments: &[(i32, &[i32])]) -> CheckedAssignments {
    let assignment = |&(partition, replicas): &(i32, &[i32])| Assignment {
        topic: "orders".into(),
        partition,
        replicas: replicas.to_vec(),
    };
    check_assignments(&cluster.model, &assignments.iter().map(assignment).collect::<Vec<_>>(), 85)
}

#[track_caller]
fn assert_says(sentences: &[String], words: &str) {
    assert!(sentences.len() == 1 && sentences[0].contains(words), "{sentences:?}");
}

#[test]
fn a_good_assignment_is_a_move_and_an_unchanged_one_is_none() {
    let checked = check(&cluster(), &[(0, &[1, 2, 4]), (1, &[1, 2, 3])]);
    assert_eq!((checked.moves.len(), checked.moves[0].bytes), (1, 10 * GIB));
    assert!(checked.refusals.is_empty() && checked.warnings.is_empty());
}

#[test]
fn impossible_assignments_are_refused() {
    let mut cluster = cluster();
    assert_says(&check(&cluster, &[(2, &[1])]).refusals, "orders-2 does not exist");
    assert_says(&check(&cluster, &[(0, &[1, 2, 9])]).refusals, "broker 9, which does not exist");
    assert_says(&check(&cluster, &[(0, &[])]).refusals, "no replica");
    assert_says(&check(&cluster, &[(0, &[1, 1])]).refusals, "two replicas on one broker");
    assert_says(&check(&cluster, &[(0, &[1, 2, 4]), (0, &[1, 2, 4])]).refusals, "named twice");
    cluster.begin(&check(&cluster, &[(1, &[1, 2, 4])]).moves[0]);
    assert_says(&check(&cluster, &[(1, &[5, 2, 3])]).refusals, "is being reassigned");
    cluster.drain(4);
    assert_says(&check(&cluster, &[(0, &[1, 2, 4])]).refusals, "being drained");
    (1..=2).for_each(|id| cluster.lose(id));
    assert_says(&check(&cluster, &[(0, &[1, 2])]).refusals, "last in-sync replica");
    cluster.lose(3);
    assert_says(&check(&cluster, &[(0, &[5, 2, 3])]).refusals, "no leader");
}

#[test]
fn a_burst_of_writes_refuses_no_move() {
    let mut cluster = cluster();
    cluster.model.partitions[0].write_rate = GIB;
    for (used_bytes, warnings) in [(50 * GIB, 0), (85 * GIB, 1)] {
        cluster.broker(4).directories = vec![directory(used_bytes, 100 * GIB)];
        let checked = check(&cluster, &[(0, &[1, 2, 4])]);
        assert_eq!((checked.refusals.len(), checked.warnings.len()), (0, warnings));
    }
}

#[test]
fn the_space_of_all_assignments_adds_up() {
    let mut cluster = cluster();
    cluster.broker(4).directories = vec![directory(82 * GIB, 100 * GIB)];
    assert_says(&check(&cluster, &[(0, &[1, 2, 4])]).warnings, "over 80 % full");
    assert_says(&check(&cluster, &[(0, &[1, 2, 4]), (1, &[1, 2, 4])]).refusals, "no space for 20480 MiB");
    cluster.broker(4).directories[0].is_target = false;
    assert_says(&check(&cluster, &[(0, &[1, 2, 4])]).refusals, "is full, failing or cordoned");
}

#[test]
fn risks_are_warned_of() {
    let mut cluster = cluster();
    assert_says(&check(&cluster, &[(0, &[1, 2, 5])]).warnings, "2 racks instead of 3");
    assert_says(&check(&cluster, &[(0, &[1])]).warnings, "1 replica instead of 3, which is below its min.insync");
    cluster.lose(4);
    assert_says(&check(&cluster, &[(0, &[1, 2, 4])]).warnings, "Broker 4 is down");
}
