//! Tests how long a client above its quota is throttled, and that its response and other clients do not wait.
use protocol::alter_client_quotas_request::{AlterClientQuotasRequest, EntityData, EntryData, OpData};
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::produce_request::ProduceRequest;
use protocol::{Message, Request};

use super::stopwatch::Stopwatch;
use super::with_topic;
use crate::network_configs::cluster::{Cluster, TOPIC, metadata};
use crate::network_configs::seconds;
use crate::test_client::TestConnection;
use crate::test_client::records::{batch_of, fetched, produce_request};

/// A client may use the bytes of ten seconds at once. Two records take twelve, so the second is throttled for two.
const BYTES_PER_SECOND: f64 = 5000.0;
const RECORD_BYTES: usize = 30_000;
/// Each client id, and the seconds for which its second record is throttled.
const CLIENTS: [(&str, f64); 2] = [("limited", 2.0), ("free", 0.0)];

/// Sets a quota, or removes it.
async fn alter_quota(cluster: &Cluster, entity_type: &str, name: &str, key: &str, value: Option<f64>) {
    let entity_name = Some(name.to_owned());
    let entity = vec![EntityData { entity_type: entity_type.to_owned(), entity_name, ..Default::default() }];
    let remove = value.is_none();
    let ops = vec![OpData { key: key.to_owned(), value: value.unwrap_or(0.0), remove, ..Default::default() }];
    let entries = vec![EntryData { entity, ops, ..Default::default() }];

    let response = cluster.connect(1).await.ask(&AlterClientQuotasRequest { entries, ..Default::default() }, 1).await;
    assert_eq!(response.unwrap().entries[0].error_code, 0);
    cluster.world.sleep(seconds(0.5)).await;
}

async fn ask_as<R: Request>(wire: &mut TestConnection, client_id: &str, request: &R) -> R::Response {
    const VERSION: i16 = 11;
    let frame = protocol::encode_request(request, VERSION, 7, Some(client_id)).unwrap();
    R::Response::decode(VERSION, &wire.exchange(&frame, R::KEY, VERSION).await.unwrap()).unwrap()
}

/// The next request waits for the rest of the throttle time, and is not throttled itself.
async fn assert_muted(cluster: &Cluster, wire: &mut TestConnection, muted_seconds: f64) {
    let stopwatch = Stopwatch::due_in(&cluster.world, muted_seconds);
    assert_eq!(metadata(wire).await.unwrap().throttle_time_ms, 0);
    stopwatch.assert_due();
}

#[track_caller]
fn assert_throttle_time(throttle_time_ms: i32, expected_seconds: f64) {
    let error_seconds = f64::from(throttle_time_ms) / 1000.0 - expected_seconds;
    assert!(error_seconds.abs() <= expected_seconds / 10.0, "{throttle_time_ms} ms are not {expected_seconds} s");
}

fn large_record() -> ProduceRequest {
    produce_request(TOPIC, 0, batch_of(&"a".repeat(RECORD_BYTES)))
}

#[test]
fn a_producer_above_its_quota_gets_its_response_at_once_and_is_then_muted() {
    with_topic(1, &[], |cluster| async move {
        alter_quota(&cluster, "client-id", "limited", "producer_byte_rate", Some(BYTES_PER_SECOND)).await;
        for (client_id, throttled_seconds) in CLIENTS {
            let mut wire = cluster.connect(1).await;
            let stopwatch = Stopwatch::due_in(&cluster.world, 0.0);
            for expected in [0.0, throttled_seconds] {
                assert_throttle_time(ask_as(&mut wire, client_id, &large_record()).await.throttle_time_ms, expected);
            }
            stopwatch.assert_due();
            assert_muted(&cluster, &mut wire, throttled_seconds).await;
        }

        // The quota counts for all connections of the client, and also without acks.
        let small = produce_request(TOPIC, 0, batch_of("a"));
        assert!(ask_as(&mut cluster.connect(1).await, "limited", &small).await.throttle_time_ms > 0);
        let mut wire = cluster.connect(1).await;
        let unacknowledged = ProduceRequest { acks: 0, ..small };
        wire.send(&protocol::encode_request(&unacknowledged, 9, 7, Some("limited")).unwrap()).await;
        assert_muted(&cluster, &mut wire, 2.0).await;

        alter_quota(&cluster, "client-id", "limited", "producer_byte_rate", None).await;
        assert_eq!(ask_as(&mut wire, "limited", &large_record()).await.throttle_time_ms, 0);
    });
}

#[test]
fn a_consumer_above_its_quota_gets_an_empty_response_at_once_and_is_then_muted() {
    with_topic(1, &[], |cluster| async move {
        cluster.connect(1).await.produce(&large_record()).await.unwrap();
        alter_quota(&cluster, "client-id", "limited", "consumer_byte_rate", Some(BYTES_PER_SECOND)).await;
        let partitions = vec![FetchPartition { partition_max_bytes: 1000, ..Default::default() }];
        let topics = vec![FetchTopic { topic: TOPIC.to_owned(), partitions, ..Default::default() }];
        let request = FetchRequest { max_wait_ms: 100, min_bytes: 1, topics, ..Default::default() };

        for (client_id, throttled_seconds) in CLIENTS {
            let mut wire = cluster.connect(1).await;
            let stopwatch = Stopwatch::due_in(&cluster.world, 0.0);
            for expected in [0.0, throttled_seconds] {
                let response = ask_as(&mut wire, client_id, &request).await;
                assert_throttle_time(response.throttle_time_ms, expected);

                let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
                let records = partitions.flat_map(|partition| fetched(partition).unwrap());
                assert_eq!(records.count(), usize::from(response.throttle_time_ms == 0));
            }
            stopwatch.assert_due();
            assert_muted(&cluster, &mut wire, throttled_seconds).await;
        }
    });
}

#[test]
fn an_address_above_its_quota_of_new_connections_has_them_closed() {
    with_topic(1, &[], |cluster| async move {
        let host = cluster.world.host("limited");
        let address = host.ip().to_string();
        let mut earlier = cluster.connect_from(&host, 1).await;
        alter_quota(&cluster, "ip", &address, "connection_creation_rate", Some(2.0)).await;

        let mut connections = Vec::new();
        for _ in 0..40 {
            connections.push(cluster.connect_from(&host, 1).await);
        }
        let mut served = Vec::new();
        for wire in &mut connections {
            served.push(metadata(wire).await.is_some());
        }

        // The address may open the connections of ten seconds at once.
        let served_count = served.iter().filter(|is_served| **is_served).count();
        assert!(served[0] && (19..=22).contains(&served_count), "{served:?}");
        assert!(metadata(&mut earlier).await.is_some());

        alter_quota(&cluster, "ip", &address, "connection_creation_rate", None).await;
        assert!(metadata(&mut cluster.connect_from(&host, 1).await).await.is_some());
    });
}
