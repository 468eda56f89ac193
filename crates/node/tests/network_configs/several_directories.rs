//! Tests brokers with several log directories whose controller is another node, so that its responses may come before
//! its metadata: moves, restarts during them, metadata that names the wrong directory, and directories that fail.
use env::sim::disk::{Call, Fault};
use protocol::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use protocol::assign_replicas_to_dirs_request::{AssignReplicasToDirsRequest, DirectoryData, PartitionData, TopicData};
use protocol::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use protocol::disk_health::DiskState;
use protocol::{ErrorCode, Uuid};
use record::{BrokerId, TopicId};
use storage::LogDir;

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::{assert_seconds, seconds};
use crate::test_client::records::{batch_of, produce_request};

const THROTTLE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const RECORDS: i64 = 5;
const EDQUOT: i32 = 122;

/// Runs `test` with partitions that have [`RECORDS`] records each, in the directory `/a` of their leader, broker 2.
fn with_partitions<F: Future<Output = ()> + Send + 'static>(
    count: i32,
    replicas: &'static [i32],
    test: impl FnOnce(Cluster) -> F + Send + 'static,
) {
    with_nodes(3, &["log.dirs=/a,/b,/c", "metadata.log.dir=/m"], move |cluster| async move {
        for index in 0..count {
            assert_eq!(request_move(&cluster, 2, index, "/a").await, ErrorCode::UnknownTopicOrPartition);
        }
        cluster.create_topic(TOPIC, count, replicas).await;
        for index in 0..count {
            for offset in 0..RECORDS {
                assert_eq!(produce(&cluster, index).await, Ok(offset));
            }
        }
        Box::pin(test(cluster)).await;
    });
}

pub async fn request_move(cluster: &Cluster, broker: i32, index: i32, path: &str) -> ErrorCode {
    let topic = AlterReplicaLogDirTopic { name: TOPIC.to_owned(), partitions: vec![index], ..Default::default() };
    let dirs = vec![AlterReplicaLogDir { path: path.to_owned(), topics: vec![topic], ..Default::default() }];
    let response =
        cluster.connect(broker).await.ask(&AlterReplicaLogDirsRequest { dirs, ..Default::default() }, 2).await;
    crate::test_client::records::code(response.expect("a response").results[0].partitions[0].error_code)
}

pub async fn produce(cluster: &Cluster, index: i32) -> Result<i64, ErrorCode> {
    cluster.connect(2).await.produce(&produce_request(TOPIC, index, batch_of(&"v".repeat(10_000)))).await
}

async fn throttle(cluster: &Cluster, rate: i64) {
    cluster.set(metadata::Resource::BROKER_TYPE, "", THROTTLE, &rate.to_string()).await;
}

pub fn directory(cluster: &Cluster, broker: i32, path: &str) -> LogDir {
    cluster.running[&broker].directories().opened().find(|it| it.path().ends_with(path)).expect("it is open").clone()
}

fn topic_id(cluster: &Cluster) -> TopicId {
    cluster.image().topics.by_name(TOPIC).expect("it was created").id
}

/// Whether the replica is served from this directory, the metadata says so, and no other directory has a log of it.
pub fn is_only_in(cluster: &Cluster, broker: i32, index: i32, path: &str) -> bool {
    let (node, wanted, topic) = (&cluster.running[&broker], directory(cluster, broker, path).id(), topic_id(cluster));
    node.broker().replica(TOPIC, index).is_ok_and(|replica| replica.directory().id() == wanted)
        && cluster.image().replica_directory(topic, index, BrokerId(broker)) == Ok(Uuid(wanted.0))
        && node
            .directories()
            .online()
            .all(|it| it.strays_count() == 0 && it.log(topic, index).is_some() == (it.id() == wanted))
}

/// Waits until broker 2 leads the partition from this directory, and checks that it has all records and takes one more.
async fn expect_served(cluster: &Cluster, index: i32, path: &str, records: i64) {
    let leads = |cluster: &Cluster| cluster.running[&2].broker().replica(TOPIC, index).is_ok_and(|it| it.is_leader());
    cluster.until(|cluster| is_only_in(cluster, 2, index, path) && leads(cluster)).await;
    let mut wire = cluster.connect(2).await;
    let mut read = 0;
    while read < records {
        let more = wire.fetch(TOPIC, index, read).await.expect("readable");
        assert_eq!(more.first().map(|(offset, _)| *offset), Some(read));
        read += more.len() as i64;
    }
    assert_eq!(produce(cluster, index).await, Ok(records));
}

/// Makes the metadata name this directory for the first partition on broker 2, as a late or an abandoned report does.
async fn misassign(cluster: &Cluster, directory: TopicId) {
    let (topic_id, partitions) = (Uuid(topic_id(cluster).0), vec![PartitionData::default()]);
    let topics = vec![TopicData { topic_id, partitions, ..Default::default() }];
    let request = AssignReplicasToDirsRequest {
        broker_id: 2,
        broker_epoch: cluster.image().brokers.find(BrokerId(2)).expect("it has registered").epoch,
        directories: vec![DirectoryData { id: Uuid(directory.0), topics, ..Default::default() }],
        ..Default::default()
    };
    let response = cluster.connect_to_controller(1).await.ask(&request, 0).await.expect("a response");
    assert_eq!(response.directories[0].topics[0].partitions[0].error_code, 0);
}

#[test]
fn leaders_and_followers_move_on_every_broker_while_they_are_written() {
    with_partitions(1, &[2, 3, 1], |cluster| async move {
        let mut end = RECORDS;
        for (broker, path) in [(2, "/b"), (3, "/c"), (1, "/c"), (2, "/c"), (3, "/a")] {
            assert_eq!(request_move(&cluster, broker, 0, path).await, ErrorCode::None);
            while !is_only_in(&cluster, broker, 0, path) {
                assert_eq!(produce(&cluster, 0).await, Ok(end));
                end += 1;
                assert!(end < 1000, "the move to {path} on broker {broker} does not end");
            }
        }
        expect_served(&cluster, 0, "/c", end).await;
        assert_eq!(cluster.partition().isr.len(), 3);
    });
}

#[test]
fn all_accepted_moves_go_on_after_a_stop_a_kill_and_a_power_loss() {
    for ending in ["stop", "kill", "power loss"] {
        with_partitions(4, &[2], move |mut cluster| async move {
            throttle(&cluster, 1_000).await;
            let targets = [(0, "/b"), (1, "/c"), (2, "/b"), (3, "/c")];
            for (index, path) in targets {
                assert_eq!(request_move(&cluster, 2, index, path).await, ErrorCode::None);
            }
            match ending {
                "power loss" => cluster.cut_power(2).await,
                "kill" => cluster.kill(2).await,
                _ => {
                    cluster.stop(2).await;
                    cluster.world.sleep(seconds(3.0)).await;
                    cluster.kill(2).await;
                }
            }
            cluster.start([2]).await.unwrap();
            throttle(&cluster, i64::MAX).await;
            for (index, path) in targets {
                expect_served(&cluster, index, path, RECORDS).await;
            }
        });
    }
}

#[test]
fn a_move_ends_after_a_power_loss_between_its_disk_operations() {
    for operations in (1..=24).step_by(2) {
        with_partitions(1, &[2], move |mut cluster| async move {
            assert_eq!(request_move(&cluster, 2, 0, "/b").await, ErrorCode::None);
            let machine = cluster.machines[&2].clone();
            machine.power_loss_in(operations);
            let mut end = RECORDS;
            let write = async {
                let (mut wire, request) = (cluster.connect(2).await, produce_request(TOPIC, 0, batch_of("more")));
                while let Some(Ok(offset)) = wire.produce_while_up(&request).await {
                    end = offset + 1;
                }
                machine.down().await;
            };
            tokio::select! { biased;
                () = machine.down() => {}
                () = write => {}
            }
            cluster.running.remove(&2);
            cluster.start([2]).await.unwrap();
            let found = cluster.running[&2].broker().replica(TOPIC, 0).expect("it is served").log().ends().log_end.0;
            assert!((end..=end + 1).contains(&found), "{found} records of {end} after {operations} operations");
            expect_served(&cluster, 0, "/b", found).await;
        });
    }
}

#[test]
fn the_only_log_is_served_and_reported_wherever_the_metadata_says_that_it_is() {
    with_partitions(1, &[2], |mut cluster| async move {
        let wrong = directory(&cluster, 2, "/b").id();
        misassign(&cluster, wrong).await;
        expect_served(&cluster, 0, "/a", RECORDS).await;
        cluster.stop(2).await;
        cluster.kill(2).await;
        misassign(&cluster, wrong).await;
        cluster.start([2]).await.unwrap();
        expect_served(&cluster, 0, "/a", RECORDS + 1).await;
        assert_eq!(request_move(&cluster, 2, 0, "/b").await, ErrorCode::None);
        expect_served(&cluster, 0, "/b", RECORDS + 2).await;
    });
}

#[test]
fn an_incomplete_copy_is_not_the_replica_even_if_the_metadata_names_its_directory() {
    // The second move goes on from the directory that really has the replica.
    for (named, result) in [("/b", "/a"), ("/c", "/b")] {
        with_partitions(1, &[2], move |mut cluster| async move {
            throttle(&cluster, 1_000).await;
            assert_eq!(request_move(&cluster, 2, 0, "/b").await, ErrorCode::None);
            let wrong = directory(&cluster, 2, named).id();
            cluster.world.sleep(seconds(1.0)).await;
            cluster.kill(2).await;
            misassign(&cluster, wrong).await;
            cluster.start([2]).await.unwrap();
            throttle(&cluster, i64::MAX).await;
            expect_served(&cluster, 0, result, RECORDS).await;
        });
    }
}

#[test]
fn a_move_that_waits_for_a_disk_holds_up_neither_its_partition_nor_other_moves() {
    with_partitions(2, &[2], |cluster| async move {
        cluster.machines[&2].disk().inject(Fault::no_space(Call::Write).on_path("/b/").after(1).times(20));
        assert_eq!(request_move(&cluster, 2, 0, "/b").await, ErrorCode::None);
        assert_eq!(request_move(&cluster, 2, 1, "/c").await, ErrorCode::None);
        let began = cluster.world.now();
        expect_served(&cluster, 1, "/c", RECORDS).await;
        assert_eq!(produce(&cluster, 0).await, Ok(RECORDS));
        assert_seconds(cluster.world.now().since(began), 0.0..3.0);
        assert!(cluster.notices().iter().any(|notice| notice.contains("the disk of /b")), "{:?}", cluster.notices());
        expect_served(&cluster, 0, "/b", RECORDS + 1).await;
        assert_eq!(cluster.notices(), [""; 0]);
    });
}

#[test]
fn a_move_pauses_no_appends_while_the_controller_is_away() {
    with_partitions(1, &[2], |mut cluster| async move {
        cluster.kill(1).await;
        assert_eq!(request_move(&cluster, 2, 0, "/b").await, ErrorCode::None);
        cluster.world.sleep(seconds(5.0)).await;
        assert_eq!(produce(&cluster, 0).await, Ok(RECORDS));
        assert!(cluster.notices().iter().any(|notice| notice.contains("controller")), "{:?}", cluster.notices());
        cluster.start([1]).await.unwrap();
        expect_served(&cluster, 0, "/b", RECORDS + 1).await;
    });
}

#[test]
fn a_replica_that_is_reassigned_or_deleted_during_its_move_leaves_nothing_behind() {
    with_partitions(2, &[2], |cluster| async move {
        throttle(&cluster, 1_000).await;
        for index in 0..2 {
            assert_eq!(request_move(&cluster, 2, index, "/b").await, ErrorCode::None);
        }
        let logs = |cluster: &Cluster| -> usize {
            cluster.running[&2].directories().online().map(|it| it.logs_count() + it.strays_count()).sum()
        };
        cluster.reassign(1, &[3]).await;
        cluster.until(|cluster| logs(cluster) == 2).await;
        let topics = vec![DeleteTopicState { name: Some(TOPIC.to_owned()), ..Default::default() }];
        cluster.connect(1).await.ask(&DeleteTopicsRequest { topics, timeout_ms: 5000, ..Default::default() }, 6).await;
        cluster.until(|cluster| logs(cluster) == 0).await;
    });
}

#[test]
fn the_cluster_is_told_what_a_directory_has_run_out_of() {
    for (fault, state) in [
        (Fault::no_descriptors(Call::CreateFile), DiskState::OutOfDescriptors),
        (Fault::new(Call::CreateFile, EDQUOT), DiskState::OverQuota),
        (Fault::no_space(Call::CreateFile), DiskState::Full),
    ] {
        with_nodes(2, &[], move |cluster| async move {
            cluster.machines[&2].disk().inject(fault.on_path(TOPIC).times(u64::MAX));
            cluster.create(&[2]).await;
            assert_eq!(produce(&cluster, 0).await, Ok(0));
            let failing = cluster.running[&1].broker().replicas.placement().failing_disks().clone();
            cluster.until(|_| !failing.of_cluster().is_empty()).await;
            assert_eq!(failing.of_cluster().iter().map(|disk| disk.state).collect::<Vec<_>>(), [state]);
        });
    }
}

#[test]
fn a_disk_that_stays_stuck_is_healed() {
    with_nodes(3, &["ottla.heal.after.ms=10000", "replica.lag.time.max.ms=5000"], |cluster| async move {
        cluster.create(&[1, 2]).await;
        cluster.machines[&2].freeze_disk();
        assert_eq!(cluster.connect(1).await.produce(&produce_request(TOPIC, 0, batch_of("a"))).await, Ok(0));
        let is_healed = |cluster: &Cluster| cluster.partition().replicas[..] == [BrokerId(1), BrokerId(3)];
        assert_seconds(cluster.until(is_healed).await, 3.0..12.0);
    });
}

#[test]
fn produce_requests_stop_waiting_for_the_write_buffer_of_a_stuck_disk() {
    with_nodes(1, &["ottla.memory.bytes=16777216"], |cluster| async move {
        cluster.create(&[1]).await;
        cluster.machines[&1].freeze_disk();
        let request = produce_request(TOPIC, 0, batch_of(&"v".repeat(900_000)));
        let frame = protocol::encode_request(&request, 9, 7, None).expect("a request that can be sent");
        let mut connections = Vec::new();
        for _ in 0..10 {
            let mut wire = cluster.connect(1).await;
            wire.send(&frame).await;
            connections.push(wire);
        }
        cluster.world.sleep(seconds(1.0)).await;
        let (mut wire, began) = (cluster.connect(1).await, cluster.world.now());
        tokio::select! { biased;
            refused = wire.produce(&request) => assert_eq!(refused, Err(ErrorCode::KafkaStorageError)),
            () = cluster.world.sleep(seconds(40.0)) => panic!("a request holds its memory for ever"),
        }
        assert_seconds(cluster.world.now().since(began), 25.0..40.0);
    });
}
