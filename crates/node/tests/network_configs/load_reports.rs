//! Tests what the controller learns from the brokers' load reports, and what a broker does with a log that has moved.
use controller::broker_loads::{BrokerLoad, ClusterLoad};
use metadata::load_report::ReplicaLoad;
use protocol::ApiKey;
use protocol::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use record::BrokerId;

use super::cluster::{CONTROLLER_PORT, Cluster, TOPIC, with_nodes};
use super::request_recorder::Fault;
use super::seconds;
use crate::test_client::records::{batch_of, produce_request};

impl Cluster {
    fn loads(&self) -> ClusterLoad {
        self.running[&1].broker().controller.loads()
    }

    fn load_of(&self, id: i32) -> BrokerLoad {
        self.loads().of(BrokerId(id)).cloned().unwrap_or_default()
    }

    fn partition_load(&self) -> ReplicaLoad {
        let id = self.image().topics.by_name(TOPIC).expect("it was created").id;
        self.loads().partition((id, 0), &self.partition()).unwrap_or_default()
    }

    /// Writes a record of 10,000 bytes to node 1 each second.
    async fn write_for(&self, count: usize) {
        let mut wire = self.connect(1).await;
        for _ in 0..count {
            wire.produce(&produce_request(TOPIC, 0, batch_of(&"x".repeat(10_000)))).await.unwrap();
            self.world.sleep(seconds(1.0)).await;
        }
    }

    async fn reassign_to(&self, replicas: &[i32]) {
        let partitions = vec![ReassignablePartition { replicas: Some(replicas.to_vec()), ..Default::default() }];
        let topics = vec![ReassignableTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
        let request = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
        let response = self.connect(1).await.ask(&request, 0).await.expect("a response");
        assert_eq!(response.responses[0].partitions[0].error_code, 0);
        self.until(|cluster| cluster.partition().replicas.iter().map(|id| id.0).eq(replicas.iter().copied())).await;
    }

    fn strays_of(&self, id: i32) -> usize {
        self.running[&id].directories().online().map(storage::LogDir::strays_count).sum()
    }
}

#[test]
fn the_controller_knows_sizes_and_client_rates_and_a_new_one_learns_them_again() {
    with_nodes(3, &[], |mut cluster| async move {
        cluster.create(&[1, 2]).await;
        cluster.write_for(20).await;
        cluster.reassign_to(&[1, 3]).await;
        let is_known = |cluster: &Cluster| {
            let loads = [1, 2, 3].map(|id| cluster.load_of(id));
            loads.iter().all(|load| load.is_complete && load.directories.len() == 1)
                && loads.map(|load| load.replica_bytes / 10_000) == [20, 0, 20]
        };
        cluster.until(is_known).await;
        let rates = cluster.partition_load().rates.expect("the leader has measured them");
        assert!((5_000..11_000).contains(&rates.write) && rates.read == 0, "{rates:?}");

        cluster.stop(1).await;
        cluster.start([1]).await.expect("it starts");
        cluster.until(is_known).await;
        cluster.kill(3).await;
        cluster.until(|cluster| !cluster.image().brokers.is_active(BrokerId(3))).await;
        cluster.world.sleep(seconds(10.0)).await;
        assert!(is_known(&cluster) && cluster.loads().last_fetch_of(BrokerId(3)).is_none());
    });
}

#[test]
fn a_broker_that_is_cut_off_from_the_controller_is_seen_to_fetch() {
    with_nodes(2, &[], |cluster| async move {
        cluster.create(&[1, 2]).await;
        cluster.recorder.inject(CONTROLLER_PORT, ApiKey::BrokerHeartbeat, Fault::Lose);
        cluster.until(|cluster| cluster.loads().last_fetch_of(BrokerId(2)).is_some()).await;
        assert!(!cluster.image().brokers.is_active(BrokerId(2)));
    });
}

#[test]
fn a_broker_that_returns_keeps_its_old_log_until_the_isr_is_full() {
    with_nodes(3, &[], |mut cluster| async move {
        cluster.create(&[1, 2]).await;
        cluster.write_for(2).await;
        cluster.kill(2).await;
        cluster.reassign_to(&[1, 3]).await;
        cluster.stop(3).await;
        cluster.start([2]).await.expect("it starts");
        cluster.world.sleep(seconds(30.0)).await;
        assert_eq!(cluster.strays_of(2), 1);
        cluster.start([3]).await.expect("it starts");
        cluster.until(|cluster| cluster.strays_of(2) == 0).await;
        assert_eq!(cluster.partition().isr.len(), 2);
    });
}
