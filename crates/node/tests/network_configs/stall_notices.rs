//! Tests that a node's health shows a fetcher or a coordinator shard for as long as it makes no progress.
use std::time::Duration;

use protocol::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use protocol::end_txn_request::EndTxnRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::write_txn_markers_request::{WritableTxnMarker, WritableTxnMarkerTopic, WriteTxnMarkersRequest};

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::several_directories::produce;
use super::stuck_directories::health;
use super::{assert_seconds, seconds};

const KEYS: &[&str] = &["metadata.log.dir=/m", "min.insync.replicas=2", "ottla.http.listener={ip}:9644"];

/// Waits until the health of a node meets the condition, for one minute at most, and returns how long that took.
async fn until_health(cluster: &Cluster, node: i32, holds: impl Fn(&str) -> bool) -> Duration {
    let began = cluster.world.now();
    loop {
        let shown = health(cluster, node).await;
        let waited = cluster.world.now().since(began);
        if holds(&shown) {
            return waited;
        }
        assert!(waited < seconds(60.0), "{shown}");
        cluster.world.sleep(seconds(0.5)).await;
    }
}

#[test]
fn a_stalled_fetcher_is_shown_in_health_until_it_goes_on() {
    const NOTICE: &str = "the followers in /data have stopped fetching";
    with_nodes(3, KEYS, |cluster| async move {
        cluster.create(&[2, 1, 3]).await;
        assert_eq!(produce(&cluster, 0).await, Ok(0));
        assert!(!health(&cluster, 3).await.contains(NOTICE));
        cluster.machines[&3].freeze_directory("/data");
        // Only a follower with a record to sync can stall. Whether the producer waits long enough does not matter.
        _ = produce(&cluster, 0).await;
        assert_seconds(until_health(&cluster, 3, |shown| shown.contains(NOTICE)).await, 0.0..10.0);
        cluster.machines[&3].thaw_disk();
        assert_seconds(until_health(&cluster, 3, |shown| !shown.contains(NOTICE)).await, 0.0..10.0);
    });
}

/// Commits an offset at node 1, and returns the error code.
async fn commit(cluster: &Cluster, committed_offset: i64) -> i16 {
    let partitions = vec![OffsetCommitRequestPartition { committed_offset, ..Default::default() }];
    let topics = vec![OffsetCommitRequestTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
    let request = OffsetCommitRequest { group_id: "readers".to_owned(), topics, ..Default::default() };
    let response = cluster.connect(1).await.ask(&request, 9).await.expect("a response");
    response.topics[0].partitions[0].error_code
}

#[test]
fn a_stalled_coordinator_shard_is_shown_in_health_until_it_goes_on() {
    const NOTICE: &str = "the coordinator of groups in __consumer_offsets-0 is stalled";
    with_nodes(2, KEYS, |cluster| async move {
        cluster.create_named("__consumer_offsets", &[1, 2]).await;
        cluster.create(&[1, 2]).await;
        assert_eq!(commit(&cluster, 1).await, 0);
        // The next record is appended while the ISR is complete, and cannot be committed without the follower.
        cluster.disconnect(1, 2);
        assert_ne!(commit(&cluster, 2).await, 0);
        assert_seconds(until_health(&cluster, 1, |shown| shown.contains(NOTICE)).await, 20.0..50.0);
        cluster.world.heal();
        until_health(&cluster, 1, |shown| !shown.contains(NOTICE)).await;
    });
}

#[test]
fn a_coordinator_does_not_stall_when_all_disks_are_full() {
    with_nodes(2, KEYS, |cluster| async move {
        sim_cluster::fault_errors::FULL_DISK.expect();
        cluster.create_named("__consumer_offsets", &[1, 2]).await;
        cluster.create(&[1, 2]).await;
        cluster.world.sleep(seconds(5.0)).await;

        [1, 2].iter().for_each(|id| cluster.machines[id].disk().exhaust(env::sim::disk::Exhausted::Both));
        for offset in 0..5 {
            assert_eq!(commit(&cluster, offset).await, 0);
            cluster.world.sleep(seconds(2.0)).await;
        }
        assert!(produce(&cluster, 0).await.is_err());
    });
}

/// A partition knows a higher coordinator epoch after the metadata has gone back.
#[test]
fn a_transaction_whose_marker_is_fenced_is_shown_in_health_until_its_coordinator_restarts() {
    const NOTICE: &str = "1 transactions have not been able to end";
    with_nodes(1, &[KEYS[0], KEYS[2]], |mut cluster| async move {
        cluster.create_named("__transaction_state", &[1]).await;
        cluster.create(&[1]).await;
        let mut wire = cluster.connect(1).await;
        let transactional_id = "payments".to_owned();
        let init = InitProducerIdRequest {
            transactional_id: Some(transactional_id.clone()),
            transaction_timeout_ms: 900_000,
            ..Default::default()
        };
        let producer = wire.ask(&init, 2).await.unwrap();
        assert_eq!(producer.error_code, 0);
        let (producer_id, producer_epoch) = (producer.producer_id, producer.producer_epoch);

        let topics =
            vec![WritableTxnMarkerTopic { name: TOPIC.into(), partition_indexes: vec![0], ..Default::default() }];
        let markers =
            vec![WritableTxnMarker { producer_id, producer_epoch, topics, coordinator_epoch: 1, ..Default::default() }];
        wire.ask(&WriteTxnMarkersRequest { markers, ..Default::default() }, 1).await.unwrap();

        let add = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: transactional_id.clone(),
            v3_and_below_producer_id: producer_id,
            v3_and_below_producer_epoch: producer_epoch,
            v3_and_below_topics: vec![AddPartitionsToTxnTopic {
                name: TOPIC.into(),
                partitions: vec![0],
                ..Default::default()
            }],
            ..Default::default()
        };
        wire.ask(&add, 3).await.unwrap();
        let end = EndTxnRequest { transactional_id, producer_id, producer_epoch, ..Default::default() };
        assert_eq!(wire.ask(&end, 3).await.unwrap().error_code, 0);
        until_health(&cluster, 1, |shown| shown.contains(NOTICE)).await;

        cluster.kill_process(1).await;
        cluster.start([1]).await.unwrap();
        cluster.until(|it| super::damaged_replicas::log(it, 1).ends().log_end.0 == 2).await;
    });
}
