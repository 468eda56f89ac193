//! Tests the restore of a single node from a bucket in a directory. Another `log.dirs` stands for a new disk.
use std::time::Duration;

use node::cluster_restore::{RestoreOptions, RestorePlan};
use node_config::{Config, Profile};
use protocol::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use protocol::end_txn_request::EndTxnRequest;
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_fetch_request::OffsetFetchRequest;
use protocol::{Message, Request};
use record::{BatchBuilder, Compression, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};
use sim_cluster::RunningNode;

use crate::broker_host::{BrokerHost, scenario};
use crate::test_client::TestConnection;
use crate::test_client::records::produce_request;

const TIERED: &[(&str, &str)] = &[("remote.storage.enable", "true"), ("retention.ms", "-1")];
const KEY: &str = "ottla.backup.key=0123456789abcdef0123456789abcdef";

fn config(directory: &str, more: &[&str]) -> Config {
    let keys = [
        "listeners=PLAINTEXT://0.0.0.0:9092",
        "offsets.topic.num.partitions=1",
        "ottla.http.listener=",
        "ottla.tier.lag.max.ms=1000",
        "ottla.tier.url=file:///bucket",
        "remote.log.manager.task.interval.ms=500",
        "remote.log.storage.system.enable=true",
        "transaction.state.log.num.partitions=1",
        KEY,
    ];
    let mut overrides: Vec<String> = keys.iter().chain(more).map(|key| (*key).to_owned()).collect();
    overrides.push(format!("log.dirs={directory}"));
    sim_cluster::load_config(Profile::Dev, &overrides)
}

async fn start(home: &BrokerHost, directory: &str) -> (RunningNode, TestConnection) {
    let node = Box::pin(home.start_with(&config(directory, &[]))).await.expect("it starts");
    home.sleep(Duration::from_secs(15)).await;
    (node, home.connect().await)
}

/// Lets the node upload everything, and then kills it.
async fn lose(home: &BrokerHost, node: RunningNode) {
    home.sleep(Duration::from_secs(90)).await;
    home.killed(node).await;
    home.machine.boot();
}

async fn restore(home: &BrokerHost, config: &Config, options: RestoreOptions) -> Result<RestorePlan, String> {
    let env = home.machine.env();
    let plan = Box::pin(RestorePlan::make(&env, config, &options)).await.map_err(|error| error.0)?;
    Box::pin(plan.run(&env, config)).await.map_err(|error| error.0)?;
    Ok(plan)
}

async fn ask<R: Request>(home: &BrokerHost, request: &R, version: i16) -> R::Response {
    for _ in 0..100 {
        let (response, mut has_error) = (home.connect().await.ask(request, version).await.expect("a response"), false);
        response.each_error_code(version, &mut |code| has_error |= code != 0);
        if !has_error {
            return response;
        }
        home.sleep(Duration::from_millis(100)).await;
    }
    panic!("{:?} keeps failing", R::KEY);
}

async fn write(wire: &mut TestConnection, topic: &str, index: i32, mut batch: BatchBuilder) -> i64 {
    batch.append(Timestamp(1), Some(b"key"), Some(b"value"));
    wire.produce(&produce_request(topic, index, batch)).await.expect("it is acknowledged")
}

fn plain() -> BatchBuilder {
    BatchBuilder::new(Compression::None)
}

async fn commit(home: &BrokerHost, committed_offset: i64) {
    ask(home, &FindCoordinatorRequest { key: "readers".to_owned(), ..Default::default() }, 3).await;
    let partitions = vec![OffsetCommitRequestPartition { committed_offset, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: "tiered".to_owned(), partitions, ..Default::default() }];
    ask(home, &OffsetCommitRequest { group_id: "readers".to_owned(), topics, ..Default::default() }, 7).await;
}

async fn committed(home: &BrokerHost) -> i64 {
    let request = OffsetFetchRequest { group_id: "readers".to_owned(), topics: None, ..Default::default() };
    ask(home, &request, 7).await.topics[0].partitions[0].committed_offset
}

/// Writes one record in a new transaction, and returns the request that aborts it.
async fn begin(home: &BrokerHost, wire: &mut TestConnection, name: &str, index: i32) -> EndTxnRequest {
    let transactional_id = format!("{name}-{index}");
    ask(home, &FindCoordinatorRequest { key: transactional_id.clone(), key_type: 1, ..Default::default() }, 3).await;
    let init = InitProducerIdRequest {
        transactional_id: Some(transactional_id.clone()),
        transaction_timeout_ms: 900_000,
        ..Default::default()
    };
    let producer = ask(home, &init, 2).await;
    let (producer_id, producer_epoch) = (producer.producer_id, producer.producer_epoch);
    let topic = AddPartitionsToTxnTopic { name: "tiered".to_owned(), partitions: vec![index], ..Default::default() };
    let add = AddPartitionsToTxnRequest {
        v3_and_below_transactional_id: transactional_id.clone(),
        v3_and_below_producer_id: producer_id,
        v3_and_below_producer_epoch: producer_epoch,
        v3_and_below_topics: vec![topic],
        ..Default::default()
    };
    ask(home, &add, 3).await;
    let mut batch = plain().with_producer(ProducerId(producer_id), ProducerEpoch(producer_epoch), Sequence(0), true);
    batch.append(Timestamp(1), None, Some(b"value"));
    let mut produce = produce_request("tiered", index, batch);
    produce.transactional_id = Some(transactional_id.clone());
    wire.produce(&produce).await.expect("it is acknowledged");
    EndTxnRequest { transactional_id, producer_id, producer_epoch, ..Default::default() }
}

#[test]
fn records_and_offsets_come_back_and_only_earlier_commits_are_lowered() {
    scenario(|home| async move {
        let (node, mut wire) = start(&home, "/old").await;
        let topics = [("compacted", &[("cleanup.policy", "compact")][..], 2), ("local", &[], 0), ("tiered", TIERED, 2)];
        for (topic, configs, _) in topics {
            wire.create(topic, 2, configs).await;
            write(&mut wire, topic, 0, plain()).await;
            write(&mut wire, topic, 0, plain()).await;
        }
        commit(&home, 7).await;
        lose(&home, node).await;
        for generation in [2, 3] {
            let plan = restore(&home, &config("/new", &[]), RestoreOptions::default()).await.unwrap();
            assert_eq!(plan.generation, generation);
        }
        let (node, mut wire) = start(&home, "/new").await;
        for (topic, _, end) in topics {
            assert_eq!(write(&mut wire, topic, 0, plain()).await, end, "{topic}");
            assert_eq!(write(&mut wire, topic, 1, plain()).await, 0, "{topic}");
            assert_eq!(wire.fetch(topic, 0, 0).await.unwrap()[0], (0, "value".to_owned()), "{topic}");
        }
        assert_eq!(committed(&home).await, 2);
        home.killed(node).await;
        let (node, _) = start(&home, "/new").await;
        assert_eq!(committed(&home).await, 2);
        commit(&home, 3).await;
        home.killed(node).await;
        let _node = start(&home, "/new").await;
        assert_eq!(committed(&home).await, 3);
    });
}

#[test]
fn a_transaction_whose_marker_is_lost_ends_as_it_had() {
    scenario(|home| async move {
        let (node, mut wire) = start(&home, "/old").await;
        wire.create("tiered", 2, TIERED).await;
        // The second transaction holds the last stable offset at 1, below the marker of the first.
        for (index, committed) in [(0, false), (1, true)] {
            let end = begin(&home, &mut wire, "ended", index).await;
            begin(&home, &mut wire, "open", index).await;
            ask(&home, &EndTxnRequest { committed, ..end }, 3).await;
        }
        lose(&home, node).await;
        restore(&home, &config("/new", &[]), RestoreOptions::default()).await.unwrap();
        let (node, _) = start(&home, "/new").await;
        for (index, aborted) in [(0, 1), (1, 0)] {
            let log = node.broker().replicas.partition("tiered", index).unwrap().log();
            assert_eq!((log.ends().log_end, log.first_unstable_offset()), (Offset(2), None));
            assert_eq!(log.aborted_transactions(Offset(1)..Offset(2)).unwrap().len(), aborted);
        }
    });
}

#[test]
fn a_drill_leaves_the_bucket_alone_and_bad_input_is_refused() {
    scenario(|home| async move {
        sim_cluster::expect_errors(&["does not own the bucket"]);
        let (new, default) = (config("/new", &[]), RestoreOptions::default);
        let refused = restore(&home, &new, default()).await.map(drop).unwrap_err();
        assert!(refused.contains("The directory /bucket does not exist"), "{refused}");
        home.machine.env().disk.create_dir("/bucket".as_ref()).unwrap();
        let refused = restore(&home, &new, default()).await.map(drop).unwrap_err();
        assert!(refused.contains("no metadata backup"), "{refused}");
        let (node, mut wire) = start(&home, "/old").await;
        wire.create("tiered", 1, TIERED).await;
        write(&mut wire, "tiered", 0, plain()).await;
        lose(&home, node).await;

        let before = restore(&home, &new, RestoreOptions { is_read_only: true, ..default() }).await.unwrap();
        let (node, mut wire) = start(&home, "/new").await;
        assert_eq!(write(&mut wire, "tiered", 0, plain()).await, 1);
        lose(&home, node).await;
        let other = config("/other", &[]);
        let after = Box::pin(RestorePlan::make(&home.machine.env(), &other, &default())).await.unwrap();
        assert_eq!((after.owner_written_ms, after.generation), (before.owner_written_ms, 2));
        assert_eq!(after.topics.last().and_then(|topic| topic.last).map(|last| last.offset), Some(Offset(0)));

        let wrong_key = config("/other", &[&format!("{KEY}x")]);
        for (config, options, expected) in [
            (&new, default(), "needs empty directories"),
            (&wrong_key, default(), "another ottla.backup.key"),
            (&other, RestoreOptions { at_ms: Some(0), ..default() }, "The oldest is `--at"),
            (&other, RestoreOptions { stopped_at_gap: vec!["typo".to_owned()], ..default() }, "no topic of the backup"),
            (&other, RestoreOptions { cluster_id: Some("unknown".to_owned()), ..default() }, "of cluster unknown"),
        ] {
            let refused = restore(&home, config, options).await.map(drop).unwrap_err();
            assert!(refused.contains(expected), "{refused}");
        }
        let (node, _) = start(&home, "/other").await;
        lose(&home, node).await;
        let refused = restore(&home, &config("/last", &[]), default()).await.map(drop).unwrap_err();
        assert!(refused.contains("several clusters") && refused.contains("and has the topics tiered."), "{refused}");
    });
}
