//! Several real log directories. One is missing at the start, another is removed from a running broker.
use std::time::Instant;

use protocol::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::describe_log_dirs_request::DescribeLogDirsRequest;

use crate::harness::{Broker, NodeSettings, Signal, TIMEOUT, TestDir, address_after, http, until};
use crate::raw_client::{RawClient, produce};

const KAFKA_STORAGE_ERROR: i16 = 56;
const ARGUMENTS: &[&str] = &[
    "--override",
    "log.dirs=one,two",
    "--override",
    "listeners=PLAINTEXT://127.0.0.1:0",
    "--override",
    "ottla.http.listener=127.0.0.1:0",
];

fn create(wire: &mut RawClient, name: &str) {
    let topic = CreatableTopic { name: name.into(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
    assert_eq!(wire.ask(&request, 7).unwrap().topics[0].error_code, 0);
}

fn produce_to(wire: &mut RawClient, topic: &str) -> i16 {
    let mut request = produce("hello");
    request.topic_data[0].name = topic.to_owned();
    wire.ask(&request, 9).unwrap().responses[0].partition_responses[0].error_code
}

/// Sends DescribeLogDirs, and returns the error code and the topics of each directory.
fn described(wire: &mut RawClient) -> Vec<(i16, Vec<String>)> {
    let response = wire.ask(&DescribeLogDirsRequest { topics: None, ..Default::default() }, 4).unwrap();
    assert!(response.results[0].log_dir.ends_with("one") && response.results[1].log_dir.ends_with("two"));
    let names = |topics: Vec<_>| {
        topics.into_iter().map(|topic: protocol::describe_log_dirs_response::DescribeLogDirsTopic| topic.name)
    };
    response.results.into_iter().map(|result| (result.error_code, names(result.topics).collect())).collect()
}

/// Removes the directory with retries, since the broker may create a file in it meanwhile.
fn remove(directory: &std::path::Path) {
    until("the directory is removed", || {
        let _ = std::fs::remove_dir_all(directory);
        !directory.exists()
    });
}

#[test]
fn the_broker_goes_on_without_a_directory_that_is_taken_away_and_starts_without_one_that_is_not_there() {
    let home = TestDir::with_settings("log-dirs", NodeSettings::DefaultFiles);
    let broker = Broker::start_with(&home, ARGUMENTS);
    let mut wire = RawClient::connect(broker.address);
    for topic in ["first", "second"] {
        create(&mut wire, topic);
        assert_eq!(produce_to(&mut wire, topic), 0);
    }
    assert_eq!(described(&mut wire), [(0, vec!["first".to_owned()]), (0, vec!["second".to_owned()])]);
    broker.stop(Signal::TERM);

    // Replace the second log directory by a regular file.
    std::fs::rename(home.join("two"), home.join("away")).unwrap();
    std::fs::write(home.join("two"), "not a directory").unwrap();
    let broker = Broker::start_with(&home, ARGUMENTS);
    broker.allow_error("the log directory is offline");
    broker.err.wait_for("the log directory is offline");
    let at = address_after(&broker.err.wait_for("/health/ready"), "metrics on http://");
    let mut wire = RawClient::connect(broker.address);
    assert_eq!(described(&mut wire), [(0, vec!["first".to_owned()]), (KAFKA_STORAGE_ERROR, vec![])]);
    assert_eq!((produce_to(&mut wire, "first"), produce_to(&mut wire, "second")), (0, 6));
    let (status, text) = http(at, "/health/ready");
    assert!(status == 200 && text.contains("the disk of two is offline"), "{text}");
    broker.stop(Signal::TERM);

    std::fs::remove_file(home.join("two")).unwrap();
    std::fs::rename(home.join("away"), home.join("two")).unwrap();
    let broker = Broker::start_with(&home, ARGUMENTS);
    broker.err.wait_for("started; nothing had to be recovered");
    let mut wire = RawClient::connect(broker.address);
    assert_eq!((produce_to(&mut wire, "first"), produce_to(&mut wire, "second")), (0, 0), "it is back");

    broker.allow_error("directory=two");
    remove(&home.join("two"));
    let began = Instant::now();
    while produce_to(&mut wire, "second") != KAFKA_STORAGE_ERROR {
        assert!(began.elapsed() < TIMEOUT, "nobody notices");
        std::thread::sleep(std::time::Duration::from_millis(50));
    }
    broker.err.wait_for("the other directories keep serving");
    assert_eq!(produce_to(&mut wire, "first"), 0);
    assert_eq!(described(&mut wire)[1], (KAFKA_STORAGE_ERROR, vec![]));
    broker.stop(Signal::TERM);
}

#[test]
fn a_directory_is_described_without_its_trailing_slash_and_is_found_by_that_path() {
    let home = TestDir::new("slashes");
    let broker =
        Broker::start_with(&home, &[&["--override", "log.dirs=one/,more//two/"][..], &ARGUMENTS[2..]].concat());
    let mut wire = RawClient::connect(broker.address);
    create(&mut wire, "first");
    let response = wire.ask(&DescribeLogDirsRequest { topics: None, ..Default::default() }, 4).unwrap();
    assert_eq!(response.results.iter().map(|result| &*result.log_dir).collect::<Vec<_>>(), ["one", "more/two"]);
    for path in ["more/two", "one/"] {
        let topics = vec![AlterReplicaLogDirTopic { name: "first".into(), partitions: vec![0], ..Default::default() }];
        let dirs = vec![AlterReplicaLogDir { path: path.into(), topics, ..Default::default() }];
        let response = wire.ask(&AlterReplicaLogDirsRequest { dirs, ..Default::default() }, 2).unwrap();
        assert_ne!(response.results[0].partitions[0].error_code, protocol::ErrorCode::LogDirNotFound.code(), "{path}");
    }
    broker.stop(Signal::TERM);
}

#[test]
fn the_broker_ends_when_its_last_directory_does() {
    let home = TestDir::with_settings("last-dir", NodeSettings::DefaultFiles);
    let broker = Broker::start_with(
        &home,
        &["--override", "listeners=PLAINTEXT://127.0.0.1:0", "--override", "ottla.http.listener="],
    );
    let mut wire = RawClient::connect(broker.address);
    wire.create_topic();
    broker.allow_error("ottla-data");
    broker.allow_error("the metadata log has");
    broker.allow_error("left the metadata quorum");
    broker.allow_error("the broker stops");
    remove(&home.data());
    // The produce may succeed, since the removed journal file is still open, or fail if the broker has noticed the
    // removal.
    let _ = wire.ask(&produce("hello"), 9);
    let ended = broker.ended().with_code(1);
    assert!(ended.err.contains("has failed: the broker stops"), "{}", ended.err);
}

#[test]
fn a_directory_that_is_taken_out_of_the_configuration_is_missed() {
    let home = TestDir::new("taken-out");
    let broker = Broker::start_with(&home, ARGUMENTS);
    for topic in ["first", "second"] {
        let mut wire = RawClient::connect(broker.address);
        create(&mut wire, topic);
        assert_eq!(produce_to(&mut wire, topic), 0);
    }
    broker.stop(Signal::TERM);
    let without: Vec<&str> =
        ARGUMENTS.iter().map(|word| if *word == "log.dirs=one,two" { "log.dirs=one" } else { word }).collect();
    let broker = Broker::start_with(&home, &without);
    broker.allow_error("their log directory is not in log.dirs");
    let said = broker.err.wait_for("their log directory is not in log.dirs any more");
    let health = address_after(&broker.err.wait_for("/health/ready"), "metrics on http://");
    assert!(said.contains("partitions=1"), "{said}");
    until("/health/ready says it, too", || {
        let (status, page) = http(health, "/health/ready");
        status == 200 && page.contains("1 partitions have no leader")
    });
    broker.stop(Signal::TERM);
}
