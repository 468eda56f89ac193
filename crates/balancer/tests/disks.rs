//! Space at the targets, and relief of full directories.

use balancer::cluster_model::{Mobility, Reassignment};
use balancer::plan::{Cause, Plan, Reason};

use crate::cluster::{Cluster, GIB, MIB, bytes_of, directory};

/// Broker 1 is drained, and broker 2 has directories of 100 GiB with so many GiB used.
fn draining_into(used: &[u64]) -> Cluster {
    let mut cluster = Cluster::of(2);
    cluster.broker(2).directories = used.iter().map(|&used| directory(used * GIB, 100 * GIB)).collect();
    cluster.drain(1);
    cluster
}

fn outcome(plan: Plan) -> (usize, Vec<Cause>) {
    (plan.moves.len(), plan.blocked.iter().map(|blocked| blocked.cause).collect())
}

#[test]
fn a_drain_fills_a_directory_to_80_percent_and_healing_to_90() {
    let mut cluster = Cluster::of(3);
    cluster.broker(2).directories = vec![directory(70 * GIB, 100 * GIB)];
    (0..5).for_each(|_| _ = cluster.add_partition("orders", &[1, 3], 5 * GIB));
    cluster.drain(1);
    assert_eq!(outcome(cluster.plan()), (2, vec![Cause::NoSpace]));
    cluster.lose(1);
    cluster.goals.relieve_disks = false;
    assert_eq!(outcome(cluster.plan()), (4, vec![Cause::NoSpace]));
}

#[test]
fn a_disk_above_the_limit_takes_a_small_drain_if_no_other_can() {
    for (brokers, partitions, targets) in [(2, 3, vec![2; 3]), (3, 3, vec![3; 3]), (2, 30, vec![])] {
        let mut cluster = Cluster::of(brokers);
        cluster.broker(2).directories = vec![directory(0, 50 * GIB)];
        cluster.add_partition("archive", &[2], 41 * GIB);
        cluster.add_topic("orders", partitions, 1, &[1], 100 * MIB);
        cluster.drain(1);
        assert_eq!(Vec::from_iter(cluster.plan().moves.iter().map(|planned| planned.new_replicas[0])), targets);
    }
}

#[test]
fn a_disk_that_other_files_fill_takes_replicas_while_its_free_space_is_ample() {
    let mut cluster = draining_into(&[96]);
    cluster.add_topic("orders", 30, 1, &[1], 100 * MIB);
    assert_eq!(cluster.settle().len(), 2);
    assert_eq!(outcome(cluster.plan()), (0, vec![Cause::NoSpace]));
}

#[test]
fn a_replica_needs_its_space_in_one_directory() {
    let mut cluster = draining_into(&[60, 60]);
    cluster.add_partition("orders", &[1], 30 * GIB);
    assert_eq!(outcome(cluster.plan()), (0, vec![Cause::NoSpace]));
}

#[test]
fn replicas_that_need_two_directories_move_in_two_rounds() {
    let mut cluster = draining_into(&[40, 41]);
    cluster.add_topic("orders", 2, 1, &[1], 30 * GIB);
    assert_eq!(outcome(cluster.plan()), (1, vec![]));
    assert_eq!(outcome(cluster.preview()), (2, vec![]));
    assert_eq!(cluster.settle().len(), 2);
}

#[test]
fn replicas_arrive_together_only_if_they_fit_into_each_directory_that_the_broker_may_choose() {
    // The second directory is too full to be chosen, half empty, and the emptiest after the first move.
    for (used, capacity, together) in [(99, 100, 2), (0, 100, 1), (4000, 4950, 1)] {
        let mut cluster = Cluster::of(2);
        cluster.broker(2).directories.push(directory(used * GIB, capacity * GIB));
        cluster.add_topic("orders", 2, 1, &[1], 100 * GIB);
        cluster.drain(1);
        cluster.goals.relieve_disks = false;
        assert_eq!(outcome(cluster.plan()), (together, vec![]), "{used} of {capacity}");
    }
}

#[test]
fn a_replica_must_also_fit_into_a_larger_directory_with_nearly_as_many_free_bytes() {
    // The first directory has 300 GiB free, and room for 100.
    for (free, capacity, moves) in [(295, 2000, 0), (280, 2000, 1), (295, 1000, 1)] {
        let mut cluster = Cluster::of(2);
        cluster.broker(2).directories =
            vec![directory(700 * GIB, 1000 * GIB), directory((capacity - free) * GIB, capacity * GIB)];
        cluster.add_partition("orders", &[1], 99 * GIB);
        cluster.drain(1);
        cluster.goals.relieve_disks = false;
        assert_eq!(cluster.plan().moves.len(), moves, "{free} of {capacity} are free");
    }
}

#[test]
fn what_is_written_during_the_copy_needs_space_too() {
    let mut cluster = draining_into(&[60]);
    cluster.add_partition("orders", &[1], 16 * GIB);
    assert_eq!(outcome(cluster.plan()), (1, vec![]));
    cluster.model.partitions[0].write_rate = 8 * MIB;
    assert_eq!(outcome(cluster.plan()), (0, vec![Cause::NoSpace]));
}

#[test]
fn a_move_under_way_reserves_what_it_has_not_yet_copied() {
    let mut cluster = draining_into(&[50]);
    cluster.add_topic("orders", 2, 1, &[1], 20 * GIB);
    let partition = cluster.begin(&cluster.plan().moves[0]);
    assert_eq!(outcome(cluster.plan()), (0, vec![Cause::NoSpace]));
    let copied = Reassignment::Adding { copied_bytes: 15 * GIB };
    cluster.model.partitions[partition].replicas[0].reassignment = Some(copied);
    assert_eq!(outcome(cluster.plan()), (1, vec![]));
}

/// Broker 1 has 88 of 100 GiB in replicas of 2 GiB.
fn with_full_disk() -> Cluster {
    let mut cluster = Cluster::of(3);
    cluster.broker(1).directories = vec![directory(0, 100 * GIB)];
    cluster.add_topic("orders", 44, 1, &[1], 2 * GIB);
    cluster
}

#[test]
fn a_directory_above_85_percent_is_relieved_to_80() {
    let mut cluster = with_full_disk();
    let plan = cluster.plan();
    assert!(plan.moves.iter().all(|planned| planned.reason == Reason::RelieveDisk));
    assert_eq!(bytes_of(&plan.moves), 8 * GIB);
    plan.moves.iter().for_each(|planned| _ = cluster.begin(planned));
    assert_eq!(cluster.plan(), Plan::default());
}

#[test]
fn relief_can_be_switched_off_and_respects_pins() {
    let mut cluster = with_full_disk();
    cluster.model.partitions.iter_mut().for_each(|partition| partition.mobility = Mobility::Pinned);
    assert_eq!(outcome(cluster.plan()), (0, vec![Cause::Pinned]));
    cluster.goals.relieve_disks = false;
    assert_eq!(cluster.plan(), Plan::default());
}

#[test]
fn a_broker_is_not_emptied_because_other_files_fill_its_disk() {
    let mut cluster = Cluster::of(2);
    cluster.broker(1).directories = vec![directory(900 * GIB, 1000 * GIB)];
    cluster.add_topic("orders", 10, 1, &[1], GIB);
    let plan = cluster.plan();
    assert!(plan.blocked[0].message.contains("other files"), "{plan:?}");
    assert!(plan.moves.is_empty());
}

#[test]
fn nothing_moves_between_brokers_on_one_full_file_system() {
    let mut cluster = with_full_disk();
    cluster.model.brokers.iter_mut().for_each(|broker| broker.directories = vec![directory(88 * GIB, 100 * GIB)]);
    assert_eq!(outcome(cluster.plan()), (0, vec![Cause::NoSpace]), "only the broker with replicas needs relief");
    cluster.goals.disk_percent_max = 100;
    assert_eq!(cluster.plan(), Plan::default());
}
