//! Tests the configs of followers, of the ISR, and of replica placement and leader election.
use protocol::ApiKey;
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use protocol::fetch_request::FetchRequest;
use protocol::produce_request::ProduceRequest;
use record::BrokerId;

use super::cluster::{BROKER_PORT, Cluster, TOPIC, metadata, with_nodes};
use super::request_recorder::Fault;
use super::{assert_seconds, seconds};
use crate::test_client::records::{batch_of, produce_request};

const NO_STALL_TIMEOUT: &str = "ottla.replica.stall.timeout.ms=0";

impl Cluster {
    /// Writes records to the leader without waiting for its followers.
    async fn append(&self, leader: i32, records: usize) {
        let mut wire = self.connect(leader).await;
        for _ in 0..records {
            wire.produce(&ProduceRequest { acks: 1, ..produce_request(TOPIC, 0, batch_of("a")) }).await.unwrap();
        }
    }

    /// Creates a partition whose follower has stopped fetching.
    async fn create_with_silent_follower(&self) {
        self.create(&[1, 2]).await;
        self.recorder.inject(BROKER_PORT, ApiKey::Fetch, Fault::Lose);
        self.world.sleep(seconds(1.0)).await;
    }
}

#[test]
fn a_follower_fetches_with_the_configured_limits() {
    let keys = [
        "replica.fetch.max.bytes=70000",
        "replica.fetch.min.bytes=77",
        "replica.fetch.response.max.bytes=700000",
        "replica.fetch.wait.max.ms=170",
    ];
    let fetch: FetchRequest = with_nodes(2, &keys, |cluster| async move {
        cluster.create(&[1, 2]).await;
        cluster.recorder.sent(BROKER_PORT, ApiKey::Fetch)[0].decode()
    });
    assert_eq!(fetch.topics[0].partitions[0].partition_max_bytes, 70_000);
    assert_eq!((fetch.min_bytes, fetch.max_bytes, fetch.max_wait_ms), (77, 700_000, 170));
}

#[test]
fn a_follower_whose_fetches_fail_backs_off_up_to_the_limit() {
    with_nodes(2, &["replica.fetch.backoff.ms=3000"], |cluster| async move {
        cluster.create(&[1, 2]).await;
        cluster.recorder.inject(BROKER_PORT, ApiKey::Fetch, Fault::Close);
        cluster.world.sleep(seconds(20.0)).await;
        assert_seconds(*cluster.recorder.intervals(2, BROKER_PORT, ApiKey::Fetch).last().unwrap(), 2.9..3.2);
    });
}

#[test]
fn a_follower_repeats_a_fetch_that_has_timed_out() {
    with_nodes(2, &["replica.socket.timeout.ms=7000"], |cluster| async move {
        cluster.create_with_silent_follower().await;
        cluster.world.sleep(seconds(10.0)).await;
        assert_seconds(cluster.recorder.intervals(2, BROKER_PORT, ApiKey::Fetch)[0], 6.9..7.8);
    });
}

#[test]
fn a_follower_behind_the_log_start_offsets_of_many_partitions_resets_them_with_two_requests() {
    with_nodes(2, &[], |mut cluster| async move {
        cluster.create_topic(TOPIC, 5, &[1, 2]).await;
        cluster.stop(2).await;
        cluster.kill(2).await; // The fetchers of a stopped node run until its process ends.
        let mut partitions = Vec::new();
        for partition_index in 0..5 {
            cluster.fill(partition_index, 6, 1).await;
            let offset = i64::from(partition_index) + 1;
            partitions.push(DeleteRecordsPartition { partition_index, offset, ..Default::default() });
        }
        let topics = vec![DeleteRecordsTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
        let request = DeleteRecordsRequest { topics, timeout_ms: 5_000, ..Default::default() };
        cluster.connect(1).await.ask(&request, 2).await.expect("a response");
        cluster.start([2]).await.unwrap();
        cluster.world.sleep(seconds(2.0)).await;
        let replicas = cluster.running[&2].broker().replicas.partitions(TOPIC);
        let ends = replicas.iter().map(|replica| replica.log().ends());
        let ends: Vec<(i64, i64)> = ends.map(|ends| (ends.log_start.0, ends.log_end.0)).collect();
        assert_eq!(ends, [(1, 6), (2, 6), (3, 6), (4, 6), (5, 6)]);
        assert_eq!(cluster.recorder.sent(BROKER_PORT, ApiKey::ListOffsets).len(), 2);
    });
}

#[test]
fn a_follower_leaves_the_isr_after_the_lag_time() {
    with_nodes(2, &["replica.lag.time.max.ms=8000", NO_STALL_TIMEOUT], |cluster| async move {
        cluster.create_with_silent_follower().await;
        cluster.append(1, 1).await;
        // The leader checks for lagging followers twice per `replica.lag.time.max.ms`.
        assert_seconds(cluster.until(|cluster| cluster.partition().isr.len() == 1).await, 6.0..12.0);
    });
}

#[test]
fn a_follower_leaves_the_isr_when_it_lags_by_too_many_records() {
    for (records, isr) in [(5, 2), (6, 1)] {
        with_nodes(2, &["replica.lag.max.messages=5", NO_STALL_TIMEOUT], move |cluster| async move {
            cluster.create_with_silent_follower().await;
            cluster.append(1, records).await;
            cluster.world.sleep(seconds(20.0)).await;
            assert_eq!(cluster.partition().isr.len(), isr, "with a lag of {records} records");
        });
    }
}

#[test]
fn followers_fetch_from_the_inter_broker_listener() {
    let by_name = [
        "listeners=PLAINTEXT://{ip}:9092,INTERNAL://{ip}:9094",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,INTERNAL:PLAINTEXT,CONTROLLER:PLAINTEXT",
        "inter.broker.listener.name=INTERNAL",
    ];
    let by_protocol = [
        "listeners=PLAINTEXT://{ip}:9092,SASL_PLAINTEXT://{ip}:9094",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "security.inter.broker.protocol=SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
         required username=\"broker\" password=\"b-secret\" user_broker=\"b-secret\";",
    ];
    for keys in [&by_name[..], &by_protocol] {
        with_nodes(2, keys, |cluster| async move {
            cluster.create(&[1, 2]).await;
            assert!(cluster.recorder.sent(BROKER_PORT, ApiKey::Fetch).is_empty());
            assert!(cluster.recorder.sent(9094, ApiKey::Fetch).len() > 1);
        });
    }
}

#[test]
fn the_preferred_leader_leads_again_at_the_next_check_unless_that_is_disabled() {
    for (key, leader) in [("auto.leader.rebalance.enable=true", 2), ("auto.leader.rebalance.enable=false", 1)] {
        with_nodes(2, &[key, "leader.imbalance.check.interval.seconds=40"], move |mut cluster| async move {
            let began = cluster.world.now();
            cluster.create(&[2, 1]).await;
            cluster.kill(2).await;
            cluster.until(|cluster| cluster.partition().leader == Some(BrokerId(1))).await;
            cluster.start([2]).await.unwrap();
            cluster.until(|cluster| cluster.world.now() > began + seconds(30.0)).await;
            assert_eq!((cluster.partition().leader, cluster.partition().isr.len()), (Some(BrokerId(1)), 2));
            cluster.world.sleep(seconds(11.0)).await;
            assert_eq!(cluster.partition().leader, Some(BrokerId(leader)), "{key}");
        });
    }
}

#[test]
fn an_election_waits_for_an_absent_replica_as_long_as_configured() {
    with_nodes(3, &["ottla.leader.election.wait.ms=50000", "min.insync.replicas=2"], |mut cluster| async move {
        cluster.create(&[2, 3]).await;
        cluster.connect(2).await.produce(&produce_request(TOPIC, 0, batch_of("a"))).await.unwrap();
        cluster.kill(3).await;
        cluster.until(|cluster| cluster.partition().isr.len() == 1).await;
        cluster.kill(2).await;
        cluster.until(|cluster| cluster.partition().leader.is_none()).await;
        cluster.start([3]).await.unwrap();
        assert_seconds(cluster.until(|cluster| cluster.partition().leader.is_some()).await, 45.0..55.0);
    });
}

/// Creates a topic without a manual assignment, and returns the replicas that the controller chose for each partition.
async fn placed(cluster: &Cluster, num_partitions: i32, replication_factor: i16) -> Vec<Vec<i32>> {
    let topic = CreatableTopic { name: TOPIC.to_owned(), num_partitions, replication_factor, ..Default::default() };
    let mut wire = cluster.connect(1).await;
    wire.ask(&CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() }, 7).await;
    let mut partitions = metadata(&mut wire).await.unwrap().topics.remove(0).partitions;
    partitions.sort_by_key(|partition| partition.partition_index);
    partitions.into_iter().map(|partition| partition.replica_nodes).collect()
}

#[test]
fn round_robin_placement_puts_replica_j_of_partition_i_on_broker_i_plus_j() {
    with_nodes(3, &["ottla.replica.placement=round-robin"], |cluster| async move {
        let expected: Vec<Vec<i32>> = (0..12).map(|i| (0..3).map(|j| (i + j) % 3 + 1).collect()).collect();
        assert_eq!(placed(&cluster, 12, 3).await, expected);
    });
}

#[test]
fn replicas_are_spread_over_the_racks_that_clients_are_told() {
    with_nodes(2, &["broker.rack=east"], |mut cluster| async move {
        cluster.keys = vec!["broker.rack=west".to_owned()];
        cluster.start([3]).await.unwrap();
        let replicas = placed(&cluster, 12, 2).await;
        assert!(replicas.iter().all(|replicas| replicas.contains(&3)), "{replicas:?}");
        let brokers = metadata(&mut cluster.connect(1).await).await.unwrap().brokers;
        assert_eq!(brokers.iter().find(|broker| broker.node_id == 3).unwrap().rack.as_deref(), Some("west"));
    });
}
