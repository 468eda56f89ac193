//! Tests the configs that decide when old records are deleted, and when idle producer ids expire.
use protocol::describe_producers_request::{DescribeProducersRequest, TopicRequest};
use record::{ProducerEpoch, ProducerId, Sequence};

use super::*;

/// Writes three records of 1000 bytes that are two hours old, each into a segment of its own if `segment.ms` is 1.
async fn deletes(cluster: Cluster) -> bool {
    write(&cluster, &[2 * HOUR_MS + 20, 2 * HOUR_MS + 10, 2 * HOUR_MS], 1000).await;
    sleep(&cluster, 3).await;
    fetch(&cluster, 0).await == Err(ErrorCode::OffsetOutOfRange)
}

async fn forgets_a_producer(cluster: Cluster) -> bool {
    let batch = batch(Compression::None, cluster.true_time_ms(), 10);
    let batch = batch.with_producer(ProducerId(7), ProducerEpoch(0), Sequence(0), false);
    assert_eq!(produce(&cluster, batch).await, ErrorCode::None);
    sleep(&cluster, 4).await;
    let topics = vec![TopicRequest { name: TOPIC.to_owned(), partition_indexes: vec![0], ..Default::default() }];
    let response = cluster.ask(&DescribeProducersRequest { topics, ..Default::default() }, 0).await;
    response.topics[0].partitions[0].active_producers.is_empty()
}

#[test]
fn old_records_are_deleted() {
    let broker = &["log.retention.ms=3600000", "log.retention.minutes=60", "log.retention.hours=1"];
    Keys { topic: &["retention.ms=3600000"], broker, ..Keys::default() }.cause(deletes);
}

#[test]
fn a_large_log_loses_its_oldest_segments() {
    let keys = Keys {
        topic: &["retention.bytes=1500"],
        broker: &["log.retention.bytes=1500"],
        topic_base: &["segment.ms=1"],
        ..Keys::default()
    };
    keys.cause(deletes);
}

#[test]
fn retention_is_enforced_at_its_interval() {
    let keys = Keys {
        broker: &["log.retention.check.interval.ms=1000"],
        broker_base: &["log.retention.check.interval.ms=300000", "log.retention.hours=1"],
        ..Keys::default()
    };
    keys.cause(deletes);
}

#[test]
fn an_idle_producer_is_forgotten() {
    Keys { broker: &["producer.id.expiration.ms=1000"], ..Keys::default() }.cause(forgets_a_producer);
}

#[test]
fn idle_producers_are_looked_for_at_their_interval() {
    let keys = Keys {
        broker: &["producer.id.expiration.check.interval.ms=1000"],
        broker_base: &["producer.id.expiration.check.interval.ms=600000", "producer.id.expiration.ms=1000"],
        ..Keys::default()
    };
    keys.cause(forgets_a_producer);
}
