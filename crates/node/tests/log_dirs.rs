//! Tests a node with several log directories: where partitions are placed, how they move, and what happens when a
//! directory fails at startup or at runtime. The expected responses are those of Kafka 4.4 in the same situation.

use std::collections::BTreeMap;
use std::time::Duration;

use env::sim::disk::{Call, Fault};
use node::StartError;
use node_config::Config;
use protocol::ErrorCode;
use protocol::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use protocol::describe_log_dirs_request::DescribeLogDirsRequest;
use protocol::describe_topic_partitions_request::{DescribeTopicPartitionsRequest, TopicRequest};
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use protocol::metadata_request::{MetadataRequest, MetadataRequestTopic};
use protocol::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use protocol::produce_request::ProduceRequest;
use record::{BatchBuilder, Compression, ProducerEpoch, ProducerId, Sequence, Timestamp};
use sim_cluster::RunningNode;

use crate::broker_host::{BrokerHost, scenario, scenario_with_seed};
use crate::test_client::TestConnection;
use crate::test_client::records::{batch_of, code, produce_request};

const TOPIC: &str = "flights";

impl BrokerHost {
    async fn try_start(&self, log_dirs: &[&str]) -> Result<RunningNode, StartError> {
        let mut config = Config::for_tests_at("/a", "0.0.0.0", 9092);
        config.log_dirs = log_dirs.iter().map(Into::into).collect();
        self.start_with(&config).await
    }

    async fn start(&self) -> (RunningNode, TestConnection) {
        let node = self.try_start(&["/a", "/b"]).await.expect("it starts");
        (node, self.connect().await)
    }

    /// Starts a broker, and cuts its power after `calls` disk operations, or after two seconds at the latest.
    async fn lives(&self, calls: u64) {
        self.machine.power_loss_in(calls);
        let life = async {
            let node = self.try_start(&["/a", "/b"]).await;
            self.world.sleep(Duration::from_secs(2)).await;
            self.machine.power_loss();
            self.machine.down().await;
            drop(node);
        };
        tokio::select! {
            biased;
            () = life => {}
            () = self.machine.down() => {}
        }
    }

    async fn refused(&self, log_dirs: &[&str]) -> String {
        self.try_start(log_dirs).await.map(drop).expect_err("it does not start").to_string()
    }
}

async fn produce(wire: &mut TestConnection, index: i32, value: &str) -> Result<i64, ErrorCode> {
    wire.produce(&produce_request(TOPIC, index, batch_of(value))).await
}

/// Fetches a partition from its beginning, and returns the offsets of all records.
async fn fetch(wire: &mut TestConnection, index: i32) -> Result<Vec<i64>, ErrorCode> {
    fetch_all(wire, index, 0).await
}

async fn fetch_all(wire: &mut TestConnection, index: i32, from: i64) -> Result<Vec<i64>, ErrorCode> {
    let mut all: Vec<i64> = Vec::new();
    loop {
        let next = all.last().map_or(from, |last| last + 1);
        let read = fetch_from(wire, index, next).await?;
        if read.is_empty() {
            return Ok(all);
        }
        all.extend(read);
    }
}

async fn fetch_from(wire: &mut TestConnection, index: i32, from: i64) -> Result<Vec<i64>, ErrorCode> {
    let read = wire.fetch(TOPIC, index, from).await?;
    Ok(read.into_iter().map(|(offset, _)| offset).collect())
}

async fn list_offset(wire: &mut TestConnection, index: i32) -> ErrorCode {
    let partition = ListOffsetsPartition { partition_index: index, timestamp: -1, ..Default::default() };
    let topic = ListOffsetsTopic { name: TOPIC.to_owned(), partitions: vec![partition], ..Default::default() };
    let request = ListOffsetsRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    code(wire.ask(&request, 7).await.expect("a response").topics[0].partitions[0].error_code)
}

async fn epoch_end(wire: &mut TestConnection, index: i32) -> ErrorCode {
    let partition = OffsetForLeaderPartition { partition: index, current_leader_epoch: -1, ..Default::default() };
    let topic = OffsetForLeaderTopic { topic: TOPIC.to_owned(), partitions: vec![partition], ..Default::default() };
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    code(wire.ask(&request, 4).await.expect("a response").topics[0].partitions[0].error_code)
}

async fn delete_records(wire: &mut TestConnection, index: i32, offset: i64) -> ErrorCode {
    let partitions = vec![DeleteRecordsPartition { partition_index: index, offset, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
    let request = DeleteRecordsRequest { topics, timeout_ms: 5000, ..Default::default() };
    code(wire.ask(&request, 2).await.expect("a response").topics[0].partitions[0].error_code)
}

/// The error code, the leader, the ISR and the offline replicas of each partition, by index.
async fn metadata(wire: &mut TestConnection) -> Vec<(ErrorCode, i32, Vec<i32>, Vec<i32>)> {
    let topics = Some(vec![MetadataRequestTopic { name: Some(TOPIC.to_owned()), ..Default::default() }]);
    let response = wire.ask(&MetadataRequest { topics, ..Default::default() }, 9).await.expect("a response");
    let mut partitions = response.topics[0].partitions.clone();
    partitions.sort_by_key(|partition| partition.partition_index);
    partitions
        .into_iter()
        .map(|one| (code(one.error_code), one.leader_id, one.isr_nodes, one.offline_replicas))
        .collect()
}

/// Sends DescribeLogDirs, and returns each directory's partitions, or its error if it is offline.
async fn described(wire: &mut TestConnection) -> BTreeMap<String, Result<Vec<(String, i32)>, ErrorCode>> {
    let response =
        wire.ask(&DescribeLogDirsRequest { topics: None, ..Default::default() }, 4).await.expect("a response");
    let described = response.results.into_iter().map(|result| {
        let partitions = result
            .topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|partition| (topic.name.clone(), partition.partition_index)));
        let error = code(result.error_code);
        (result.log_dir, if error == ErrorCode::None { Ok(partitions.collect()) } else { Err(error) })
    });
    described.collect()
}

/// The indexes of the test topic's partitions that are in this log directory.
async fn indexes(wire: &mut TestConnection, directory: &str) -> Vec<i32> {
    let mut all = described(wire).await;
    let partitions = all.remove(directory).expect("it is configured").expect("it is online");
    partitions.into_iter().filter(|(topic, _)| topic == TOPIC).map(|(_, index)| index).collect()
}

async fn move_to(wire: &mut TestConnection, directory: &str, topic: &str, index: i32) -> ErrorCode {
    let response = wire.ask(&move_request(directory, topic, index), 2).await.expect("a response");
    code(response.results[0].partitions[0].error_code)
}

fn move_request(directory: &str, topic: &str, index: i32) -> AlterReplicaLogDirsRequest {
    let topics =
        vec![AlterReplicaLogDirTopic { name: topic.to_owned(), partitions: vec![index], ..Default::default() }];
    let dirs = vec![AlterReplicaLogDir { path: directory.to_owned(), topics, ..Default::default() }];
    AlterReplicaLogDirsRequest { dirs, ..Default::default() }
}

#[test]
fn new_partitions_go_where_the_fewest_are_or_where_they_were_wanted() {
    scenario(|home| async move {
        let (node, mut wire) = home.start().await;
        assert_eq!(move_to(&mut wire, "/b", TOPIC, 0).await, ErrorCode::UnknownTopicOrPartition, "and remembered");
        wire.create(TOPIC, 4, &[]).await;
        assert_eq!(indexes(&mut wire, "/b").await, [0, 3]);
        assert_eq!(indexes(&mut wire, "/a").await, [1, 2]);
        for index in 0..4 {
            assert_eq!(produce(&mut wire, index, "value").await, Ok(0));
        }
        home.sleep(Duration::from_secs(1)).await;
        home.without_power(node).await;
        let (node, mut wire) = home.start().await;
        assert_eq!(indexes(&mut wire, "/b").await, [0, 3], "each is found where it was");
        assert_eq!(indexes(&mut wire, "/a").await, [1, 2]);
        for index in 0..4 {
            assert_eq!(fetch(&mut wire, index).await, Ok(vec![0]));
            assert_eq!(produce(&mut wire, index, "value").await, Ok(1));
        }
        node.stop().await;
    });
}

fn topic(name: &str) -> CreateTopicsRequest {
    let topic =
        CreatableTopic { name: name.to_owned(), num_partitions: 1, replication_factor: 1, ..Default::default() };
    CreateTopicsRequest { topics: vec![topic], timeout_ms: 5000, ..Default::default() }
}

/// Starts a broker with a topic of four partitions, two in each directory, and one record in each partition.
async fn spread(home: &BrokerHost) -> (RunningNode, TestConnection, Vec<i32>, Vec<i32>) {
    let (node, mut wire) = home.start().await;
    wire.create(TOPIC, 4, &[]).await;
    for index in 0..4 {
        assert_eq!(produce(&mut wire, index, "value").await, Ok(0));
    }
    // Wait until the broker has reported the directory assignments to the controller.
    home.sleep(Duration::from_secs(1)).await;
    let (here, there) = (indexes(&mut wire, "/a").await, indexes(&mut wire, "/b").await);
    assert_eq!((here.len(), there.len()), (2, 2));
    (node, wire, here, there)
}

const LED: (ErrorCode, i32) = (ErrorCode::None, 1);
const ALONE: (ErrorCode, i32) = (ErrorCode::LeaderNotAvailable, -1);

async fn assert_offline(wire: &mut TestConnection, offline: &[i32], serving: &[i32]) {
    let metadata = metadata(wire).await;
    for &index in serving {
        let (error, leader, in_sync, gone) = &metadata[index as usize];
        assert_eq!(((*error, *leader), &in_sync[..], &gone[..]), (LED, &[1][..], &[][..]), "partition {index}");
    }
    for &index in offline {
        let (error, leader, in_sync, gone) = &metadata[index as usize];
        assert_eq!(((*error, *leader), &in_sync[..], &gone[..]), (ALONE, &[][..], &[1][..]), "partition {index}");
    }
    let topics = vec![TopicRequest { name: TOPIC.to_owned(), ..Default::default() }];
    let request = DescribeTopicPartitionsRequest { topics, response_partition_limit: 10, ..Default::default() };
    let response = wire.ask(&request, 0).await.expect("a response");
    for partition in &response.topics[0].partitions {
        let is_offline = offline.contains(&partition.partition_index);
        let (leader, in_sync, gone) = if is_offline { (-1, vec![], vec![1]) } else { (1, vec![1], vec![]) };
        assert_eq!((partition.error_code, partition.leader_id), (0, leader));
        assert_eq!((&partition.isr_nodes, &partition.offline_replicas), (&in_sync, &gone));
        // After an unclean shutdown, the replica is only in the last known ELR.
        let known = [&partition.eligible_leader_replicas, &partition.last_known_elr].map(|ids| ids.clone().unwrap());
        assert!(known.contains(&gone), "{known:?} do not name who would lead if its directory came back: {gone:?}");
    }
}

#[test]
fn a_directory_that_fails_takes_its_own_partitions_with_it_and_no_others() {
    scenario(|home| async move {
        sim_cluster::expect_errors(&["the log directory goes offline"]);
        let (node, mut wire, here, there) = spread(&home).await;
        home.machine.disk().inject(Fault::input_output(Call::SyncData).on_path("/b/lane/"));
        assert_eq!(produce(&mut wire, there[0], "lost").await, Err(ErrorCode::KafkaStorageError));
        home.sleep(Duration::from_secs(1)).await;
        assert_offline(&mut wire, &there, &here).await;
        for &index in &there {
            assert_eq!(produce(&mut wire, index, "lost").await, Err(ErrorCode::KafkaStorageError));
            assert_eq!(fetch(&mut wire, index).await, Err(ErrorCode::KafkaStorageError));
            assert_eq!(list_offset(&mut wire, index).await, ErrorCode::KafkaStorageError);
            assert_eq!(epoch_end(&mut wire, index).await, ErrorCode::KafkaStorageError);
            assert_eq!(delete_records(&mut wire, index, 0).await, ErrorCode::KafkaStorageError);
            assert_eq!(move_to(&mut wire, "/a", TOPIC, index).await, ErrorCode::KafkaStorageError);
        }
        for &index in &here {
            assert_eq!(produce(&mut wire, index, "kept").await, Ok(1));
            assert_eq!(fetch(&mut wire, index).await, Ok(vec![0, 1]));
            assert_eq!(list_offset(&mut wire, index).await, ErrorCode::None);
            assert_eq!(epoch_end(&mut wire, index).await, ErrorCode::None);
            assert_eq!(delete_records(&mut wire, index, 1).await, ErrorCode::None);
            assert_eq!(move_to(&mut wire, "/a", TOPIC, index).await, ErrorCode::None);
            assert_eq!(move_to(&mut wire, "/b", TOPIC, index).await, ErrorCode::KafkaStorageError);
        }
        let all = described(&mut wire).await;
        assert_eq!(all["/b"], Err(ErrorCode::KafkaStorageError));
        assert_eq!(all["/a"].as_ref().expect("it is online").len(), 2);
        assert_eq!(node.directories().offline_count(), 1);
        wire.create("later", 3, &[]).await;
        assert_eq!(described(&mut wire).await["/a"].as_ref().expect("it is online").len(), 5, "all are made here");

        // The directory is back online after a restart, with all acknowledged records.
        home.without_power(node).await;
        let (node, mut wire) = home.start().await;
        assert_offline(&mut wire, &[], &[0, 1, 2, 3]).await;
        for &index in &there {
            let left = fetch(&mut wire, index).await.expect("readable");
            assert!(left.starts_with(&[0]) && left.len() <= 2, "{left:?}");
            produce(&mut wire, index, "more").await.expect("acknowledged");
        }
        for &index in &here {
            assert_eq!(produce(&mut wire, index, "more").await, Ok(2));
        }
        node.stop().await;
    });
}

#[test]
fn a_directory_that_cannot_be_opened_is_offline_and_its_partitions_are_not_recreated_elsewhere() {
    scenario(|home| async move {
        sim_cluster::expect_errors(&["the log directory is offline"]);
        let (node, wire, here, there) = spread(&home).await;
        drop(wire);
        node.stop().await;
        home.machine.kill();
        home.machine.down().await;
        home.machine.disk().inject(Fault::input_output(Call::Read).on_path("/b/").times(1000));
        let (node, mut wire) = home.start().await;
        home.sleep(Duration::from_secs(1)).await;
        assert_offline(&mut wire, &there, &here).await;
        for &index in &there {
            // The broker does not know that it has this replica. A Kafka broker returns the same error.
            assert_eq!(produce(&mut wire, index, "lost").await, Err(ErrorCode::NotLeaderOrFollower));
            assert_eq!(fetch(&mut wire, index).await, Err(ErrorCode::NotLeaderOrFollower));
            assert_eq!(move_to(&mut wire, "/a", TOPIC, index).await, ErrorCode::ReplicaNotAvailable);
        }
        for &index in &here {
            assert_eq!(produce(&mut wire, index, "kept").await, Ok(1));
        }
        assert_eq!(described(&mut wire).await["/b"], Err(ErrorCode::KafkaStorageError));
        assert_eq!(indexes(&mut wire, "/a").await, here);
        home.without_power(node).await;
        let (node, mut wire) = home.start().await;
        assert_offline(&mut wire, &[], &[0, 1, 2, 3]).await;
        for &index in &there {
            assert_eq!(fetch(&mut wire, index).await, Ok(vec![0]));
        }
        node.stop().await;
    });
}

#[test]
fn a_partition_with_an_unreported_directory_is_not_recreated_while_a_directory_is_offline() {
    for seed in 0..20 {
        scenario_with_seed(seed, move |home| async move {
            sim_cluster::expect_errors(&["the log directory is offline"]);
            let (node, mut wire) = home.start().await;
            wire.create(TOPIC, 4, &[]).await;
            // In some runs, the directory assignments have not yet reached the controller.
            let mut acknowledged = Vec::new();
            for index in 0..4 {
                produce(&mut wire, index, "value").await.expect("acknowledged");
                acknowledged.push(index);
            }
            home.without_power(node).await;
            home.machine.disk().inject(Fault::input_output(Call::Read).on_path("/b/").times(1000));
            let (node, mut wire) = home.start().await;
            home.sleep(Duration::from_secs(2)).await;
            for index in acknowledged {
                match fetch(&mut wire, index).await {
                    Ok(read) => assert_eq!(read, [0], "an empty log has taken its place"),
                    Err(error) => assert_eq!(error, ErrorCode::NotLeaderOrFollower),
                }
            }
            home.without_power(node).await;
            let (node, mut wire) = home.start().await;
            home.sleep(Duration::from_secs(2)).await;
            assert_offline(&mut wire, &[], &[0, 1, 2, 3]).await;
            for index in 0..4 {
                assert_eq!(fetch(&mut wire, index).await, Ok(vec![0]), "seed {seed}");
            }
            node.stop().await;
        });
    }
}

#[test]
fn the_node_cannot_go_on_without_the_directory_of_the_metadata_log_nor_without_any() {
    for (first, second) in [("/a/metadata/", None), ("/b/lane/", Some("/a/lane/"))] {
        scenario(move |home| async move {
            sim_cluster::fault_errors::FAILED_DIRECTORY.expect();
            sim_cluster::fault_errors::FAILED_METADATA_LOG.expect();
            let (node, mut wire, here, there) = spread(&home).await;
            home.machine.disk().inject(Fault::input_output(Call::SyncData).on_path(first));
            let index = if second.is_some() { there[0] } else { here[0] };
            match second {
                // The response, if there is one, does not matter.
                None => drop(wire.ask(&topic("lost"), 7).await),
                Some(_) => assert_eq!(produce(&mut wire, index, "lost").await, Err(ErrorCode::KafkaStorageError)),
            }
            if let Some(second) = second {
                home.sleep(Duration::from_secs(1)).await;
                home.machine.disk().inject(Fault::input_output(Call::SyncData).on_path(second));
                assert_eq!(produce(&mut wire, here[0], "lost").await, Err(ErrorCode::KafkaStorageError));
            }
            let reason = node.failed().await;
            assert!(reason.contains("has failed"), "{reason}");
            drop(node);
        });
    }
}

#[test]
fn directories_that_do_not_belong_together_are_refused() {
    scenario(|home| async move {
        let node = home.try_start(&["/a", "/b"]).await.expect("it starts");
        let ids: Vec<_> = node.directories().opened().map(|directory| directory.properties().clone()).collect();
        assert_eq!(ids[0].cluster_id, ids[1].cluster_id);
        assert_ne!(ids[0].directory_id, ids[1].directory_id);
        node.stop().await;
        let node = home.try_start(&["/other"]).await.expect("it starts");
        node.stop().await;
        let reason = home.refused(&["/a", "/other"]).await;
        assert!(reason.contains("/other/meta.properties") && reason.contains("cluster.id"), "{reason}");
        // The metadata log is in `/a`, which is no longer the first of `log.dirs`.
        let reason = home.refused(&["/b", "/a"]).await;
        assert!(reason.contains("`/a/metadata`") && reason.contains("metadata.log.dir"), "{reason}");
        let node = home.try_start(&["/a", "/b", "/c"]).await.expect("a new one may be added");
        assert_eq!(node.directories().all().len(), 3);
        node.stop().await;
    });
}

#[test]
fn logs_without_their_metadata_are_not_taken_for_strays() {
    scenario(|home| async move {
        let (node, wire, _, _) = spread(&home).await;
        drop(wire);
        node.stop().await;
        let reason = home.refused(&["/b"]).await;
        assert!(reason.contains("no metadata log in /b"), "{reason}");
        let (node, mut wire) = home.start().await;
        for index in 0..4 {
            assert_eq!(fetch(&mut wire, index).await, Ok(vec![0]));
        }
        node.stop().await;
    });
}

/// Starts a broker with a topic of one partition, which is in the first directory.
async fn one_in_a(home: &BrokerHost, configs: &[(&str, &str)]) -> (RunningNode, TestConnection) {
    let (node, mut wire) = home.start().await;
    move_to(&mut wire, "/a", TOPIC, 0).await;
    wire.create(TOPIC, 1, configs).await;
    (node, wire)
}

/// The directories that hold the partition's current replica, and those that hold a future replica of it.
async fn replica_location(wire: &mut TestConnection, index: i32) -> (Vec<String>, Vec<String>) {
    let response =
        wire.ask(&DescribeLogDirsRequest { topics: None, ..Default::default() }, 4).await.expect("a response");
    let (mut current, mut future) = (Vec::new(), Vec::new());
    for result in response.results {
        let topics = result.topics.iter().filter(|topic| topic.name == TOPIC);
        for partition in topics.flat_map(|topic| &topic.partitions).filter(|one| one.partition_index == index) {
            let list = if partition.is_future_key { &mut future } else { &mut current };
            list.push(result.log_dir.clone());
        }
    }
    (current, future)
}

/// Whether the directory holds a copy of the partition that is marked on disk as a future replica.
fn is_marked(home: &BrokerHost, directory: &str) -> bool {
    use env::Disk;
    let disk = home.machine.disk();
    let logs = disk.read_dir(directory.as_ref()).expect("it is there");
    let mut logs = logs.iter().filter(|entry| entry.name.starts_with(&format!("{TOPIC}-0.")));
    logs.any(|log| disk.visible(format!("{directory}/{}/copy", log.name)).is_some())
}

async fn moved(home: &BrokerHost, wire: &mut TestConnection, index: i32, to: &str) {
    for _ in 0..1000 {
        if replica_location(wire, index).await == (vec![to.to_owned()], vec![]) {
            return;
        }
        home.world.sleep(Duration::from_millis(10)).await;
    }
    panic!("it never moved: {:?}", replica_location(wire, index).await);
}

#[test]
fn a_move_to_a_slow_disk_does_not_fill_its_write_buffer() {
    scenario(|home| async move {
        let (node, mut wire) = one_in_a(&home, &[]).await;
        for offset in 0..60 {
            assert_eq!(produce(&mut wire, 0, &"v".repeat(400_000)).await, Ok(offset));
        }

        home.machine.limit_disk(50 << 20);
        assert_eq!(move_to(&mut wire, "/b", TOPIC, 0).await, ErrorCode::None);
        let mut buffered_bytes = 0;
        for _ in 0..200 {
            home.world.sleep(Duration::from_millis(5)).await;
            let target = node.broker().replicas.placement().directories().online().last().expect("it is online");
            buffered_bytes = buffered_bytes.max(target.memory_in_use());
        }
        assert!((1..8 << 20).contains(&buffered_bytes), "{buffered_bytes}");

        moved(&home, &mut wire, 0, "/b").await;
        node.stop().await;
    });
}

#[test]
fn a_replica_moves_while_it_is_written_and_read_and_stays_where_it_went() {
    scenario(|home| async move {
        let (node, mut wire) = one_in_a(&home, &[]).await;
        let mut end = 0;
        for (round, to) in ["/b", "/a", "/b"].into_iter().enumerate() {
            for _ in 0..30 {
                assert_eq!(produce(&mut wire, 0, &"v".repeat(5000)).await, Ok(end));
                end += 1;
            }
            if round == 1 {
                assert_eq!(delete_records(&mut wire, 0, 10).await, ErrorCode::None);
            }
            assert_eq!(move_to(&mut wire, to, TOPIC, 0).await, ErrorCode::None);
            for _ in 0..30 {
                assert_eq!(produce(&mut wire, 0, &"w".repeat(500)).await, Ok(end), "nobody notices");
                end += 1;
            }
            moved(&home, &mut wire, 0, to).await;
            assert_eq!(produce(&mut wire, 0, "behind").await, Ok(end));
            end += 1;
            let read = fetch_all(&mut wire, 0, if round == 0 { 0 } else { 10 }).await.expect("readable");
            assert_eq!(read, (if round == 0 { 0 } else { 10 }..end).collect::<Vec<i64>>());
            assert_eq!(move_to(&mut wire, to, TOPIC, 0).await, ErrorCode::None, "it is there");
        }
        assert_eq!(fetch_from(&mut wire, 0, 9).await, Err(ErrorCode::OffsetOutOfRange));
        home.without_power(node).await;
        let (node, mut wire) = home.start().await;
        assert_eq!(replica_location(&mut wire, 0).await, (vec!["/b".to_owned()], vec![]));
        assert_eq!(fetch_all(&mut wire, 0, 10).await, Ok((10..end).collect()));
        node.stop().await;
    });
}

#[test]
fn records_that_are_deleted_while_the_move_takes_effect_stay_deleted() {
    scenario(|home| async move {
        let (node, mut wire) = one_in_a(&home, &[]).await;
        for offset in 0..20 {
            assert_eq!(produce(&mut wire, 0, "value").await, Ok(offset));
        }
        home.sleep(Duration::from_secs(1)).await;
        // The copy is complete, but for one second the disk is too full for the metadata record that promotes it.
        home.machine.disk().inject(Fault::no_space(Call::Write).on_path("/metadata/"));
        assert_eq!(move_to(&mut wire, "/b", TOPIC, 0).await, ErrorCode::None);
        home.sleep(Duration::from_millis(300)).await;
        assert_eq!(replica_location(&mut wire, 0).await, (vec!["/a".to_owned()], vec!["/b".to_owned()]), "it waits");
        assert_eq!(delete_records(&mut wire, 0, 10).await, ErrorCode::None);
        moved(&home, &mut wire, 0, "/b").await;
        assert_eq!(fetch_from(&mut wire, 0, 9).await, Err(ErrorCode::OffsetOutOfRange));
        assert_eq!(fetch_all(&mut wire, 0, 10).await, Ok((10..20).collect()));
        home.without_power(node).await;
        let (node, mut wire) = home.start().await;
        assert_eq!(fetch_from(&mut wire, 0, 9).await, Err(ErrorCode::OffsetOutOfRange));
        assert_eq!(produce(&mut wire, 0, "value").await, Ok(20));
        node.stop().await;
    });
}

#[test]
fn a_moved_replica_remembers_what_a_producer_wrote_though_the_records_are_gone() {
    for (seed, has_power_losses) in [(0, false), (1, true), (2, true), (3, true)] {
        scenario_with_seed(seed, move |home| async move {
            let (node, mut wire) = one_in_a(&home, &[]).await;
            let request = |sequence| {
                let batch = batch_of("value").with_producer(ProducerId(7), ProducerEpoch(0), Sequence(sequence), false);
                produce_request(TOPIC, 0, batch)
            };
            for sequence in 0..5 {
                assert_eq!(wire.produce(&request(sequence)).await, Ok(sequence.into()));
            }
            assert_eq!(delete_records(&mut wire, 0, 4).await, ErrorCode::None);
            assert_eq!(move_to(&mut wire, "/b", TOPIC, 0).await, ErrorCode::None);
            moved(&home, &mut wire, 0, "/b").await;
            let ends = async |node: RunningNode| match has_power_losses {
                true => home.without_power(node).await,
                false => node.stop().await,
            };
            ends(node).await;
            let (node, mut wire) = home.start().await;
            // The client got no response for the last four batches, and sends them again.
            for sequence in 1..5 {
                assert_eq!(wire.produce(&request(sequence)).await, Ok(sequence.into()), "the same batch, once");
            }
            assert_eq!(wire.produce(&request(5)).await, Ok(5));
            ends(node).await;
            let (node, mut wire) = home.start().await;
            assert_eq!(wire.produce(&request(2)).await, Ok(2));
            assert_eq!(wire.produce(&request(6)).await, Ok(6));
            node.stop().await;
        });
    }
}

#[test]
fn a_move_that_waits_for_its_producers_can_be_called_off() {
    scenario(|home| async move {
        let (node, mut wire) = one_in_a(&home, &[]).await;
        let batch = batch_of("value").with_producer(ProducerId(7), ProducerEpoch(0), Sequence(0), false);
        assert_eq!(wire.produce(&produce_request(TOPIC, 0, batch)).await, Ok(0));
        assert_eq!(produce(&mut wire, 0, "value").await, Ok(1));
        assert_eq!(delete_records(&mut wire, 0, 1).await, ErrorCode::None);
        // The copy lacks only the producer state, because the disk is too full for the checkpoint that contains it.
        home.machine.disk().inject(Fault::no_space(Call::Write).on_path("/b/checkpoint"));
        assert_eq!(move_to(&mut wire, "/b", TOPIC, 0).await, ErrorCode::None);
        home.sleep(Duration::from_millis(300)).await;
        assert_eq!(replica_location(&mut wire, 0).await, (vec!["/a".to_owned()], vec!["/b".to_owned()]), "it waits");
        assert_eq!(move_to(&mut wire, "/a", TOPIC, 0).await, ErrorCode::None);
        moved(&home, &mut wire, 0, "/a").await;
        assert_eq!(produce(&mut wire, 0, "value").await, Ok(2));
        home.sleep(Duration::from_secs(5)).await;
        assert_eq!(move_to(&mut wire, "/b", TOPIC, 0).await, ErrorCode::None);
        moved(&home, &mut wire, 0, "/b").await;
        assert_eq!(produce(&mut wire, 0, "value").await, Ok(3));
        node.stop().await;
    });
}

#[test]
fn a_replica_may_move_before_the_controller_has_heard_where_it_is() {
    for seed in 0..20 {
        scenario_with_seed(seed, move |home| async move {
            let (node, mut wire) = one_in_a(&home, &[]).await;
            assert_eq!(move_to(&mut wire, "/b", TOPIC, 0).await, ErrorCode::None);
            assert_eq!(produce(&mut wire, 0, "value").await, Ok(0));
            moved(&home, &mut wire, 0, "/b").await;
            home.sleep(Duration::from_secs(seed % 3)).await;
            home.without_power(node).await;
            let (node, mut wire) = home.start().await;
            assert_eq!(replica_location(&mut wire, 0).await, (vec!["/b".to_owned()], vec![]));
            assert_eq!(fetch(&mut wire, 0).await, Ok(vec![0]), "seed {seed}");
            node.stop().await;
        });
    }
}

#[test]
fn a_power_loss_before_the_controller_has_heard_where_a_moving_replica_is_leaves_it_served() {
    for seed in 0..30 {
        scenario_with_seed(seed, move |home| async move {
            let (node, mut wire) = one_in_a(&home, &[]).await;
            assert_eq!(produce(&mut wire, 0, "value").await, Ok(0));
            assert_eq!(move_to(&mut wire, "/b", TOPIC, 0).await, ErrorCode::None);
            home.sleep(Duration::from_micros(100 * (seed % 30))).await;
            home.without_power(node).await;
            let (node, mut wire) = home.start().await;
            assert_eq!(fetch(&mut wire, 0).await, Ok(vec![0]), "seed {seed}");
            assert_eq!(produce(&mut wire, 0, "value").await, Ok(1), "seed {seed}");
            moved(&home, &mut wire, 0, "/b").await;
            assert_eq!(move_to(&mut wire, "/a", TOPIC, 0).await, ErrorCode::None, "nothing is in its way");
            moved(&home, &mut wire, 0, "/a").await;
            assert_eq!(fetch(&mut wire, 0).await, Ok(vec![0, 1]), "seed {seed}");
            node.stop().await;
        });
    }
}

/// Requests a move to /b, and produces from offset `end` until the power fails. Returns the acknowledged end.
async fn moving_until_the_power_goes(
    home: &BrokerHost,
    wire: &mut TestConnection,
    mut end: i64,
    request: impl Fn(i64) -> ProduceRequest,
) -> i64 {
    let client = async {
        let _ = wire.ask(&move_request("/b", TOPIC, 0), 2).await;
        while let Some(Ok(offset)) = wire.produce_while_up(&request(end)).await {
            assert_eq!(offset, end);
            end += 1;
        }
        std::future::pending::<()>().await;
    };
    // A client gets no error when the broker's host goes down, so the test also waits for that event.
    tokio::select! {
        biased;
        () = home.machine.down() => {}
        () = client => {}
    }
    end
}

#[test]
fn a_move_that_power_losses_cut_short_goes_on_by_itself_with_everything_that_was_acknowledged() {
    let (mut before, mut after, mut resumed) = (0, 0, 0);
    for seed in 0..48 {
        let at = std::sync::Arc::new(std::sync::Mutex::new((String::new(), false)));
        let found = at.clone();
        scenario_with_seed(seed, move |home| async move {
            let (node, mut wire) = one_in_a(&home, &[]).await;
            let mut end = 0;
            for _ in 0..20 {
                assert_eq!(produce(&mut wire, 0, &"v".repeat(500)).await, Ok(end));
                end += 1;
            }
            home.sleep(Duration::from_secs(1)).await;
            // The power fails at a seed-dependent disk operation during the move.
            home.machine.power_loss_in(1 + seed % 32);
            end = moving_until_the_power_goes(&home, &mut wire, end, |_| produce_request(TOPIC, 0, batch_of("more")))
                .await;
            drop(node);
            let was_marked = is_marked(&home, "/b");
            if seed % 3 == 0 {
                // The power fails again, during the start or the rest of the move.
                home.lives(1 + seed % 40).await;
            }
            let (node, mut wire) = home.start().await;
            if was_marked {
                moved(&home, &mut wire, 0, "/b").await;
            }
            home.sleep(Duration::from_secs(1)).await;
            let (current, future) = replica_location(&mut wire, 0).await;
            assert_eq!((current.len(), future.len()), (1, 0), "seed {seed}: exactly one");
            let left = fetch(&mut wire, 0).await.expect("readable");
            assert_eq!(left, (0..left.len() as i64).collect::<Vec<i64>>(), "seed {seed}");
            let unanswered = left.len() as i64 - end;
            assert!((0..=1).contains(&unanswered), "seed {seed}: {} records of {end}", left.len());
            end = left.len() as i64;
            assert_eq!(produce(&mut wire, 0, "behind").await, Ok(end));
            // A move back must succeed, which shows that nothing was left behind in the directories.
            let to = if current[0] == "/a" { "/b" } else { "/a" };
            assert_eq!(move_to(&mut wire, to, TOPIC, 0).await, ErrorCode::None, "seed {seed}");
            moved(&home, &mut wire, 0, to).await;
            assert_eq!(fetch(&mut wire, 0).await, Ok((0..=end).collect()));
            node.stop().await;
            *found.lock().unwrap() = (current[0].clone(), was_marked);
        });
        let (current, was_marked) = &*at.lock().unwrap();
        resumed += usize::from(*was_marked);
        match &**current {
            "/a" => before += 1,
            _ => after += 1,
        }
    }
    println!("{before} stayed, {after} moved, {resumed} of them went on by themselves");
    assert!(before > 3 && after > resumed && resumed > 5);
}

/// Builds the Produce request for this offset of a compacted topic. Keys alternate, and timestamps are a second apart.
fn keyed_request(offset: i64, value: &str) -> ProduceRequest {
    let mut batch = BatchBuilder::new(Compression::None);
    let key = format!("key-{}", offset % KEYS);
    batch.append(Timestamp(1 + offset * 1000), Some(key.as_bytes()), Some(value.as_bytes()));
    produce_request(TOPIC, 0, batch)
}

const COMPACTED: [(&str, &str); 3] =
    [("cleanup.policy", "compact"), ("segment.ms", "500"), ("min.cleanable.dirty.ratio", "0.01")];

const KEYS: i64 = 5;

/// Asserts that the newest record of each key has survived compaction, and that all records are in order.
async fn assert_holds_newest(wire: &mut TestConnection, acknowledged: i64, what: &str) -> i64 {
    let left = fetch(wire, 0).await.expect("readable");
    assert!(left.is_sorted(), "{what}: {left:?}");
    let end = left.last().expect("something").saturating_add(1);
    assert!((0..=1).contains(&(end - acknowledged)), "{what}: {end} for {acknowledged}");
    for newest in end - KEYS..end {
        assert!(left.contains(&newest), "{what}: {newest} is missing in {left:?}");
    }
    end
}

#[test]
fn a_move_of_a_compacted_topic_goes_on_after_power_losses_that_follow_each_other_within_milliseconds() {
    let (mut resumed, mut compacted) = (0, 0);
    for seed in 0..32 {
        let at = std::sync::Arc::new(std::sync::Mutex::new((false, false)));
        let found = at.clone();
        scenario_with_seed(seed, move |home| async move {
            let (node, mut wire) = one_in_a(&home, &COMPACTED).await;
            let mut end = 0;
            for round in 0..4 {
                for _ in 0..10 {
                    assert_eq!(wire.produce(&keyed_request(end, "value")).await, Ok(end));
                    end += 1;
                }
                home.sleep(Duration::from_secs(if round == 2 { 40 } else { 1 })).await;
            }
            let is_compacted = fetch(&mut wire, 0).await.expect("readable").len() < end as usize;
            home.machine.power_loss_in(1 + seed % 32);
            end = moving_until_the_power_goes(&home, &mut wire, end, |offset| keyed_request(offset, "more")).await;
            drop(node);
            let was_marked = is_marked(&home, "/b");
            // The power fails up to three more times, during starts and the rest of the move.
            for again in 0..seed % 4 {
                home.lives(1 + (seed * 7 + again * 11) % 40).await;
            }
            let (node, mut wire) = home.start().await;
            let what = format!("seed {seed}");
            let mut end = assert_holds_newest(&mut wire, end, &what).await;
            if was_marked {
                moved(&home, &mut wire, 0, "/b").await;
            }
            home.sleep(Duration::from_secs(1)).await;
            let (current, future) = replica_location(&mut wire, 0).await;
            assert_eq!((current.len(), future.len()), (1, 0), "{what}: exactly one");
            assert_eq!(assert_holds_newest(&mut wire, end, &what).await, end);
            for _ in 0..KEYS {
                assert_eq!(wire.produce(&keyed_request(end, "behind")).await, Ok(end), "{what}");
                end += 1;
            }
            home.sleep(Duration::from_secs(40)).await;
            assert_eq!(assert_holds_newest(&mut wire, end, &what).await, end, "compacted where it is now");
            let strays: usize = node.directories().opened().map(storage::LogDir::strays_count).sum();
            assert_eq!(strays, 0, "{what}");
            node.stop().await;
            *found.lock().unwrap() = (was_marked, is_compacted);
        });
        let (was_marked, was_compacted) = *at.lock().unwrap();
        resumed += usize::from(was_marked);
        compacted += usize::from(was_compacted);
    }
    println!("{resumed} went on by themselves, {compacted} had been compacted before");
    assert!(resumed > 5 && compacted > 20);
}

#[test]
fn a_move_ends_when_the_present_directory_is_named_or_the_other_one_fails() {
    scenario(|home| async move {
        sim_cluster::expect_errors(&["the log directory goes offline", "the replica stays in its log directory"]);
        let (node, mut wire) = one_in_a(&home, &[]).await;
        // These records make the move take long enough to be interrupted.
        for offset in 0..10 {
            assert_eq!(produce(&mut wire, 0, &"v".repeat(900_000)).await, Ok(offset));
        }
        home.sleep(Duration::from_secs(2)).await;
        assert_eq!(move_to(&mut wire, "/b", TOPIC, 0).await, ErrorCode::None);
        let underway = replica_location(&mut wire, 0).await;
        assert_eq!(move_to(&mut wire, "/a", TOPIC, 0).await, ErrorCode::None);
        moved(&home, &mut wire, 0, "/a").await;
        assert_eq!(underway, (vec!["/a".to_owned()], vec!["/b".to_owned()]), "it was under way");
        assert_eq!(produce(&mut wire, 0, "value").await, Ok(10));

        home.machine.disk().inject(Fault::input_output(Call::SyncData).on_path("/b/lane/"));
        assert_eq!(move_to(&mut wire, "/b", TOPIC, 0).await, ErrorCode::None);
        home.sleep(Duration::from_secs(1)).await;
        assert_eq!(described(&mut wire).await["/b"], Err(ErrorCode::KafkaStorageError));
        assert_eq!(replica_location(&mut wire, 0).await, (vec!["/a".to_owned()], vec![]));
        assert_eq!(produce(&mut wire, 0, "value").await, Ok(11), "it goes on where it is");
        assert_eq!(fetch(&mut wire, 0).await, Ok((0..12).collect()));
        node.stop().await;
    });
}
