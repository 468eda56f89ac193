//! Tests that a rack which healing has given up is filled again, and that no other placement is undone.

use balancer::plan::{Cause, Reason};
use metadata::Resource;
use private_api::admin_messages::Operation;

use super::test_cluster::{GIB, TestCluster};

/// Healing has replaced broker 5, the only one in rack c. Partition 1 is pinned, and partition 2 never was in rack c.
fn healed() -> TestCluster {
    let mut cluster =
        TestCluster::in_racks(&["a", "a", "b", "b", "c"].map(Some), &[&[1, 3, 5], &[2, 4, 5], &[1, 2, 3]]);
    cluster.reassign(1, Some(&[2, 4, 5]));
    cluster.kill(5);
    cluster.pass(950);
    assert_eq!((cluster.replica_counts()[4], cluster.blocked()), (0, vec![(Reason::RepairRacks, Cause::NoTarget)]));
    cluster
}

#[track_caller]
fn assert_says(cluster: &TestCluster, parts: [&str; 2]) {
    let blocked = cluster.status().blocked;
    assert!(blocked.iter().any(|it| parts.iter().all(|part| it.message.contains(part))), "{blocked:?}");
}

#[test]
fn a_rack_that_is_back_is_filled_again_but_for_partitions_that_were_placed_by_hand() {
    let mut cluster = healed();
    let pinned = cluster.replicas(1);
    cluster.start(5);
    cluster.fail_over();
    cluster.pass(280);
    assert_says(&cluster, ["letters-0", "They move in"]);
    cluster.pass(60);
    assert!(cluster.replicas(0).contains(&5));
    assert_eq!((cluster.replicas(1), cluster.replicas(2)), (pinned.clone(), vec![1, 2, 3]));
    assert_eq!((cluster.entries("racks.").len(), cluster.blocked()), (1, vec![(Reason::RepairRacks, Cause::Pinned)]));
    assert_says(&cluster, ["letters-1", "--unpin"]);

    cluster.reassign(1, Some(&pinned));
    cluster.pass(10);
    assert!(cluster.entries("racks.").is_empty() && cluster.blocked().is_empty(), "the operator has accepted it");
}

#[test]
fn partitions_that_cannot_get_their_rack_back_are_named_with_the_remedy() {
    let mut cluster = healed();
    cluster.other_bytes.insert(5, 895 * GIB);
    cluster.start(5);
    cluster.pass(340);
    assert_says(&cluster, ["letters-0", "% full"]);
    cluster.set(&Resource::BrokerDefault, "ottla.balance.after.ms", "-1");
    cluster.other_bytes.clear();
    cluster.pass(60);
    assert_says(&cluster, ["letters-0", "`ottla cluster balance`"]);
    cluster.run(&Operation::Balance { bytes_max: None });
    cluster.pass(60);
    assert!(cluster.replicas(0).contains(&5));
}
