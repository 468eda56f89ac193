//! Tests the configs for creating and deleting topics, and those that trade availability against durability.
use protocol::Uuid;
use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::broker_registration_request::{BrokerRegistrationRequest, Feature, Listener};
use protocol::delete_topics_request::DeleteTopicsRequest;
use protocol::metadata_request::{MetadataRequest, MetadataRequestTopic};
use protocol::metadata_response::MetadataResponsePartition;

use super::*;
use crate::test_client::TestConnection;

/// Requests a topic's partitions with Metadata, which auto-creates the topic if the broker allows that.
async fn partitions(cluster: &Cluster, topic: &str) -> Vec<MetadataResponsePartition> {
    let topics = Some(vec![MetadataRequestTopic { name: Some(topic.to_owned()), ..Default::default() }]);
    let request = MetadataRequest { topics, allow_auto_topic_creation: true, ..Default::default() };
    cluster.ask_until(&request, 9, |_| true).await;
    sleep(cluster, 1).await;
    cluster.ask_until(&request, 9, |_| true).await.topics.remove(0).partitions
}

/// Kills a broker, and waits until its session has expired.
async fn lose(cluster: &mut Cluster, id: i32) {
    cluster.kill(id).await;
    sleep(cluster, 12).await;
}

#[test]
fn a_missing_topic_is_not_created() {
    Keys { broker: &["auto.create.topics.enable=false"], ..Keys::default() }
        .cause(|cluster| async move { partitions(&cluster, "new").await.is_empty() });
}

#[test]
fn a_new_topic_gets_the_default_number_of_partitions() {
    Keys { broker: &["num.partitions=3"], ..Keys::default() }
        .cause(|cluster| async move { partitions(&cluster, "new").await.len() == 3 });
}

#[test]
fn a_new_topic_gets_the_default_number_of_replicas() {
    Keys { broker: &["default.replication.factor=2"], is_replicated: true, ..Keys::default() }
        .cause(|cluster| async move { partitions(&cluster, "new").await[0].replica_nodes.len() == 2 });
}

#[test]
fn a_topic_cannot_be_deleted() {
    Keys { broker: &["delete.topic.enable=false"], ..Keys::default() }.cause(|cluster| async move {
        let request =
            DeleteTopicsRequest { topic_names: vec![TOPIC.to_owned()], timeout_ms: 10_000, ..Default::default() };
        cluster.ask_until(&request, 5, |_| true).await;
        sleep(&cluster, 1).await;
        fetch(&cluster, 0).await.is_ok()
    });
}

#[test]
fn a_write_is_refused_with_too_few_replicas_in_the_isr() {
    let key = &["min.insync.replicas=2"];
    Keys { topic: key, broker: key, is_replicated: true, ..Keys::default() }.cause(|mut cluster| async move {
        lose(&mut cluster, 3).await;
        produce(&cluster, batch(Compression::None, cluster.true_time_ms(), 10)).await == ErrorCode::NotEnoughReplicas
    });
}

#[test]
fn a_replica_that_lacks_acknowledged_records_is_elected() {
    let key = &["unclean.leader.election.enable=true"];
    Keys { topic: key, broker: key, is_replicated: true, ..Keys::default() }.cause(|mut cluster| async move {
        write(&cluster, &[0], 10).await;
        lose(&mut cluster, 3).await;
        write(&cluster, &[0], 10).await;
        lose(&mut cluster, 2).await;
        cluster.start([3]).await.unwrap();
        sleep(&cluster, 20).await;
        partitions(&cluster, TOPIC).await[0].leader_id == 3
    });
}

/// Registers broker 3 as an Apache Kafka broker would, without log reports, and sends its heartbeats. It never fetches.
async fn add_broker_of_kafka(cluster: &Cluster) {
    let feature = |feature: &broker_services::features::Feature| Feature {
        name: feature.name.to_owned(),
        min_supported_version: *feature.versions.start(),
        max_supported_version: *feature.versions.end(),
        ..Default::default()
    };
    let host = cluster.machines[&3].ip().to_string();
    let registration = BrokerRegistrationRequest {
        broker_id: 3,
        cluster_id: cluster.running[&1].broker().cluster_id.clone(),
        incarnation_id: Uuid([3; 16]),
        listeners: vec![Listener { name: "PLAINTEXT".to_owned(), host, port: 9092, ..Default::default() }],
        features: broker_services::features::FEATURES.iter().map(feature).collect(),
        log_dirs: vec![Uuid([4; 16])],
        ..Default::default()
    };
    let (env, world) = (cluster.machines[&3].env(), cluster.world.clone());
    let mut wire =
        TestConnection::new(env.net.connect((cluster.machines[&1].ip(), 9093).into()).await.expect("it listens"));
    let registered = wire.ask(&registration, 3).await.expect("a response");
    assert_eq!(registered.error_code, 0);
    let heartbeat = BrokerHeartbeatRequest {
        broker_id: 3,
        broker_epoch: registered.broker_epoch,
        current_metadata_offset: i64::MAX,
        ..Default::default()
    };
    let heartbeats = async move {
        while wire.ask(&heartbeat, 1).await.is_some() {
            world.sleep(Duration::from_secs(1)).await;
        }
    };
    env.spawn.task("heartbeats", Box::pin(heartbeats));
    sleep(cluster, 1).await;
}

/// This needs an Apache Kafka broker, because the heartbeats of an Ottla broker trigger an unclean election at once.
#[test]
fn a_broker_of_kafka_is_elected_uncleanly_at_the_interval() {
    let keys = Keys {
        broker: &["unclean.leader.election.interval.ms=1000"],
        broker_base: &["replica.lag.time.max.ms=1000"],
        ..Keys::default()
    };
    keys.cause(|mut cluster| async move {
        cluster.start([2]).await.unwrap();
        add_broker_of_kafka(&cluster).await;
        create(&cluster, "mixed", &[2, 3], &[]).await;
        sleep(&cluster, 3).await;
        lose(&mut cluster, 2).await;
        assert_eq!(partitions(&cluster, "mixed").await[0].leader_id, -1);
        alter(&cluster, &Resource::topic("mixed"), "unclean.leader.election.enable", Some("true")).await;
        partitions(&cluster, "mixed").await[0].leader_id == 3
    });
}
