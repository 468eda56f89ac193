//! Tests new brokers, the relief of full disks, and the job of `ottla cluster balance`.

use balancer::plan::{Cause, Reason};
use metadata::{Drain, MaintenanceLease, OperationState, Resource};
use private_api::admin_messages::{BalanceEnd, Operation};
use protocol::ErrorCode;
use protocol::alter_configs_request::{AlterConfigsRequest, AlterConfigsResource, AlterableConfig};
use record::BrokerId;

use super::test_cluster::{GIB, TestCluster, drain, on_three_brokers};
use crate::balancing::{decide_round, prepare_round};
use crate::configs::{RequestOrigin, alter_legacy};

const BALANCE: Operation = Operation::Balance { bytes_max: None };

/// Twelve partitions on brokers 1 to 3, and the empty broker 4, which is not new.
fn uneven() -> TestCluster {
    TestCluster::new(4, &on_three_brokers(12))
}

#[test]
fn brokers_that_are_added_together_get_their_share_after_the_wait_and_then_nothing_moves() {
    let mut cluster = TestCluster::new(3, &on_three_brokers(15));
    cluster.start(4);
    cluster.pass(100);
    cluster.start(5);
    cluster.pass(290);
    assert_eq!((cluster.started, cluster.blocked()), (0, vec![(Reason::Balance, Cause::Waiting)]));
    cluster.pass(200);
    assert_eq!((cluster.replica_counts(), cluster.started), (vec![9; 5], 18));
    assert!(cluster.status().brokers.iter().all(|broker| broker.leaders == 3 && !broker.is_new));
    let offset = cluster.world.state.next_offset;
    cluster.pass(400);
    assert_eq!(cluster.world.state.next_offset, offset);
}

#[test]
fn a_new_broker_waits_for_under_replicated_partitions_and_the_job_does_not_call_them_balanced() {
    let mut cluster = TestCluster::new(3, &on_three_brokers(12));
    cluster.start(4);
    cluster.kill(3);
    cluster.pass(400);
    cluster.run(&BALANCE);
    cluster.pass(30);
    assert_eq!((cluster.started, cluster.status().last_balance), (0, Some(BalanceEnd::Incomplete)));
    assert!(cluster.blocked().contains(&(Reason::Balance, Cause::Waiting)));
    cluster.start(3);
    cluster.pass(100);
    assert_eq!((cluster.replica_counts(), cluster.entries("new.")), (vec![9; 4], vec![]));
}

#[test]
fn a_plan_that_was_cut_short_does_not_end_the_job_as_balanced() {
    let mut cluster = TestCluster::new(3, &on_three_brokers(3));
    cluster.run(&BALANCE);
    cluster.world.pass(std::time::Duration::from_secs(1));
    let (state, balancing) = (&mut cluster.world.state, &mut cluster.world.balancing);
    let agenda = prepare_round(state, balancing).expect("a job needs a plan").run();
    balancing.take_agenda(agenda, state.now);
    assert_eq!(decide_round(state, balancing).response.balancing_end, Some(BalanceEnd::Balanced));
    balancing.agenda.is_cut_short = true;
    assert_eq!(decide_round(state, balancing).response.balancing_end, Some(BalanceEnd::Incomplete));
}

#[test]
fn a_job_ends_only_after_its_plan_and_even_if_a_partition_has_changed_meanwhile() {
    let mut cluster = TestCluster::new(3, &on_three_brokers(3));
    cluster.run(&BALANCE);
    cluster.world.pass(std::time::Duration::from_secs(1));
    let job = prepare_round(&mut cluster.world.state, &mut cluster.world.balancing).expect("a job needs a plan");
    cluster.set_isr(0, &[1, 2]);
    cluster.set_isr(0, &[1, 2, 3]);
    let (state, balancing) = (&mut cluster.world.state, &mut cluster.world.balancing);
    assert!(prepare_round(state, balancing).is_none(), "the planner is still running");
    assert_eq!(decide_round(state, balancing).response.balancing_end, None);
    balancing.take_agenda(job.run(), state.now);
    assert!(prepare_round(state, balancing).is_none());
    assert_eq!(decide_round(state, balancing).response.balancing_end, Some(BalanceEnd::Balanced));
}

#[test]
fn no_move_starts_from_the_old_agenda_while_the_planner_runs() {
    let mut cluster = uneven();
    cluster.run(&BALANCE);
    cluster.world.pass(std::time::Duration::from_secs(1));
    let (state, balancing) = (&mut cluster.world.state, &mut cluster.world.balancing);
    let agenda = prepare_round(state, balancing).expect("a job needs a plan").run();
    balancing.agenda = agenda.clone();
    assert!(decide_round(state, balancing).response.started.is_empty());
    balancing.take_agenda(agenda, state.now);
    assert!(!decide_round(state, balancing).response.started.is_empty());
}

#[test]
fn only_the_first_registration_in_a_cluster_of_this_release_makes_a_broker_new() {
    let mut cluster = uneven();
    cluster.start(4);
    cluster.write(Drain::record(BrokerId(5), Some(Drain::Remove)));
    cluster.start(5);
    cluster.start_with(6, None, false);
    cluster.start(7);
    assert_eq!(cluster.entries(""), ["created", "new.5"]);
}

#[test]
fn a_cluster_that_an_earlier_release_created_balances_once_that_is_switched_on() {
    let mut cluster = TestCluster::new(3, &on_three_brokers(12));
    cluster.write(OperationState::record("created", None));
    cluster.start(4);
    cluster.pass(400);
    assert_eq!((cluster.started, cluster.blocked()), (0, vec![(Reason::Balance, Cause::Disabled)]));
    cluster.set(&Resource::BrokerDefault, "ottla.balance.after.ms", "300000");
    cluster.pass(60);
    assert_eq!(cluster.replica_counts(), [9; 4]);
}

#[test]
fn a_pinned_partition_moves_only_to_heal_or_to_drain() {
    let mut cluster = uneven();
    (0..12).for_each(|index| cluster.reassign(index, Some(&cluster.replicas(index))));
    cluster.run(&BALANCE);
    cluster.pass(30);
    assert_eq!((cluster.started, cluster.status().is_balancing), (0, false));
    assert_eq!(cluster.run(&drain(&[1])).move_count, 12);
}

#[test]
fn a_full_disk_is_relieved_and_no_more_than_that() {
    let mut cluster = uneven();
    cluster.other_bytes.insert(1, 730 * GIB);
    cluster.pass(30);
    assert_eq!(cluster.started, 0);
    cluster.other_bytes.insert(1, 750 * GIB);
    cluster.pass(120);
    let percent = cluster.status().brokers[0].disk_percent.unwrap();
    assert!((79..=85).contains(&percent) && cluster.blocked().is_empty(), "{percent}");
}

#[test]
fn relief_waits_for_the_space_of_unconfirmed_logs() {
    let mut cluster = uneven();
    cluster.unconfirmed_logs = 1;
    cluster.pass(30);
    cluster.other_bytes.insert(1, 750 * GIB);
    cluster.pass(120);
    assert_eq!((cluster.started, cluster.status().brokers[0].unconfirmed_logs), (0, 1));

    cluster.unconfirmed_logs = 0;
    cluster.pass(120);
    assert!(cluster.started > 0 && cluster.blocked().is_empty());
}

#[test]
fn relief_stops_when_moves_free_no_space() {
    let mut cluster = TestCluster::new(4, &on_three_brokers(30));
    for _ in 0..60 {
        // Other files take whatever is freed.
        cluster.pass(5);
        cluster.other_bytes.insert(1, (860 - 10 * cluster.replica_counts()[0]) * GIB);
    }
    assert!((1..15).contains(&cluster.started), "{}", cluster.started);
    assert_eq!(cluster.blocked(), [(Reason::RelieveDisk, Cause::NoSpace)]);
}

#[test]
fn the_job_survives_a_failover_and_a_restart_of_its_target() {
    let mut cluster = uneven();
    assert_eq!(cluster.run(&BALANCE).bytes, 90 * GIB);
    cluster.pass(5);
    cluster.fail_over();
    cluster.kill(4);
    cluster.pass(100);
    assert!(cluster.status().is_balancing);
    cluster.start(4);
    cluster.pass(100);
    assert_eq!((cluster.replica_counts(), cluster.status().last_balance), (vec![9; 4], Some(BalanceEnd::Balanced)));
    assert_eq!(cluster.run(&BALANCE).move_count, 0);
}

#[test]
fn the_job_copies_no_more_than_its_bound() {
    let mut cluster = uneven();
    cluster.run(&Operation::Balance { bytes_max: Some(55 * GIB) });
    cluster.pass(100);
    assert_eq!((cluster.started, cluster.status().last_balance), (5, Some(BalanceEnd::BytesExhausted)));
}

#[test]
fn there_is_one_plan_at_a_time() {
    let mut cluster = uneven();
    let first = Operation::Balance { bytes_max: Some(500 * GIB) };
    cluster.run(&first);
    cluster.run(&first);
    assert!(cluster.refusal(&BALANCE).contains("job is running"));
    assert!(cluster.refusal(&drain(&[1])).contains("job is running"));
    cluster.run(&Operation::CancelBalance);
    cluster.run(&drain(&[1]));
    assert!(cluster.refusal(&BALANCE).contains("Broker 1 is being drained"));
}

#[test]
fn cancelling_the_job_cancels_its_moves() {
    let mut cluster = uneven();
    cluster.copies = false;
    cluster.run(&BALANCE);
    cluster.pass(5);
    assert_eq!(cluster.run(&Operation::CancelBalance).move_count, 4);
    cluster.pass(20);
    assert_eq!(cluster.replica_counts(), [12, 12, 12, 0]);
    assert_eq!(cluster.status().last_balance, Some(BalanceEnd::Cancelled));
}

#[test]
fn the_job_pauses_during_maintenance() {
    let mut cluster = uneven();
    let lease = MaintenanceLease {
        broker: BrokerId(2),
        broker_epoch: 0,
        controller_incarnation: Default::default(),
        granted_at_offset: 0,
    };
    cluster.write(MaintenanceLease::record(Some(lease)));
    cluster.run(&BALANCE);
    cluster.pass(60);
    assert_eq!((cluster.started, cluster.blocked()), (0, vec![(Reason::Balance, Cause::Maintenance)]));
    cluster.write(MaintenanceLease::record(None));
    cluster.pass(60);
    assert_eq!(cluster.replica_counts(), [9; 4]);
}

#[test]
fn the_configs_cannot_be_set_for_one_broker() {
    let configs =
        vec![AlterableConfig { name: "ottla.heal.after.ms".into(), value: Some("1".into()), ..Default::default() }];
    let resource = AlterConfigsResource {
        resource_type: Resource::BROKER_TYPE,
        resource_name: "1".into(),
        configs,
        ..Default::default()
    };
    let request = AlterConfigsRequest { resources: vec![resource], ..Default::default() };
    let response = alter_legacy(&uneven().world.state, &request, RequestOrigin::Broker).response;
    assert_eq!(response.responses[0].error_code, ErrorCode::InvalidConfig.code());
}
