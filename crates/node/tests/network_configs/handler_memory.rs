//! Large requests share a memory budget. They wait for it, and hold up neither small requests nor each other for long.
use metadata::Resource;
use protocol::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use protocol::describe_producers_request::{DescribeProducersRequest, TopicRequest};
use protocol::heartbeat_request::HeartbeatRequest;

use super::assert_seconds;
use super::cluster::{TOPIC, metadata, with_nodes};
use crate::test_client::records::{batch_of, produce_request};

const MIB: usize = 1 << 20;
/// Requests then share 4 MiB.
const KEYS: &[&str] = &["ottla.memory.bytes=8388608"];

/// Its response has about 8 MiB.
fn large_request() -> DescribeConfigsRequest {
    let (resource_type, resource_name) = (Resource::TOPIC_TYPE, TOPIC.to_owned());
    let resource = DescribeConfigsResource { resource_type, resource_name, ..Default::default() };
    let resources = vec![resource; 1200];
    DescribeConfigsRequest { resources, include_synonyms: true, include_documentation: true, ..Default::default() }
}

#[test]
fn clients_that_do_not_read_hold_up_only_large_requests_and_not_for_long() {
    with_nodes(1, KEYS, |cluster| async move {
        cluster.create(&[1]).await;
        let memory = cluster.running[&1].broker().handler_memory.clone();
        let frame = protocol::encode_request(&large_request(), 4, 7, None).expect("a valid request");
        let mut stalled = Vec::new();
        for _ in 0..3 {
            stalled.push_mut(cluster.connect(1).await).send(&frame).await;
        }
        cluster.world.sleep(super::seconds(1.0)).await;
        assert!((6 * MIB..16 * MIB).contains(&memory.bytes()), "{} bytes are held", memory.bytes());

        let (mut wire, began) = (cluster.connect(1).await, cluster.world.now());
        metadata(&mut wire).await.expect("a response");
        wire.ask(&HeartbeatRequest::default(), 4).await.expect("a response");
        wire.produce(&produce_request(TOPIC, 0, batch_of(&"x".repeat(100_000)))).await.expect("it is written");
        assert_eq!(wire.fetch(TOPIC, 0, 0).await.expect("no error").len(), 1);
        assert_seconds(cluster.world.now().since(began), 0.0..0.5);

        assert_eq!(wire.ask(&large_request(), 4).await.expect("a response").results.len(), 1200);
        assert_seconds(cluster.world.now().since(began), 4.0..30.0);
        assert!(stalled[0].receive().await.is_none());
        assert_eq!(memory.bytes(), 0);
    });
}

#[test]
fn a_request_that_could_never_fit_closes_only_its_connection() {
    with_nodes(1, KEYS, |cluster| async move {
        cluster.create(&[1]).await;
        let request = |name: &str, partition_indexes| DescribeProducersRequest {
            topics: vec![TopicRequest { name: name.to_owned(), partition_indexes, ..Default::default() }],
            ..Default::default()
        };
        let cases = [
            (request(TOPIC, (0..10_000).collect()), true),
            (request(TOPIC, (0..1_000_000).collect()), false),
            (request(&"x".repeat(30_000), (0..10_000).collect()), false),
            (request(TOPIC, vec![0; 16]), true),
            (request(TOPIC, vec![0; 17]), false),
        ];
        for (number, (request, is_served)) in cases.iter().enumerate() {
            assert_eq!(cluster.connect(1).await.ask(request, 0).await.is_some(), *is_served, "case {number}");
        }
    });
}
