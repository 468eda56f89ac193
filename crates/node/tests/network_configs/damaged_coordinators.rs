//! Tests that the coordinators and the schema registry neither acknowledge nor skip records that their logs cannot read.
use private_api::health::DescribeHealth;
use private_api::registry::CallRegistry;
use private_api::repair::RepairTopic;
use private_api::verification::VerifyReplica;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::initialize_share_group_state_request::{
    InitializeShareGroupStateRequest, InitializeStateData, PartitionData,
};
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::produce_request::ProduceRequest;
use protocol::{ErrorCode, Uuid};

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::damaged_replicas::{RESTORABLE, accept_loss, back_up, restore};
use super::schema_registry::ask;
use super::seconds;
use crate::test_client::records::{batch_of, code, produce_request};

const OFFSETS: &str = "__consumer_offsets";
const TRANSACTIONS: &str = "__transaction_state";
const SHARE_STATE: &str = "__share_group_state";
const SCHEMAS: &str = "_schemas";
const INTERNAL: [&str; 4] = [OFFSETS, TRANSACTIONS, SHARE_STATE, SCHEMAS];
const LEADER: i32 = 2;
const KEYS: [&str; 3] = [
    "ottla.registry.listener=0.0.0.0:8081",
    "offsets.commit.timeout.ms=60000",
    "share.coordinator.write.timeout.ms=60000",
];

/// Creates each topic, and writes to it three times.
async fn create_filled(cluster: &Cluster, replicas: &[i32]) {
    sim_cluster::fault_errors::CORRUPTION.expect();
    for topic in [TOPIC].into_iter().chain(INTERNAL) {
        cluster.create_named(topic, replicas).await;
        if topic != TOPIC {
            cluster.alter(&mut cluster.connect(1).await, 2, topic, &["cleanup.policy=compact"]).await;
        }
        for number in 0..3 {
            until_written(cluster, topic, number).await;
        }
    }
    cluster.world.sleep(seconds(3.0)).await;
}

/// Sends the request that appends to this topic. Every failure of the registry counts as a load in progress.
async fn write(cluster: &Cluster, topic: &str, number: i32) -> ErrorCode {
    let mut wire = cluster.connect(LEADER).await;
    let name = format!("name-{number}");
    match topic {
        OFFSETS => {
            let partitions = vec![OffsetCommitRequestPartition::default()];
            let topics = vec![OffsetCommitRequestTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
            let request = OffsetCommitRequest { group_id: name, topics, ..Default::default() };
            code(wire.ask(&request, 9).await.unwrap().topics[0].partitions[0].error_code)
        }
        TRANSACTIONS => {
            let request = InitProducerIdRequest {
                transactional_id: Some(name),
                transaction_timeout_ms: 60_000,
                ..Default::default()
            };
            code(wire.ask(&request, 4).await.unwrap().error_code)
        }
        SHARE_STATE => {
            let topic_id = Uuid(cluster.image().topics.by_name(TOPIC).unwrap().id.0);
            let partitions = vec![PartitionData::default()];
            let topics = vec![InitializeStateData { topic_id, partitions, ..Default::default() }];
            let request = InitializeShareGroupStateRequest { group_id: name, topics, ..Default::default() };
            code(wire.ask(&request, 0).await.unwrap().results[0].partitions[0].error_code)
        }
        SCHEMAS => {
            let target = format!("/subjects/{name}/versions");
            let query = CallRegistry { method: "POST".to_owned(), target, body: r#"{"schema":"\"int\""}"#.to_owned() };
            let has_failed = ask(cluster, LEADER, &query).await.body.contains("error_code");
            if has_failed { ErrorCode::CoordinatorLoadInProgress } else { ErrorCode::None }
        }
        _ => {
            let request = ProduceRequest { timeout_ms: 60_000, ..produce_request(topic, 0, batch_of(&name)) };
            wire.produce(&request).await.err().unwrap_or(ErrorCode::None)
        }
    }
}

async fn until_written(cluster: &Cluster, topic: &str, number: i32) {
    let wait = sim_cluster::Wait::begin(&cluster.world, seconds(1.0), seconds(60.0));
    while write(cluster, topic, number).await != ErrorCode::None {
        wait.pause(|| format!("{topic} takes a write")).await;
    }
}

/// Flips a bit in a batch, which is counted from the end of the log, and lets the broker find that.
async fn damage(cluster: &Cluster, broker: i32, topic: &str, from_end: usize) {
    let log = cluster.running[&broker].broker().replicas.partition(topic, 0).unwrap().log();
    let disk = cluster.machines[&broker].disk();
    let path = log.directory().join(format!("{:020}.log", 0));
    let bytes = disk.visible(&path).unwrap();
    let sizes: Vec<usize> = record::Batches::new(&bytes).map_while(Result::ok).map(|it| it.size_bytes()).collect();
    let end: usize = sizes.iter().rev().skip(from_end).sum();

    // A later sync would write the page again.
    env::Disk::open(&disk, &path, env::OpenOptions::WRITE).unwrap().sync_data().unwrap();
    disk.rot(&path, end as u64 - 2, 1);
    disk.evict(&path);

    let offsets = 0..log.ends().log_end.0;
    let query =
        VerifyReplica { topic: topic.to_owned(), topic_id: log.topic_id().0, partition: 0, offsets, differences: None };
    assert!(!ask(cluster, broker, &query).await.faulty_ranges.is_empty(), "{topic}");
}

/// Damages the second last batch of each internal topic, and asserts that a restarted leader loads none of them.
async fn restart_damaged(cluster: &mut Cluster) {
    for topic in INTERNAL {
        damage(cluster, LEADER, topic, 1).await;
    }
    cluster.stop(LEADER).await;
    cluster.start([LEADER]).await.unwrap();
    cluster.world.sleep(seconds(25.0)).await;
    for topic in INTERNAL {
        assert_eq!(write(cluster, topic, 3).await, ErrorCode::CoordinatorLoadInProgress, "{topic}");
    }

    cluster.world.sleep(seconds(40.0)).await;
    let problems = ask(cluster, LEADER, &DescribeHealth {}).await.problems;
    for topic in INTERNAL {
        assert!(problems.iter().any(|it| it.contains(topic) && it.contains("repaired or given up")), "{problems:?}");
    }
}

#[test]
fn a_load_waits_at_a_faulty_range_until_it_is_given_up() {
    with_nodes(2, &KEYS, |mut cluster| async move {
        create_filled(&cluster, &[LEADER]).await;
        restart_damaged(&mut cluster).await;
        for topic in INTERNAL {
            let query = RepairTopic { topic: topic.to_owned(), give_up: vec![(0, 0..100)], ..RepairTopic::default() };
            let wait = sim_cluster::Wait::begin(&cluster.world, seconds(1.0), seconds(60.0));
            while !ask(&cluster, LEADER, &query).await.is_empty() {
                wait.pause(|| format!("the range of {topic} is given up")).await;
            }
            until_written(&cluster, topic, 3).await;
        }
    });
}

#[test]
fn a_load_waits_at_a_faulty_range_until_it_is_repaired() {
    with_nodes(3, &KEYS, |mut cluster| async move {
        create_filled(&cluster, &[LEADER, 3]).await;
        // An intact follower would take over, and the load would be its own.
        cluster.disconnect(LEADER, 3);
        for topic in INTERNAL {
            damage(&cluster, 3, topic, 0).await;
        }
        cluster.stop(3).await;
        cluster.world.heal();
        restart_damaged(&mut cluster).await;

        cluster.start([3]).await.unwrap();
        for topic in INTERNAL {
            until_written(&cluster, topic, 3).await;
        }
    });
}

#[test]
fn a_write_that_the_follower_passes_as_a_faulty_range_is_not_acknowledged() {
    let refusals = [
        (TOPIC, ErrorCode::NotEnoughReplicasAfterAppend),
        (OFFSETS, ErrorCode::NotCoordinator),
        (TRANSACTIONS, ErrorCode::NotCoordinator),
        (SHARE_STATE, ErrorCode::NotCoordinator),
    ];
    with_nodes(3, &[&KEYS[..], &["min.insync.replicas=2"]].concat(), move |cluster| async move {
        create_filled(&cluster, &[LEADER, 3]).await;
        for (topic, refusal) in refusals {
            cluster.disconnect(LEADER, 3);
            cluster.world.sleep(seconds(2.0)).await;
            let lose_write = async {
                cluster.world.sleep(seconds(3.0)).await;
                // The follower lacks a batch that nobody has, so it cannot take over.
                damage(&cluster, 3, topic, 2).await;
                cluster.world.sleep(seconds(3.0)).await;
                damage(&cluster, LEADER, topic, 3).await;
                damage(&cluster, LEADER, topic, 0).await;
                cluster.world.heal();
            };
            let (outcome, ()) = tokio::join!(write(&cluster, topic, 3), lose_write);
            assert_eq!(outcome, refusal, "{topic}");

            let ends = cluster.running[&LEADER].broker().replicas.partition(topic, 0).unwrap().ends(None).unwrap();
            assert_eq!((ends.epoch.0, ends.high_watermark), (0, ends.log_end), "{topic}");
        }
    });
}

#[test]
fn a_log_with_an_unknown_end_is_loaded_only_after_accept_loss() {
    with_nodes(2, &RESTORABLE, |mut cluster| async move {
        cluster.create(&[1]).await;
        cluster.create_named(OFFSETS, &[LEADER]).await;
        until_written(&cluster, OFFSETS, 0).await;
        let backup = back_up(&mut cluster, LEADER).await;
        until_written(&cluster, OFFSETS, 1).await;

        restore(&mut cluster, LEADER, &backup).await;
        cluster.start([LEADER]).await.unwrap();
        cluster.world.sleep(seconds(5.0)).await;
        assert_eq!(write(&cluster, OFFSETS, 2).await, ErrorCode::CoordinatorLoadInProgress);

        accept_loss(&mut cluster, LEADER).await;
        until_written(&cluster, OFFSETS, 2).await;
    });
}
