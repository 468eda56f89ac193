//! Tests the lock duration of share groups, and the timers of the share coordinator.
use metadata::Resource;
use protocol::initialize_share_group_state_request::{
    InitializeShareGroupStateRequest, InitializeStateData, PartitionData,
};
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use protocol::share_fetch_request::{FetchPartition, FetchTopic, ShareFetchRequest};
use protocol::{ErrorCode, Uuid};

use super::coordinators::{Coordinator, start};
use super::member::{GroupKind, Member};
use super::stopwatch::Stopwatch;
use super::{LONG_SESSIONS, with_topic};
use crate::network_configs::cluster::{Cluster, TOPIC};
use crate::network_configs::seconds;
use crate::test_client::TestConnection;
use crate::test_client::records::{batch_of, code, produce_request};

const OFFSETS_TOPIC: &str = "__consumer_offsets";
const STATE_TOPIC: &str = "__share_group_state";
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;

fn topic_id(cluster: &Cluster) -> Uuid {
    Uuid(cluster.image().topics.by_name(TOPIC).unwrap().id.0)
}

async fn offset(wire: &mut TestConnection, topic: &str, timestamp: i64) -> i64 {
    let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: topic.to_owned(), partitions, ..Default::default() }];
    let response = wire.ask(&ListOffsetsRequest { replica_id: -1, topics, ..Default::default() }, 7).await.unwrap();

    let partition = &response.topics[0].partitions[0];
    assert_eq!(partition.error_code, 0);
    partition.offset
}

/// Makes the share coordinator write a snapshot.
async fn initialize_state(cluster: &Cluster) -> ErrorCode {
    let partitions = vec![PartitionData::default()];
    let topics = vec![InitializeStateData { topic_id: topic_id(cluster), partitions, ..Default::default() }];
    let request = InitializeShareGroupStateRequest { group_id: "group".to_owned(), topics, ..Default::default() };
    code(cluster.connect(1).await.ask(&request, 0).await.unwrap().results[0].partitions[0].error_code)
}

async fn assert_lock_duration(cluster: &Cluster, group: &str, duration_ms: i32) {
    let mut wire = cluster.connect(1).await;
    cluster.alter(&mut wire, Resource::GROUP_TYPE, group, &["share.auto.offset.reset=earliest"]).await;
    let mut member = Member::new(GroupKind::Share, group, 1);
    member.heartbeat(&mut wire).await;
    cluster.world.sleep(seconds(2.0)).await;
    assert!(member.heartbeat(&mut wire).await);

    let partitions = vec![FetchPartition::default()];
    let mut request = ShareFetchRequest {
        group_id: Some(group.to_owned()),
        member_id: Some(member.id),
        max_wait_ms: 20_000,
        min_bytes: 1,
        max_records: 1,
        batch_size: 1,
        topics: vec![FetchTopic { topic_id: topic_id(cluster), partitions, ..Default::default() }],
        ..Default::default()
    };

    let stopwatch = Stopwatch::due_in(&cluster.world, f64::from(duration_ms) / 1000.0);
    for delivery_count in [1, 2] {
        let response = wire.ask(&request, 2).await.unwrap();
        let acquired = &response.responses[0].partitions[0].acquired_records[0];
        assert_eq!((acquired.first_offset, acquired.delivery_count), (0, delivery_count));
        assert_eq!(response.acquisition_lock_timeout_ms, duration_ms);
        request.share_session_epoch += 1;
    }
    stopwatch.assert_due();
}

#[test]
fn a_record_comes_again_after_the_lock_duration() {
    let keys = ["group.share.record.lock.duration.ms=2000", "group.share.min.record.lock.duration.ms=1000"];
    with_topic(1, &keys, |cluster| async move {
        start(&cluster, Coordinator::ShareStates).await;
        let mut wire = start(&cluster, Coordinator::Groups).await;
        wire.produce(&produce_request(TOPIC, 0, batch_of("a"))).await.unwrap();
        assert_lock_duration(&cluster, "plain", 2000).await;

        cluster.alter(&mut wire, Resource::GROUP_TYPE, "own", &["share.record.lock.duration.ms=3000"]).await;
        assert_lock_duration(&cluster, "own", 3000).await;
    });
}

#[test]
fn an_initialization_without_a_response_is_repeated() {
    let keys = ["group.share.initialize.retry.interval.ms=7000", "share.coordinator.write.timeout.ms=120000"];
    with_topic(2, &[LONG_SESSIONS, &keys].concat(), |cluster| async move {
        cluster.create_named(OFFSETS_TOPIC, &[1]).await;
        cluster.create_named(STATE_TOPIC, &[1, 2]).await;
        let mut wire = cluster.connect(1).await;
        cluster.machines[&2].pause();

        let stopwatch = Stopwatch::due_in(&cluster.world, 7.0);
        let mut member = Member::new(GroupKind::Share, "group", 1);
        member.heartbeat(&mut wire).await;

        // The group coordinator writes a record with each attempt.
        let written = offset(&mut wire, OFFSETS_TOPIC, LATEST).await;
        while offset(&mut wire, OFFSETS_TOPIC, LATEST).await == written {
            stopwatch.tick().await;
            member.heartbeat(&mut wire).await;
        }
        stopwatch.assert_due();
    });
}

#[test]
fn a_write_of_a_state_waits_for_followers_until_the_timeout() {
    with_topic(2, &[LONG_SESSIONS, &["share.coordinator.write.timeout.ms=7000"]].concat(), |cluster| async move {
        cluster.create_named(STATE_TOPIC, &[1, 2]).await;
        cluster.machines[&2].pause();

        let stopwatch = Stopwatch::due_in(&cluster.world, 7.0);
        assert_eq!(initialize_state(&cluster).await, ErrorCode::CoordinatorNotAvailable);
        stopwatch.assert_due();
    });
}

#[test]
fn a_quiet_state_gets_a_snapshot_after_the_interval() {
    with_topic(1, &["share.coordinator.cold.partition.snapshot.interval.ms=2000"], |cluster| async move {
        // At the first check the state is younger than the interval, so the second one writes it.
        let stopwatch = Stopwatch::due_in(&cluster.world, 4.0);
        let mut wire = start(&cluster, Coordinator::ShareStates).await;
        assert_eq!(initialize_state(&cluster).await, ErrorCode::None);

        while offset(&mut wire, STATE_TOPIC, LATEST).await != 2 {
            stopwatch.tick().await;
        }
        stopwatch.assert_due();
    });
}

#[test]
fn the_state_topic_is_pruned_at_the_interval() {
    with_topic(1, &["share.coordinator.state.topic.prune.interval.ms=3000"], |cluster| async move {
        let stopwatch = Stopwatch::due_in(&cluster.world, 3.0);
        let mut wire = start(&cluster, Coordinator::ShareStates).await;
        for _ in 0..2 {
            assert_eq!(initialize_state(&cluster).await, ErrorCode::None);
        }

        while offset(&mut wire, STATE_TOPIC, EARLIEST).await != 1 {
            stopwatch.tick().await;
        }
        stopwatch.assert_due();
    });
}
