//! Tests Kafka's replication throttles, while a reassignment adds a replica.
use protocol::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use protocol::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest};
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use replication::catch_up::Side;

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::{assert_seconds, seconds};
use crate::test_client::records::{batch_of, produce_request};

pub const OF_TOPIC: i8 = 2;
pub const OF_BROKER: i8 = 4;
/// The rate, the list, and the entry that names the replica of partition 0 when broker 1 leads and broker 2 is added.
const SIDES: [(&str, &str, &str); 2] = [
    ("leader.replication.throttled.rate", "leader.replication.throttled.replicas", "0:1"),
    ("follower.replication.throttled.rate", "follower.replication.throttled.replicas", "0:2"),
];

impl Cluster {
    /// Creates a topic whose partitions all have these replicas.
    pub async fn create_topic(&self, name: &str, partitions: i32, replicas: &[i32]) {
        let assignment = |partition_index| CreatableReplicaAssignment {
            partition_index,
            broker_ids: replicas.to_vec(),
            ..Default::default()
        };
        let (name, assignments) = (name.to_owned(), (0..partitions).map(assignment).collect());
        let topic =
            CreatableTopic { name, num_partitions: -1, replication_factor: -1, assignments, ..Default::default() };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
        assert_eq!(self.connect(1).await.ask(&request, 7).await.expect("a response").topics[0].error_code, 0);
        self.world.sleep(seconds(1.0)).await;
    }

    /// Writes batches of one record to a partition of [`TOPIC`] that broker 1 leads.
    pub async fn fill(&self, partition: i32, batches: usize, batch_bytes: usize) {
        let request = produce_request(TOPIC, partition, batch_of(&"x".repeat(batch_bytes)));
        let mut wire = self.connect(1).await;
        for _ in 0..batches {
            wire.produce(&request).await.unwrap();
        }
    }

    pub async fn reassign(&self, partitions: i32, replicas: &[i32]) {
        let partition = |partition_index| ReassignablePartition {
            partition_index,
            replicas: Some(replicas.to_vec()),
            ..Default::default()
        };
        let partitions = (0..partitions).map(partition).collect();
        let topics = vec![ReassignableTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
        let request = AlterPartitionReassignmentsRequest { topics, timeout_ms: 10_000, ..Default::default() };
        assert_eq!(self.connect(1).await.ask(&request, 0).await.expect("a response").error_code, 0);
    }

    /// The size of a broker's log of a partition of [`TOPIC`].
    pub fn size_bytes(&self, broker: i32, partition: i32) -> u64 {
        let replica = self.running[&broker].broker().replicas.partition(TOPIC, partition);
        replica.map_or(0, |replica| replica.log().size_bytes())
    }

    pub async fn set(&self, resource_type: i8, name: &str, key: &str, value: &str) {
        // A broker's own configs are set through that broker.
        self.alter(
            &mut self.connect(name.parse().unwrap_or(1)).await,
            resource_type,
            name,
            &[&format!("{key}={value}")],
        )
        .await;
    }

    async fn unset(&self, resource_type: i8, name: &str, key: &str) {
        let configs = vec![AlterableConfig { name: key.to_owned(), config_operation: 1, ..Default::default() }];
        let resource_name = name.to_owned();
        let resources = vec![AlterConfigsResource { resource_type, resource_name, configs, ..Default::default() }];
        self.connect(1).await.ask(&IncrementalAlterConfigsRequest { resources, ..Default::default() }, 1).await;
    }

    pub fn notices(&self) -> Vec<String> {
        self.running.values().flat_map(|node| node.broker().replicas.throttle_notices()).collect()
    }
}

#[test]
fn a_throttle_holds_until_it_is_removed() {
    // A batch of 250,000 bytes is the quota of 2.5 seconds.
    for (batch_bytes, sides) in [(50_000, &SIDES[..1]), (50_000, &SIDES[1..]), (250_000, &SIDES[..])] {
        with_nodes(2, &[], move |cluster| async move {
            cluster.create_topic(TOPIC, 1, &[1]).await;
            cluster.fill(0, 4_000_000 / batch_bytes, batch_bytes).await;
            for (rate, list, entry) in sides {
                // A broker's own rate overrides the default.
                cluster.set(OF_BROKER, "", rate, "1").await;
                cluster.set(OF_BROKER, &entry[2..], rate, "100000").await;
                cluster.set(OF_TOPIC, TOPIC, list, &format!("7:1, {entry}")).await;
            }
            cluster.reassign(1, &[1, 2]).await;
            cluster.world.sleep(seconds(20.0)).await;
            let copied = cluster.size_bytes(2, 0);
            assert!((1_700_000..2_300_000).contains(&copied), "{copied} bytes with {sides:?}");
            assert_eq!(cluster.notices(), [""; 0]);
            for (_, list, _) in sides {
                cluster.unset(OF_TOPIC, TOPIC, list).await;
            }
            assert_seconds(cluster.until(|cluster| cluster.partition().isr.len() == 2).await, 0.0..1.0);
        });
    }
}

#[test]
fn throttled_partitions_share_the_rate_and_do_not_slow_down_the_others() {
    for (rate, list, entry) in SIDES {
        with_nodes(2, &[], move |cluster| async move {
            cluster.create_topic(TOPIC, 5, &[1]).await;
            for partition in 0..5 {
                cluster.fill(partition, 40, 50_000).await;
            }
            cluster.set(OF_BROKER, "", rate, "100000").await;
            // The entry for partition 4 names the wrong broker.
            let entries: String = (0..4).map(|partition| format!("{partition}{},", &entry[1..])).collect();
            cluster.set(OF_TOPIC, TOPIC, list, &format!("{entries}4:3")).await;
            cluster.reassign(5, &[1, 2]).await;
            assert_seconds(cluster.until(|cluster| cluster.size_bytes(2, 4) >= 2_000_000).await, 0.0..1.5);
            cluster.world.sleep(seconds(19.0)).await;
            let copied: Vec<u64> = (0..4).map(|partition| cluster.size_bytes(2, partition)).collect();
            assert!(copied.iter().all(|bytes| *bytes >= 150_000), "{copied:?} with {rate}");
            assert!((1_700_000..2_300_000).contains(&copied.iter().sum::<u64>()), "{copied:?} with {rate}");
            cluster.unset(OF_BROKER, "", rate).await;
            let has_all = |cluster: &Cluster| (0..4).all(|partition| cluster.size_bytes(2, partition) >= 2_000_000);
            assert_seconds(cluster.until(has_all).await, 0.0..1.5);
        });
    }
}

#[test]
fn a_throttle_below_the_write_rate_is_warned_of_and_holds_back_no_producer_or_consumer() {
    for (rate, list, _) in SIDES {
        with_nodes(3, &[], move |cluster| async move {
            cluster.create_topic(TOPIC, 1, &[1, 3]).await;
            cluster.set(OF_BROKER, "", rate, "20000").await;
            cluster.set(OF_TOPIC, TOPIC, list, "*").await;
            cluster.fill(0, 20, 10_000).await;
            cluster.reassign(1, &[1, 3, 2]).await;
            for offset in 20..120 {
                let began = cluster.world.now();
                cluster.fill(0, 1, 10_000).await;
                assert_eq!(cluster.connect(1).await.fetch(TOPIC, 0, offset).await.unwrap().len(), 1);
                assert_seconds(cluster.world.now().since(began), 0.0..0.15);
                cluster.world.sleep(seconds(0.2)).await;
            }
            let notices = cluster.notices();
            assert!(notices.len() == 1 && notices[0].starts_with(&format!("{rate} is 20000, but")), "{notices:?}");
            cluster.set(OF_BROKER, "", rate, "1000000").await;
            cluster.until(|cluster| cluster.partition().isr.len() == 3).await;
            assert_eq!(cluster.notices(), [""; 0]);
        });
    }
}

#[test]
fn in_sync_traffic_counts_for_the_configured_windows() {
    let keys = ["replication.quota.window.num=3", "replication.quota.window.size.seconds=2"];
    with_nodes(3, &keys, |cluster| async move {
        let (rate, list, _) = SIDES[0];
        cluster.create_topic(TOPIC, 1, &[1, 3]).await;
        cluster.set(OF_BROKER, "1", rate, "10000").await;
        cluster.set(OF_TOPIC, TOPIC, list, "*").await;
        cluster.fill(0, 40, 10_000).await;
        let byte_rate = cluster.running[&1].broker().replicas.limits().throttled_byte_rate(Side::Leader);
        assert!((100_000..102_000).contains(&byte_rate), "{byte_rate} is not 400,000 bytes over two windows");
        cluster.reassign(1, &[1, 3, 2]).await;
        assert_seconds(cluster.until(|cluster| cluster.size_bytes(2, 0) > 0).await, 5.5..6.5);
    });
}
