//! Tests an offset commit that is validated before its topic is deleted, and written afterwards.
use protocol::delete_topics_request::DeleteTopicsRequest;
use protocol::end_txn_request::EndTxnRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup};
use protocol::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use super::cluster::with_nodes;
use super::seconds;

const GROUP: &str = "billing";
const TRANSACTIONAL_ID: &str = "payments";

#[test]
fn a_transactional_commit_that_races_with_the_deletion_of_its_topic_leaves_no_offset() {
    with_nodes(2, &[], |cluster| async move {
        for (topic, broker) in [("__transaction_state", 2), ("__consumer_offsets", 1), ("deleted", 1), ("kept", 1)] {
            cluster.create_named(topic, &[broker]).await;
        }
        let (mut groups, mut transactions) = (cluster.connect(1).await, cluster.connect(2).await);
        let mut admin = cluster.connect(1).await;
        let transactional_id = Some(TRANSACTIONAL_ID.to_owned());
        let init = InitProducerIdRequest { transactional_id, transaction_timeout_ms: 60_000, ..Default::default() };
        let producer = transactions.ask(&init, 4).await.unwrap();
        assert_eq!(producer.error_code, 0);
        let (producer_id, producer_epoch) = (producer.producer_id, producer.producer_epoch);
        let topics = ["deleted", "kept"].map(|name| TxnOffsetCommitRequestTopic {
            name: name.to_owned(),
            partitions: vec![TxnOffsetCommitRequestPartition { committed_offset: 7, ..Default::default() }],
            ..Default::default()
        });
        let commit = TxnOffsetCommitRequest {
            transactional_id: TRANSACTIONAL_ID.to_owned(),
            group_id: GROUP.to_owned(),
            producer_id,
            producer_epoch,
            topics: topics.into(),
            ..Default::default()
        };
        let deletion =
            DeleteTopicsRequest { topic_names: vec!["deleted".to_owned()], timeout_ms: 5_000, ..Default::default() };

        // After its validation, the commit waits until the transaction coordinator has added the offsets partition.
        cluster.machines[&2].stall_disk(seconds(1.0));
        let committing = async { (groups.ask(&commit, 5).await.unwrap(), cluster.world.now()) };
        let deleting = async {
            cluster.world.sleep(seconds(0.1)).await;
            assert_eq!(admin.ask(&deletion, 5).await.unwrap().responses[0].error_code, 0);
        };
        let deleted = async {
            cluster.until(|cluster| cluster.image().topics.by_name("deleted").is_none()).await;
            cluster.world.now()
        };
        let ((committed, committed_at), (), deleted_at) = tokio::join!(committing, deleting, deleted);
        assert!(deleted_at < committed_at, "the commit has not waited");
        let errors: Vec<i16> = committed.topics.iter().map(|topic| topic.partitions[0].error_code).collect();
        assert_eq!(errors, [0, 0]);

        let transactional_id = TRANSACTIONAL_ID.to_owned();
        let end =
            EndTxnRequest { transactional_id, producer_id, producer_epoch, committed: true, ..Default::default() };
        assert_eq!(transactions.ask(&end, 5).await.unwrap().error_code, 0);
        cluster.world.sleep(seconds(2.0)).await;
        let group = OffsetFetchRequestGroup { group_id: GROUP.to_owned(), topics: None, ..Default::default() };
        let fetched = groups.ask(&OffsetFetchRequest { groups: vec![group], ..Default::default() }, 9).await.unwrap();
        let topics: Vec<&str> = fetched.groups[0].topics.iter().map(|topic| topic.name.as_str()).collect();
        assert_eq!(topics, ["kept"]);
    });
}
