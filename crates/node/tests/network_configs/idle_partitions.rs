//! Tests that a Fetch does not read idle partitions, and still notices everything that happens to them. Node 1 is the
//! controller, and node 2 leads.
use protocol::create_acls_request::{AclCreation, CreateAclsRequest};
use protocol::create_topics_request::{CreatableReplicaAssignment, CreatableTopic, CreateTopicsRequest};
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use protocol::delete_topics_request::DeleteTopicsRequest;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::fetch_response::PartitionData;
use protocol::{ErrorCode, Request};
use tokio::sync::oneshot;

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::{assert_seconds, seconds};
use crate::test_client::TestConnection;
use crate::test_client::records::{batch_of, code, fetched, produce_request};

const LEADER: i32 = 2;
const IDLE: &str = "idle";
const PARTITIONS: i32 = 20;

/// Runs `test` with [`TOPIC`] and the topic [`IDLE`], whose partitions have all become idle.
fn with_idle<F: Future<Output = ()> + Send + 'static>(keys: &[&str], test: impl FnOnce(Cluster) -> F + Send + 'static) {
    with_nodes(3, keys, |cluster| async move {
        let assignment = |partition_index| CreatableReplicaAssignment {
            partition_index,
            broker_ids: vec![LEADER, 3, 1],
            ..Default::default()
        };
        let (name, assignments) = (IDLE.to_owned(), (0..PARTITIONS).map(assignment).collect());
        let topic =
            CreatableTopic { name, num_partitions: -1, replication_factor: -1, assignments, ..Default::default() };
        ask(&cluster, CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() }, 7).await;
        cluster.create(&[LEADER, 3, 1]).await;
        test(cluster).await
    })
}

async fn ask<R: Request>(cluster: &Cluster, request: R, version: i16) -> R::Response {
    cluster.connect(LEADER).await.ask(&request, version).await.expect("a response")
}

async fn write(cluster: &Cluster, topic: &str, index: i32) {
    let request = produce_request(topic, index, batch_of("a"));
    cluster.connect(LEADER).await.produce(&request).await.expect("the leader takes it");
}

/// How many times Fetch requests have read a partition of [`IDLE`].
fn reads(cluster: &Cluster) -> u64 {
    let topics = cluster.running[&LEADER].broker().replicas.traffic().page("", usize::MAX);
    topics.iter().find(|(name, _)| &**name == IDLE).expect("the leader has it").1.fetch_requests
}

fn isr_len(cluster: &Cluster, index: i32) -> usize {
    cluster.image().topics.by_name(IDLE).unwrap().partitions.find(index).unwrap().isr.len()
}

/// A consumer at offset 0 of all partitions of [`IDLE`].
struct Consumer {
    wire: TestConnection,
    request: FetchRequest,
}

impl Consumer {
    async fn start(cluster: &Cluster, has_session: bool) -> Self {
        let partition = |partition| FetchPartition { partition, partition_max_bytes: 1 << 20, ..Default::default() };
        let partitions = (0..PARTITIONS).map(partition).collect();
        let topics = vec![FetchTopic { topic: IDLE.to_owned(), partitions, ..Default::default() }];
        let session_epoch = if has_session { 0 } else { -1 };
        let request = FetchRequest { min_bytes: 1, max_bytes: 1 << 20, session_epoch, topics, ..Default::default() };
        let mut consumer = Self { wire: cluster.connect(LEADER).await, request };
        assert_eq!(consumer.fetch(0).await.len(), PARTITIONS as usize);
        assert_eq!(consumer.request.session_id != 0, has_session);
        consumer
    }

    async fn fetch(&mut self, max_wait_ms: i32) -> Vec<PartitionData> {
        self.request.max_wait_ms = max_wait_ms;
        let response = self.wire.ask(&self.request, 12).await.expect("a response");
        assert_eq!(code(response.error_code), ErrorCode::None);
        if response.session_id != 0 {
            (self.request.session_id, self.request.topics) = (response.session_id, Vec::new());
            self.request.session_epoch += 1;
        }
        response.responses.into_iter().flat_map(|topic| topic.partitions).collect()
    }

    /// Lets a Fetch wait while `change` runs, which must end it.
    async fn woken_by(mut self, cluster: &Cluster, change: impl Future<Output = ()>) -> (Self, Vec<PartitionData>) {
        let (done, woken) = oneshot::channel();
        let waiting = async move {
            let partitions = self.fetch(60_000).await;
            drop(done.send((self, partitions)));
        };
        cluster.client.env().spawn.task("consumer", Box::pin(waiting));
        cluster.world.sleep(seconds(1.0)).await;
        let began = cluster.world.now();
        change.await;
        let woken = woken.await.expect("the consumer runs");
        assert_seconds(cluster.world.now().since(began), 0.0..0.3);
        woken
    }
}

#[test]
fn no_fetch_of_a_follower_or_a_consumer_reads_an_idle_partition() {
    with_idle(&[], |cluster| async move {
        let (mut with_session, mut without) =
            (Consumer::start(&cluster, true).await, Consumer::start(&cluster, false).await);
        write(&cluster, IDLE, 3).await;
        without.request.topics[0].partitions[3].fetch_offset = 1;
        with_session.request.topics = without.request.topics.clone();
        let of_full_read = without.fetch(0).await;
        with_session.fetch(0).await;
        cluster.world.sleep(seconds(2.0)).await;
        let before = reads(&cluster);
        for _ in 0..5 {
            write(&cluster, TOPIC, 0).await;
            assert_eq!(with_session.fetch(100).await, []);
            assert_eq!(without.fetch(100).await, of_full_read);
        }
        assert_eq!(reads(&cluster), before);
        let on_new_connection = ask(&cluster, without.request.clone(), 12).await;
        assert_eq!(on_new_connection.responses[0].partitions, of_full_read);
    });
}

#[test]
fn records_deleted_records_and_a_deleted_topic_reach_a_consumer_of_idle_partitions() {
    for has_session in [true, false] {
        with_idle(&[], move |cluster| async move {
            let consumer = Consumer::start(&cluster, has_session).await;
            let (mut consumer, partitions) = consumer.woken_by(&cluster, write(&cluster, IDLE, 7)).await;
            let of = |partitions: &[PartitionData]| partitions.iter().find(|data| data.partition_index == 7).cloned();
            assert_eq!(partitions.len(), if has_session { 1 } else { PARTITIONS as usize });
            assert_eq!(fetched(&of(&partitions).unwrap()), Ok(vec![(0, "a".to_owned())]));
            assert_eq!(consumer.fetch(0).await, partitions, "a client that stays at its offset gets the record again");

            let moved =
                FetchPartition { partition: 7, fetch_offset: 1, partition_max_bytes: 1 << 20, ..Default::default() };
            consumer.request.topics.push(FetchTopic {
                topic: IDLE.to_owned(),
                partitions: vec![moved],
                ..Default::default()
            });
            consumer.fetch(0).await;
            let partitions = vec![DeleteRecordsPartition { partition_index: 7, offset: 1, ..Default::default() }];
            let topics = vec![DeleteRecordsTopic { name: IDLE.to_owned(), partitions, ..Default::default() }];
            let deleted =
                ask(&cluster, DeleteRecordsRequest { topics, timeout_ms: 5_000, ..Default::default() }, 2).await;
            assert_eq!(deleted.topics[0].partitions[0].low_watermark, 1, "the idle followers have deleted it too");
            assert_eq!(of(&consumer.fetch(0).await).map(|data| data.log_start_offset), Some(1));

            let delete =
                DeleteTopicsRequest { topic_names: vec![IDLE.to_owned()], timeout_ms: 5_000, ..Default::default() };
            let (mut consumer, _) = consumer.woken_by(&cluster, async { drop(ask(&cluster, delete, 5).await) }).await;
            let errors: Vec<ErrorCode> = consumer.fetch(0).await.iter().map(|data| code(data.error_code)).collect();
            assert_eq!(errors, [ErrorCode::UnknownTopicOrPartition; PARTITIONS as usize]);
        });
    }
}

#[test]
fn a_new_acl_applies_to_idle_partitions() {
    let keys = [
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "allow.everyone.if.no.acl.found=true",
    ];
    with_idle(&keys, |cluster| async move {
        let consumers = [Consumer::start(&cluster, true).await, Consumer::start(&cluster, false).await];
        let only_another_may_read = AclCreation {
            resource_type: 2,
            resource_name: IDLE.to_owned(),
            resource_pattern_type: 3,
            principal: "User:another".to_owned(),
            host: "*".to_owned(),
            operation: 3,
            permission_type: 3,
            ..Default::default()
        };
        ask(&cluster, CreateAclsRequest { creations: vec![only_another_may_read], ..Default::default() }, 3).await;
        cluster.world.sleep(seconds(0.5)).await;
        for mut consumer in consumers {
            let errors: Vec<ErrorCode> = consumer.fetch(0).await.iter().map(|data| code(data.error_code)).collect();
            assert_eq!(errors, [ErrorCode::TopicAuthorizationFailed; PARTITIONS as usize]);
        }
    });
}

#[test]
fn a_follower_of_an_idle_partition_lags_from_its_last_fetch_on() {
    with_idle(&["replica.lag.time.max.ms=4000", "ottla.replica.stall.timeout.ms=0"], |cluster| async move {
        cluster.world.sleep(seconds(20.0)).await;
        cluster.disconnect(LEADER, 3);
        let began = cluster.world.now();
        write(&cluster, IDLE, 0).await;
        assert_seconds(cluster.world.now().since(began), 3.4..6.5);
        assert_eq!(
            (isr_len(&cluster, 0), isr_len(&cluster, 1)),
            (2, 3),
            "a follower that has all records does not lag"
        );
    });
}
