//! Metrics of the records that brokers fetch from each other.
use protocol::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};

use super::MonitoredBroker;
use crate::harness::{
    Broker, Signal, TestDir, address_after, client, free_port, member, produce, reserve_nodes, run, server, until,
};
use crate::raw_client::RawClient;

/// A metric that only a follower has.
pub const FETCHER_LAG: &str = "kafka_server_fetcherlagmetrics_consumerlag";

fn start(home: &TestDir, id: u8, controller: u16, first: u16) -> MonitoredBroker {
    let http = ["ottla.http.listener=127.0.0.1:0".to_owned()];
    let broker = Broker::spawn(server(home, &[&member(id, controller, first)[..], &http].concat()));
    let http = address_after(&broker.err.wait_for("/health/ready"), "metrics on http://");
    MonitoredBroker { broker, http }
}

#[test]
fn what_followers_fetch_is_told_from_what_consumers_fetch() {
    reserve_nodes(2);
    let home = TestDir::new("following");
    let first = free_port();
    let brokers = [start(&home, 1, first, first), start(&home, 2, free_port(), first)];
    let bootstrap = brokers[0].broker.address;
    run(client(&home, bootstrap, &["topic", "create", "letters", "--replicas", "2"])).with_code(0);
    produce(&home, bootstrap, "dear sister\n");

    let scraped = brokers.each_ref().map(|broker| broker.scrape("/metrics"));
    let sum = |name: &str, labels: &[(&str, &str)]| -> f64 {
        scraped.iter().filter_map(|scraped| scraped.value(name, labels)).sum()
    };
    let bytes =
        |direction: &str| sum(&format!("kafka_server_brokertopicmetrics_{direction}_total"), &[("topic", "letters")]);
    assert!(bytes("bytesin") > 0.0);
    assert_eq!([bytes("replicationbytesin"), bytes("replicationbytesout")], [bytes("bytesin"); 2]);
    assert_eq!(bytes("bytesout"), 0.0, "nobody has read it");
    let requests = |request: &str| sum("kafka_network_requestmetrics_requests_total", &[("request", request)]);
    assert!(requests("FetchFollower") > 0.0);
    assert_eq!((requests("FetchConsumer"), requests("Fetch")), (0.0, requests("FetchFollower")));
    assert_eq!(sum("kafka_server_replicafetchermanager_maxlag", &[("clientId", "Replica")]), 0.0);
    let followed =
        |scraped: &&super::Scraped| scraped.value(FETCHER_LAG, &[("topic", "letters"), ("partition", "0")]).is_some();
    assert_eq!(scraped.iter().filter(followed).count(), 1);
}

#[test]
fn a_reassignment_is_counted_and_is_no_under_replication() {
    reserve_nodes(2);
    let home = TestDir::new("reassigning");
    let (first, second) = (free_port(), free_port());
    let leader = start(&home, 1, first, first);
    let bootstrap = leader.broker.address;
    run(client(&home, bootstrap, &["topic", "create", "letters", "--replicas", "1"])).with_code(0);
    produce(&home, bootstrap, "dear sister\n");
    start(&home, 2, second, first).broker.stop(Signal::TERM);

    let partitions = vec![ReassignablePartition { replicas: Some(vec![1, 2]), ..Default::default() }];
    let topics = vec![ReassignableTopic { name: "letters".to_owned(), partitions, ..Default::default() }];
    RawClient::connect(bootstrap).ask(&AlterPartitionReassignmentsRequest { topics, ..Default::default() }, 0).unwrap();
    let value = |node: &MonitoredBroker, name: &str| node.scrape("/metrics").value(name, &[]).expect(name);
    let reassigning = || value(&leader, "kafka_server_replicamanager_reassigningpartitions");
    until("the move is counted", || reassigning() == 1.0);
    assert_eq!(value(&leader, "kafka_server_replicamanager_underreplicatedpartitions"), 0.0);

    let requested = |name: &str| leader.scrape("/metrics").value(name, &[("reason", "requested")]);
    until("the controller counts the move", || requested("ottla_moves_remaining") == Some(1.0));

    let follower = start(&home, 2, second, first);
    until("the move has ended", || reassigning() == 0.0);
    until("the controller counts its end", || {
        (requested("ottla_moves_remaining"), requested("ottla_moves_finished_total")) == (Some(0.0), Some(1.0))
    });
    let bytes = |node, name: &str| value(node, &format!("kafka_server_brokertopicmetrics_{name}_total"));
    let written = bytes(&leader, "bytesin");
    assert!(written > 0.0);
    assert_eq!([bytes(&leader, "reassignmentbytesout"), bytes(&follower, "reassignmentbytesin")], [written; 2]);
}
