//! Tests that nothing automatic gives replicas or leaderships to a broker that is misconfigured.

use balancer::plan::{Cause, Reason};
use metadata::Resource;
use private_api::admin_messages::Operation;
use private_api::advertised_addresses::{AddressState, ReportAddresses};
use record::BrokerId;

use super::test_cluster::{TestCluster, drain, on_three_brokers};
use crate::partitions;

const FOREVER: (&str, &str) = ("log.retention.ms", "-1");
const ONE_WEEK: (&str, &str) = ("log.retention.hours", "168");

impl TestCluster {
    fn start_with_file(&mut self, id: i32, line: (&'static str, &'static str)) {
        self.files.insert(id, line);
        self.start(id);
        self.pass(5);
    }

    /// Lets these brokers report that nobody reaches them, and returns the brokers that are named a step later.
    fn named_after_reports(&mut self, ids: &[i32], is_lasting: bool) -> Vec<i32> {
        for &node in ids {
            let (broker, controller) = (AddressState::Unreachable("it is cut off".to_owned()), AddressState::Accepted);
            let state = &self.world.state;
            state.sessions.addresses.record(ReportAddresses { node, broker, controller, is_lasting }, state.now);
        }
        self.pass(5);
        self.status().blocked.iter().filter(|it| it.cause == Cause::Unreachable).filter_map(|it| it.broker).collect()
    }
}

/// Three brokers that keep records for ever, and report whom they reach.
fn cluster() -> TestCluster {
    let mut cluster = TestCluster::new(3, &on_three_brokers(12));
    cluster.unreached = Some(Vec::new());
    (1..=3).for_each(|id| cluster.start_with_file(id, FOREVER));
    cluster.pass(70);
    cluster
}

#[test]
fn new_brokers_that_share_a_mistake_get_nothing_until_a_default_overrides_their_files() {
    let mut cluster = cluster();
    (4..=8).for_each(|id| cluster.start_with_file(id, ONE_WEEK));
    cluster.pass(700);
    assert_eq!((cluster.started, cluster.blocked()), (0, vec![(Reason::Balance, Cause::ConfigMismatch)]));
    let named: Vec<_> = cluster.status().blocked.iter().filter_map(|it| it.broker).collect();
    assert_eq!(named, [4, 5, 6, 7, 8]);
    assert!(cluster.refusal(&drain(&[1])).contains("Broker 4 has log.retention.ms=604800000, but broker 1 has"));
    assert_eq!(cluster.run(&Operation::Balance { bytes_max: None }).bytes, 0);
    cluster.run(&Operation::CancelBalance);
    cluster.pass(10);
    assert_eq!(cluster.entries("differing.").len(), 5);

    cluster.set(&Resource::BrokerDefault, "log.retention.ms", "-1");
    cluster.run(&drain(&[1]));
    cluster.pass(100);
    assert!(
        cluster.replica_counts()[0] == 0 && cluster.blocked().is_empty() && cluster.entries("differing.").is_empty()
    );
}

#[test]
fn healing_passes_over_a_broker_that_differs_and_uses_one_that_states_nothing() {
    let mut cluster = cluster();
    cluster.start_with_file(4, ("message.max.bytes", "100"));
    cluster.kill(3);
    cluster.pass(1000);
    assert_eq!(cluster.started, 0);
    assert_eq!(cluster.blocked(), [(Reason::Heal, Cause::NoTarget), (Reason::Balance, Cause::ConfigMismatch)]);
    cluster.start(5);
    cluster.pass(100);
    assert_eq!(cluster.replica_counts(), [12, 12, 0, 0, 12]);
}

#[test]
fn a_rolling_change_of_the_files_excludes_the_minority_and_in_a_tie_nobody() {
    let mut cluster = cluster();
    cluster.start_with_file(4, FOREVER);
    let excluded = [1, 2, 3, 4].map(|id| {
        cluster.start_with_file(id, ONE_WEEK);
        (1..=4).filter(|id| cluster.world.balancing.exclusions.contains(BrokerId(*id))).collect::<Vec<_>>()
    });
    assert_eq!(excluded, [vec![1], vec![], vec![4], vec![]]);
}

#[test]
fn a_move_is_cancelled_when_its_target_returns_with_another_file() {
    let mut cluster = cluster();
    cluster.start_with_file(4, FOREVER);
    cluster.copies = false;
    cluster.run(&drain(&[1]));
    cluster.pass(5);
    assert!(!cluster.status().moving.is_empty());
    cluster.start_with_file(4, ONE_WEEK);
    assert!(cluster.status().moving.is_empty());
}

#[test]
fn a_broker_gets_its_share_and_its_leaderships_only_once_the_others_reach_it() {
    let mut cluster = cluster();
    cluster.unreached = Some(vec![BrokerId(1), BrokerId(4)]);
    [1, 4].into_iter().for_each(|id| cluster.start_with_file(id, FOREVER));
    assert!(cluster.refusal(&drain(&[2])).contains("not reported yet that they reach broker 4"));
    cluster.pass(700);
    cluster.world.execute(partitions::elect_preferred(&cluster.world.state));
    assert_eq!((cluster.started, cluster.blocked()), (0, vec![(Reason::Balance, Cause::Unreachable)]));
    assert!(cluster.status().blocked[1].message.contains("PLAINTEXT://broker-4:9092"));
    assert_ne!(cluster.leader(0), 1);
    cluster.unreached = Some(Vec::new());
    cluster.pass(100);
    assert_eq!(cluster.replica_counts(), [9; 4]);
}

#[test]
fn a_report_of_an_unreachable_address_counts_only_if_it_lasts_and_most_brokers_have_none() {
    let mut cluster = cluster();
    assert!(cluster.named_after_reports(&[3], false).is_empty());
    assert_eq!(cluster.named_after_reports(&[3], true), [3]);
    assert!(cluster.named_after_reports(&[2, 3], true).is_empty());
}

#[test]
fn an_address_that_leads_to_another_broker_is_wrong_although_it_accepts_connections() {
    for host in ["broker-1", "localhost"] {
        let mut cluster = cluster();
        cluster.hosts.insert(4, host);
        cluster.start_with_file(4, FOREVER);
        cluster.pass(700);
        let blocked = cluster.status().blocked;
        assert_eq!((cluster.started, blocked.len(), blocked[0].broker), (0, 1, Some(4)));
        assert!(blocked[0].message.contains("also leads to broker 1"), "{blocked:?}");
    }
}

#[test]
fn a_second_listener_that_all_brokers_share_excludes_nobody() {
    let mut cluster = cluster();
    cluster.load_balancer = Some("load-balancer");
    (1..=4).for_each(|id| cluster.start_with_file(id, FOREVER));
    cluster.pass(700);
    assert_eq!(cluster.blocked(), []);
    assert!(cluster.started > 0);
}
