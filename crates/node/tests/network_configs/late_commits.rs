//! Tests that the committed offsets of a deleted topic do not outlive it, whatever their coordinator does meanwhile.
use protocol::delete_topics_request::DeleteTopicsRequest;
use protocol::end_txn_request::EndTxnRequest;
use protocol::init_producer_id_request::InitProducerIdRequest;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};

use super::cluster::with_nodes;
use super::seconds;

const GROUP: &str = "billing";
const TRANSACTIONAL_ID: &str = "payments";

#[test]
fn a_topic_that_is_recreated_while_its_coordinator_is_down_has_no_offsets() {
    with_nodes(2, &[], |mut cluster| async move {
        for (topic, broker) in [("__consumer_offsets", 2), ("recreated", 1), ("kept", 1)] {
            cluster.create_named(topic, &[broker]).await;
        }
        let topics = ["recreated", "kept"].map(|name| OffsetCommitRequestTopic {
            name: name.to_owned(),
            partitions: vec![OffsetCommitRequestPartition { committed_offset: 7, ..Default::default() }],
            ..Default::default()
        });
        let commit = OffsetCommitRequest { group_id: GROUP.to_owned(), topics: topics.into(), ..Default::default() };
        let committed = cluster.connect(2).await.ask(&commit, 9).await.unwrap();
        assert!(committed.topics.iter().all(|topic| topic.partitions[0].error_code == 0), "{committed:?}");

        cluster.kill_process(2).await;
        let topic_names = vec!["recreated".to_owned()];
        let deletion = DeleteTopicsRequest { topic_names, timeout_ms: 5_000, ..Default::default() };
        assert_eq!(cluster.connect(1).await.ask(&deletion, 5).await.unwrap().responses[0].error_code, 0);
        cluster.create_named("recreated", &[1]).await;
        cluster.start([2]).await.expect("the node starts");
        cluster.until(|cluster| cluster.running[&2].broker().groups.summary(GROUP).is_ok()).await;

        let named = ["recreated", "kept"].map(|name| OffsetFetchRequestTopics {
            name: name.to_owned(),
            partition_indexes: vec![0],
            ..Default::default()
        });
        let mut groups = cluster.connect(2).await;
        for (topics, version, expected) in
            [(Some(named.to_vec()), 9, vec![-1, 7]), (None, 9, vec![7]), (None, 10, vec![7])]
        {
            let group = OffsetFetchRequestGroup { group_id: GROUP.to_owned(), topics, ..Default::default() };
            let request = OffsetFetchRequest { groups: vec![group], ..Default::default() };
            let fetched = groups.ask(&request, version).await.unwrap().groups.remove(0);
            let offsets: Vec<i64> = fetched.topics.iter().map(|topic| topic.partitions[0].committed_offset).collect();
            assert_eq!(offsets, expected, "version {version}: {fetched:?}");
        }
        let summary = cluster.running[&2].broker().groups.summary(GROUP).unwrap();
        let measured: Vec<&str> = summary.committed.iter().map(|offset| &*offset.topic).collect();
        assert_eq!(measured, ["kept"], "the lag is measured from these offsets");
    });
}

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
