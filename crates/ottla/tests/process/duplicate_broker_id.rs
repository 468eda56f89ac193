//! A broker comes back after another process has taken its id.
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::{ErrorCode, Records};
use record::{BatchBuilder, Compression, Timestamp};

use crate::harness::{Broker, Signal, TestDir, client, free_port, reserve_nodes, run, server, until};
use crate::raw_client::RawClient;

const PARTITIONS: i32 = 2;

fn start(home: &TestDir, id: u8, directory: &str, roles: &str, listeners: &str, controller: u16) -> Broker {
    let settings = [
        format!("node.id={id}"),
        format!("log.dirs={directory}"),
        format!("process.roles={roles}"),
        format!("listeners=PLAINTEXT://127.0.0.1:0{listeners}"),
        "controller.listener.names=CONTROLLER".to_owned(),
        format!("controller.quorum.bootstrap.servers=127.0.0.1:{controller}"),
        "broker.session.timeout.ms=4000".to_owned(),
        "broker.heartbeat.interval.ms=200".to_owned(),
        "ottla.http.listener=".to_owned(),
    ];
    Broker::spawn(server(home, &settings))
}

/// Writes a record to each partition. Returns the error codes.
fn produce(broker: &Broker) -> Vec<ErrorCode> {
    let mut batch = BatchBuilder::new(Compression::None);
    batch.append(Timestamp(0), None, Some(b"dear sister"));
    let records = || Some(Records::InMemory(batch.build().into()));
    let partition = |index| PartitionProduceData { index, records: records(), ..Default::default() };
    let topic = TopicProduceData {
        name: "letters".to_owned(),
        partition_data: (0..PARTITIONS).map(partition).collect(),
        ..Default::default()
    };
    let request = ProduceRequest { acks: -1, timeout_ms: 30_000, topic_data: vec![topic], ..Default::default() };
    let answer = RawClient::connect(broker.address).ask(&request, 9).unwrap();
    let codes = answer.responses[0].partition_responses.iter().map(|partition| partition.error_code);
    codes.map(|code| ErrorCode::from_code(code).unwrap()).collect()
}

#[test]
fn a_broker_whose_id_was_taken_accepts_no_records() {
    reserve_nodes(3);
    let home = TestDir::new("one-id-twice");
    let port = free_port();
    let first = start(&home, 1, "data-1", "broker,controller", &format!(",CONTROLLER://127.0.0.1:{port}"), port);
    let old = start(&home, 2, "data-2", "broker", "", port);
    run(client(&home, first.address, &["topic", "create", "letters", "-p", "2", "--replicas", "1"])).with_code(0);
    let led = |codes: Vec<ErrorCode>| codes.iter().filter(|code| **code == ErrorCode::None).count();
    until("it leads one of the two partitions", || led(produce(&old)) == 1);

    old.signal(Signal::STOP);
    let new = start(&home, 2, "data-of-another", "broker", "", port);
    new.allow_error("their log directory is not in log.dirs");
    old.allow_error("another process has registered");
    old.signal(Signal::CONT);
    old.err.wait_for("another process has registered with this node's id");
    let codes = produce(&old);
    assert!(codes.iter().all(|code| *code == ErrorCode::NotLeaderOrFollower), "{codes:?}");
    old.kill();
}
