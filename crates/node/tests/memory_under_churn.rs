//! Clients, groups, transactional ids and topics come and go on three nodes. Once they have expired, the live heap must
//! be as large as it was after the earlier ones. `OTTLA_CHURN_ROUNDS` makes the phases longer.
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use env::sim::World;
use protocol::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use protocol::alter_client_quotas_request::{AlterClientQuotasRequest, EntityData, EntryData, OpData};
use protocol::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use protocol::delete_groups_request::DeleteGroupsRequest;
use protocol::delete_topics_request::DeleteTopicsRequest;
use protocol::end_txn_request::EndTxnRequest;
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::metadata_request::{MetadataRequest, MetadataRequestTopic};
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestTopic};
use protocol::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use protocol::{Message, Request, Uuid};

use crate::clock_skew::cluster::{Cluster, NODES, with_cluster};
use crate::live_heap::live_bytes;
use crate::test_client::TestConnection;
use crate::test_client::records::{batch_of, produce_request};

const KEPT_TOPIC: &str = "kept";
const KEYS: &[&str] = &[
    "default.replication.factor=3",
    "group.initial.rebalance.delay.ms=0",
    "max.incremental.fetch.session.cache.slots=10",
    "offsets.retention.minutes=1",
    "producer.id.expiration.ms=30000",
    "share.coordinator.state.topic.num.partitions=1",
    "transactional.id.expiration.ms=30000",
];
/// By this time, all that a round has left behind has expired.
const EXPIRY: Duration = Duration::from_secs(150);
/// What a round may leave on a node. About half of that is the simulated disk's record of deleted directories. The rest
/// is the id of its deleted topic, index entries in the logs that stay, and tables that are swept only when they are full.
const BYTES_PER_ROUND_MAX: isize = 1400;

#[test]
fn the_live_heap_levels_off() {
    let rounds = std::env::var("OTTLA_CHURN_ROUNDS").map_or(150, |text| text.parse().expect("a number"));
    let heaps = with_cluster(move |mut cluster| async move {
        cluster.add_keys(KEYS);
        cluster.start(NODES).await.unwrap();
        prepare(&cluster).await;
        let mut heaps = Vec::new();
        for phase in 0..4 {
            for round in phase * rounds..(phase + 1) * rounds {
                Box::pin(churn(&cluster, round)).await;
            }
            cluster.world.sleep(EXPIRY).await;
            // A simulated disk lists its unsynced writes, which are no heap of a node.
            for machine in cluster.machines.values() {
                let file_system = machine.env().disk.file_system(Path::new("/"));
                file_system.expect("it is simulated").sync().expect("the disk works");
            }
            // History counts its own bytes, and drops the oldest at its limit.
            let history: usize = cluster.running.values().map(|node| node.broker().activity.bytes()).sum();
            println!("after {} rounds: {} live bytes, {history} of them history", (phase + 1) * rounds, live_bytes());
            heaps.push(live_bytes() - history as isize);
        }
        heaps
    });
    // Buffers and tables reach their sizes in the first two phases.
    let per_round = (heaps[3] - heaps[1]) / (2 * rounds * NODES.len()) as isize;
    assert!(per_round <= BYTES_PER_ROUND_MAX, "each round leaves {per_round} bytes on a node: {heaps:?}");
}

/// Sets a quota for every client id, and creates the topics that stay.
async fn prepare(cluster: &Cluster) {
    let entity = vec![EntityData { entity_type: "client-id".to_owned(), entity_name: None, ..Default::default() }];
    let ops = vec![OpData { key: "producer_byte_rate".to_owned(), value: 1e9, ..Default::default() }];
    let entries = vec![EntryData { entity, ops, ..Default::default() }];
    let response = cluster.ask(&AlterClientQuotasRequest { entries, ..Default::default() }, 1).await;
    assert_eq!(response.entries[0].error_code, 0);
    cluster.ask(&creating(KEPT_TOPIC), 9).await;
    for key_type in [0, 1] {
        cluster.ask(&FindCoordinatorRequest { key: "any".to_owned(), key_type, ..Default::default() }, 3).await;
    }
    cluster.world.sleep(Duration::from_secs(5)).await;
}

fn creating(topic: &str) -> MetadataRequest {
    let topic = MetadataRequestTopic { name: Some(topic.to_owned()), ..Default::default() };
    MetadataRequest { topics: Some(vec![topic]), ..Default::default() }
}

/// A client with an id of its own, and a connection to each node.
struct Client {
    id: String,
    wires: Vec<TestConnection>,
    /// The node that is asked next. It changes only after an error.
    current: usize,
    world: World,
}

impl Client {
    /// Sends a request to one node after the other, until the leader or the coordinator has accepted it.
    async fn ask<R: Request>(&mut self, request: &R, version: i16) -> R::Response {
        let frame = protocol::encode_request(request, version, 7, Some(&self.id)).expect("a valid request");
        let mut errors = Vec::new();
        for _ in 0..300 {
            let body = self.wires[self.current].exchange(&frame, R::KEY, version).await.expect("a response");
            let response = R::Response::decode(version, &body).expect("a valid response");
            errors.clear();
            response.each_error_code(version, &mut |code| errors.extend((code != 0).then_some(code)));
            if errors.is_empty() {
                return response;
            }
            self.current = (self.current + 1) % NODES.len();
            self.world.sleep(Duration::from_millis(20)).await;
        }
        panic!("{:?} of {} fails with {errors:?}", R::KEY, self.id);
    }
}

async fn churn(cluster: &Cluster, round: usize) {
    let mut client =
        Client { id: format!("client-{round}"), wires: Vec::new(), current: 0, world: cluster.world.clone() };
    for machine in cluster.machines.values() {
        let connection = machine.env().net.connect(SocketAddr::new(machine.ip(), 9092)).await;
        client.wires.push(TestConnection::new(connection.expect("it listens")));
    }
    let topic = format!("topic-{round}");
    client.ask(&creating(&topic), 9).await;
    client.ask(&produce_request(&topic, 0, batch_of("value")), 9).await;
    let partitions = vec![FetchPartition { partition_max_bytes: 1000, ..Default::default() }];
    let topics = vec![FetchTopic { topic: topic.clone(), partitions, ..Default::default() }];
    client.ask(&FetchRequest { session_epoch: 0, topics, ..Default::default() }, 12).await;
    transact(&mut client, &topic, round).await;
    join_groups(&mut client, &topic, round).await;
    // The topic lives through a sample of the history.
    cluster.world.sleep(Duration::from_secs(2)).await;
    client.ask(&DeleteGroupsRequest { groups_names: vec![format!("share-{round}")], ..Default::default() }, 2).await;
    client.ask(&DeleteTopicsRequest { topic_names: vec![topic], timeout_ms: 10_000, ..Default::default() }, 5).await;
}

/// Commits a transaction, or leaves it to its timeout.
async fn transact(client: &mut Client, topic: &str, round: usize) {
    let transactional_id = format!("transaction-{round}");
    let init = InitProducerIdRequest {
        transactional_id: Some(transactional_id.clone()),
        transaction_timeout_ms: 10_000,
        ..Default::default()
    };
    let producer = client.ask(&init, 4).await;
    let (producer_id, producer_epoch) = (producer.producer_id, producer.producer_epoch);
    let added =
        |name: &str| AddPartitionsToTxnTopic { name: name.to_owned(), partitions: vec![0], ..Default::default() };
    let add = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: transactional_id.clone(),
        v3_and_below_producer_id: producer_id,
        v3_and_below_producer_epoch: producer_epoch,
        v3_and_below_topics: vec![added(topic), added(KEPT_TOPIC)],
        ..Default::default()
    };
    let results = client.ask(&add, 3).await.results_by_topic_v3_and_below;
    assert!(results.iter().all(|topic| topic.results_by_partition[0].partition_error_code == 0), "{results:?}");
    if round.is_multiple_of(2) {
        let end =
            EndTxnRequest { transactional_id, producer_id, producer_epoch, committed: true, ..Default::default() };
        client.ask(&end, 3).await;
    }
}

/// Makes a group of each kind. The member of the share group leaves, and the others vanish.
async fn join_groups(client: &mut Client, topic: &str, round: usize) {
    let committed = |name: &str| OffsetCommitRequestTopic {
        name: name.to_owned(),
        partitions: vec![Default::default()],
        ..Default::default()
    };
    let topics = vec![committed(topic), committed(KEPT_TOPIC)];
    client.ask(&OffsetCommitRequest { group_id: format!("simple-{round}"), topics, ..Default::default() }, 8).await;
    let classic = JoinGroupRequest {
        group_id: format!("classic-{round}"),
        session_timeout_ms: 10_000,
        rebalance_timeout_ms: 10_000,
        protocol_type: "connect".to_owned(),
        protocols: vec![JoinGroupRequestProtocol { name: "default".to_owned(), ..Default::default() }],
        ..Default::default()
    };
    client.ask(&classic, 3).await;
    let member_id = Uuid((round as u128 + 100).to_be_bytes()).to_string();
    let subscribed_topic_names = Some(vec![topic.to_owned()]);
    let consumer = ConsumerGroupHeartbeatRequest {
        group_id: format!("consumer-{round}"),
        member_id: member_id.clone(),
        rebalance_timeout_ms: 10_000,
        subscribed_topic_names: subscribed_topic_names.clone(),
        subscribed_topic_regex: Some(format!("{KEPT_TOPIC}|other-{round}")),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    client.ask(&consumer, 1).await;
    let group_id = format!("share-{round}");
    let share = ShareGroupHeartbeatRequest { group_id, member_id, subscribed_topic_names, ..Default::default() };
    client.ask(&share, 1).await;
    client.ask(&ShareGroupHeartbeatRequest { member_epoch: -1, subscribed_topic_names: None, ..share }, 1).await;
}
