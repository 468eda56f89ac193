//! Tests `num.replica.fetchers`.
use std::collections::{BTreeMap, BTreeSet};

use protocol::ApiKey;
use protocol::fetch_request::FetchRequest;

use super::cluster::{BROKER_PORT, Cluster, TOPIC, with_nodes};
use super::throttles::OF_BROKER;
use super::{assert_seconds, seconds};

const PARTITIONS: i32 = 12;

impl Cluster {
    /// Writes a record to each partition, and returns how many partitions each fetcher has then reported, by client id.
    async fn partitions_by_fetcher(&self) -> BTreeMap<String, usize> {
        self.world.sleep(seconds(2.0)).await;
        let (began, earlier) = (self.world.now(), self.recorder.sent(BROKER_PORT, ApiKey::Fetch).len());
        for partition in 0..PARTITIONS {
            self.fill(partition, 1, 1).await;
        }
        assert_seconds(self.world.now().since(began), 0.0..0.4);
        let mut named: BTreeMap<String, BTreeSet<i32>> = BTreeMap::new();
        for sent in self.recorder.sent(BROKER_PORT, ApiKey::Fetch).iter().skip(earlier) {
            let partitions = sent.decode::<FetchRequest>().topics.into_iter().flat_map(|topic| topic.partitions);
            let of_fetcher = named.entry(sent.frame().client_id.unwrap_or_default().to_owned()).or_default();
            of_fetcher.extend(partitions.map(|partition| partition.partition));
        }
        named.into_iter().map(|(fetcher, partitions)| (fetcher, partitions.len())).collect()
    }
}

#[test]
fn partitions_are_spread_over_the_configured_number_of_fetchers() {
    let evenly = |count: usize| -> BTreeMap<String, usize> {
        (0..count).map(|index| (format!("broker-2-fetcher-{index}"), PARTITIONS as usize / count)).collect()
    };
    with_nodes(2, &["num.replica.fetchers=2"], move |cluster| async move {
        cluster.create_topic(TOPIC, PARTITIONS, &[1, 2]).await;
        assert_eq!(cluster.partitions_by_fetcher().await, evenly(2));
        for count in [4, 3, 2, 1] {
            cluster.set(OF_BROKER, "2", "num.replica.fetchers", &count.to_string()).await;
            assert_eq!(cluster.partitions_by_fetcher().await, evenly(count));
        }
        for partition in 0..PARTITIONS {
            assert_eq!(cluster.size_bytes(2, partition), cluster.size_bytes(1, partition));
        }
    });
}
