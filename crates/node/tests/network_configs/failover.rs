//! Tests how soon a partition accepts writes again after its leader's process was killed, in simulated time.
use protocol::ErrorCode;
use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::metadata_request::{MetadataRequest, MetadataRequestTopic};
use record::{ProducerEpoch, ProducerId, Sequence};

use super::cluster::{Cluster, TOPIC, metadata, with_nodes};
use super::{assert_seconds, seconds};
use crate::test_client::records::{batch_of, produce_request};

/// A delayed Fetch that is not ended early makes a test fail, whenever it began.
const KEYS: [&str; 1] = ["replica.fetch.wait.max.ms=20000"];
/// Every broker leads two of these, so each follower has a delayed Fetch at each other broker.
const PARTITIONS: i32 = 6;

impl Cluster {
    /// Starts three combined nodes with an idle topic, and returns the active controller.
    async fn start_with_idle_topic(&mut self) -> i32 {
        self.voters = 3;
        self.start(1..=3).await.unwrap();
        self.create_replicated("idle", PARTITIONS).await;
        self.world.sleep(seconds(3.0)).await;
        self.active_controller().await
    }

    async fn create_replicated(&self, name: &str, num_partitions: i32) {
        let topic =
            CreatableTopic { name: name.to_owned(), num_partitions, replication_factor: 3, ..Default::default() };
        let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
        assert_eq!(self.connect(1).await.ask(&request, 7).await.unwrap().topics[0].error_code, 0);
    }

    /// A partition of the idle topic that this broker leads, and the replica that is elected next.
    fn partition_led_by(&self, leader: i32) -> (i32, i32) {
        let image = self.image();
        let mut partitions = image.topics.by_name("idle").unwrap().partitions.iter();
        let (index, partition) = partitions.find(|(_, partition)| partition.replicas[0].0 == leader).unwrap();
        (index, partition.replicas[1].0)
    }
}

#[test]
fn the_first_metadata_response_after_a_kill_names_a_leader_that_accepts_writes_at_once() {
    for places_after_controller in 0..3 {
        with_nodes(0, &KEYS, move |mut cluster| async move {
            let victim = (cluster.start_with_idle_topic().await - 1 + places_after_controller) % 3 + 1;
            let (index, _) = cluster.partition_led_by(victim);
            let mut survivor = cluster.connect(victim % 3 + 1).await;
            let killed_at = cluster.world.now();
            cluster.kill_process(victim).await;
            cluster.world.sleep(seconds(0.002)).await;
            let leader = metadata(&mut survivor).await.unwrap().topics[0].partitions[index as usize].leader_id;
            assert_ne!(leader, victim);
            cluster.connect(leader).await.produce(&produce_request("idle", index, batch_of("a"))).await.unwrap();
            assert_seconds(cluster.world.now().since(killed_at), 0.0..0.1);
        });
    }
}

#[test]
fn a_produce_that_reaches_the_next_leader_before_its_election_waits_for_it() {
    with_nodes(0, &KEYS, |mut cluster| async move {
        let victim = cluster.start_with_idle_topic().await;
        let (index, successor) = cluster.partition_led_by(victim);
        let mut wire = cluster.connect(successor).await;
        cluster.kill_process(victim).await;
        cluster.world.sleep(seconds(0.002)).await;
        assert_eq!(wire.produce(&produce_request("idle", index, batch_of("a"))).await, Ok(0));
    });
}

/// The broker verifies the batch with the transaction coordinator only if it leads the partition when the batch arrives.
#[test]
fn a_transactional_produce_that_reaches_the_next_leader_before_its_election_gets_a_retriable_error() {
    with_nodes(0, &KEYS, |mut cluster| async move {
        let victim = cluster.start_with_idle_topic().await;
        let (index, successor) = cluster.partition_led_by(victim);
        let replica = cluster.running[&successor].broker().partition("idle", index).unwrap();
        let batch = batch_of("a").with_producer(ProducerId(5), ProducerEpoch(0), Sequence(0), true);
        let mut request = produce_request("idle", index, batch);
        request.transactional_id = Some("payments".to_owned());
        let mut wire = cluster.connect(successor).await;
        cluster.kill_process(victim).await;
        cluster.world.sleep(seconds(0.002)).await;
        assert!(!replica.is_leader(), "the election has come before the request");
        assert_eq!(wire.produce(&request).await, Err(ErrorCode::NotLeaderOrFollower));
        assert!(replica.is_leader(), "the request has not waited for the election");
    });
}

#[test]
fn the_first_record_of_a_new_topic_does_not_wait_for_delayed_fetches() {
    with_nodes(0, &KEYS, |mut cluster| async move {
        cluster.start_with_idle_topic().await;
        cluster.create_replicated(TOPIC, 1).await;
        cluster.world.sleep(seconds(0.02)).await;
        let began = cluster.world.now();
        let mut wire = cluster.connect(cluster.partition().leader.unwrap().0).await;
        wire.produce(&produce_request(TOPIC, 0, batch_of("a"))).await.unwrap();
        assert_seconds(cluster.world.now().since(began), 0.0..0.05);
    });
}

#[test]
fn a_restarted_broker_is_soon_in_all_isrs_again() {
    with_nodes(0, &KEYS, |mut cluster| async move {
        cluster.start_with_idle_topic().await;
        cluster.kill_process(3).await;
        let have_isrs_of = |size: usize| {
            move |cluster: &Cluster| {
                let image = cluster.image();
                image
                    .topics
                    .by_name("idle")
                    .unwrap()
                    .partitions
                    .iter()
                    .all(|(_, partition)| partition.isr.len() == size)
            }
        };
        cluster.until(have_isrs_of(2)).await;
        cluster.start([3]).await.unwrap();
        assert_seconds(cluster.until(have_isrs_of(3)).await, 0.0..0.2);
    });
}

#[test]
fn a_killed_broker_leaves_a_producers_list_of_brokers_later_than_its_partitions_move() {
    with_nodes(0, &KEYS, |mut cluster| async move {
        cluster.start_with_idle_topic().await;
        cluster.kill_process(3).await;
        let topic = MetadataRequestTopic { name: Some("idle".to_owned()), ..Default::default() };
        let by_name = MetadataRequest { topics: Some(vec![topic]), ..Default::default() };
        let mut wire = cluster.connect(1).await;
        for (after, listed) in [(0.002, 3), (2.0, 2)] {
            cluster.world.sleep(seconds(after)).await;
            let response = wire.ask(&by_name, 9).await.unwrap();
            assert!(response.topics[0].partitions.iter().all(|partition| [1, 2].contains(&partition.leader_id)));
            assert_eq!(response.brokers.len(), listed);
            assert_eq!(metadata(&mut wire).await.unwrap().brokers.len(), 2, "a request for all topics");
        }
    });
}

#[test]
fn a_live_broker_that_closes_idle_connections_is_not_fenced_and_delays_no_metadata() {
    with_nodes(0, &["connections.max.idle.ms=1500"], |mut cluster| async move {
        cluster.start_with_idle_topic().await;
        let mut wire = cluster.connect(1).await;
        for _ in 0..100 {
            cluster.world.sleep(seconds(0.04)).await;
            let began = cluster.world.now();
            assert_eq!(metadata(&mut wire).await.unwrap().brokers.len(), 3);
            assert_seconds(cluster.world.now().since(began), 0.0..0.045);
        }
    });
}

#[test]
fn metadata_lists_a_broker_even_if_all_are_fenced() {
    with_nodes(1, &[], |cluster| async move {
        let mut wire = cluster.connect(1).await;
        let broker_epoch = cluster.image().brokers.find(record::BrokerId(1)).unwrap().epoch;
        let fence = BrokerHeartbeatRequest { broker_id: 1, broker_epoch, want_fence: true, ..Default::default() };
        cluster.connect_to_controller(1).await.ask(&fence, 1).await.unwrap();

        cluster.until(|it| it.image().brokers.unfenced().next().is_none()).await;
        assert_eq!(metadata(&mut wire).await.unwrap().brokers.len(), 1);
    });
}
