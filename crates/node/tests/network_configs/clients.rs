//! Tests the configs that limit clients: their connections, requests, fetches, quotas and telemetry.
use std::time::Duration;

use env::sim::Host;
use metadata::Resource;
use protocol::ErrorCode;
use protocol::alter_client_quotas_request::{AlterClientQuotasRequest, EntityData, EntryData, OpData};
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::describe_topic_partitions_request::DescribeTopicPartitionsRequest;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::get_telemetry_subscriptions_request::GetTelemetrySubscriptionsRequest;
use protocol::push_telemetry_request::PushTelemetryRequest;

use super::cluster::{Cluster, TOPIC, metadata, with_nodes};
use super::{assert_seconds, seconds};
use crate::test_client::TestConnection;
use crate::test_client::records::{batch_of, code, produce_request};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum ConnectionOutcome {
    Served,
    Waits,
    Closed,
}
use ConnectionOutcome::{Closed, Served, Waits};

impl Cluster {
    /// Opens connections one after the other, and returns the outcome of a request on each while all are open.
    async fn outcomes(&self, client: &Host, connections: usize) -> Vec<ConnectionOutcome> {
        let (mut open, mut outcomes) = (Vec::new(), Vec::new());
        for _ in 0..connections {
            let mut wire = self.connect_from(client, 1).await;
            outcomes.push(tokio::select! { biased;
                response = metadata(&mut wire) => if response.is_some() { Served } else { Closed },
                () = self.world.sleep(seconds(5.0)) => Waits,
            });
            open.push(wire);
        }
        drop(open);
        self.world.sleep(seconds(2.0)).await;
        outcomes
    }

    async fn alter_broker(&self, configs: &[&str]) {
        self.alter(&mut self.connect(1).await, Resource::BROKER_TYPE, "1", configs).await;
        self.world.sleep(seconds(1.0)).await;
    }

    /// Measures the time to open this many connections one after the other, and get a response on each.
    async fn time_of_connections(&self, connections: usize) -> Duration {
        let began = self.world.now();
        for _ in 0..connections {
            metadata(&mut self.connect(1).await).await.unwrap();
        }
        self.world.now().since(began)
    }

    /// Sets a quota for all client ids.
    async fn set_quota(&self, key: &str, value: f64) {
        let entity = vec![EntityData { entity_type: "client-id".to_owned(), entity_name: None, ..Default::default() }];
        let ops = vec![OpData { key: key.to_owned(), value, ..Default::default() }];
        let entries = vec![EntryData { entity, ops, ..Default::default() }];
        let response = self.connect(1).await.ask(&AlterClientQuotasRequest { entries, ..Default::default() }, 1).await;
        assert_eq!(response.unwrap().entries[0].error_code, 0);
        self.world.sleep(seconds(0.5)).await;
    }
}

/// Produces one record of this size, and returns the throttle time. `None` means that the connection was closed.
async fn produce(wire: &mut TestConnection, bytes: usize) -> Option<i32> {
    let response = wire.ask(&produce_request(TOPIC, 0, batch_of(&"a".repeat(bytes))), 9).await?;
    assert_eq!(response.responses[0].partition_responses[0].error_code, 0);
    Some(response.throttle_time_ms)
}

#[test]
fn an_idle_connection_is_closed() {
    with_nodes(1, &["connections.max.idle.ms=7000"], |cluster| async move {
        let mut wire = cluster.connect(1).await;
        metadata(&mut wire).await.unwrap();
        let began = cluster.world.now();
        assert_eq!(wire.receive().await, None);
        assert_seconds(cluster.world.now().since(began), 6.9..7.2);
    });
}

#[test]
fn a_connection_beyond_the_limit_waits() {
    with_nodes(1, &["max.connections=2"], |cluster| async move {
        assert_eq!(cluster.outcomes(&cluster.client, 3).await, [Served, Served, Waits]);
        cluster.alter_broker(&["max.connections=3"]).await;
        assert_eq!(cluster.outcomes(&cluster.client, 4).await, [Served, Served, Served, Waits]);
    });
}

#[test]
fn a_connection_beyond_the_limit_of_its_address_is_closed() {
    with_nodes(0, &["max.connections.per.ip=2"], |mut cluster| async move {
        let other = cluster.world.host("other");
        cluster.keys.push(format!("max.connections.per.ip.overrides={}:1", other.ip()));
        cluster.start([1]).await.unwrap();
        assert_eq!(cluster.outcomes(&cluster.client, 3).await, [Served, Served, Closed]);
        assert_eq!(cluster.outcomes(&other, 2).await, [Served, Closed]);
        let overrides = format!("max.connections.per.ip.overrides={}:3", other.ip());
        cluster.alter_broker(&["max.connections.per.ip=1", &overrides]).await;
        assert_eq!(cluster.outcomes(&cluster.client, 2).await, [Served, Closed]);
        assert_eq!(cluster.outcomes(&other, 4).await, [Served, Served, Served, Closed]);
    });
}

#[test]
fn connections_that_come_too_fast_are_delayed() {
    with_nodes(1, &["max.connection.creation.rate=2"], |cluster| async move {
        // The rate is measured over ten seconds, so the broker accepts a burst of ten times the per-second limit.
        assert_seconds(cluster.time_of_connections(20).await, 0.0..0.3);
        assert_seconds(cluster.time_of_connections(5).await, 2.0..6.0);
        cluster.alter_broker(&["max.connection.creation.rate=4"]).await;
        cluster.world.sleep(seconds(15.0)).await;
        assert_seconds(cluster.time_of_connections(40).await, 0.0..0.3);
        assert_seconds(cluster.time_of_connections(5).await, 1.0..6.0);
    });
}

#[test]
fn a_request_that_is_too_large_closes_its_connection() {
    with_nodes(1, &["socket.request.max.bytes=20000"], |cluster| async move {
        cluster.create(&[1]).await;
        let mut wire = cluster.connect(1).await;
        assert_eq!(produce(&mut wire, 19_800).await, Some(0));
        assert_eq!(produce(&mut wire, 20_000).await, None);
    });
}

#[test]
fn a_request_waits_while_others_fill_the_memory_for_requests() {
    for (key, expected) in
        [("queued.max.request.bytes=100000", 1.0..20.0), ("queued.max.request.bytes=900000", 0.0..0.3)]
    {
        with_nodes(1, &[key, "socket.request.max.bytes=100000"], |cluster| async move {
            cluster.create(&[1]).await;
            let mut unfinished = Vec::new();
            for _ in 0..2 {
                let mut wire = cluster.connect(1).await;
                wire.send(&[&90_000_i32.to_be_bytes()[..], &vec![0; 80_000]].concat()).await;
                unfinished.push(wire);
            }
            cluster.world.sleep(seconds(1.0)).await;
            let began = cluster.world.now();
            produce(&mut cluster.connect(1).await, 50_000).await.unwrap();
            assert_seconds(cluster.world.now().since(began), expected);
        });
    }
}

#[test]
fn a_fetch_response_is_limited_by_its_key_and_by_the_memory() {
    // One fetch response may use a sixteenth of `ottla.memory.bytes`.
    for (key, records) in [("fetch.max.bytes=350000", 3), ("ottla.memory.bytes=12000000", 7)] {
        with_nodes(1, &[key], move |cluster| async move {
            cluster.create(&[1]).await;
            let mut wire = cluster.connect(1).await;
            for _ in 0..10 {
                produce(&mut wire, 100_000).await.unwrap();
            }
            assert_eq!(wire.fetch(TOPIC, 0, 0).await.unwrap().len(), records, "{key}");
        });
    }
}

#[test]
fn a_fetch_gets_no_session_when_all_slots_are_taken() {
    with_nodes(1, &["max.incremental.fetch.session.cache.slots=3"], |cluster| async move {
        cluster.create(&[1]).await;
        let partitions = vec![FetchPartition::default()];
        let topics = vec![FetchTopic { topic: TOPIC.to_owned(), partitions, ..Default::default() }];
        let request = FetchRequest { session_epoch: 0, topics, ..Default::default() };
        let (mut wire, mut has_session) = (cluster.connect(1).await, Vec::new());
        for _ in 0..4 {
            has_session.push(wire.ask(&request, 12).await.unwrap().session_id != 0);
        }
        assert_eq!(has_session, [true, true, true, false]);
    });
}

#[test]
fn describe_topic_partitions_is_paged_at_the_limit() {
    with_nodes(1, &["max.request.partition.size.limit=3"], |cluster| async move {
        let mut wire = cluster.connect(1).await;
        wire.create(TOPIC, 7, &[]).await;
        let response = wire.ask(&DescribeTopicPartitionsRequest::default(), 0).await.unwrap();
        assert_eq!((response.topics[0].partitions.len(), response.next_cursor.unwrap().partition_index), (3, 3));
    });
}

#[test]
fn a_byte_rate_is_measured_over_the_configured_windows() {
    with_nodes(1, &["quota.window.num=4", "quota.window.size.seconds=7"], |cluster| async move {
        cluster.create(&[1]).await;
        cluster.set_quota("producer_byte_rate", 1000.0).await;
        // These bytes need 50 s at the quota. All windows but the last count as unused, which credits 3 times 7 s.
        let throttle_ms = produce(&mut cluster.connect(1).await, 50_000).await.unwrap();
        assert!((29_000..29_300).contains(&throttle_ms), "{throttle_ms}");
    });
}

#[test]
fn a_burst_of_controller_mutations_is_as_large_as_the_configured_windows() {
    with_nodes(1, &["controller.quota.window.num=4", "controller.quota.window.size.seconds=7"], |cluster| async move {
        cluster.set_quota("controller_mutation_rate", 1.0).await;
        let name = TOPIC.to_owned();
        let topics = vec![CreatableTopic { name, num_partitions: 50, replication_factor: 1, ..Default::default() }];
        let request = CreateTopicsRequest { topics, timeout_ms: 10_000, ..Default::default() };
        let response = cluster.connect(1).await.ask(&request, 5).await.unwrap();
        assert_eq!(response.throttle_time_ms, (50 - 4 * 7) * 1000);
    });
}

#[test]
fn telemetry_beyond_the_limit_is_refused() {
    with_nodes(1, &["telemetry.max.bytes=700"], |cluster| async move {
        for (bytes, expected) in [(700, ErrorCode::None), (701, ErrorCode::TelemetryTooLarge)] {
            let mut wire = cluster.connect(1).await;
            let subscription = wire.ask(&GetTelemetrySubscriptionsRequest::default(), 0).await.unwrap();
            let push = PushTelemetryRequest {
                client_instance_id: subscription.client_instance_id,
                subscription_id: subscription.subscription_id,
                metrics: vec![0; bytes].into(),
                ..Default::default()
            };
            assert_eq!(code(wire.ask(&push, 0).await.unwrap().error_code), expected);
        }
    });
}

#[test]
fn a_client_is_asked_for_the_metrics_of_the_subscriptions_that_match_it() {
    with_nodes(1, &[], |cluster| async move {
        let mut wire = cluster.connect(1).await;
        let own = ["match=client_id=te.*", "metrics=org.own.", "interval.ms=7000"];
        let of_others = ["match=client_id=other", "metrics=org.other.", "interval.ms=1000"];
        cluster.alter(&mut wire, Resource::CLIENT_METRICS_TYPE, "own", &own).await;
        cluster.alter(&mut wire, Resource::CLIENT_METRICS_TYPE, "other", &of_others).await;
        let subscription = wire.ask(&GetTelemetrySubscriptionsRequest::default(), 0).await.unwrap();
        assert_eq!(
            (subscription.requested_metrics, subscription.push_interval_ms),
            (vec!["org.own.".to_owned()], 7000)
        );
    });
}
