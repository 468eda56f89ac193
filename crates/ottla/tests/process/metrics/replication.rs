//! Metrics of the records that brokers fetch from each other.
use super::MonitoredBroker;
use crate::broker::{Broker, TestDir, address_after, client, free_port, member, produce, run, server};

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
