//! Tests that a batch is not taken for the retry of another producer's, which has got the same id in another cluster.
use std::time::Duration;

use protocol::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use protocol::end_txn_request::EndTxnRequest;
use protocol::find_coordinator_request::FindCoordinatorRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::produce_request::{PartitionProduceData, ProduceRequest, TopicProduceData};
use protocol::{ErrorCode, Records};
use record::{BatchBuilder, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::compacted_sources::{CLEANER, compact, create_prices};
use super::sites::{start_site, with_sites, with_sites_before_links};
use crate::simulated::cluster::Cluster;

const TIMEOUT: Duration = Duration::from_secs(5);
const ACCEPT: &str = "--accept-shared-producer-ids";
const REFUSAL: i16 = ErrorCode::OutOfOrderSequenceNumber as i16;

async fn take_producer_id(cluster: &Cluster) -> i64 {
    let connection = cluster.session().client().any().await.unwrap();
    let request = InitProducerIdRequest { transactional_id: None, ..Default::default() };
    connection.call_within(&request, 0..=4, TIMEOUT).await.unwrap().producer_id
}

/// Writes a batch as the producer 0, removes it, and returns the error of a batch with the same sequence number.
async fn produce_again_after_trim(cluster: &Cluster) -> i16 {
    let now_ms = cluster.env.clock.wall_ms();
    assert_eq!(produce_first_batch(cluster, "orders", "a", now_ms).await, 0);
    cluster.ok("topic trim orders --to 1 --yes").await;
    produce_first_batch(cluster, "orders", "a", now_ms).await
}

/// Links a cluster to a third one, whose producers may have the ids of its first source's.
async fn add_second_link(cluster: &Cluster) {
    let north = start_site(&cluster.world, "north", 1, &[]).await;
    cluster.write_link_file("second", &format!("bootstrap.servers={}", north.address())).await;
    let create = "link create second --topics north.* --groups north.*";
    cluster.expect(create, 1, ACCEPT).await;
    cluster.ok(&format!("{create} {ACCEPT}")).await;
    cluster.sleep(5).await;
}

async fn create_shared_link(cluster: &Cluster) {
    cluster.ok(&format!("link create dr {ACCEPT}")).await;
    cluster.catch_up().await;
}

async fn switch_over(from: &Cluster, to: &Cluster) {
    to.catch_up().await;
    to.ok(&format!("link switchover dr --source-bootstrap-server {}", from.address())).await;
}

/// Sends one record with the first sequence number of the producer 0.
async fn produce_first_batch(cluster: &Cluster, topic: &str, value: &str, timestamp_ms: i64) -> i16 {
    produce_at(cluster, topic, value, timestamp_ms, Sequence(0)).await
}

async fn produce_at(cluster: &Cluster, topic: &str, value: &str, timestamp_ms: i64, sequence: Sequence) -> i16 {
    let mut batch = BatchBuilder::default();
    (batch.producer_id, batch.producer_epoch, batch.base_sequence) = (ProducerId(0), ProducerEpoch(0), sequence);
    batch.append(Timestamp(timestamp_ms), Some(b"a"), Some(value.as_bytes()));

    let records = Some(Records::InMemory(batch.build().into()));
    let partition_data = vec![PartitionProduceData { records, ..Default::default() }];
    let topic_data = vec![TopicProduceData { name: topic.to_owned(), partition_data, ..Default::default() }];
    let request = ProduceRequest { acks: -1, timeout_ms: 5_000, topic_data, ..Default::default() };
    let connection = cluster.session().client().any().await.unwrap();
    connection.call_within(&request, 3..=9, TIMEOUT).await.unwrap().responses[0].partition_responses[0].error_code
}

#[test]
fn a_link_whose_source_may_use_the_ids_of_local_producers_needs_consent_and_health_names_those_until_they_stop() {
    with_sites_before_links(3, &[], async |old, new| {
        old.ok("topic create orders -p 1").await;
        new.ok("topic create audit -p 1").await;
        take_producer_id(&new).await;
        new.configure_links().await;

        for line in ["link check dr", "link create dr"] {
            new.expect(line, 1, ACCEPT).await;
        }
        new.expect(&format!("link check dr {ACCEPT}"), 0, "restart the producers here").await;
        create_shared_link(&new).await;

        new.bootstrap.set(new.json("partition list audit").await[0]["leader"].as_i64().unwrap() as i32);
        assert_eq!(produce_first_batch(&new, "audit", "local", new.env.clock.wall_ms()).await, 0);
        new.until_finding("producer-id-shared", &["in audit", "restart them before"]).await;

        // The partition keeps that producer's state, which a moved one meets in the middle of its sequence.
        assert_eq!(produce_at(&new, "audit", "moved", new.env.clock.wall_ms(), Sequence(415)).await, REFUSAL);
        new.until_finding("producer-id-shared", &["audit-0 refuses batches"]).await;

        // Neither a restarted producer is named, nor one that has moved with its topic.
        new.ok("link promote dr --topic orders").await;
        new.sleep(60).await;
        new.write("audit", 0, "restarted").await;
        new.bootstrap.set(new.json("partition list orders").await[0]["leader"].as_i64().unwrap() as i32);
        assert_eq!(produce_first_batch(&new, "orders", "moved", new.env.clock.wall_ms()).await, 0);
        new.sleep(15).await;
        assert!(!new.run("cluster health -o json").await.out.contains("producer-id-shared"));

        // The ids of this source are known here by now.
        new.ok("link delete dr").await;
        new.ok("topic delete orders --yes").await;
        new.ok("link create dr").await;
    });
}

#[test]
fn the_batch_of_a_moved_producer_is_not_taken_for_the_retry_of_a_local_one_with_the_same_id() {
    with_sites_before_links(1, &[], async |old, new| {
        old.ok("topic create orders -p 1").await;
        take_producer_id(&new).await;
        new.configure_links().await;
        new.ok("topic create audit -p 1 --set message.timestamp.type=LogAppendTime --set compression.type=zstd").await;
        create_shared_link(&new).await;
        new.ok("link promote dr").await;
        new.ok("link delete dr").await;

        // The broker has dropped its block of ids from before the link.
        assert!(take_producer_id(&new).await > 1 << 48);

        let now_ms = new.env.clock.wall_ms();
        for topic in ["orders", "audit"] {
            for _ in 0..2 {
                assert_eq!(produce_first_batch(&new, topic, "local", now_ms).await, 0);
            }
            for (value, timestamp_ms) in [("moved", now_ms), ("moved", now_ms + 1), ("local", now_ms + 1)] {
                assert_eq!(produce_first_batch(&new, topic, value, timestamp_ms).await, REFUSAL);
            }
            assert_eq!(new.records(topic).await, "0@0:local");
            new.until_finding("producer-id-shared", &[topic, "restart that client"]).await;

            // Nothing tells a retry from another batch when the original is gone.
            new.ok(&format!("topic trim {topic} --to 1 --yes")).await;
            assert_eq!(produce_first_batch(&new, topic, "moved", now_ms).await, REFUSAL);
            assert_eq!(new.records(topic).await, "");
        }
    });
}

#[test]
fn the_retry_of_a_mirrored_batch_is_a_duplicate_with_either_type_of_timestamp() {
    for kind in ["CreateTime", "LogAppendTime"] {
        with_sites_before_links(1, &[], async move |old, new| {
            old.ok(&format!("topic create orders -p 1 --set message.timestamp.type={kind}")).await;
            let now_ms = old.env.clock.wall_ms();
            assert_eq!(produce_first_batch(&old, "orders", "a", now_ms).await, 0);
            take_producer_id(&new).await;
            new.configure_links().await;

            create_shared_link(&new).await;
            new.ok("link promote dr").await;
            assert_eq!(produce_first_batch(&new, "orders", "a", now_ms).await, 0);
            assert_eq!(produce_first_batch(&new, "orders", "of a local producer", now_ms).await, REFUSAL);
            assert_eq!(new.records("orders").await, "0@0:a");
        });
    }
}

#[test]
fn a_batch_is_not_taken_for_the_retry_of_one_that_compaction_has_removed() {
    with_sites_before_links(1, &CLEANER, async |_, new| {
        take_producer_id(&new).await;
        new.configure_links().await;
        create_shared_link(&new).await;
        create_prices(&new).await;

        let now_ms = new.env.clock.wall_ms();
        assert_eq!(produce_first_batch(&new, "prices", "local", now_ms).await, 0);
        new.write("prices", 0, "a=2").await;
        compact(&new, 1).await;
        assert_eq!(produce_first_batch(&new, "prices", "moved", now_ms).await, REFUSAL);
    });
}

#[test]
fn a_former_source_compares_only_the_ids_that_its_standby_had_used_before_the_link() {
    for (has_used_ids, error) in [(false, 0), (true, REFUSAL)] {
        with_sites_before_links(1, &[], async move |east, west| {
            east.ok("topic create orders -p 1").await;
            assert_eq!(take_producer_id(&east).await, 0);
            if has_used_ids {
                take_producer_id(&west).await;
            }
            tokio::join!(east.configure_links(), west.configure_links());

            create_shared_link(&west).await;
            switch_over(&east, &west).await;
            switch_over(&west, &east).await;
            assert_eq!(produce_again_after_trim(&east).await, error);
        });
    }
}

#[test]
fn the_producers_of_two_sources_may_share_an_id_here_and_at_the_standby() {
    for fails_back in [false, true] {
        with_sites(1, &[], async move |east, west| {
            east.ok("topic create orders -p 1").await;
            west.create_link().await;
            switch_over(&east, &west).await;

            add_second_link(&west).await;
            if fails_back {
                switch_over(&west, &east).await;
            }
            assert_eq!(produce_again_after_trim(if fails_back { &east } else { &west }).await, REFUSAL);
        });
    }
}

#[test]
fn clusters_that_are_configured_for_links_give_out_neither_kafka_s_producer_ids_nor_each_other_s() {
    with_sites(3, &[], async |east, west| {
        let (first, second) = tokio::join!(take_producer_id(&east), take_producer_id(&west));
        assert!(first.min(second) > 1 << 48 && first.abs_diff(second) > 1 << 32, "{first} and {second}");

        // So the link expires no transactional id.
        let producer = init_transactions(&west, "billing").await;
        east.ok("topic create orders -p 1").await;
        west.create_link().await;
        west.ok("link failover dr").await;
        assert_eq!((add_group(&west, "billing", producer).await, commit(&west, "billing", producer).await), (0, 0));
    });
}

async fn coordinator_of(cluster: &Cluster, id: &str) -> client::Connection {
    let session = cluster.session();
    let lookup = FindCoordinatorRequest { key: id.to_owned(), key_type: 1, ..Default::default() };
    let find = async || session.client().any().await.unwrap().call_within(&lookup, 1..=3, TIMEOUT).await.unwrap();
    find().await;
    cluster.sleep(2).await;

    session.metadata(client::Topics::None).await.unwrap();
    session.client().broker(find().await.node_id, client::Purpose::General).await.unwrap()
}

/// Returns the producer id and epoch.
async fn init_transactions(cluster: &Cluster, id: &str) -> (i64, i16) {
    let transactional_id = Some(id.to_owned());
    let request = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 600_000, ..Default::default() };
    let response = coordinator_of(cluster, id).await.call_within(&request, 0..=2, TIMEOUT).await.unwrap();
    assert_eq!(response.error_code, 0);
    (response.producer_id, response.producer_epoch)
}

async fn add_group(cluster: &Cluster, id: &str, (producer_id, producer_epoch): (i64, i16)) -> i16 {
    let (transactional_id, group_id) = (id.to_owned(), "local".to_owned());
    let request =
        AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id, ..Default::default() };
    coordinator_of(cluster, id).await.call_within(&request, 0..=3, TIMEOUT).await.unwrap().error_code
}

async fn commit(cluster: &Cluster, id: &str, (producer_id, producer_epoch): (i64, i16)) -> i16 {
    let transactional_id = id.to_owned();
    let request =
        EndTxnRequest { transactional_id, producer_id, producer_epoch, committed: true, ..Default::default() };
    coordinator_of(cluster, id).await.call_within(&request, 0..=3, TIMEOUT).await.unwrap().error_code
}

/// Lets both clusters give the transactional id `billing` the same producer id and epoch, which it returns.
async fn init_in_both(east: &Cluster, west: &Cluster) -> (i64, i16) {
    let producer = init_transactions(east, "billing").await;
    assert_eq!(init_transactions(west, "billing").await, producer);

    for cluster in [east, west] {
        cluster.ok("topic create first -p 1").await;
        cluster.ok("group seek local --to 0 --topic first").await;
        cluster.configure_links().await;
    }
    east.ok("topic create orders -p 1").await;
    producer
}

#[test]
fn a_moved_transactional_producer_is_not_taken_for_a_local_one_with_the_same_id() {
    with_sites_before_links(3, &[], async |east, west| {
        let producer = init_in_both(&east, &west).await;
        assert_eq!((add_group(&west, "billing", producer).await, commit(&west, "billing", producer).await), (0, 0));

        let created = west.expect(&format!("link create dr --topics orders --groups none {ACCEPT}"), 0, "").await;
        west.catch_up().await;

        // The local producer tries to go on, and that of east comes here in the middle of a transaction.
        let before_failover = (add_group(&west, "billing", producer).await, commit(&west, "billing", producer).await);
        assert_eq!(add_group(&east, "billing", producer).await, 0);
        west.ok("link failover dr").await;
        west.ok("link delete dr").await;

        let refusals = (ErrorCode::InvalidProducerIdMapping.code(), ErrorCode::InvalidTxnState.code());
        assert_eq!((add_group(&west, "billing", producer).await, commit(&west, "billing", producer).await), refusals);
        assert_eq!(before_failover, refusals);
        assert!(created.err.contains("will expire the transactional ids billing here"), "{}", created.err);

        let again = init_transactions(&west, "billing").await;
        assert!(again.0 > 1 << 48);
        assert_eq!((add_group(&west, "billing", again).await, commit(&west, "billing", again).await), (0, 0));
    });
}

#[test]
fn a_link_is_not_created_while_a_transaction_is_open_that_it_would_abort() {
    with_sites_before_links(3, &[], async |east, west| {
        let producer = init_in_both(&east, &west).await;
        assert_eq!(add_group(&west, "billing", producer).await, 0);

        let create = &format!("link create dr --topics orders --groups none {ACCEPT}");
        west.expect(create, 1, "They have open transactions").await;
        assert_eq!(commit(&west, "billing", producer).await, 0);
        west.ok(create).await;
    });
}
