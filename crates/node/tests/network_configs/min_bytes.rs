//! A Fetch or a ShareFetch waits for `min_bytes` only where Kafka does: while fewer bytes are available, and not when a
//! limit or the end of a segment keeps it from reading them.
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::share_fetch_request::{self, ShareFetchRequest};
use protocol::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use protocol::{Request, Uuid};

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::seconds;
use crate::test_client::records::{batch_of, produce_request};

const KB: i32 = 1000;
const WAIT_MS: i32 = 5000;

/// Writes batches of about 30 KB, so that no limit in these tests is a multiple of their size.
async fn produce(cluster: &Cluster, batches: usize) {
    let mut wire = cluster.connect(1).await;
    for _ in 0..batches {
        wire.produce(&produce_request(TOPIC, 0, batch_of(&"x".repeat(30_000)))).await.expect("it is written");
    }
}

fn fetch(fetch_offset: i64, min_bytes: i32, partition_max_bytes: i32) -> FetchRequest {
    let partitions = vec![FetchPartition { fetch_offset, partition_max_bytes, ..Default::default() }];
    let topics = vec![FetchTopic { topic: TOPIC.to_owned(), partitions, ..Default::default() }];
    FetchRequest { max_wait_ms: WAIT_MS, min_bytes, topics, ..Default::default() }
}

async fn timed<R: Request>(cluster: &Cluster, request: &R, version: i16) -> (bool, R::Response) {
    let (mut wire, began) = (cluster.connect(1).await, cluster.world.now());
    let response = wire.ask(request, version).await.expect("a response");
    (cluster.world.now().since(began) > seconds(4.0), response)
}

async fn waits(cluster: &Cluster, request: FetchRequest) -> bool {
    let (has_waited, response) = timed(cluster, &request, 12).await;
    let records = crate::test_client::records::fetched(&response.responses[0].partitions[0]);
    assert!(!records.expect("no error").is_empty());
    has_waited
}

#[test]
fn a_limit_below_the_backlog_does_not_make_a_consumer_or_a_follower_wait() {
    with_nodes(2, &[], |mut cluster| async move {
        cluster.create(&[1, 2]).await;
        cluster.stop(2).await;
        produce(&cluster, 10).await;
        for (replica_id, isolation_level) in [(-1, 0), (-1, 1), (2, 0)] {
            let of_reader = |request| FetchRequest { replica_id, isolation_level, ..request };
            assert!(!waits(&cluster, of_reader(fetch(0, 100 * KB, 100 * KB))).await);
            let limited = FetchRequest { max_bytes: 100 * KB, ..fetch(0, 200 * KB, 1000 * KB) };
            assert!(!waits(&cluster, of_reader(limited)).await);
            assert!(waits(&cluster, of_reader(fetch(0, 101 * KB, 100 * KB))).await, "only its limit counts");
            assert!(waits(&cluster, of_reader(fetch(7, 100 * KB, 100 * KB))).await, "only 90 KB are left");
        }
    });
}

#[test]
fn an_older_segment_ends_the_wait_and_the_end_of_the_active_file_does_not() {
    with_nodes(1, &["log.segment.bytes=1048576"], |cluster| async move {
        cluster.create(&[1]).await;
        // The first segment has 34 batches. The pause lets all reach their files, and the last two stay in memory.
        produce(&cluster, 38).await;
        cluster.world.sleep(seconds(120.0)).await;
        produce(&cluster, 2).await;
        assert!(!waits(&cluster, fetch(33, 500 * KB, 1000 * KB)).await);
        assert!(!waits(&cluster, fetch(0, 500 * KB, 100 * KB)).await);
        assert!(!waits(&cluster, fetch(36, 100 * KB, 1000 * KB)).await);
        assert!(waits(&cluster, fetch(36, 130 * KB, 1000 * KB)).await);
    });
}

#[test]
fn a_share_fetch_with_a_backlog_does_not_wait() {
    const KEYS: &[&str] = &[
        "offsets.topic.num.partitions=1",
        "offsets.topic.replication.factor=1",
        "share.coordinator.state.topic.min.isr=1",
        "share.coordinator.state.topic.num.partitions=1",
        "share.coordinator.state.topic.replication.factor=1",
    ];
    with_nodes(1, KEYS, |cluster| async move {
        cluster.create(&[1]).await;
        let mut wire = cluster.connect(1).await;
        let (group_id, member_id) = ("group".to_owned(), Uuid([1; 16]).to_string());
        cluster
            .alter(&mut wire, metadata::Resource::GROUP_TYPE, &group_id, &["share.auto.offset.reset=earliest"])
            .await;
        let find = protocol::find_coordinator_request::FindCoordinatorRequest::default();
        wire.ask(&protocol::find_coordinator_request::FindCoordinatorRequest { key: group_id.clone(), ..find }, 3)
            .await;
        cluster.world.sleep(seconds(2.0)).await;
        let join = ShareGroupHeartbeatRequest {
            group_id: group_id.clone(),
            member_id: member_id.clone(),
            subscribed_topic_names: Some(vec![TOPIC.to_owned()]),
            ..Default::default()
        };
        assert_eq!(wire.ask(&join, 1).await.expect("a response").error_code, 0);
        produce(&cluster, 5).await;
        cluster.world.sleep(seconds(5.0)).await;
        let topic_id = Uuid(cluster.image().topics.by_name(TOPIC).expect("it exists").id.0);
        let topic =
            share_fetch_request::FetchTopic { topic_id, partitions: vec![Default::default()], ..Default::default() };
        let mut request = ShareFetchRequest {
            group_id: Some(group_id),
            member_id: Some(member_id),
            max_wait_ms: WAIT_MS,
            min_bytes: 100 * KB,
            max_bytes: 100 * KB,
            max_records: 100,
            batch_size: 100,
            topics: vec![topic],
            ..Default::default()
        };
        // The first fetch gets three of the five batches.
        for (expected_wait, last_offset) in [(false, 2), (true, 4)] {
            let began = cluster.world.now();
            let response = wire.ask(&request, 1).await.expect("a response");
            let acquired = response.responses[0].partitions[0].acquired_records.last().expect("records");
            let has_waited = cluster.world.now().since(began) > seconds(4.0);
            assert_eq!((has_waited, acquired.last_offset), (expected_wait, last_offset));
            request.share_session_epoch += 1;
        }
    });
}
