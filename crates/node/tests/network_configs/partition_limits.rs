//! Tests the limits on a broker's replicas and on the cluster's partitions.
use protocol::ErrorCode;
use protocol::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use protocol::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use protocol::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest};
use protocol::metadata_request::{MetadataRequest, MetadataRequestTopic};
use record::BrokerId;

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::seconds;

/// The message of a POLICY_VIOLATION, or `None` for a success.
type Refusal = Option<String>;

fn refusal(code: i16, message: Option<String>) -> Refusal {
    assert!(code == 0 || code == ErrorCode::PolicyViolation.code(), "{code}: {message:?}");
    message.filter(|_| code != 0)
}

#[track_caller]
fn assert_refused(refusal: &Refusal, part: &str) {
    assert!(refusal.as_ref().is_some_and(|text| text.contains(part)), "{refusal:?}");
}

fn topic(name: &str, num_partitions: i32, replication_factor: i16) -> CreatableTopic {
    CreatableTopic { name: name.into(), num_partitions, replication_factor, ..Default::default() }
}

impl Cluster {
    async fn start_with(&mut self, id: i32, key: &str) {
        self.keys.push(key.to_owned());
        self.start([id]).await.expect("it starts");
        self.keys.pop();
    }

    async fn try_topics(&self, topics: Vec<CreatableTopic>, validate_only: bool) -> Vec<Refusal> {
        let request = CreateTopicsRequest { topics, validate_only, timeout_ms: 30_000, ..Default::default() };
        let node = *self.running.keys().next().expect("a node runs");
        let response = self.connect(node).await.ask(&request, 7).await.expect("a response");
        response.topics.into_iter().map(|topic| refusal(topic.error_code, topic.error_message)).collect()
    }

    async fn try_topic(&self, topic: CreatableTopic) -> Refusal {
        self.try_topics(vec![topic], false).await.remove(0)
    }

    async fn grow(&self, name: &str, count: i32) -> Refusal {
        let topics = vec![CreatePartitionsTopic { name: name.into(), count, assignments: None, ..Default::default() }];
        let request = CreatePartitionsRequest { topics, timeout_ms: 10_000, ..Default::default() };
        let result = self.connect(1).await.ask(&request, 3).await.expect("a response").results.remove(0);
        refusal(result.error_code, result.error_message)
    }

    async fn reassign_first_partition(&self, name: &str, replicas: &[i32]) -> Refusal {
        let partitions = vec![ReassignablePartition { replicas: Some(replicas.to_vec()), ..Default::default() }];
        let topics = vec![ReassignableTopic { name: name.into(), partitions, ..Default::default() }];
        let request = AlterPartitionReassignmentsRequest { topics, timeout_ms: 10_000, ..Default::default() };
        let mut response = self.connect(1).await.ask(&request, 0).await.expect("a response");
        let result = response.responses.remove(0).partitions.remove(0);
        refusal(result.error_code, result.error_message)
    }

    fn replica_counts(&self) -> [usize; 3] {
        [1, 2, 3].map(|id| self.image().topics.replica_count(BrokerId(id)))
    }
}

#[test]
fn no_request_takes_a_broker_above_its_limit() {
    with_nodes(1, &["default.replication.factor=2"], |mut cluster| async move {
        cluster.start_with(2, "ottla.replicas.max=5").await;
        for validate_only in [true, false] {
            let topics = vec![topic("a", 3, 2), topic("b", 3, 2), topic("c", 2, 2)];
            let refusals = cluster.try_topics(topics, validate_only).await;
            let text = "Topic 'b' needs 3 more replica(s) on broker 2, which has 3 and can hold at most 5 \
                        (ottla.replicas.max).";
            assert_refused(&refusals[1], text);
            assert_eq!((&refusals[0], &refusals[2]), (&None, &None));
        }
        assert_refused(&cluster.try_topic(topic("huge", i32::MAX, 2)).await, "Excessively large");
        assert_refused(&cluster.grow("a", 4).await, "ottla.replicas.max");
        let assignments = vec![CreatableReplicaAssignment { broker_ids: vec![2], ..Default::default() }];
        assert_refused(&cluster.try_topic(CreatableTopic { assignments, ..topic("d", -1, -1) }).await, "broker 2");

        let topics = Some(vec![MetadataRequestTopic { name: Some("automatic".into()), ..Default::default() }]);
        let request = MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() };
        cluster.connect(1).await.ask(&request, 9).await.expect("a response");
        cluster.create(&[1]).await;
        assert_refused(&cluster.reassign_first_partition(TOPIC, &[2]).await, "ottla.replicas.max");
        assert_eq!(cluster.reassign_first_partition("a", &[2, 1]).await, None, "it adds no replica");
        assert_eq!(cluster.replica_counts(), [6, 5, 0]);

        assert_eq!(cluster.try_topic(topic("__consumer_offsets", 4, 2)).await, None);
        assert_refused(&cluster.grow("__consumer_offsets", 1_000).await, "ottla.replicas.max");
    });
}

#[test]
fn new_partitions_go_around_a_full_broker_unless_that_costs_them_a_rack() {
    for (rack, counts) in [("a", [19, 19, 2]), ("b", [0; 3])] {
        with_nodes(2, &["broker.rack=a"], move |mut cluster| async move {
            cluster.keys = vec![format!("broker.rack={rack}")];
            cluster.start_with(3, "ottla.replicas.max=2").await;
            assert_eq!(cluster.try_topic(topic("a", 20, 2)).await.is_some(), rack == "b");
            assert_eq!(cluster.replica_counts(), counts);
        });
    }
}

#[test]
fn the_node_with_the_lowest_limit_bounds_the_partitions_of_the_cluster() {
    with_nodes(0, &[], |mut cluster| async move {
        (cluster.voters, cluster.keys) = (3, vec!["ottla.cluster.partitions.max=100".to_owned()]);
        cluster.start(1..=3).await.expect("they start");
        assert_eq!(cluster.try_topic(topic("a", 4, 1)).await, None);
        cluster.stop(3).await;
        cluster.keys.clear();
        cluster.start_with(3, "ottla.cluster.partitions.max=6").await;
        // The next controller knows the limit before any heartbeat, even if that node is the one that is down.
        let controller = cluster.active_controller().await;
        cluster.kill(controller).await;
        let text = "needs 3 more partition(s), but the cluster has 4, and node 3 can hold the metadata of at most 6 \
                    (ottla.cluster.partitions.max).";
        assert_refused(&cluster.try_topic(topic("b", 3, 1)).await, text);
        assert_eq!(cluster.try_topic(topic("b", 2, 1)).await, None);
    });
}

#[test]
fn healing_waits_for_a_broker_that_can_hold_the_replica() {
    with_nodes(2, &["ottla.heal.after.ms=1000"], |mut cluster| async move {
        cluster.start_with(3, "ottla.replicas.max=0").await;
        cluster.create(&[2, 1]).await;
        cluster.kill(2).await;
        cluster.world.sleep(seconds(40.0)).await;
        assert_eq!(cluster.replica_counts(), [1, 1, 0]);
        cluster.stop(3).await;
        cluster.start_with(3, "ottla.replicas.max=1").await;
        cluster.until(|cluster| cluster.replica_counts() == [1, 0, 1]).await;
    });
}
