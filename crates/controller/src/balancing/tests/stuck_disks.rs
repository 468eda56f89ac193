//! Tests the healing of a disk that stays stuck.

use balancer::plan::{Cause, Reason};
use protocol::disk_health::{DiskReport, DiskState};
use record::BrokerId;

use super::test_cluster::TestCluster;
use crate::tests::test_controller::{directories, heartbeat};

const WAIT: u64 = 900;

/// Reports the state of the disk that has the broker's replicas.
fn report(cluster: &TestCluster, broker: i32, disk_state: DiskState) {
    let (id, state) = (BrokerId(broker), &cluster.world.state);
    let report = DiskReport {
        directory: directories(id)[0],
        path: "/data".to_owned(),
        state: disk_state,
        may_demote: true,
        commit_ms_low: None,
        commit_ms_high: None,
    };
    let epoch = heartbeat(&cluster.world, id).broker_epoch;
    state.sessions.disks.on_heartbeat(id, epoch, vec![report], &state.image, state.now);
}

/// Four brokers, of which the third has had a stuck disk for five seconds.
fn with_stuck_disk(replicas: &[i32]) -> TestCluster {
    let mut cluster = TestCluster::new(4, &[replicas]);
    cluster.copies = false;
    [1, 2, 4].into_iter().for_each(|broker| report(&cluster, broker, DiskState::Good));
    report(&cluster, 3, DiskState::Stuck);
    cluster.pass(5);
    report(&cluster, 3, DiskState::Stuck);
    cluster
}

#[test]
fn the_replicas_of_a_disk_that_stays_stuck_are_rebuilt_after_the_wait() {
    let mut cluster = with_stuck_disk(&[1, 2, 3]);
    cluster.pass(WAIT - 20);
    assert_eq!((cluster.started, cluster.blocked()), (0, vec![(Reason::Heal, Cause::Waiting)]));
    cluster.pass(25);
    assert_eq!(cluster.replicas(0), [1, 2, 4, 3]);
    cluster.set_isr(0, &[1, 2, 4]);
    cluster.pass(10);
    assert_eq!((cluster.replicas(0), cluster.blocked()), (vec![1, 2, 4], vec![]));
}

#[test]
fn a_disk_that_has_worked_in_between_gets_the_whole_wait_again() {
    let mut cluster = with_stuck_disk(&[1, 2, 3]);
    cluster.pass(WAIT - 60);
    report(&cluster, 3, DiskState::Stalling);
    report(&cluster, 3, DiskState::Stuck);
    cluster.pass(WAIT - 60);
    assert_eq!((cluster.started, cluster.blocked()), (0, vec![(Reason::Heal, Cause::Waiting)]));
}

#[test]
fn the_status_says_why_the_only_replica_stays_on_a_stuck_disk() {
    let mut cluster = with_stuck_disk(&[3]);
    cluster.pass(WAIT + 10);
    assert_eq!((cluster.started, cluster.blocked()), (0, vec![(Reason::Heal, Cause::Stalled)]));
    assert!(cluster.status().blocked[0].message.contains("/data on broker 3 is stuck"));
}
