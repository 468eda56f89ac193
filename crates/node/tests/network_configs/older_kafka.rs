//! Tests that a node, and above all its requests to other nodes, fit a cluster of Kafka 3.9 to 4.3. The simulated
//! nodes are all Ottla's, so each recorded request is encoded again at the version that such a release would get.
use std::collections::BTreeSet;

use protocol::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use protocol::alter_partition_reassignments_request::{
    AlterPartitionReassignmentsRequest, ReassignablePartition, ReassignableTopic,
};
use protocol::delete_records_request::{DeleteRecordsPartition, DeleteRecordsRequest, DeleteRecordsTopic};
use protocol::end_txn_request::EndTxnRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::produce_request::ProduceRequest;
use protocol::share_fetch_request::{FetchPartition, FetchTopic, ShareFetchRequest};
use protocol::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use protocol::{ApiKey, MessageKind, Uuid};
use record::{ProducerEpoch, ProducerId};

use super::cluster::{BROKER_PORT, CONTROLLER_PORT, Cluster, TOPIC, with_nodes};
use super::seconds;
use crate::test_client::records::{batch_of, produce_request};

/// The feature levels of a cluster of each release. Share groups are a preview in Kafka 4.1.
const RELEASES: [(&str, &[(&str, i16)]); 5] = [
    ("3.9", &[("metadata.version", 21)]),
    ("4.0", &[("metadata.version", 25), ("transaction.version", 2)]),
    ("4.1", &[("metadata.version", 27), ("transaction.version", 2), ("share.version", 1)]),
    ("4.2", &[("metadata.version", 29), ("transaction.version", 2), ("share.version", 1)]),
    ("4.3", &[("metadata.version", 30), ("transaction.version", 2), ("share.version", 1)]),
];

/// The port and the API of each request, with its highest version in each of [`RELEASES`], or -1 if that lacks it.
const REQUESTS: [(u16, ApiKey, [i16; 5]); 15] = [
    (CONTROLLER_PORT, ApiKey::AllocateProducerIds, [0; 5]),
    (CONTROLLER_PORT, ApiKey::AlterPartition, [3; 5]),
    (CONTROLLER_PORT, ApiKey::AssignReplicasToDirs, [0; 5]),
    (CONTROLLER_PORT, ApiKey::BrokerHeartbeat, [1, 1, 1, 1, 2]),
    (CONTROLLER_PORT, ApiKey::BrokerRegistration, [4; 5]),
    (CONTROLLER_PORT, ApiKey::ControllerRegistration, [0; 5]),
    (CONTROLLER_PORT, ApiKey::Envelope, [0; 5]),
    (BROKER_PORT, ApiKey::AddPartitionsToTxn, [5; 5]),
    (BROKER_PORT, ApiKey::ApiVersions, [4; 5]),
    (BROKER_PORT, ApiKey::Fetch, [17, 17, 18, 18, 18]),
    (BROKER_PORT, ApiKey::InitializeShareGroupState, [-1, -1, 0, 0, 0]),
    (BROKER_PORT, ApiKey::ListOffsets, [9, 10, 10, 11, 11]),
    (BROKER_PORT, ApiKey::ReadShareGroupState, [-1, -1, 0, 0, 0]),
    (BROKER_PORT, ApiKey::WriteShareGroupState, [-1, -1, 0, 1, 1]),
    (BROKER_PORT, ApiKey::WriteTxnMarkers, [1, 1, 1, 2, 2]),
];

const KEYS: [&str; 5] = [
    "log.dirs=/data,/more",
    "offsets.topic.num.partitions=1",
    "share.coordinator.state.topic.num.partitions=1",
    "transaction.state.log.num.partitions=1",
    "group.share.record.lock.duration.ms=15000",
];

#[test]
fn every_request_between_nodes_can_be_encoded_for_every_release() {
    for (index, (release, levels)) in RELEASES.into_iter().enumerate() {
        with_nodes(0, &KEYS, move |mut cluster| async move {
            cluster.voters = 2;
            (1..=2).for_each(|id| cluster.format(id, levels));
            cluster.start(1..=3).await.expect("the nodes start");
            send_every_request(&cluster).await;
            let finalized: BTreeSet<_> = cluster.image().features.iter().map(|(n, l)| (n.to_owned(), l)).collect();
            assert_eq!(finalized, levels.iter().map(|(name, level)| ((*name).to_owned(), *level)).collect());
            for (port, api, versions) in REQUESTS {
                let (sent, highest) = (cluster.recorder.sent(port, api), versions[index]);
                assert_eq!(sent.is_empty(), highest < 0, "{api} in a cluster of Kafka {release}");
                let name = format!("{api}Request");
                let kind = MessageKind::ALL.iter().find(|kind| kind.name() == name).expect("each API has a request");
                for frame in sent.iter().map(|sent| sent.frame()) {
                    // Followers take their versions from `metadata.version`, and do not negotiate them.
                    let is_fixed = matches!(api, ApiKey::Fetch | ApiKey::ListOffsets);
                    assert!(!is_fixed || frame.api_version <= highest, "{api} for Kafka {release}");
                    let encoded = kind.reencode(frame.api_version, frame.api_version.min(highest), frame.body);
                    assert_eq!(encoded.expect("it was sent").err(), None, "{api} for Kafka {release}");
                }
            }
        });
    }
}

/// Node 3 leads the records and is no controller, and the coordinators are elsewhere, so no request stays in a process.
async fn send_every_request(cluster: &Cluster) {
    cluster.create_named("__transaction_state", &[1]).await;
    cluster.create_named("__share_group_state", &[1]).await;
    cluster.create_named("__consumer_offsets", &[2]).await;
    cluster.create(&[3]).await;
    let mut leader = cluster.connect(3).await;
    let idempotent = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    assert_eq!(leader.ask(&idempotent, 4).await.expect("a response").error_code, 0);
    commit_a_transaction(cluster).await;
    if cluster.image().features.level("share.version").is_some() {
        let_a_shared_record_expire(cluster).await;
    }

    // A new follower finds that the log starts above its end, asks for the offsets, and joins the ISR.
    let partitions = vec![DeleteRecordsPartition { offset: 1, ..Default::default() }];
    let topics = vec![DeleteRecordsTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
    leader.ask(&DeleteRecordsRequest { topics, timeout_ms: 10_000, ..Default::default() }, 2).await;
    let partitions = vec![ReassignablePartition { replicas: Some(vec![3, 1]), ..Default::default() }];
    let topics = vec![ReassignableTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
    leader.ask(&AlterPartitionReassignmentsRequest { topics, ..Default::default() }, 0).await;
    cluster.until(|cluster| cluster.partition().isr.len() == 2).await;
}

async fn commit_a_transaction(cluster: &Cluster) {
    let (mut coordinator, id) = (cluster.connect(1).await, || "payments".to_owned());
    let init =
        InitProducerIdRequest { transactional_id: Some(id()), transaction_timeout_ms: 60_000, ..Default::default() };
    let producer = coordinator.ask(&init, 4).await.expect("a response");
    let (producer_id, producer_epoch) = (producer.producer_id, producer.producer_epoch);
    let topic = AddPartitionsToTxnTopic { name: TOPIC.to_owned(), partitions: vec![0], ..Default::default() };
    let add = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: id(),
        v3_and_below_producer_id: producer_id,
        v3_and_below_producer_epoch: producer_epoch,
        v3_and_below_topics: vec![topic],
        ..Default::default()
    };
    coordinator.ask(&add, 3).await;
    let batch =
        batch_of("a").with_producer(ProducerId(producer_id), ProducerEpoch(producer_epoch), record::Sequence(0), true);
    let produce = ProduceRequest { transactional_id: Some(id()), ..produce_request(TOPIC, 0, batch) };
    assert_eq!(cluster.connect(3).await.produce(&produce).await, Ok(0));
    let end =
        EndTxnRequest { transactional_id: id(), producer_id, producer_epoch, committed: true, ..Default::default() };
    let version = if cluster.image().features.level("transaction.version") == Some(2) { 5 } else { 4 };
    assert_eq!(coordinator.ask(&end, version).await.expect("a response").error_code, 0);
    cluster.world.sleep(seconds(1.0)).await;
}

async fn let_a_shared_record_expire(cluster: &Cluster) {
    let (group_id, member_id) = ("workers".to_owned(), Uuid([7; 16]).to_string());
    let join = ShareGroupHeartbeatRequest {
        group_id: group_id.clone(),
        member_id: member_id.clone(),
        subscribed_topic_names: Some(vec![TOPIC.to_owned()]),
        ..Default::default()
    };
    assert_eq!(cluster.connect(2).await.ask(&join, 1).await.expect("a response").error_code, 0);
    cluster.world.sleep(seconds(1.0)).await;
    let topic_id = Uuid(cluster.image().topics.by_name(TOPIC).expect("it was created").id.0);
    let mut fetch = ShareFetchRequest {
        group_id: Some(group_id),
        member_id: Some(member_id),
        max_wait_ms: 500,
        max_records: 10,
        batch_size: 10,
        topics: vec![FetchTopic { topic_id, partitions: vec![FetchPartition::default()], ..Default::default() }],
        ..Default::default()
    };
    let mut leader = cluster.connect(3).await;
    leader.ask(&fetch, 1).await;
    leader.produce(&produce_request(TOPIC, 0, batch_of("b"))).await.expect("it is accepted");
    fetch.share_session_epoch = 1;
    leader.ask(&fetch, 1).await;
    cluster.until(|cluster| !cluster.recorder.sent(BROKER_PORT, ApiKey::WriteShareGroupState).is_empty()).await;
}

#[test]
fn a_broker_has_its_own_min_isr_in_a_cluster_without_eligible_leader_replicas() {
    with_nodes(0, &[], |mut cluster| async move {
        cluster.format(1, RELEASES[0].1);
        cluster.start([1]).await.expect("the node starts");
        let broker = metadata::Resource::BROKER_TYPE;
        cluster.alter(&mut cluster.connect(1).await, broker, "1", &["min.insync.replicas=2"]).await;
    });
}

#[test]
fn a_node_that_takes_over_refuses_authentication_classes_although_it_has_run_before() {
    with_nodes(1, &[], |mut cluster| async move {
        cluster.stop(1).await;
        cluster.keys.push("sasl.server.callback.handler.class=com.example.LdapHandler".to_owned());
        cluster.keys.push("ottla.takeover=true".to_owned());
        let error = cluster.start([1]).await.expect_err("other rules would decide who gets in");
        assert!(error.0.contains("com.example.LdapHandler"), "{error:?}");
    });
}
