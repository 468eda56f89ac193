//! The whole check against mock nodes, in simulated time.
use client::Address;
use env::sim::{Settings, simulate};

use super::Grade::{Blocks, Unchecked};
use super::mock_cluster::{BROKER_EPOCH, MockCluster};
use super::*;

fn combined() -> MockCluster {
    MockCluster { brokers: vec![1, 2, 3], release: Some(27), topics: 3, ..Default::default() }
}

fn consent_to_begin_empty(env: &Env, directory: &str) {
    let directory = std::path::Path::new(directory);
    env::disk::create_dir_all(&*env.disk, directory).unwrap();
    env::disk::replace_file(&*env.disk, &directory.join("ottla-begin-empty"), b"").unwrap();
}

/// Runs the check with the brokers' addresses, or else with a file. Also returns how long it took.
fn check(cluster: MockCluster, file: Option<String>) -> (Result<Report, CallError>, Duration) {
    simulate(Settings::seed(1), move |world| async move {
        let (env, began) = (world.env(), world.now());
        let brokers =
            cluster.brokers.iter().filter(|_| file.is_none()).map(|id| Address::new(format!("node-{id}"), 9092));
        let (plaintext, to_brokers, options) = (env.clone(), env.clone(), ConnectionOptions::default());
        let access = Access { plaintext, to_brokers, to_controllers: None, brokers: brokers.collect(), options };
        cluster.start(&world);
        consent_to_begin_empty(&env, "/data");
        let local = file.map(|file| local_node(&env, &file));
        (run(&env, access, local.as_ref()).await, world.now().since(began))
    })
    .0
}

fn at_start(cluster: MockCluster, file: String) -> (Vec<&'static str>, Duration) {
    simulate(Settings::seed(1), move |world| async move {
        let (env, began) = (world.env(), world.now());
        cluster.start(&world);
        consent_to_begin_empty(&env, "/data");
        let config = local_node(&env, &file).config.unwrap();
        (codes(&obstacles_at_start(&env, env.clone(), &config).await, Blocks), world.now().since(began))
    })
    .0
}

#[test]
fn a_large_cluster_with_frozen_brokers_gets_a_short_report_in_time() {
    let cluster = MockCluster { brokers: (4..104).collect(), topics: 10_000, frozen: vec![4, 50, 90], ..combined() };
    let (report, took) = check(cluster, None);
    let report = report.unwrap();
    assert!(took < Duration::from_secs(15), "{took:?}");
    assert_eq!((report.ok, report.nodes.len(), report.partitions), (true, 103, 100_000));
    assert_eq!((&report.nodes[0].roles, report.nodes[0].software.as_deref()), (&vec!["controller"], Some("Kafka 4.1")));
    assert_eq!(only(&report, "broker-unreachable").nodes, [4, 50, 90].into());
    for code in ["single-replica", "topic-config-ignored"] {
        assert_eq!((only(&report, code).details.len(), only(&report, code).details_omitted), (20, 9980));
    }
    assert!(serde_json::to_string(&report).unwrap().len() < 20_000);
}

#[test]
fn denied_requests_and_unreachable_controllers_are_unchecked() {
    let denied = check(MockCluster { denies: true, ..combined() }, None).0.unwrap();
    let expected = ["unlisted-topics", "node-configs", "quorum", "topic-configs", "reassignment-list", "node-files"];
    assert_eq!(codes(&denied.findings, Unchecked), expected);
    let separate = check(MockCluster { brokers: vec![4], down: vec![3], ..combined() }, None).0.unwrap();
    assert_eq!(only(&separate, "controller-unreachable").nodes, [3].into());
}

#[test]
fn a_cluster_in_zookeeper_mode_gets_one_reason() {
    let report = check(MockCluster { release: None, ..combined() }, None).0.unwrap();
    assert_eq!(codes(&report.findings, Blocks), ["zookeeper"]);
}

#[test]
fn the_file_of_a_stopped_node_leads_to_the_other_brokers() {
    let report = check(MockCluster { down: vec![1], ..combined() }, Some(file_of(1, "broker,controller"))).0.unwrap();
    assert_eq!((codes(&report.findings, Blocks), report.partitions), (vec!["empty-only-replica"], 30));
    assert_eq!(only(&report, "node-files").nodes, [2, 3].into());
    assert_eq!(report.directories.unwrap().state, "empty");
}

#[test]
fn a_cluster_that_is_down_is_an_error_unless_there_is_a_file_to_check() {
    let down = MockCluster { down: vec![1, 2, 3], ..combined() };
    assert!(matches!(check(down.clone(), None).0, Err(CallError::Connect { .. })));
    let report = check(down.clone(), Some(file_of(1, "broker,controller"))).0.unwrap();
    assert!(report.ok && has(&report, "cluster-unreachable") && has(&report, "controller-unreachable"));
    let two_voters = file_of(1, "broker,controller") + "controller.quorum.voters=1@node-1:9093,2@node-2:9093";
    assert_eq!(codes(&check(down, Some(two_voters)).0.unwrap().findings, Blocks), ["empty-voter"]);
}

#[test]
fn a_starting_node_refuses_an_old_release_with_either_kind_of_quorum() {
    let dynamic =
        file_of(4, "broker") + "controller.quorum.voters=\ncontroller.quorum.bootstrap.servers=node-1:9093,node-2:9093";
    for (file, denies) in [(file_of(4, "broker"), false), (dynamic.clone(), false), (dynamic, true)] {
        let cluster = MockCluster { release: Some(20), frozen: vec![1], denies, ..combined() };
        assert_eq!(at_start(cluster, file).0, ["old-release", "old-metadata-version"]);
    }
}

#[test]
fn a_starting_node_does_not_wait_long_for_controllers_that_are_down_or_frozen() {
    let (obstacles, took) =
        at_start(MockCluster { down: vec![1], frozen: vec![2, 3], ..combined() }, file_of(4, "broker"));
    assert!(obstacles.is_empty() && took <= START_TIMEOUT, "{obstacles:?} after {took:?}");
}

#[test]
fn a_starting_node_refuses_directories_that_are_older_than_its_registration() {
    let obstacles = |cluster: MockCluster, clean_shutdown: String| {
        simulate(Settings::seed(1), move |world| async move {
            let (env, directory) = (world.env(), std::path::Path::new("/data"));
            cluster.start(&world);
            consent_to_begin_empty(&env, "/data");
            let file = directory.join(".kafka_cleanshutdown");
            env::disk::replace_file(&*env.disk, &file, clean_shutdown.as_bytes()).unwrap();
            let config = local_node(&env, &file_of(4, "broker")).config.unwrap();
            codes(&obstacles_at_start(&env, env.clone(), &config).await, Blocks)
        })
        .0
    };
    let with_epoch = |epoch: i64| format!(r#"{{"version":0,"brokerEpoch":{epoch}}}"#);
    for cluster in [combined(), MockCluster { frozen: vec![1], ..combined() }] {
        assert_eq!(obstacles(cluster, with_epoch(7)), ["stale-directory"]);
    }
    for content in [with_epoch(BROKER_EPOCH), with_epoch(-1), String::new()] {
        assert!(obstacles(combined(), content).is_empty());
    }
    for cluster in [MockCluster { down: vec![2], ..combined() }, MockCluster { denies: true, ..combined() }] {
        assert!(obstacles(cluster, with_epoch(7)).is_empty());
    }
}

#[test]
fn a_starting_node_takes_only_those_empty_directories_that_the_operator_has_marked() {
    simulate(Settings::seed(1), move |world| async move {
        let env = world.env();
        combined().start(&world);
        let file = file_of(4, "broker") + "log.dirs=/a,/b\nmetadata.log.dir=/c";
        let config = local_node(&env, &file).config.unwrap();
        let mut unmarked = vec!["/a", "/b", "/c"];
        while !unmarked.is_empty() {
            let obstacles = obstacles_at_start(&env, env.clone(), &config).await;
            assert_eq!(codes(&obstacles, Blocks), ["empty-directory"]);
            assert_eq!(obstacles[0].details, unmarked);
            consent_to_begin_empty(&env, unmarked.remove(0));
        }
        assert!(obstacles_at_start(&env, env.clone(), &config).await.is_empty());
    });
}
