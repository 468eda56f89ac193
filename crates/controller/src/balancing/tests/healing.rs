//! Tests when healing begins, and each rule that holds it back.

use balancer::plan::{Cause, Reason};
use metadata::{MaintenanceLease, Resource};
use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::unregister_broker_request::UnregisterBrokerRequest;
use record::BrokerId;

use super::test_cluster::{GIB, TOPIC, TestCluster, drain, remove};
use crate::balancing::records_after_recovery;
use crate::brokers;
use crate::tests::test_controller::{directories, heartbeat};

const WAIT: u64 = 900;

/// Four brokers, of which the preferred leader of the only partition has just died.
fn with_dead_broker() -> TestCluster {
    let mut cluster = TestCluster::new(4, &[&[3, 1, 2]]);
    cluster.kill(3);
    cluster
}

#[track_caller]
fn assert_held(cluster: &TestCluster, cause: Cause) {
    assert_eq!((cluster.started, cluster.blocked()), (0, vec![(Reason::Heal, cause)]));
}

#[test]
fn a_dead_brokers_replica_is_rebuilt_after_the_wait_and_gets_its_leadership() {
    let mut cluster = with_dead_broker();
    cluster.world.state.wall_ms += 86_400_000;
    cluster.pass(WAIT - 10);
    assert_held(&cluster, Cause::Waiting);
    cluster.copies = false;
    cluster.pass(15);
    assert_eq!(cluster.replicas(0), [4, 1, 2, 3], "the new replica is added before the old one is removed");
    assert_eq!(cluster.status().moving[0].planned.reason, Reason::Heal);
    cluster.copies = true;
    cluster.pass(10);
    assert_eq!((cluster.replicas(0), cluster.leader(0)), (vec![4, 1, 2], 4));
    assert!(cluster.entries("move.").is_empty() && cluster.blocked().is_empty());
    assert_eq!(cluster.world.state.sessions.moves.summary().finished[&Reason::Heal], 1);
    cluster.world.check_read_back();
}

#[test]
fn a_broker_that_has_returned_in_between_gets_the_whole_wait_again() {
    let mut cluster = with_dead_broker();
    cluster.pass(WAIT - 60);
    cluster.start(3);
    cluster.kill(3);
    cluster.pass(WAIT - 60);
    assert_held(&cluster, Cause::Waiting);
}

#[test]
fn a_new_controller_keeps_the_wait_but_holds_for_a_minute() {
    let mut cluster = with_dead_broker();
    cluster.pass(WAIT - 20);
    cluster.fail_over();
    cluster.pass(50);
    assert_held(&cluster, Cause::NoReports);
    cluster.pass(20);
    assert_eq!(cluster.started, 1);
}

#[test]
fn the_replicas_of_an_offline_directory_and_of_an_unregistered_broker_are_rebuilt() {
    let mut cluster = TestCluster::new(5, &[&[1, 2, 3], &[1, 2, 4]]);
    let offline_log_dirs = directories(BrokerId(3))[..1].to_vec();
    let request = BrokerHeartbeatRequest { offline_log_dirs, ..heartbeat(&cluster.world, BrokerId(3)) };
    cluster.world.execute(brokers::heartbeat(&cluster.world.state, &request));
    cluster.kill(4);
    let request = UnregisterBrokerRequest { broker_id: 4, ..Default::default() };
    cluster.world.execute(brokers::unregister(&cluster.world.state, &request));
    cluster.pass(WAIT - 10);
    assert_held(&cluster, Cause::Waiting);
    cluster.pass(30);
    assert_eq!(cluster.replicas(0), [1, 2, 5]);
    assert!(!cluster.replicas(1).contains(&4) && cluster.blocked().is_empty());
}

#[test]
fn a_broker_keeps_the_replicas_that_it_copies_to_a_replaced_disk_however_long_that_takes() {
    let mut cluster = TestCluster::new(4, &[&[1, 2, 3]]);
    let offline_log_dirs = directories(BrokerId(3))[..1].to_vec();
    let request = BrokerHeartbeatRequest { offline_log_dirs, ..heartbeat(&cluster.world, BrokerId(3)) };
    cluster.world.execute(brokers::heartbeat(&cluster.world.state, &request));
    cluster.has_replaced_disks = true;
    cluster.pass(WAIT + 60);
    assert_held(&cluster, Cause::Waiting);
}

#[test]
fn healing_holds_while_the_fenced_broker_still_fetches() {
    let mut cluster = with_dead_broker();
    cluster.fetchers = vec![BrokerId(3)];
    cluster.pass(WAIT + 60);
    assert_held(&cluster, Cause::NetworkSplit);
    cluster.fetchers.clear();
    cluster.pass(70);
    assert_eq!(cluster.started, 1);
}

#[test]
fn healing_holds_while_the_fenced_broker_still_sends_heartbeats() {
    let mut cluster = with_dead_broker();
    cluster.pass(WAIT - 5);
    let state = &cluster.world.state;
    state.sessions.on_heartbeat(
        BrokerId(3),
        heartbeat(&cluster.world, BrokerId(3)).broker_epoch,
        &state.image,
        state.now,
    );
    cluster.pass(5);
    assert_held(&cluster, Cause::NetworkSplit);
}

#[test]
fn a_rack_outage_holds_healing_until_an_operator_removes_a_broker() {
    let racks = ["a", "a", "a", "a", "b", "b", "b", "c", "c"].map(Some);
    let mut cluster = TestCluster::in_racks(&racks, &[&[1, 5, 8], &[2, 6, 9]]);
    cluster.kill(8);
    cluster.kill(9);
    cluster.pass(WAIT + 60);
    assert_held(&cluster, Cause::LargeOutage);
    assert!(cluster.status().blocked[0].message.contains("rack c"));
    assert!(!cluster.run(&remove(8)).warnings.is_empty(), "the partition loses a rack");
    cluster.pass(20);
    assert!(!cluster.replicas(0).contains(&8));
}

#[test]
fn the_brokers_of_a_rack_need_not_return_at_the_same_moment() {
    let racks = ["a", "a", "a", "a", "b", "b", "b", "c", "c", "d"].map(Some);
    let mut cluster = TestCluster::in_racks(&racks, &[&[1, 5, 8], &[2, 6, 9]]);
    cluster.kill(8);
    cluster.kill(9);
    cluster.pass(WAIT + 60);
    cluster.start(8);
    cluster.pass(290);
    assert_held(&cluster, Cause::LargeOutage);
    assert!(cluster.status().blocked[0].message.contains("have just returned"));
    cluster.pass(30);
    assert!(!cluster.replicas(1).contains(&9));
}

#[test]
fn a_short_restart_of_another_broker_does_not_hold_healing() {
    let mut cluster = with_dead_broker();
    cluster.pass(WAIT - 60);
    cluster.kill(4);
    cluster.pass(30);
    cluster.start(4);
    cluster.pass(50);
    assert_eq!(cluster.started, 1);
}

#[test]
fn in_a_large_outage_only_a_partition_below_min_isr_gets_one_new_replica() {
    let mut cluster = TestCluster::new(6, &[&[1, 2, 3], &[1, 2, 4]]);
    cluster.kill(2);
    cluster.kill(3);
    cluster.pass(WAIT + 120);
    assert_eq!((cluster.started, cluster.partition(0).isr.len()), (1, 2));
    assert_eq!(cluster.replicas(1), [1, 2, 4]);
    assert_eq!(cluster.blocked(), [(Reason::Heal, Cause::LargeOutage)]);
}

#[test]
fn brokers_that_were_healed_earlier_do_not_make_an_outage_large() {
    let mut cluster = TestCluster::new(5, &[&[1, 2, 3]]);
    for dead in [3, 2] {
        cluster.kill(dead);
        cluster.pass(WAIT + 30);
    }
    assert_eq!((cluster.started, cluster.partition(0).isr.len()), (2, 3));
}

#[test]
fn healing_holds_for_maintenance_a_mixed_cluster_and_its_config() {
    let mut cluster = with_dead_broker();
    let lease = MaintenanceLease {
        broker: BrokerId(3),
        broker_epoch: 0,
        controller_incarnation: Default::default(),
        granted_at_offset: 0,
    };
    cluster.write(MaintenanceLease::record(Some(lease)));
    cluster.pass(WAIT + 10);
    assert_held(&cluster, Cause::Maintenance);
    cluster.write(MaintenanceLease::record(None));
    cluster.start_with(4, None, false);
    cluster.pass(10);
    assert_held(&cluster, Cause::MixedCluster);
    cluster.start(4);
    cluster.set(&Resource::BrokerDefault, "ottla.heal.after.ms", "-1");
    cluster.pass(10);
    assert_held(&cluster, Cause::Disabled);
    cluster.set(&Resource::BrokerDefault, "ottla.heal.after.ms", "60000");
    cluster.pass(10);
    assert_eq!(cluster.started, 1);
}

#[test]
fn a_partition_without_a_leader_is_not_reassigned_even_if_its_topic_allows_unclean_elections() {
    let mut cluster = TestCluster::new(4, &[&[3]]);
    cluster.set(&Resource::topic(TOPIC), "unclean.leader.election.enable", "true");
    cluster.kill(3);
    cluster.pass(WAIT + 10);
    assert_held(&cluster, Cause::NoLeader);
}

#[test]
fn without_room_a_partition_stays_under_replicated_and_says_so() {
    let mut cluster = with_dead_broker();
    cluster.other_bytes.insert(4, 895 * GIB);
    cluster.set(&Resource::BrokerDefault, "ottla.balance.after.ms", "-1");
    cluster.pass(WAIT + 10);
    assert!(cluster.started == 0 && cluster.blocked().contains(&(Reason::Heal, Cause::NoSpace)));
    assert_eq!(cluster.world.state.sessions.moves.summary().blocked[&(Reason::Heal, Cause::NoSpace)], 1);
    cluster.other_bytes.clear();
    cluster.pass(15);
    assert_eq!(cluster.started, 1);
}

#[test]
fn a_quorum_recovery_ends_all_plans_and_switches_healing_off() {
    let mut cluster = TestCluster::new(4, &[&[3, 1, 2]]);
    cluster.copies = false;
    cluster.start(5);
    cluster.run(&drain(&[2]));
    cluster.pass(5);
    records_after_recovery(&cluster.world.state.image).into_iter().for_each(|record| cluster.write(record));
    assert_eq!((cluster.entries("move.").len(), cluster.entries("").len()), (1, 2), "the move under way stays ours");
    (cluster.copies, cluster.started) = (true, 0);
    cluster.pass(5);
    assert_eq!(cluster.entries(""), ["created"]);
    cluster.kill(3);
    cluster.pass(WAIT + 10);
    assert_held(&cluster, Cause::Disabled);
}

#[test]
fn an_idle_cluster_writes_nothing_and_a_single_broker_is_not_woken() {
    let mut cluster = TestCluster::new(3, &[&[1, 2, 3]]);
    let offset = cluster.world.state.next_offset;
    cluster.pass(60);
    assert_eq!(cluster.world.state.next_offset, offset);
    assert_eq!(TestCluster::new(1, &[&[1]]).world.balancing.next_round_at(), env::Instant::NEVER);
}
