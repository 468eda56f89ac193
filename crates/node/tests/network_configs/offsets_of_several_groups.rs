//! Tests a transaction that commits the offsets of several groups. Its markers for the partitions of
//! `__consumer_offsets` on one leader are replicated in one round.
use protocol::ErrorCode;
use protocol::end_txn_request::EndTxnRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::seconds;
use crate::test_client::records::code;

/// By their hashes, each of these groups has a partition of its own.
const GROUPS: [&str; 3] = ["a", "b", "c"];
const TRANSACTIONAL_ID: &str = "payments";

/// Returns each group's committed offset, which must not be pending in a transaction.
async fn stable_offsets(cluster: &Cluster, coordinator: i32) -> Vec<i64> {
    let topic = OffsetFetchRequestTopics { name: TOPIC.to_owned(), partition_indexes: vec![0], ..Default::default() };
    let groups = GROUPS.map(|group| OffsetFetchRequestGroup {
        group_id: group.to_owned(),
        topics: Some(vec![topic.clone()]),
        ..Default::default()
    });
    let request = OffsetFetchRequest { groups: groups.into(), require_stable: true, ..Default::default() };
    let response = cluster.connect(coordinator).await.ask(&request, 9).await.unwrap();

    let partitions = response.groups.iter().map(|group| &group.topics[0].partitions[0]);
    assert!(partitions.clone().all(|partition| partition.error_code == 0), "{response:?}");
    partitions.map(|partition| partition.committed_offset).collect()
}

#[test]
fn a_commit_and_an_abort_reach_every_group() {
    // Broker 1 coordinates the transaction, so the markers are local in one case and sent in the other.
    for replicas @ [coordinator, ..] in [[1, 2, 3], [2, 3, 1]] {
        with_nodes(3, &[], move |cluster| async move {
            cluster.create_for_transactions().await;
            cluster.create_assigned("__consumer_offsets", vec![replicas.to_vec(); 3]).await;
            let (mut transactions, mut groups) = (cluster.connect(1).await, cluster.connect(coordinator).await);
            let transactional_id = Some(TRANSACTIONAL_ID.to_owned());
            let init = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 60_000, ..Default::default() };
            let producer = transactions.ask(&init, 4).await.unwrap();
            let (producer_id, mut producer_epoch) = (producer.producer_id, producer.producer_epoch);

            for (first_offset, committed) in [(10, true), (20, false)] {
                for (group, committed_offset) in GROUPS.into_iter().zip(first_offset..) {
                    let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset, ..Default::default() }];
                    let topic =
                        TxnOffsetCommitRequestTopic { name: TOPIC.to_owned(), partitions, ..Default::default() };
                    let commit = TxnOffsetCommitRequest {
                        transactional_id: TRANSACTIONAL_ID.to_owned(),
                        group_id: group.to_owned(),
                        producer_id,
                        producer_epoch,
                        topics: vec![topic],
                        ..Default::default()
                    };
                    let response = groups.ask(&commit, 5).await.unwrap();
                    assert_eq!(code(response.topics[0].partitions[0].error_code), ErrorCode::None);
                }

                let transactional_id = TRANSACTIONAL_ID.to_owned();
                let end =
                    EndTxnRequest { transactional_id, producer_id, producer_epoch, committed, ..Default::default() };
                let ended = transactions.ask(&end, 5).await.unwrap();
                assert_eq!(code(ended.error_code), ErrorCode::None);
                producer_epoch = ended.producer_epoch;

                cluster.world.sleep(seconds(1.0)).await;
                assert_eq!(stable_offsets(&cluster, coordinator).await, [10, 11, 12]);
            }
        });
    }
}
