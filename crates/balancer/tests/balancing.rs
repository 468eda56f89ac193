//! The share of new brokers, rack repair, and evening out replicas and leaders.

use balancer::cluster_model::Mobility;
use balancer::plan::{Balance, Cause, Plan, Reason};

use crate::cluster::{Cluster, GIB, MIB, bytes_of, directory};

/// Each amount is within a tenth of the mean, or less than one away from it.
#[track_caller]
fn assert_even(amounts: &[u64]) {
    let (total, brokers) = (amounts.iter().sum::<u64>(), amounts.len() as u64);
    let is_close = |amount: &u64| (amount * brokers).abs_diff(total) <= (total / 10).max(brokers - 1);
    assert!(amounts.iter().all(is_close), "{amounts:?}");
}

fn three_brokers_and(new_brokers: usize) -> Cluster {
    let mut cluster = Cluster::of(3);
    (0..new_brokers).for_each(|_| _ = cluster.add_broker());
    cluster.goals.balance = Balance::NewBrokers;
    cluster
}

fn balanced(mut cluster: Cluster) -> Cluster {
    cluster.goals.balance = Balance::All;
    cluster
}

#[test]
fn a_fourth_broker_gets_a_quarter_of_the_replicas_and_leaders() {
    let mut cluster = three_brokers_and(1);
    cluster.add_topic("orders", 12, 3, &[1, 2, 3], 10 * GIB);
    assert_eq!(bytes_of(&cluster.settle()), 90 * GIB);
    assert_eq!(cluster.replica_counts(), [9, 9, 9, 9]);
    assert_eq!(cluster.leader_counts(), [3, 3, 3, 3]);
}

#[test]
fn new_brokers_get_their_share_whatever_the_counts_and_sizes() {
    for (new_brokers, replicas) in [(1, 1), (1, 3), (2, 1), (2, 2), (2, 3), (6, 3)] {
        for (partitions, size_bytes) in [(3, 0), (6, MIB), (10, 20 * GIB), (24, 100), (50, 0), (50, GIB)] {
            let mut cluster = three_brokers_and(new_brokers);
            cluster.add_topic("orders", partitions, replicas, &[1, 2, 3], size_bytes);
            cluster.settle();
            println!("{new_brokers} new brokers, {partitions} partitions with {replicas} replicas");
            assert_even(&cluster.replica_counts());
            assert_even(&cluster.leader_counts());
        }
    }
}

#[test]
fn two_new_brokers_get_their_share_though_moved_partitions_cool_down() {
    let mut cluster = three_brokers_and(2);
    cluster.add_topic("orders", 10, 3, &[1, 2, 3], GIB);
    cluster.model.partitions.iter_mut().for_each(|partition| partition.mobility = Mobility::RecentlyMoved);
    assert_eq!(bytes_of(&cluster.preview().moves), 12 * GIB);
    cluster.settle();
    assert_eq!(cluster.replica_counts(), [6; 5]);
    assert_eq!(cluster.leader_counts(), [2; 5]);
}

#[test]
fn empty_offsets_partitions_and_data_are_both_shared_on_one_file_system() {
    for size_bytes in [MIB, 10 * GIB] {
        let mut cluster = three_brokers_and(2);
        cluster.shares_file_system = true;
        cluster
            .model
            .brokers
            .iter_mut()
            .for_each(|broker| broker.directories = vec![directory(4000 * GIB, 9000 * GIB)]);
        cluster.add_topic("__consumer_offsets", 50, 3, &[1, 2, 3], 0);
        cluster.add_topic("orders", 10, 3, &[1, 2, 3], size_bytes);
        cluster.settle();
        assert_even(&cluster.sums(|partition, _| u64::from(partition.topic == 0)));
        assert_eq!(cluster.bytes(), [6 * size_bytes; 5]);
        assert_even(&cluster.leader_counts());
    }
}

#[test]
fn topics_of_one_partition_are_shared_too() {
    let mut cluster = three_brokers_and(1);
    (0..12).for_each(|topic| _ = cluster.add_partition(&format!("topic-{topic}"), &[topic % 3 + 1], 0));
    cluster.settle();
    assert_eq!(cluster.replica_counts(), [3; 4]);
}

#[test]
fn under_replicated_partitions_keep_a_new_broker_empty_and_the_plan_says_so() {
    let mut cluster = three_brokers_and(1);
    cluster.add_topic("orders", 12, 3, &[1, 2, 3], GIB);
    cluster.model.partitions.iter_mut().for_each(|partition| partition.replicas[2].is_in_sync = false);
    let plan = cluster.plan();
    assert!(plan.moves.is_empty());
    assert!(plan.blocked.iter().any(|entry| (entry.broker, entry.cause) == (Some(4), Cause::Waiting)), "{plan:?}");
}

#[test]
fn pins_keep_a_new_broker_empty_and_the_plan_says_so() {
    let mut cluster = three_brokers_and(1);
    cluster.add_topic("orders", 12, 3, &[1, 2, 3], GIB);
    cluster.model.partitions.iter_mut().for_each(|partition| partition.mobility = Mobility::Pinned);
    let plan = cluster.plan();
    assert!(plan.moves.is_empty());
    assert!(
        plan.blocked.iter().any(|entry| (entry.broker, entry.cause, entry.partitions) == (Some(4), Cause::Pinned, 12))
    );
}

#[test]
fn a_new_broker_shares_the_load_of_its_rack_if_each_rack_holds_everything() {
    let mut cluster = Cluster::in_racks("abc");
    cluster.add_topic("orders", 12, 3, &[1, 2, 3], GIB);
    cluster.add_broker().rack = Some("c".into());
    cluster.goals.balance = Balance::NewBrokers;
    cluster.settle();
    assert_eq!(cluster.replica_counts(), [12, 12, 6, 6]);
    assert_eq!(cluster.leader_counts(), [3; 4]);
    assert_eq!(balanced(cluster).plan(), Plan::default());
}

#[test]
fn a_larger_disk_gets_more() {
    let mut cluster = balanced(Cluster::of(3));
    cluster.broker(3).directories = vec![directory(0, 2000 * GIB)];
    cluster.add_topic("orders", 120, 1, &[1, 2, 3], 10 * GIB);
    cluster.settle();
    let bytes = cluster.bytes();
    assert_even(&[bytes[0], bytes[1], bytes[2] / 2, bytes[2] / 2]);
}

#[test]
fn a_huge_partition_stays_where_it_is() {
    let mut cluster = three_brokers_and(1);
    cluster.add_partition("huge", &[1, 2, 3], 500 * GIB);
    cluster.add_topic("small", 24, 3, &[1, 2, 3], 100 * MIB);
    assert!(cluster.settle().iter().all(|planned| planned.topic == "small" || planned.bytes == 0));
    assert_even(&cluster.replica_counts());
}

#[test]
fn large_replicas_are_swapped_for_small_ones() {
    let mut cluster = balanced(Cluster::of(2));
    (0..10).for_each(|_| _ = cluster.add_partition("orders", &[1], 20 * GIB));
    (0..10).for_each(|_| _ = cluster.add_partition("orders", &[2], GIB));
    cluster.settle();
    assert_even(&cluster.bytes());
    assert_even(&cluster.replica_counts());
}

#[test]
fn the_write_rate_is_evened_out() {
    let mut cluster = balanced(Cluster::of(2));
    (0..8).for_each(|_| cluster.add_partition("orders", &[1], MIB).write_rate = 10 * MIB);
    (0..8).for_each(|_| _ = cluster.add_partition("orders", &[2], MIB));
    cluster.settle();
    assert_eq!(cluster.sums(|partition, _| partition.write_rate), [40 * MIB; 2]);
    assert_eq!(cluster.replica_counts(), [8; 2]);
}

#[test]
fn each_topic_is_spread_though_the_totals_are_even() {
    let mut cluster = balanced(Cluster::of(2));
    cluster.add_topic("orders", 6, 1, &[1], MIB);
    cluster.add_topic("payments", 6, 1, &[2], MIB);
    cluster.settle();
    assert_eq!(cluster.sums(|partition, _| u64::from(partition.topic == 0)), [3, 3]);
    assert_eq!(cluster.replica_counts(), [6, 6]);
}

#[test]
fn leaders_and_their_traffic_are_evened_out_without_copying() {
    let mut cluster = balanced(Cluster::of(3));
    for partition in 0..12 {
        cluster.add_partition("orders", &[1, 2, 3], GIB).read_rate = if partition < 3 { 50 * MIB } else { 0 };
    }
    assert!(cluster.settle().iter().all(|planned| (planned.reason, planned.bytes) == (Reason::BalanceLeaders, 0)));
    assert_eq!(cluster.leader_counts(), [4; 3]);
    assert_eq!(cluster.sums(|partition, position| partition.read_rate * u64::from(position == 0)), [50 * MIB; 3]);
}

#[test]
fn the_rack_spread_is_repaired_only_on_request() {
    let mut cluster = Cluster::in_racks("aaabc");
    cluster.add_partition("orders", &[1, 2, 3], GIB);
    assert_eq!(cluster.plan(), Plan::default());
    let mut cluster = balanced(cluster);
    assert!(cluster.settle().iter().map(|planned| planned.reason).eq([Reason::RepairRacks; 2]));
    assert_eq!(cluster.replica_counts()[3..], [1, 1]);
}

#[test]
fn balancing_stops_at_10_percent_from_the_mean() {
    let with_counts = |first: usize| {
        let mut cluster = balanced(Cluster::of(2));
        (0..200).for_each(|partition| _ = cluster.add_partition("orders", &[1 + i32::from(partition >= first)], MIB));
        cluster
    };
    assert_eq!(with_counts(109).plan(), Plan::default());
    let mut cluster = with_counts(121);
    cluster.settle();
    assert!((109..=110).contains(&cluster.replica_counts()[0]), "{:?}", cluster.replica_counts());
}
