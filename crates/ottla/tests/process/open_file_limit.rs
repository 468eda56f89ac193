//! A process with a low limit on open files. The test writes more partitions than that, kills the process, and reads them.
use protocol::Records;
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::produce_request::PartitionProduceData;
use record::Batches;

use crate::harness::{Broker, NodeSettings, QUIET, Signal, TestDir, ottla, wrapped};
use crate::raw_client::{RawClient, TOPIC, fetch, produce};

const DESCRIPTORS: usize = 200;
const PARTITIONS: i32 = 600;
/// Longer than the second after which the broker writes buffered records to their segments.
const SETTLED: std::time::Duration = std::time::Duration::from_millis(1500);

#[test]
fn more_partitions_than_descriptors_are_written_and_read() {
    let home = TestDir::with_settings("descriptors", NodeSettings::DefaultFiles);
    let broker = start(&home);
    let mut wire = RawClient::connect(broker.address);
    let topic = CreatableTopic {
        name: TOPIC.to_owned(),
        num_partitions: PARTITIONS,
        replication_factor: 1,
        ..Default::default()
    };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 30_000, ..Default::default() };
    assert_eq!(wire.ask(&request, 7).unwrap().topics[0].error_code, 0);
    for _ in 0..2 {
        write_all(&mut wire);
        std::thread::sleep(SETTLED);
        read_all(&mut wire, 1);
    }
    broker.signal(Signal::KILL);
    broker.ended();

    let broker = start(&home);
    let mut wire = RawClient::connect(broker.address);
    write_all(&mut wire);
    std::thread::sleep(SETTLED);
    read_all(&mut wire, 3);
    drop(wire);
    broker.stop(Signal::TERM);
}

fn start(home: &TestDir) -> Broker {
    let script = format!(r#"ulimit -n {DESCRIPTORS}; exec "$0" "$@""#);
    Broker::spawn(wrapped(&["sh", "-c", &script], &ottla(home, QUIET)))
}

fn write_all(wire: &mut RawClient) {
    let mut request = produce("to each");
    let data = &mut request.topic_data[0].partition_data;
    let of = |index| PartitionProduceData { index, ..data[0].clone() };
    *data = (0..PARTITIONS).map(of).collect();
    let response = wire.ask(&request, 9).unwrap();
    for partition in &response.responses[0].partition_responses {
        assert_eq!(partition.error_code, 0, "{TOPIC}-{}", partition.index);
    }
}

fn read_all(wire: &mut RawClient, batches_min: usize) {
    for partition in 0..PARTITIONS {
        let mut request = fetch(0, 0);
        request.topics[0].partitions[0].partition = partition;
        let response = wire.ask(&request, 12).unwrap();
        let answered = &response.responses[0].partitions[0];
        assert_eq!(answered.error_code, 0, "{TOPIC}-{partition}");
        let Some(Records::InMemory(bytes)) = &answered.records else { panic!("records are never null") };
        assert!(Batches::new(bytes).count() >= batches_min, "{TOPIC}-{partition}");
    }
}
