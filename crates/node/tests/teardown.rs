//! Tests that the teardown of the simulated cluster fails a test whose own checks have passed.
use std::time::Duration;

use env::sim::disk::{Call, Fault};
use sim_cluster::{expect_errors, expect_exits};

use crate::network_configs::cluster::{Cluster, with_nodes};
use crate::sasl_authentication::{PLAIN, USERS, config};

const OFFLINE: &str = "the log directory goes offline";
const NO_DIRECTORY: &str = "every log directory has failed";

/// Fails the only log directory of a node after these declarations, and does not look at the node again.
fn fail_log_directory(errors: &'static [&'static str], exits: &'static [&'static str]) {
    with_nodes(1, &["log.dirs=/logs", "metadata.log.dir=/data"], move |cluster| async move {
        expect_errors(errors);
        expect_exits(exits);
        cluster.machines[&1].disk().inject(Fault::input_output(Call::SyncData).on_path("/logs/"));
        cluster.running[&1].directories().opened().for_each(storage::LogDir::checkpoint);
        cluster.world.sleep(Duration::from_secs(2)).await;
    });
}

#[test]
fn a_declared_error_and_an_expected_exit_pass() {
    fail_log_directory(&[OFFLINE], &[NO_DIRECTORY]);
}

#[test]
#[should_panic(expected = "the teardown fails:\nan undeclared ERROR: storage")]
fn an_undeclared_error_fails() {
    fail_log_directory(&["another error"], &[NO_DIRECTORY]);
}

#[test]
#[should_panic(expected = "the teardown fails:\nan unexpected exit of node 1: every log directory has failed")]
fn an_unexpected_exit_fails() {
    fail_log_directory(&[OFFLINE], &["another reason"]);
}

#[test]
#[should_panic(expected = "the teardown fails:\na panic")]
fn a_panic_that_a_worker_contains_fails() {
    with_nodes(1, &[], |cluster: Cluster| async move {
        let job = env::one_shot_worker(|| drop(std::panic::catch_unwind(|| panic!("a job has a bug"))));
        cluster.running[&1].broker().env.spawn.worker("jobs", job).stopped().await;
    });
}

#[test]
#[should_panic(expected = "the teardown fails:\na secret in the log")]
fn a_password_of_the_configuration_fails_even_at_the_lowest_level() {
    crate::broker_host::scenario(|home| async move {
        let node = home.start_with(&config(&[PLAIN, USERS])).await.expect("the node starts");
        let job = env::one_shot_worker(|| tracing::trace!(password = "a-secret", "a client authenticates"));
        node.broker().env.spawn.worker("jobs", job).stopped().await;
    });
}

#[test]
#[should_panic(expected = "nodes need a teardown")]
fn no_node_starts_without_a_teardown() {
    env::sim::simulate(env::sim::Settings::seed(1), |world| async move {
        sim_cluster::Cluster::new(&world, 1, 1).start([1]).await.expect("the node starts");
    });
}
