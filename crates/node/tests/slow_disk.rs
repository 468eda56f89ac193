//! Tests fetching from a disk that takes seconds for each read: the client must get some records before it times out.

use std::collections::BTreeMap;
use std::time::Duration;

use env::sim::{Settings, World};
use node_config::Config;
use protocol::Records;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};

use crate::broker_host::BrokerHost;
use crate::test_client::TestConnection;
use crate::test_client::records::{batch_of, fetched};

const PARTITIONS: i32 = 8;
const READ: Duration = Duration::from_secs(3);
/// The longest acceptable response time. Kafka's clients time out a request after 30 seconds.
const ANSWER_MAX: Duration = Duration::from_secs(15);

#[test]
fn a_slow_disk_is_waited_for_as_long_as_a_client_waits() {
    let fetches = read_all(&["/data"], ANSWER_MAX);
    assert!(fetches.iter().all(|partitions| *partitions > 0), "each fetch brings something: {fetches:?}");
}

#[test]
fn slow_disks_are_read_although_a_fetch_waits_only_a_second_for_one_of_several() {
    read_all(&["/data", "/more"], Duration::from_millis(2600));
}

/// Fetches until each partition has been read, and returns how many partitions had records in each response.
fn read_all(log_dirs: &'static [&'static str], answer_max: Duration) -> Vec<usize> {
    let read_ns = READ.as_nanos() as u64;
    let settings = Settings { cold_read_ns: read_ns..read_ns + 1, ..Settings::seed(5) };
    let scenario = move |world: World| async move {
        let machine = world.host("broker");
        let home = BrokerHost { client: world.host("client"), machine, world };
        let mut config = Config::for_tests_at("/data", "0.0.0.0", 9092);
        config.log_dirs = log_dirs.iter().map(Into::into).collect();
        let node = home.start_with(&config).await.expect("it starts");
        let mut wire = home.connect().await;
        write(&mut wire).await;
        // After a clean shutdown all records are in their segments, and the restart needs no recovery.
        node.stop().await;
        home.machine.power_loss(); // A power loss empties the page cache, so that fetches must read from the disk.
        home.machine.down().await;
        let node = home.start_with(&config).await.expect("it starts");
        let mut wire = home.connect().await;
        let mut offsets: BTreeMap<i32, i64> = (0..PARTITIONS).map(|index| (index, 0)).collect();
        let mut fetches = Vec::new();
        while !offsets.is_empty() {
            let asked_at = home.client.env().clock.now();
            let read = fetch(&mut wire, &offsets).await;
            let took = home.client.env().clock.now() - asked_at;
            assert!(took < answer_max, "a response after {took:?}");
            read.iter().for_each(|index| assert!(offsets.remove(index).is_some(), "partition {index} twice"));
            fetches.push(read.len());
            assert!(fetches.len() < 100, "no progress: {fetches:?}");
        }
        assert!(fetches.len() > 1, "one fetch has waited for all");
        node.stop().await;
        fetches
    };
    sim_cluster::simulate(settings, scenario).0
}

async fn write(wire: &mut TestConnection) {
    wire.create("slow", PARTITIONS, &[]).await;
    let partition = |index| {
        let records = Some(Records::InMemory(batch_of("a value").build().into()));
        PartitionProduceData { index, records, ..Default::default() }
    };
    let data = (0..PARTITIONS).map(partition).collect();
    let topic = TopicProduceData { name: "slow".to_owned(), partition_data: data, ..Default::default() };
    let request = ProduceRequest { acks: -1, timeout_ms: 10_000, topic_data: vec![topic], ..Default::default() };
    let answer = wire.ask(&request, 9).await.expect("a response");
    assert!(answer.responses[0].partition_responses.iter().all(|partition| partition.error_code == 0));
}

/// Sends one Fetch request, and returns the partitions for which the response has records.
async fn fetch(wire: &mut TestConnection, offsets: &BTreeMap<i32, i64>) -> Vec<i32> {
    let partition = |(&partition, &fetch_offset): (&i32, &i64)| FetchPartition {
        partition,
        fetch_offset,
        partition_max_bytes: 1 << 20,
        ..Default::default()
    };
    let partitions = offsets.iter().map(partition).collect();
    let topic = FetchTopic { topic: "slow".to_owned(), partitions, ..Default::default() };
    let topics = vec![topic];
    let request = FetchRequest {
        max_wait_ms: 500,
        min_bytes: 1,
        max_bytes: 50 << 20,
        topics,
        session_epoch: -1,
        ..Default::default()
    };
    let answer = wire.ask(&request, 11).await.expect("a response");
    let partitions = answer.responses.iter().flat_map(|topic| &topic.partitions);
    partitions
        .filter(|partition| !fetched(partition).expect("readable").is_empty())
        .map(|partition| partition.partition_index)
        .collect()
}
