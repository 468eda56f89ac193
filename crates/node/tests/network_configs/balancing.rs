//! Tests the configs of healing and balancing, and moves between real brokers.
use metadata::Resource;
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use record::BrokerId;

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::{assert_seconds, seconds};
use crate::test_client::records::{batch_of, produce_request};

impl Cluster {
    async fn set_for_all_brokers(&self, config: &str) {
        self.alter(&mut self.connect(1).await, Resource::BROKER_TYPE, "", &[config]).await;
    }

    /// Writes a record to brokers 2 and 1, kills broker 2, and waits until it is fenced.
    async fn lose_a_replica(&mut self) {
        self.create(&[2, 1]).await;
        self.connect(2).await.produce(&produce_request(TOPIC, 0, batch_of("a"))).await.unwrap();
        self.kill(2).await;
        self.until(|cluster| !cluster.image().brokers.is_active(BrokerId(2))).await;
    }

    fn is_healed(&self) -> bool {
        let partition = self.partition();
        partition.replicas[..] == [BrokerId(3), BrokerId(1)] && partition.leader == Some(BrokerId(3))
    }
}

#[test]
fn a_lost_replica_is_rebuilt_after_the_configured_time() {
    with_nodes(3, &[], |mut cluster| async move {
        cluster.set_for_all_brokers("ottla.heal.after.ms=20000").await;
        cluster.lose_a_replica().await;
        assert_seconds(cluster.until(Cluster::is_healed).await, 19.0..25.0);
        assert_eq!(cluster.connect(3).await.fetch(TOPIC, 0, 0).await.unwrap(), [(0, "a".to_owned())]);
    });
}

#[test]
fn healing_fills_no_disk_beyond_the_configured_use() {
    with_nodes(3, &["ottla.heal.after.ms=1000"], |mut cluster| async move {
        cluster.fill_disk(3, 60);
        cluster.set_for_all_brokers("ottla.balance.disk.percent.max=50").await;
        cluster.world.sleep(seconds(10.0)).await;
        cluster.lose_a_replica().await;
        cluster.world.sleep(seconds(20.0)).await;
        assert!(!cluster.partition().replicas.contains(&BrokerId(3)));
        cluster.set_for_all_brokers("ottla.balance.disk.percent.max=70").await;
        cluster.until(Cluster::is_healed).await;
    });
}

#[test]
fn a_new_broker_gets_its_share_after_the_configured_time() {
    with_nodes(1, &[], |mut cluster| async move {
        let topic =
            CreatableTopic { name: TOPIC.into(), num_partitions: 6, replication_factor: 1, ..Default::default() };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
        cluster.connect(1).await.ask(&request, 7).await.expect("a response");
        cluster.set_for_all_brokers("ottla.balance.after.ms=20000").await;
        cluster.start([2]).await.expect("it starts");
        let has_its_share = |cluster: &Cluster| {
            let image = cluster.image();
            let partitions = image.topics.iter().flat_map(|topic| topic.partitions.iter());
            partitions.filter(|(_, partition)| partition.replicas[..] == [BrokerId(2)]).count() == 3
        };
        assert_seconds(cluster.until(has_its_share).await, 19.0..25.0);
    });
}
