//! Tests the session timeouts, assignment intervals and initial delays of groups.
use metadata::Resource;

use super::coordinators::{Coordinator, join_request, listed_state, start};
use super::member::{GroupKind, Member};
use super::stopwatch::Stopwatch;
use super::with_topic;
use crate::network_configs::cluster::Cluster;

/// One group of each kind. Arrays of configs and of times have this order.
const GROUPS: [(GroupKind, &str); 3] =
    [(GroupKind::Consumer, "consumer"), (GroupKind::Share, "share"), (GroupKind::Streams, "streams")];
const INTERVALS: &[&str] = &[
    "group.consumer.assignment.interval.ms=2000",
    "group.share.assignment.interval.ms=3000",
    "group.streams.assignment.interval.ms=4000",
];
const NO_INTERVALS: &[&str] = &[
    "group.consumer.assignment.interval.ms=0",
    "group.share.assignment.interval.ms=0",
    "group.streams.assignment.interval.ms=0",
];

async fn alter_groups(cluster: &Cluster, configs: [&str; 3]) {
    for ((_, group), config) in GROUPS.into_iter().zip(configs) {
        cluster.alter(&mut cluster.connect(1).await, Resource::GROUP_TYPE, group, &[config]).await;
    }
}

async fn alter_brokers(cluster: &Cluster, name: &str, configs: &[&str]) {
    cluster.alter(&mut cluster.connect(1).await, Resource::BROKER_TYPE, name, configs).await;
}

async fn assert_session_timeouts(cluster: &Cluster, timeouts: [f64; 3]) {
    let mut wire = start(cluster, Coordinator::Groups).await;
    for ((kind, group), timeout) in GROUPS.into_iter().zip(timeouts) {
        let stopwatch = Stopwatch::due_in(&cluster.world, timeout);
        Member::new(kind, group, 1).heartbeat(&mut wire).await;
        while listed_state(&mut wire, group).await.unwrap() != "Empty" {
            stopwatch.tick().await;
        }
        stopwatch.assert_due();
    }
}

#[test]
fn silent_members_are_removed_after_the_session_timeout() {
    let keys = [
        "group.consumer.min.session.timeout.ms=6000",
        "group.consumer.session.timeout.ms=6000",
        "group.share.min.session.timeout.ms=6000",
        "group.share.session.timeout.ms=7000",
        "group.streams.min.session.timeout.ms=6000",
        "group.streams.session.timeout.ms=8000",
    ];
    with_topic(1, &keys, |cluster| async move {
        assert_session_timeouts(&cluster, [6.0, 7.0, 8.0]).await;

        let configs =
            ["consumer.session.timeout.ms=11000", "share.session.timeout.ms=10000", "streams.session.timeout.ms=9000"];
        alter_groups(&cluster, configs).await;
        assert_session_timeouts(&cluster, [11.0, 10.0, 9.0]).await;
    });
}

/// The first member gets an assignment at once. The epoch of the second one rises with the next assignment.
async fn assert_assignment_intervals(cluster: &Cluster, intervals: [f64; 3]) {
    let mut wire = start(cluster, Coordinator::Groups).await;
    for ((kind, group), interval) in GROUPS.into_iter().zip(intervals) {
        let stopwatch = Stopwatch::due_in(&cluster.world, interval);
        let mut first = Member::new(kind, group, 1);
        first.heartbeat(&mut wire).await;

        let mut second = Member::new(kind, group, 2);
        while second.epoch <= first.epoch {
            stopwatch.tick().await;
            second.heartbeat(&mut wire).await;
        }
        stopwatch.assert_due();
    }
}

#[test]
fn assignments_keep_the_configured_interval() {
    with_topic(1, INTERVALS, |cluster| async move { assert_assignment_intervals(&cluster, [2.0, 3.0, 4.0]).await });
}

#[test]
fn assignments_keep_the_interval_that_is_set_for_all_brokers() {
    with_topic(1, &[], |cluster| async move {
        start(&cluster, Coordinator::Groups).await;
        alter_brokers(&cluster, "", INTERVALS).await;
        assert_assignment_intervals(&cluster, [2.0, 3.0, 4.0]).await;
    });
}

#[test]
fn assignments_keep_the_interval_that_is_set_for_one_broker() {
    with_topic(1, &[], |cluster| async move {
        start(&cluster, Coordinator::Groups).await;
        alter_brokers(&cluster, "", NO_INTERVALS).await;
        alter_brokers(&cluster, "1", INTERVALS).await;
        assert_assignment_intervals(&cluster, [2.0, 3.0, 4.0]).await;
    });
}

#[test]
fn assignments_keep_the_interval_of_their_group() {
    with_topic(1, &[], |cluster| async move {
        start(&cluster, Coordinator::Groups).await;
        alter_brokers(&cluster, "1", NO_INTERVALS).await;

        let configs = [
            "consumer.assignment.interval.ms=4000",
            "share.assignment.interval.ms=2000",
            "streams.assignment.interval.ms=3000",
        ];
        alter_groups(&cluster, configs).await;
        assert_assignment_intervals(&cluster, [4.0, 2.0, 3.0]).await;
    });
}

#[test]
fn new_groups_wait_for_the_initial_rebalance_delay() {
    let keys = ["group.initial.rebalance.delay.ms=5000", "group.streams.initial.rebalance.delay.ms=4000"];
    with_topic(1, &keys, |cluster| async move {
        let mut wire = start(&cluster, Coordinator::Groups).await;
        let stopwatch = Stopwatch::due_in(&cluster.world, 5.0);
        assert_eq!(wire.ask(&join_request("classic"), 3).await.unwrap().generation_id, 1);
        stopwatch.assert_due();

        cluster.alter(&mut wire, Resource::GROUP_TYPE, "own", &["streams.initial.rebalance.delay.ms=6000"]).await;
        for (group, delay) in [("plain", 4.0), ("own", 6.0)] {
            let stopwatch = Stopwatch::due_in(&cluster.world, delay);
            let mut member = Member::new(GroupKind::Streams, group, 1);
            while !member.heartbeat(&mut wire).await {
                stopwatch.tick().await;
            }
            stopwatch.assert_due();
        }
    });
}
