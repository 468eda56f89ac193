//! Tests that a stuck log directory holds up no request for another directory and no start, and that it is reported.
use env::sim::disk::{Call, Fault};
use private_api::groups::ReadRecordTimes;
use private_api::search::ScanRecords;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use protocol::produce_request::ProduceRequest;
use protocol::produce_response::ProduceResponse;
use protocol::share_fetch_request::{self, ShareFetchRequest};
use protocol::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use protocol::{ApiKey, ErrorCode, Message, Uuid};
use record::{BrokerId, Offset, ProducerEpoch, ProducerId, Sequence};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::several_directories::{directory, is_only_in, produce, request_move};
use super::{assert_seconds, seconds};
use crate::test_client::TestConnection;
use crate::test_client::records::{batch_of, code, fetched, produce_request};

const KEYS: &[&str] = &[
    "log.dirs=/a,/b",
    "metadata.log.dir=/m",
    "ottla.http.listener={ip}:9644",
    "offsets.topic.num.partitions=1",
    "offsets.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
    "share.coordinator.state.topic.num.partitions=1",
    "share.coordinator.state.topic.replication.factor=1",
];
/// The partitions in `/a` and in `/b`.
const GOOD: i32 = 0;
const STUCK: i32 = 1;

/// Runs `test` with two partitions on broker 2, whose one record each is in a segment file.
fn with_two_directories<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(Cluster) -> F + Send + 'static) {
    with_nodes(3, KEYS, move |mut cluster| async move {
        request_move(&cluster, 2, GOOD, "/a").await;
        request_move(&cluster, 2, STUCK, "/b").await;
        cluster.create_topic(TOPIC, 2, &[2]).await;
        for index in [GOOD, STUCK] {
            assert_eq!(produce(&cluster, index).await, Ok(0));
        }
        cluster.stop(2).await;
        cluster.kill(2).await;
        cluster.start([2]).await.unwrap();
        cluster.world.sleep(seconds(1.0)).await;
        assert!(is_only_in(&cluster, 2, GOOD, "/a") && is_only_in(&cluster, 2, STUCK, "/b"));
        Box::pin(test(cluster)).await;
    });
}

/// Blocks the disk reader of `/b` and no other thread. Only writes can block on a simulated disk, so it is given one.
async fn block_reader(cluster: &Cluster) {
    block_reader_of(cluster, 2).await;
}

async fn block_reader_of(cluster: &Cluster, node: i32) {
    let directory = directory(cluster, node, "/b");
    cluster.machines[&node].freeze_directory("/b");
    drop(directory.write_broker_epoch(directory.read_broker_epoch().expect("the broker has registered")));
    cluster.world.sleep(seconds(0.01)).await;
}

/// Drops a range of the segment in `/b` from the page cache.
fn evict(cluster: &Cluster, range: std::ops::Range<u64>) {
    let log = cluster.running[&2].broker().replica(TOPIC, STUCK).unwrap().log();
    let segment = log.directory().join("00000000000000000000.log");
    let file = cluster.machines[&2].env().disk.open(&segment, env::OpenOptions::READ).expect("a segment");
    file.evict_cached(range).expect("the disk works");
}

pub async fn health(cluster: &Cluster, node: i32) -> String {
    let mut http = cluster.client.env().net.connect(cluster.running[&node].http().unwrap()).await.unwrap();
    http.sender.write_all(b"GET /health/ready HTTP/1.1\r\nHost: ottla\r\nConnection: close\r\n\r\n").await.unwrap();
    let mut health = String::new();
    http.receiver.read_to_string(&mut health).await.unwrap();
    health
}

/// Awaits `work`, and checks how many seconds it takes.
async fn within<T>(cluster: &Cluster, expected: std::ops::Range<f64>, work: impl Future<Output = T>) -> T {
    let began = cluster.world.now();
    let done = tokio::select! { biased;
        done = work => done,
        () = cluster.world.sleep(seconds(expected.end)) => panic!("not done within {expected:?} seconds"),
    };
    assert_seconds(cluster.world.now().since(began), expected);
    done
}

/// Returns how many records one Fetch from offset 0 gets of each partition.
async fn fetch(cluster: &Cluster, indexes: &[i32], max_wait_ms: i32) -> Vec<usize> {
    let partition = |&partition: &i32| FetchPartition { partition, partition_max_bytes: 1 << 20, ..Default::default() };
    let partitions = indexes.iter().map(partition).collect();
    let topics = vec![FetchTopic { topic: TOPIC.to_owned(), partitions, ..Default::default() }];
    let request = FetchRequest { max_wait_ms, min_bytes: 1, max_bytes: 1 << 20, topics, ..Default::default() };
    let response = cluster.connect(2).await.ask(&request, 11).await.expect("a response");
    response.responses[0].partitions.iter().map(|partition| fetched(partition).expect("no error").len()).collect()
}

#[test]
fn a_fetch_responds_for_other_directories_while_a_read_does_not_return() {
    // Either the search for the batches needs the disk, or only their content.
    for is_search_cold in [true, false] {
        with_two_directories(move |cluster| async move {
            let disk = cluster.machines[&2].disk();
            let large = produce_request(TOPIC, STUCK, batch_of(&"v".repeat(200_000)));
            assert_eq!(cluster.connect(2).await.produce(&large).await, Ok(1));
            // Only pages that were synced can be evicted.
            directory(&cluster, 2, "/b").checkpoint();
            cluster.world.sleep(seconds(5.0)).await;
            assert_eq!(fetch(&cluster, &[STUCK], 500).await, [2]);
            if is_search_cold {
                disk.set_cold_probability(1.0);
            } else {
                evict(&cluster, 150_000..300_000);
            }
            block_reader(&cluster).await;
            assert_eq!(within(&cluster, 0.9..1.1, fetch(&cluster, &[STUCK, GOOD], 500)).await, [0, 1]);
            assert_eq!(within(&cluster, 0.0..0.1, fetch(&cluster, &[STUCK, GOOD], 500)).await, [0, 1]);
            assert_eq!(within(&cluster, 0.5..0.6, fetch(&cluster, &[STUCK], 500)).await, [0], "no busy loop");
            cluster.world.sleep(seconds(10.0)).await;
            assert!(health(&cluster, 2).await.contains("the disk of /b is stuck for reads"));
            let thaw = async {
                cluster.world.sleep(seconds(1.0)).await;
                cluster.machines[&2].thaw_disk();
            };
            let (read, ()) = tokio::join!(biased; within(&cluster, 1.0..1.3, fetch(&cluster, &[STUCK], 20_000)), thaw);
            assert_eq!(read, [2]);
        });
    }
}

#[test]
fn a_follower_replicates_other_directories_while_a_read_of_its_leader_does_not_return() {
    with_two_directories(|mut cluster| async move {
        cluster.reassign(2, &[2, 3]).await;
        let in_sync = |cluster: &Cluster, index| {
            let image = cluster.image();
            image.topics.by_name(TOPIC).unwrap().partitions.find(index).unwrap().isr.contains(&BrokerId(3))
        };
        cluster.until(|cluster| in_sync(cluster, GOOD) && in_sync(cluster, STUCK)).await;
        // The follower misses a record, which is in a segment file when it comes back.
        cluster.stop(3).await;
        cluster.kill(3).await;
        assert_eq!(produce(&cluster, STUCK).await, Ok(1));
        cluster.world.sleep(seconds(10.0)).await;
        cluster.machines[&2].disk().set_cold_probability(1.0);
        block_reader(&cluster).await;
        cluster.start([3]).await.unwrap();
        assert_seconds(cluster.until(|cluster| in_sync(cluster, GOOD)).await, 0.0..3.0);
        // No other replica is in sync, so the broker goes on leading in `/b`.
        for offset in 1..20 {
            assert_eq!(within(&cluster, 0.0..0.2, produce(&cluster, GOOD)).await, Ok(offset));
            cluster.world.sleep(seconds(0.3)).await;
        }
        assert!(in_sync(&cluster, GOOD) && !in_sync(&cluster, STUCK));
        cluster.machines[&2].thaw_disk();
        cluster.until(|cluster| in_sync(cluster, STUCK)).await;
    });
}

#[test]
fn a_lookup_by_time_fails_only_for_the_directory_whose_read_does_not_return() {
    with_two_directories(|cluster| async move {
        block_reader(&cluster).await;
        let partition = |partition_index| ListOffsetsPartition { partition_index, timestamp: 0, ..Default::default() };
        let partitions = [STUCK, GOOD].map(partition).into();
        let topics = vec![ListOffsetsTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
        let request = ListOffsetsRequest { replica_id: -1, topics, ..Default::default() };
        let response = within(&cluster, 0.9..1.1, cluster.connect(2).await.ask(&request, 7)).await.expect("a response");
        let found: Vec<_> = response.topics[0].partitions.iter().map(|it| (code(it.error_code), it.offset)).collect();
        assert_eq!(found, [(ErrorCode::KafkaStorageError, -1), (ErrorCode::None, 0)]);
    });
}

/// Returns how many records a search finds in a partition.
async fn search(cluster: &Cluster, partition: i32) -> Result<usize, Option<ErrorCode>> {
    let (topic, payload_bytes_max) = (TOPIC.to_owned(), Some(10));
    let query =
        ScanRecords { topic, partition, end_offset: 1, matches_max: 10, payload_bytes_max, ..Default::default() };
    let request = client::inspect::request(&query).expect("a query that can be sent");
    let response = cluster.connect(2).await.ask(&request, 1).await.expect("a response");
    client::inspect::result::<ScanRecords>(2, response).map(|found| found.records.len()).map_err(|error| error.code)
}

#[test]
fn a_search_fails_only_for_the_directory_whose_disk_reader_is_stuck() {
    with_two_directories(|cluster| async move {
        block_reader(&cluster).await;
        cluster.world.sleep(seconds(1.0)).await;
        assert_eq!(within(&cluster, 0.0..0.1, search(&cluster, STUCK)).await, Err(Some(ErrorCode::KafkaStorageError)));
        assert_eq!(within(&cluster, 0.0..0.1, search(&cluster, GOOD)).await, Ok(1));
    });
}

#[test]
fn a_search_whose_own_read_does_not_return_fails_and_holds_up_other_directories_only_once() {
    with_two_directories(|cluster| async move {
        let refused = Err(Some(ErrorCode::KafkaStorageError));
        // The read that begins under this limit takes several seconds.
        evict(&cluster, 0..1 << 20);
        cluster.machines[&2].limit_disk(2048);
        let stuck = within(&cluster, 0.9..1.1, search(&cluster, STUCK));
        let good = async {
            cluster.world.sleep(seconds(0.05)).await;
            cluster.machines[&2].limit_disk(0);
            within(&cluster, 0.0..1.1, search(&cluster, GOOD)).await
        };
        assert_eq!(tokio::join!(biased; Box::pin(stuck), Box::pin(good)), (refused, Ok(1)));
        assert_eq!(within(&cluster, 0.0..0.1, search(&cluster, STUCK)).await, refused);
        assert_eq!(within(&cluster, 0.0..0.1, search(&cluster, GOOD)).await, Ok(1));
        let recovered = async {
            while search(&cluster, STUCK).await != Ok(1) {
                cluster.world.sleep(seconds(0.5)).await;
            }
        };
        within(&cluster, 0.0..60.0, recovered).await;
    });
}

/// Runs `test` with two partitions that broker 2 leads, and that all three brokers have in `/a` and in `/b`.
fn with_three_replicas<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(Cluster) -> F + Send + 'static) {
    with_nodes(3, &[KEYS, &["ottla.heal.after.ms=10000"]].concat(), move |cluster| async move {
        for node in 1..=3 {
            request_move(&cluster, node, GOOD, "/a").await;
            request_move(&cluster, node, STUCK, "/b").await;
        }
        cluster.create_topic(TOPIC, 2, &[2, 1, 3]).await;
        cluster.until(|cluster| (1..=3).all(|node| is_only_in(cluster, node, STUCK, "/b"))).await;
        cluster.world.sleep(seconds(5.0)).await;
        Box::pin(test(cluster)).await;
    });
}

fn partition(cluster: &Cluster, index: i32) -> metadata::Partition {
    metadata::Partition::clone(cluster.image().topics.by_name(TOPIC).unwrap().partitions.find(index).unwrap())
}

#[test]
fn a_directory_whose_read_does_not_return_loses_its_leaderships_and_is_healed() {
    with_three_replicas(|mut cluster| async move {
        cluster.add_machine(4);
        cluster.start([4]).await.unwrap();
        block_reader(&cluster).await;
        assert_seconds(cluster.until(|cluster| partition(cluster, STUCK).leader != Some(BrokerId(2))).await, 1.9..3.5);
        assert!(!partition(&cluster, STUCK).isr.contains(&BrokerId(2)));
        assert_eq!(partition(&cluster, GOOD).leader, Some(BrokerId(2)));
        cluster.until(|cluster| !partition(cluster, STUCK).replicas.contains(&BrokerId(2))).await;
        assert!(partition(&cluster, STUCK).isr.contains(&BrokerId(4)));
    });
}

#[test]
fn nobody_resigns_if_the_reads_of_all_replicas_hang() {
    with_three_replicas(|cluster| async move {
        let epoch = partition(&cluster, STUCK).partition_epoch;
        for node in 1..=3 {
            block_reader_of(&cluster, node).await;
        }
        cluster.world.sleep(seconds(8.0)).await;
        assert!(health(&cluster, 2).await.contains("the disk of /b is stuck for reads"));
        assert_eq!(partition(&cluster, STUCK).partition_epoch, epoch);
    });
}

#[test]
fn a_replica_in_an_idle_directory_takes_over_only_if_its_disk_works() {
    with_nodes(3, KEYS, |cluster| async move {
        for (node, index, path) in [(2, 0, "/a"), (2, 1, "/a"), (3, 0, "/a"), (3, 1, "/b")] {
            request_move(&cluster, node, index, path).await;
        }
        cluster.create_topic(TOPIC, 2, &[2, 3]).await;
        cluster.until(|cluster| is_only_in(cluster, 2, 1, "/a") && is_only_in(cluster, 3, 1, "/b")).await;
        cluster.world.sleep(seconds(5.0)).await;
        for node in [2, 3] {
            cluster.machines[&node].freeze_disk();
        }
        assert_eq!(produce(&cluster, 0).await, Err(ErrorCode::RequestTimedOut));
        cluster.world.sleep(seconds(5.0)).await;
        assert_eq!(partition(&cluster, 1).leader, Some(BrokerId(2)));
        // Now only the metadata log of broker 3 stalls, so the probes of its other directories return.
        cluster.machines[&3].thaw_disk();
        cluster.machines[&3].freeze_directory("/m");
        assert_seconds(cluster.until(|cluster| partition(cluster, 1).leader == Some(BrokerId(3))).await, 1.0..4.0);
    });
}

#[test]
fn each_read_within_a_job_of_the_disk_reader_counts_as_progress() {
    with_two_directories(|cluster| async move {
        let (directory, log) =
            (directory(&cluster, 2, "/b"), cluster.running[&2].broker().replica(TOPIC, STUCK).unwrap().log());
        let before = directory.read_activity().commits;
        assert!(matches!(directory.read_cold(&log, Offset(0), 1 << 20, Offset(1), true).await, Ok(Ok(_))));
        assert!(directory.read_activity().commits > before + 1, "only the end of the job has counted");
    });
}

#[test]
fn the_lag_of_groups_is_measured_in_other_directories_while_a_read_does_not_return() {
    with_two_directories(|cluster| async move {
        cluster.machines[&2].disk().set_cold_probability(1.0);
        block_reader(&cluster).await;
        let records = [STUCK, GOOD].map(|index| (TOPIC.to_owned(), index, 0)).into();
        let query = ReadRecordTimes { records, is_urgent: false };
        let times = broker_services::group_lag::local_logs::record_times(cluster.running[&2].broker(), &query);
        assert!(matches!(within(&cluster, 0.9..1.1, times).await[..], [None, Some(_)]));
    });
}

#[test]
fn a_share_fetch_responds_for_other_directories_while_a_read_does_not_return() {
    with_two_directories(|cluster| async move {
        // The internal topics stay out of `/b`.
        cluster.set(metadata::Resource::BROKER_TYPE, "2", "cordoned.log.dirs", "/b").await;
        let (mut wire, group_id, member_id) = (cluster.connect(2).await, "group".to_owned(), Uuid([1; 16]).to_string());
        cluster.set(metadata::Resource::GROUP_TYPE, &group_id, "share.auto.offset.reset", "earliest").await;
        let find = FindCoordinatorRequest { key: group_id.clone(), ..Default::default() };
        wire.ask(&find, 3).await;
        cluster.world.sleep(seconds(2.0)).await;
        let coordinator = wire.ask(&find, 3).await.expect("a response").node_id;
        let join = ShareGroupHeartbeatRequest {
            group_id: group_id.clone(),
            member_id: member_id.clone(),
            subscribed_topic_names: Some(vec![TOPIC.to_owned()]),
            ..Default::default()
        };
        assert_eq!(cluster.connect(coordinator).await.ask(&join, 1).await.expect("a response").error_code, 0);
        cluster.world.sleep(seconds(5.0)).await;
        cluster.machines[&2].disk().set_cold_probability(1.0);
        block_reader(&cluster).await;
        let topic_id = Uuid(cluster.image().topics.by_name(TOPIC).expect("it exists").id.0);
        let partition = |partition_index| share_fetch_request::FetchPartition { partition_index, ..Default::default() };
        let partitions = [STUCK, GOOD].map(partition).into();
        let mut request = ShareFetchRequest {
            group_id: Some(group_id),
            member_id: Some(member_id),
            max_wait_ms: 500,
            min_bytes: 1,
            max_bytes: 1 << 20,
            max_records: 10,
            batch_size: 10,
            topics: vec![share_fetch_request::FetchTopic { topic_id, partitions, ..Default::default() }],
            ..Default::default()
        };
        let mut acquired = Vec::new();
        for epoch in 0..3 {
            request.share_session_epoch = epoch;
            let response = within(&cluster, 0.0..1.1, wire.ask(&request, 1)).await.expect("a response");
            let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
            acquired.extend(partitions.filter(|it| !it.acquired_records.is_empty()).map(|it| it.partition_index));
        }
        assert_eq!(acquired, [GOOD]);
    });
}

/// Sends all requests before it reads the first response, and returns their errors.
async fn pipeline(wire: &mut TestConnection, requests: &[ProduceRequest]) -> Vec<ErrorCode> {
    for request in requests {
        wire.send(&protocol::encode_request(request, 9, 7, None).expect("a request that can be sent")).await;
    }
    let mut errors = Vec::new();
    for _ in requests {
        let frame = wire.receive().await.expect("a response");
        let (_, body) = protocol::decode_response_header(ApiKey::Produce, 9, &frame).expect("a header");
        let response = ProduceResponse::decode(9, body).expect("a valid response");
        errors.push(code(response.responses[0].partition_responses[0].error_code));
    }
    errors
}

#[test]
fn a_produce_to_a_stuck_directory_holds_up_its_connection_only_until_that_is_known() {
    with_two_directories(|cluster| async move {
        cluster.machines[&2].freeze_directory("/b");
        let requests = [STUCK, STUCK, STUCK, GOOD].map(|index| produce_request(TOPIC, index, batch_of("a")));
        let mut wire = cluster.connect(2).await;
        // The first three batches are in the log, and the next three are not.
        for (time, error) in [(2.0..3.1, ErrorCode::RequestTimedOut), (0.0..0.1, ErrorCode::KafkaStorageError)] {
            let errors = within(&cluster, time, pipeline(&mut wire, &requests)).await;
            assert_eq!(errors, [error, error, error, ErrorCode::None]);
        }
        cluster.machines[&2].thaw_disk();
        cluster.world.sleep(seconds(1.0)).await;
        assert_eq!(produce(&cluster, STUCK).await, Ok(4));
    });
}

#[test]
fn a_batch_of_a_new_producer_does_not_overtake_the_one_that_was_refused() {
    with_two_directories(|cluster| async move {
        let request = |producer, sequence| {
            let batch = batch_of("a").with_producer(ProducerId(producer), ProducerEpoch(0), Sequence(sequence), false);
            produce_request(TOPIC, STUCK, batch)
        };
        let mut wire = cluster.connect(2).await;
        cluster.machines[&2].freeze_directory("/b");
        assert_eq!(wire.produce(&request(7, 0)).await, Err(ErrorCode::RequestTimedOut));
        for producer in [7, 8] {
            assert_eq!(wire.produce(&request(producer, 0)).await, Err(ErrorCode::KafkaStorageError));
        }
        cluster.machines[&2].thaw_disk();
        cluster.world.sleep(seconds(1.0)).await;
        assert_eq!(wire.produce(&request(8, 1)).await, Err(ErrorCode::OutOfOrderSequenceNumber));
        for (offset, (producer, sequence)) in (1..).zip([(7, 0), (7, 1), (8, 0), (8, 1), (8, 2)]) {
            assert_eq!(wire.produce(&request(producer, sequence)).await, Ok(offset));
        }
    });
}

#[test]
fn a_disk_whose_commits_outlast_the_stall_timeout_still_acknowledges_records() {
    with_two_directories(|cluster| async move {
        cluster.machines[&2].slow_down_disk(seconds(4.0));
        let began = cluster.world.now();
        while cluster.world.now().since(began) < seconds(20.0) {
            _ = produce(&cluster, GOOD).await;
            cluster.world.sleep(seconds(0.1)).await;
        }
        for _ in 0..5 {
            produce(&cluster, GOOD).await.expect("the disk is slow, not stuck");
        }
    });
}

#[test]
fn a_broker_starts_without_a_directory_that_is_stuck_for_a_minute() {
    for worker in ["probe", "open"] {
        with_two_directories(move |mut cluster| async move {
            sim_cluster::expect_errors(&["its disk has not responded"]);
            cluster.kill(2).await;
            cluster.world.sleep(seconds(15.0)).await;
            cluster.workers.hold(2, worker, 1);
            assert_seconds(start_within(&mut cluster, 2, 70.0).await.expect("it starts"), 60.0..63.0);
            cluster.world.sleep(seconds(1.0)).await;
            assert_eq!(produce(&cluster, GOOD).await, Ok(1));
            // The directory stays offline and whole when its disk responds again.
            cluster.workers.release();
            cluster.world.sleep(seconds(5.0)).await;
            assert_eq!(produce(&cluster, STUCK).await, Err(ErrorCode::NotLeaderOrFollower));
            assert!(health(&cluster, 2).await.contains("the disk of /b is offline"));
            cluster.stop(2).await;
            cluster.kill(2).await;
            cluster.start([2]).await.unwrap();
            cluster.world.sleep(seconds(1.0)).await;
            assert_eq!(produce(&cluster, STUCK).await, Ok(1));
        });
    }
}

/// Returns how long the start of a node takes, or `None` if it still goes on after `seconds_max`.
async fn start_within(cluster: &mut Cluster, node: i32, seconds_max: f64) -> Option<std::time::Duration> {
    let (world, began) = (cluster.world.clone(), cluster.world.now());
    tokio::select! { biased;
        started = cluster.start([node]) => started.expect("it does not fail"),
        () = world.sleep(seconds(seconds_max)) => return None,
    }
    Some(world.now().since(began))
}

#[test]
fn a_start_reads_no_directory_that_it_has_found_stuck() {
    with_two_directories(|mut cluster| async move {
        sim_cluster::expect_errors(&["its disk has not responded"]);
        cluster.kill_process(2).await;
        cluster.workers.hold(2, "probe", 1);
        // A simulated read cannot block the starting task, but it would use up this fault.
        cluster.machines[&2].disk().inject(Fault::input_output(Call::Read).on_path("/b/"));
        cluster.start([2]).await.unwrap();
        env::disk::read_file(&*cluster.machines[&2].env().disk, "/b/meta.properties".as_ref(), 1 << 20)
            .expect_err("this is the first read");
    });
}

#[test]
fn a_start_waits_for_the_metadata_directory_and_for_the_last_one() {
    let cases: [(&[&str], &[usize]); 2] = [(&["log.dirs=/a,/b"], &[0]), (KEYS, &[0, 1])];
    for (keys, held) in cases {
        with_nodes(0, keys, move |mut cluster| async move {
            held.iter().for_each(|&index| cluster.workers.hold(1, "open", index));
            assert_eq!(start_within(&mut cluster, 1, 100.0).await, None);
        });
    }
}

#[test]
fn a_start_does_not_wait_for_ever_until_its_broker_epoch_is_written() {
    with_nodes(0, KEYS, |mut cluster| async move {
        // The first reader is that of the metadata log.
        cluster.workers.hold(1, "reader", 2);
        assert_seconds(start_within(&mut cluster, 1, 70.0).await.expect("it starts"), 60.0..65.0);
    });
}

#[test]
fn a_replica_stays_in_service_if_the_target_of_its_move_fails_in_the_last_round_trip() {
    // The controller hears of the failure before or after it has recorded the move.
    for delay in [0.0, 1.5] {
        with_two_directories(move |cluster| async move {
            sim_cluster::expect_errors(&["the log directory goes offline", "the replica stays in its log directory"]);
            cluster.workers.hold(1, "committer", 0);
            assert_eq!(request_move(&cluster, 2, GOOD, "/b").await, ErrorCode::None);
            // Appends wait only during the last round trip.
            let (mut wire, mut end) = (cluster.connect(2).await, 1);
            let request = produce_request(TOPIC, GOOD, batch_of("a"));
            loop {
                let mut produced = std::pin::pin!(wire.produce(&request));
                tokio::select! { biased;
                    offset = &mut produced => assert_eq!(offset, Ok(end)),
                    () = cluster.world.sleep(seconds(0.2)) => {
                        cluster.machines[&2].disk().inject(Fault::input_output(Call::SyncData).on_path("/b/"));
                        assert_eq!(produce(&cluster, STUCK).await, Err(ErrorCode::KafkaStorageError));
                        cluster.world.sleep(seconds(delay)).await;
                        cluster.workers.release();
                        _ = produced.await;
                        break;
                    }
                }
                end += 1;
                assert!(end < 1000, "appends are never paused");
            }
            cluster.world.sleep(seconds(10.0)).await;
            assert!(is_only_in(&cluster, 2, GOOD, "/a"));
            let offset = produce(&cluster, GOOD).await.expect("the broker leads");
            assert!((end..=end + 1).contains(&offset), "{offset} after {end} records");
        });
    }
}

#[test]
fn a_move_to_a_very_slow_disk_ends() {
    with_two_directories(|cluster| async move {
        // Each write and each sync in `/b` takes longer than the first timeouts of a move.
        let slow_down = async {
            loop {
                cluster.machines[&2].freeze_directory("/b");
                cluster.world.sleep(seconds(3.0)).await;
                cluster.machines[&2].thaw_disk();
            }
        };
        let write = async {
            assert_eq!(request_move(&cluster, 2, GOOD, "/b").await, ErrorCode::None);
            let (mut wire, mut end) = (cluster.connect(2).await, 1);
            let request = ProduceRequest { timeout_ms: 60_000, ..produce_request(TOPIC, GOOD, batch_of("a")) };
            loop {
                let produced = wire.produce(&request).await;
                if is_only_in(&cluster, 2, GOOD, "/b") {
                    return end;
                }
                assert_eq!(produced, Ok(end));
                end += 1;
                cluster.world.sleep(seconds(0.1)).await;
            }
        };
        let end = tokio::select! { biased;
            () = slow_down => unreachable!("it never ends"),
            end = within(&cluster, 3.0..300.0, write) => end,
        };
        cluster.machines[&2].thaw_disk();
        cluster.world.sleep(seconds(15.0)).await;
        let offset = produce(&cluster, GOOD).await.expect("the broker leads");
        assert!((end..=end + 1).contains(&offset), "{offset} after {end} records");
    });
}

#[test]
fn a_committer_that_stalls_without_a_disk_call_is_shown_in_health_and_recovers() {
    for (worker, cause) in [("committer", "its thread does not run"), ("flusher", "the journal is full")] {
        with_nodes(0, &["ottla.http.listener={ip}:9644"], move |mut cluster| async move {
            // A small volume has small journal files.
            cluster.machines[&1].disk().mount("/", 128 << 20, 0);
            cluster.start([1]).await.unwrap();
            cluster.create(&[1]).await;
            // The first worker of each name is that of the metadata log.
            cluster.workers.hold(1, worker, 1);
            let (mut wire, request) =
                (cluster.connect(1).await, produce_request(TOPIC, 0, batch_of(&"v".repeat(7000))));
            while wire.produce(&request).await.is_ok() {}
            let stalled = health(&cluster, 1).await;
            let expected = format!("the committer of /data has work and makes no progress: {cause}");
            assert!(stalled.starts_with("HTTP/1.1 503") && stalled.contains(&expected), "{stalled}");
            cluster.workers.release();
            cluster.world.sleep(seconds(5.0)).await;
            wire.produce(&request).await.expect("the committer runs again");
            assert!(health(&cluster, 1).await.starts_with("HTTP/1.1 200"));
        });
    }
}
