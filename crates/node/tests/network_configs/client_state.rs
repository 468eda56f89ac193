//! Tests the limits on the producers, groups and transactional ids that clients leave on a broker.
use std::collections::BTreeSet;

use protocol::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use protocol::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use protocol::consumer_group_heartbeat_request::ConsumerGroupHeartbeatRequest;
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::delete_groups_request::DeleteGroupsRequest;
use protocol::end_txn_request::EndTxnRequest;
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::join_group_request::{JoinGroupRequest, JoinGroupRequestProtocol};
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::produce_request::ProduceRequest;
use protocol::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use protocol::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use protocol::{ErrorCode, Message, Request, Uuid};
use record::builder::end_txn_marker;
use record::control_records::EndTxnMarker;
use record::{BatchBuilder, Decompressor, ProducerEpoch, ProducerId, Sequence, Timestamp};
use replication::partition::Acks;
use storage::batch_validation::Origin;
use storage::producer_state::TransactionVersion;

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::damaged_replicas::log;
use super::seconds;
use crate::live_heap::live_bytes;
use crate::test_client::TestConnection;
use crate::test_client::records::{code, produce_request};

/// A leader takes 200 producers with this budget.
const SMALL: &str = "ottla.client.state.bytes=307200";
const COORDINATORS: &[&str] = &[
    "ottla.client.state.bytes=4000000",
    "group.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=3",
    "offsets.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
    "share.coordinator.state.topic.num.partitions=1",
    "share.coordinator.state.topic.replication.factor=1",
    "transaction.state.log.min.isr=1",
    "transaction.state.log.num.partitions=3",
    "transaction.state.log.replication.factor=1",
];
const WIDE: &str = "wide";
const WIDE_PARTITIONS: i32 = 20;
/// How health shows the id of the client that `send` plays.
const SHOWN_CLIENT: &str = "the client \"job??rm???b?-";

/// Sends a request with a numbered client id that has control characters and markup.
async fn call<R: Request>(wire: &mut TestConnection, number: usize, request: &R, version: i16) -> R::Response {
    let client_id = format!("job\n`rm`\x1b<b>-{number}");
    let frame = protocol::encode_request(request, version, 7, Some(&client_id)).unwrap();
    let body = wire.exchange(&frame, R::KEY, version).await.expect("a response");
    R::Response::decode(version, &body).unwrap()
}

/// Like [`call`], but returns the first error.
async fn send<R: Request>(wire: &mut TestConnection, number: usize, request: &R, version: i16) -> ErrorCode {
    let mut errors = Vec::new();
    call(wire, number, request, version).await.each_error_code(version, &mut |error| errors.push(error));
    code(errors.into_iter().find(|error| *error != 0).unwrap_or(0))
}

fn batch(id: usize, sequence: i32) -> ProduceRequest {
    batch_at(id, sequence, Timestamp(1))
}

fn batch_at(id: usize, sequence: i32, timestamp: Timestamp) -> ProduceRequest {
    let mut batch =
        BatchBuilder::default().with_producer(ProducerId(id as i64), ProducerEpoch(0), Sequence(sequence), false);
    batch.append(timestamp, None, Some(b"x"));
    produce_request(TOPIC, 0, batch)
}

fn commit(number: usize) -> OffsetCommitRequest {
    let partitions = vec![OffsetCommitRequestPartition { committed_offset: 7, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
    OffsetCommitRequest { group_id: format!("group-{number}"), topics, ..Default::default() }
}

#[test]
fn new_producers_wait_for_idle_ones_and_running_ones_survive_a_failover() {
    with_nodes(2, &[SMALL], |mut cluster| async move {
        cluster.create(&[2, 1]).await;
        let mut wire = cluster.connect(2).await;
        for id in 0..200 {
            assert_eq!(send(&mut wire, id, &batch(id, 0), 9).await, ErrorCode::None);
            let notices = cluster.running[&2].broker().client_state_notices();
            assert_eq!((notices.problems.len(), notices.advice.len()), (0, usize::from(id >= 100)), "{id}");
        }
        assert_eq!(wire.produce(&batch(200, 0)).await, Err(ErrorCode::NotEnoughReplicas));
        let problems = cluster.running[&2].broker().client_state_notices().problems;
        assert!(problems[0].contains(SHOWN_CLIENT) && problems[0].contains(TOPIC), "{problems:?}");

        let mut early = cluster.connect(1).await;
        assert_eq!(early.produce(&batch(300, 0)).await, Err(ErrorCode::NotLeaderOrFollower));
        let [producers, ..] = cluster.running[&1].broker().client_state_uses();
        assert_eq!(producers.used_bytes, producers.limit_bytes, "a refusal takes no memory at the limit");

        cluster.kill(2).await;
        cluster.until(|cluster| cluster.partition().leader == Some(record::BrokerId(1))).await;
        cluster.world.sleep(seconds(1.0)).await;
        assert_eq!(early.produce(&batch(300, 1)).await, Err(ErrorCode::NotEnoughReplicas), "it would overtake");
        let mut wire = cluster.connect(1).await;
        assert_eq!(wire.produce(&batch(0, 0)).await, Ok(0), "the retry is recognized");
        for sequence in 0..2 {
            assert_eq!(wire.produce(&batch(200, sequence)).await, Err(ErrorCode::NotEnoughReplicas));
        }

        for sequence in 1..=11 {
            assert_eq!(wire.produce(&batch(0, sequence)).await, Ok(199 + i64::from(sequence)));
            cluster.world.sleep(seconds(60.0)).await;
        }
        assert_eq!(wire.produce(&batch(0, 11)).await, Ok(210), "the running producer is not evicted");
        assert_eq!(wire.produce_while_up(&batch(200, 1)).await, None, "it would overtake the refused batch");
        assert_eq!(cluster.connect(1).await.produce(&batch(200, 0)).await, Ok(211));
        let notices = cluster.running[&1].broker().client_state_notices();
        assert!(notices.problems.is_empty() && notices.advice.is_empty(), "{notices:?}");
    });
}

#[test]
fn state_from_before_a_restart_is_not_blamed_on_the_next_client() {
    with_nodes(1, &[SMALL], |mut cluster| async move {
        cluster.create(&[1]).await;
        let mut wire = cluster.connect(1).await;
        for id in 0..150 {
            assert_eq!(wire.produce(&batch_at(id, 0, Timestamp(cluster.client.wall_ms()))).await, Ok(id as i64));
        }
        cluster.stop(1).await;
        cluster.start([1]).await.unwrap();
        cluster.world.sleep(seconds(5.0)).await;

        let mut wire = cluster.connect(1).await;
        for (ids, is_named) in [(150..151, false), (151..170, true)] {
            for id in ids {
                assert_eq!(send(&mut wire, id, &batch(id, 0), 9).await, ErrorCode::None);
            }
            let advice = cluster.running[&1].broker().client_state_notices().advice;
            assert!(advice[0].contains(TOPIC) && advice[0].contains(SHOWN_CLIENT) == is_named, "{advice:?}");
        }
    });
}

#[test]
fn a_leader_refuses_new_producers_for_a_follower_with_less_memory() {
    with_nodes(1, &[], |mut cluster| async move {
        cluster.add_keys(&[SMALL]);
        cluster.start([2]).await.unwrap();
        cluster.create(&[1, 2]).await;
        let mut wire = cluster.connect(1).await;
        for id in 0..250 {
            assert_eq!(wire.produce(&batch(id, 0)).await, Ok(id as i64));
        }

        cluster.world.sleep(seconds(30.0)).await;
        assert_eq!(wire.produce(&batch(250, 0)).await, Err(ErrorCode::NotEnoughReplicas));
        assert_eq!(wire.produce(&batch(0, 1)).await, Ok(250));
        let problems = cluster.running[&1].broker().client_state_notices().problems;
        assert!(problems[0].contains("the follower on broker 2"), "{problems:?}");

        cluster.world.sleep(seconds(660.0)).await;
        assert_eq!(cluster.connect(1).await.produce(&batch(250, 0)).await, Ok(251));
    });
}

#[test]
fn a_follower_stops_before_the_aborted_transactions_of_a_larger_leader_exhaust_its_memory() {
    const ABORTS: i32 = 40_000;
    with_nodes(2, &[], |mut cluster| async move {
        cluster.create(&[1, 2]).await;
        cluster.kill(2).await;
        cluster.until(|cluster| cluster.partition().isr.len() == 1).await;
        append_aborted(&cluster, ABORTS).await;

        for (memory_mib, is_enough) in [(16, false), (128, true)] {
            cluster.resources.memory_bytes = memory_mib << 20;
            cluster.start([2]).await.unwrap();
            cluster.world.sleep(seconds(30.0)).await;

            assert_eq!(log(&cluster, 2).ends().log_end.0 == 2 * i64::from(ABORTS), is_enough);
            let problems = cluster.running[&2].broker().client_state_notices().problems;
            assert_eq!(problems.iter().any(|it| it.contains("copy no more aborted")), !is_enough, "{problems:?}");
            cluster.kill(2).await;
        }
    });
}

async fn append_aborted(cluster: &Cluster, count: i32) {
    let leader = cluster.running[&1].broker().replicas.partition(TOPIC, 0).unwrap();
    let (id, epoch, now) = (ProducerId(1), ProducerEpoch(0), Timestamp(cluster.client.wall_ms()));
    let abort = end_txn_marker(now, id, epoch, EndTxnMarker { committed: false, coordinator_epoch: 0 });
    for sequence in 0..count {
        let mut data = BatchBuilder::default().with_producer(id, epoch, Sequence(sequence), true);
        data.append(now, None, None);
        let client = Origin::Client { produce_version: 11 };
        for (bytes, origin) in [(data.build(), client), (abort.clone(), Origin::Marker(TransactionVersion::Legacy))] {
            leader.append(&bytes.into(), origin, Acks::Leader, now, &mut Decompressor::default()).unwrap();
        }
        if sequence % 1000 == 0 {
            cluster.world.sleep(seconds(0.1)).await;
        }
    }
}

#[test]
fn a_follower_that_has_evicted_producers_neither_repeats_nor_reorders_their_batches_as_leader() {
    with_nodes(2, &[], |mut cluster| async move {
        cluster.add_keys(&[SMALL]);
        cluster.start([3]).await.unwrap();
        cluster.create(&[2, 3]).await;
        cluster.kill(3).await;
        cluster.until(|cluster| cluster.partition().isr.len() == 1).await;
        let mut wire = cluster.connect(2).await;
        for id in 0..190 {
            assert_eq!(wire.produce(&batch(id, 0)).await, Ok(id as i64));
        }

        // The timestamps are old, so the producers seem idle to a follower that catches up.
        cluster.start([3]).await.unwrap();
        cluster.world.sleep(seconds(60.0)).await;
        cluster.kill(2).await;
        cluster.until(|cluster| cluster.partition().leader == Some(record::BrokerId(3))).await;
        cluster.world.sleep(seconds(1.0)).await;

        let mut wire = cluster.connect(3).await;
        assert_eq!(wire.produce(&batch(5, 0)).await, Err(ErrorCode::NotEnoughReplicas));
        assert_eq!(wire.produce(&batch_at(5, 1, Timestamp(2))).await, Err(ErrorCode::NotEnoughReplicas));
        assert_eq!(wire.produce(&batch(189, 0)).await, Ok(189));
        assert_eq!(cluster.connect(3).await.produce(&batch_at(6, 1, Timestamp(2))).await, Ok(190));
        let problems = cluster.running[&3].broker().client_state_notices().problems;
        assert!(problems[0].contains("may be retries") && problems[0].contains(TOPIC), "{problems:?}");
    });
}

/// Sends numbered requests until one is refused, and returns its number. The estimate must cover the heap's growth.
async fn flood<R: Request + Sync>(cluster: &Cluster, version: i16, request: impl Fn(usize) -> R) -> usize {
    let mut wire = connect_to_coordinators(cluster).await;
    let broker = cluster.running[&1].broker();
    let heap_bytes = || live_bytes() - (broker.activity.bytes() + broker.groups.rebalances_bytes()) as isize;
    let before_bytes = heap_bytes();

    let mut number = 0;
    loop {
        let request = request(number);
        match send(&mut wire, number, &request, version).await {
            ErrorCode::None if number < 5000 => number += 1,
            ErrorCode::CoordinatorNotAvailable => break,
            error => panic!("request {number} gets {error:?}"),
        }
    }
    let problems = broker.client_state_notices().problems;
    assert!(number > 100 && problems[0].contains(SHOWN_CLIENT), "{number}: {problems:?}");

    cluster.world.sleep(seconds(11.0)).await;
    let used_bytes: usize = broker.client_state_uses().iter().map(|state| state.used_bytes).sum();
    let ratio = (heap_bytes() - before_bytes) as f64 / used_bytes as f64;
    println!("{:?}: {number} requests take {ratio:.2} times the estimated memory", R::KEY);
    assert!(ratio < 4.0 / 3.0, "the heap has grown by {ratio} times the estimate");
    number
}

#[test]
fn new_groups_are_refused_and_no_offset_is_dropped_even_with_less_memory() {
    with_nodes(1, COORDINATORS, |mut cluster| async move {
        let count = flood(&cluster, 8, commit).await;
        cluster.kill(1).await;
        cluster.add_keys(&[SMALL]);
        cluster.start([1]).await.unwrap();
        cluster.world.sleep(seconds(5.0)).await;

        let groups_names: Vec<String> = (0..count).map(|number| commit(number).group_id).collect();
        for group_id in &groups_names {
            assert_eq!(cluster.running[&1].broker().groups.summary(group_id).unwrap().committed.len(), 1);
        }
        let mut wire = cluster.connect(1).await;
        assert_eq!(send(&mut wire, 0, &commit(0), 8).await, ErrorCode::None);
        assert_eq!(send(&mut wire, 0, &commit(count), 8).await, ErrorCode::CoordinatorNotAvailable);

        wire.ask(&DeleteGroupsRequest { groups_names, ..Default::default() }, 2).await;
        cluster.world.sleep(seconds(11.0)).await;
        assert_eq!(send(&mut wire, 0, &commit(count), 8).await, ErrorCode::None);
    });
}

#[test]
fn groups_that_exceed_the_memory_of_the_host_are_kept_and_reported_while_the_others_are_served() {
    with_nodes(1, &COORDINATORS[1..], |mut cluster| async move {
        const GROUPS: usize = 240;
        sim_cluster::expect_errors(&["no memory to load them"]);
        let mut wire = connect_to_coordinators(&cluster).await;
        create_wide_topic(&cluster, &mut wire).await;
        for number in 0..GROUPS {
            let partition = |partition_index| OffsetCommitRequestPartition {
                partition_index,
                committed_metadata: Some("m".repeat(4000)),
                ..Default::default()
            };
            let partitions = (0..WIDE_PARTITIONS).map(partition).collect();
            let topics = vec![OffsetCommitRequestTopic { name: WIDE.to_owned(), partitions, ..Default::default() }];
            assert_eq!(send(&mut wire, 0, &OffsetCommitRequest { topics, ..commit(number) }, 8).await, ErrorCode::None);
        }

        // With 32 MiB, one of the three partitions fits. It may be any of them, and they have 79 to 81 groups.
        for (memory_mib, loaded_count) in [(32, 1), (128, 3)] {
            cluster.kill(1).await;
            cluster.resources.memory_bytes = memory_mib << 20;
            cluster.start([1]).await.unwrap();
            cluster.world.sleep(seconds(45.0)).await;

            let groups = &cluster.running[&1].broker().groups;
            let is_served = |number: &usize| groups.summary(&commit(*number).group_id).is_ok();
            let partition_of = |number: usize| groups.partition_of(&commit(number).group_id).unwrap();
            let loaded: BTreeSet<i32> = (0..GROUPS).filter(is_served).map(partition_of).collect();
            assert_eq!(loaded.len(), loaded_count);
            assert!((0..GROUPS).all(|number| is_served(&number) == loaded.contains(&partition_of(number))));
            let notice = cluster.running[&1].broker().coordinator_notices().next();
            assert_eq!(notice.as_ref().map(|it| it.contains("no memory to load")), (loaded_count < 3).then_some(true));

            if let Some(unserved) = (0..GROUPS).find(|number| !is_served(number)) {
                let error = send(&mut cluster.connect(1).await, 0, &commit(unserved), 8).await;
                assert_eq!(error, ErrorCode::CoordinatorLoadInProgress);
            }
        }
    });
}

#[test]
fn the_groups_of_three_full_coordinators_fit_on_one() {
    with_nodes(3, &[SMALL, "offsets.topic.num.partitions=3"], |mut cluster| async move {
        cluster.create(&[1]).await;
        cluster.connect(1).await.ask(&FindCoordinatorRequest { key: "any".to_owned(), ..Default::default() }, 3).await;
        cluster.world.sleep(seconds(5.0)).await;
        let mut committed = Vec::new();
        for id in 1..=3 {
            let mut wire = cluster.connect(id).await;
            for number in 0.. {
                match send(&mut wire, number, &commit(number), 8).await {
                    ErrorCode::None => committed.push(commit(number).group_id),
                    ErrorCode::NotCoordinator if number < 1000 => {}
                    ErrorCode::CoordinatorNotAvailable => break,
                    error => panic!("commit {number} gets {error:?}"),
                }
            }
        }

        cluster.kill(2).await;
        cluster.kill(3).await;
        cluster.world.sleep(seconds(30.0)).await;
        let broker = cluster.running[&1].broker();
        let [_, groups, _] = broker.client_state_uses();
        assert!((groups.limit_bytes * 3 / 4..groups.limit_bytes * 4 / 3).contains(&groups.used_bytes), "{groups:?}");
        for group_id in &committed {
            assert_eq!(broker.groups.summary(group_id).unwrap().committed.len(), 1);
        }
    });
}

#[test]
fn new_transactional_ids_are_refused_and_known_ones_go_on() {
    let init = |number| InitProducerIdRequest {
        transactional_id: Some(format!("id-{number}")),
        transaction_timeout_ms: 10_000,
        ..Default::default()
    };
    with_nodes(1, COORDINATORS, move |cluster| async move {
        flood(&cluster, 4, init).await;
        assert_eq!(send(&mut cluster.connect(1).await, 0, &init(0), 4).await, ErrorCode::None);
    });
}

/// Has the internal topics created, and returns a connection to their coordinator.
async fn connect_to_coordinators(cluster: &Cluster) -> TestConnection {
    cluster.create(&[1]).await;
    let mut wire = cluster.connect(1).await;
    for key_type in [0, 1] {
        wire.ask(&FindCoordinatorRequest { key: "any".to_owned(), key_type, ..Default::default() }, 3).await;
    }
    cluster.world.sleep(seconds(5.0)).await;
    wire
}

/// Registers a transactional producer, and returns the request that aborts its transaction.
async fn init_producer(wire: &mut TestConnection, name: &str) -> EndTxnRequest {
    let transactional_id = Some(name.to_owned());
    let init = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 100_000, ..Default::default() };
    let producer_id = wire.ask(&init, 2).await.expect("a response").producer_id;
    EndTxnRequest { transactional_id: name.to_owned(), producer_id, ..Default::default() }
}

/// Sends a group's offsets of [`WIDE`] to the producer's transaction, and returns the error of the TxnOffsetCommit request.
async fn send_offsets(
    cluster: &Cluster,
    wire: &mut TestConnection,
    producer: &EndTxnRequest,
    group: usize,
) -> ErrorCode {
    let EndTxnRequest { transactional_id, producer_id, .. } = producer.clone();
    let group_id = commit(group).group_id;
    let add = AddOffsetsToTxnRequest { transactional_id, group_id, producer_id, ..Default::default() };
    while send(wire, 0, &add, 3).await == ErrorCode::ConcurrentTransactions {
        cluster.world.sleep(seconds(0.005)).await;
    }

    let AddOffsetsToTxnRequest { transactional_id, group_id, .. } = add;
    let offset = |partition_index| TxnOffsetCommitRequestPartition { partition_index, ..Default::default() };
    let partitions = (0..WIDE_PARTITIONS).map(offset).collect();
    let topics = vec![TxnOffsetCommitRequestTopic { name: WIDE.to_owned(), partitions, ..Default::default() }];
    let request = TxnOffsetCommitRequest { transactional_id, group_id, producer_id, topics, ..Default::default() };
    send(wire, 0, &request, 2).await
}

async fn abort_offset_commit(cluster: &Cluster, wire: &mut TestConnection, producer: &EndTxnRequest) -> ErrorCode {
    let error = send_offsets(cluster, wire, producer, 0).await;
    assert_eq!(send(wire, 0, producer, 3).await, ErrorCode::None);
    error
}

#[test]
fn transactions_without_records_are_refused_before_they_lock_out_the_producers_of_other_topics() {
    with_nodes(1, COORDINATORS, |cluster| async move {
        let mut wire = connect_to_coordinators(&cluster).await;
        create_wide_topic(&cluster, &mut wire).await;
        let earlier = init_producer(&mut wire, "earlier").await;
        assert_eq!(abort_without_records(&mut wire, &earlier, TOPIC, 1).await, ErrorCode::None);

        for number in 0.. {
            assert!(number < 200, "the markers of {number} producers are far beyond the limit");
            let producer = init_producer(&mut wire, &format!("id-{number}")).await;
            match abort_without_records(&mut wire, &producer, WIDE, WIDE_PARTITIONS).await {
                ErrorCode::CoordinatorNotAvailable => break,
                error => assert_eq!(error, ErrorCode::None),
            }
            cluster.world.sleep(seconds(0.1)).await;
        }

        let problems = cluster.running[&1].broker().client_state_notices().problems;
        assert!(problems[0].contains(SHOWN_CLIENT) && problems[0].contains(WIDE), "{problems:?}");
        assert_eq!(wire.produce(&batch(1 << 40, 0)).await, Ok(1));
        assert_eq!(abort_without_records(&mut wire, &earlier, WIDE, 1).await, ErrorCode::None, "it is not new");
    });
}

/// Adds the first `count` partitions of a topic to a transaction, and aborts it. Returns the first error.
async fn abort_without_records(wire: &mut TestConnection, abort: &EndTxnRequest, topic: &str, count: i32) -> ErrorCode {
    let partitions = (0..count).collect();
    let add = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: abort.transactional_id.clone(),
        v3_and_below_producer_id: abort.producer_id,
        v3_and_below_topics: vec![AddPartitionsToTxnTopic { name: topic.to_owned(), partitions, ..Default::default() }],
        ..Default::default()
    };
    let added = call(wire, 0, &add, 3).await.results_by_topic_v3_and_below.remove(0);
    match code(added.results_by_partition[0].partition_error_code) {
        ErrorCode::None => send(wire, 0, abort, 3).await,
        error => error,
    }
}

#[test]
fn the_offsets_of_open_transactions_are_limited() {
    with_nodes(1, &[COORDINATORS, &[SMALL]].concat(), |cluster| async move {
        let mut wire = connect_to_coordinators(&cluster).await;
        create_wide_topic(&cluster, &mut wire).await;
        let commit_all = |number| {
            let offset = |partition_index| OffsetCommitRequestPartition { partition_index, ..Default::default() };
            let partitions = (0..WIDE_PARTITIONS).map(offset).collect();
            let topics = vec![OffsetCommitRequestTopic { name: WIDE.to_owned(), partitions, ..Default::default() }];
            OffsetCommitRequest { topics, ..commit(number) }
        };
        let mut groups = 0;
        while send(&mut wire, 0, &commit_all(groups), 8).await == ErrorCode::None {
            groups += 1;
        }

        let producer = init_producer(&mut wire, "job").await;
        let mut errors = Vec::new();
        for group in 0..groups {
            errors.push(send_offsets(&cluster, &mut wire, &producer, group).await);
        }
        assert_eq!((errors[0], errors[groups - 1]), (ErrorCode::None, ErrorCode::CoordinatorNotAvailable));
        assert_eq!(send(&mut wire, 0, &commit_all(0), 8).await, ErrorCode::None, "plain commits go on");
    });
}

async fn create_wide_topic(cluster: &Cluster, wire: &mut TestConnection) {
    create_topic(cluster, wire, WIDE_PARTITIONS).await;
}

async fn create_topic(cluster: &Cluster, wire: &mut TestConnection, num_partitions: i32) {
    let topic = CreatableTopic { name: WIDE.to_owned(), num_partitions, replication_factor: 1, ..Default::default() };
    let request = CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
    assert_eq!(send(wire, 0, &request, 7).await, ErrorCode::None);
    cluster.world.sleep(seconds(2.0)).await;
}

#[test]
fn share_groups_with_long_ids_are_limited_also_after_a_restart() {
    with_nodes(1, COORDINATORS, |mut cluster| async move {
        let mut wire = connect_to_coordinators(&cluster).await;
        create_wide_topic(&cluster, &mut wire).await;
        let join = |number: usize| ShareGroupHeartbeatRequest {
            group_id: format!("{number:x<30000}"),
            member_id: Uuid([7; 16]).to_string(),
            subscribed_topic_names: Some(vec![WIDE.to_owned()]),
            ..Default::default()
        };
        let mut groups = 0;
        while send(&mut wire, 0, &join(groups), 1).await == ErrorCode::None {
            groups += 1;
            cluster.world.sleep(seconds(11.0)).await;
        }

        // Each group has 20 partitions, and the limit is 1,125,000 bytes.
        assert_eq!(groups, 2);
        cluster.kill(1).await;
        cluster.start([1]).await.unwrap();
        cluster.world.sleep(seconds(11.0)).await;
        assert_eq!(send(&mut cluster.connect(1).await, 0, &join(groups), 1).await, ErrorCode::CoordinatorNotAvailable);
    });
}

/// The topic gets its partitions after the members have joined. Without a regex they have named it.
#[test]
fn partitions_that_no_request_announces_are_limited() {
    for (is_share_group, has_regex) in [(false, false), (false, true), (true, false)] {
        let keys = [COORDINATORS, &[SMALL, "group.consumer.assignment.interval.ms=0"]].concat();
        with_nodes(1, &keys, move |cluster| async move {
            let mut wire = connect_to_coordinators(&cluster).await;
            let mut epochs = [0; 10];
            let mut errors = [ErrorCode::None; 10];
            for round in 0..4 {
                for (number, epoch) in epochs.iter_mut().enumerate() {
                    let (group_id, member_id) = (format!("group-{number}"), Uuid([7; 16]).to_string());
                    let names = (round == 0).then(|| vec![WIDE.to_owned()]);
                    let (error_code, next_epoch) = if is_share_group {
                        let request = ShareGroupHeartbeatRequest {
                            group_id,
                            member_id,
                            member_epoch: *epoch,
                            subscribed_topic_names: names,
                            ..Default::default()
                        };
                        wire.ask(&request, 1).await.map(|it| (it.error_code, it.member_epoch)).unwrap()
                    } else {
                        let request = ConsumerGroupHeartbeatRequest {
                            group_id,
                            member_id,
                            member_epoch: *epoch,
                            rebalance_timeout_ms: 60_000,
                            topic_partitions: (round == 0).then(Vec::new),
                            subscribed_topic_regex: (round == 0 && has_regex).then(|| "w.*".to_owned()),
                            subscribed_topic_names: names.filter(|_| !has_regex),
                            ..Default::default()
                        };
                        wire.ask(&request, 1).await.map(|it| (it.error_code, it.member_epoch)).unwrap()
                    };
                    errors[number] = code(error_code);
                    *epoch = next_epoch.max(*epoch);
                }

                if round == 0 {
                    assert_eq!(errors, [ErrorCode::None; 10]);
                    create_topic(&cluster, &mut wire, 200).await;
                }
                cluster.world.sleep(seconds(11.0)).await;
            }

            let [_, groups, _] = cluster.running[&1].broker().client_state_uses();
            assert!(groups.used_bytes < 4 * groups.limit_bytes, "{groups:?}");
            assert_eq!((errors[0], errors[9]), (ErrorCode::None, ErrorCode::CoordinatorNotAvailable));
        });
    }
}

#[test]
fn members_that_subscribe_to_further_topics_are_limited() {
    with_nodes(1, &[COORDINATORS, &[SMALL]].concat(), |cluster| async move {
        let mut wire = connect_to_coordinators(&cluster).await;
        create_wide_topic(&cluster, &mut wire).await;
        let mut members = Vec::new();
        for number in 0..10 {
            let join = ShareGroupHeartbeatRequest {
                group_id: format!("group-{number}"),
                member_id: Uuid([7; 16]).to_string(),
                subscribed_topic_names: Some(vec![TOPIC.to_owned()]),
                ..Default::default()
            };
            let joined = wire.ask(&join, 1).await.expect("a response");
            assert_eq!(code(joined.error_code), ErrorCode::None);
            members.push(ShareGroupHeartbeatRequest { member_epoch: joined.member_epoch, ..join });
        }

        let mut errors = Vec::new();
        for member in &members {
            let wider =
                ShareGroupHeartbeatRequest { subscribed_topic_names: Some(vec![WIDE.to_owned()]), ..member.clone() };
            errors.push(send(&mut wire, 0, &wider, 1).await);
        }
        assert_eq!((errors[0], errors[9]), (ErrorCode::None, ErrorCode::CoordinatorNotAvailable));
        assert_eq!(send(&mut wire, 0, &members[9], 1).await, ErrorCode::None, "the member goes on as it was");
    });
}

#[test]
fn aborted_offset_commits_are_refused_at_the_limit_until_compaction_has_removed_them() {
    with_nodes(1, &[COORDINATORS, &[SMALL]].concat(), |cluster| async move {
        let mut wire = connect_to_coordinators(&cluster).await;
        create_wide_topic(&cluster, &mut wire).await;
        let producer = init_producer(&mut wire, "job").await;

        // The limit is 800 aborted transactions.
        let mut count = 0;
        while abort_offset_commit(&cluster, &mut wire, &producer).await == ErrorCode::None {
            count += 1;
            assert!(count < 900, "no abort is refused");
        }
        assert_eq!(abort_offset_commit(&cluster, &mut wire, &producer).await, ErrorCode::CoordinatorNotAvailable);
        let broker = cluster.running[&1].broker();
        let problems = broker.client_state_notices().problems;
        assert!(count > 700 && problems[0].contains(SHOWN_CLIENT), "{count}: {problems:?}");
        assert_eq!(send(&mut wire, 0, &batch(1 << 20, 0), 9).await, ErrorCode::None, "other topics take new producers");

        cluster.world.sleep(seconds(90.0)).await;
        let notices = broker.client_state_notices();
        assert!(notices.problems.is_empty() && notices.advice.is_empty(), "{notices:?}");
        assert_eq!(abort_offset_commit(&cluster, &mut wire, &producer).await, ErrorCode::None);
    });
}

#[test]
fn groups_with_members_are_limited() {
    let classic = |number| JoinGroupRequest {
        group_id: format!("group-{number}"),
        session_timeout_ms: 100_000,
        rebalance_timeout_ms: 100_000,
        protocol_type: "connect".to_owned(),
        protocols: vec![JoinGroupRequestProtocol { name: "default".to_owned(), ..Default::default() }],
        ..Default::default()
    };
    with_nodes(1, COORDINATORS, move |cluster| async move { flood(&cluster, 3, classic).await });

    let consumer = |number| ConsumerGroupHeartbeatRequest {
        group_id: format!("group-{number}"),
        member_id: Uuid([7; 16]).to_string(),
        rebalance_timeout_ms: 10_000,
        subscribed_topic_names: Some(vec![TOPIC.to_owned()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    with_nodes(1, COORDINATORS, move |cluster| async move { flood(&cluster, 1, consumer).await });

    let share = |number| ShareGroupHeartbeatRequest {
        group_id: format!("group-{number}"),
        member_id: Uuid([7; 16]).to_string(),
        subscribed_topic_names: Some(vec![TOPIC.to_owned()]),
        ..Default::default()
    };
    with_nodes(1, COORDINATORS, move |cluster| async move { flood(&cluster, 1, share).await });
}
