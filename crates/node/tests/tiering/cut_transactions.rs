//! Tests what becomes of a transaction that is open at the end of the bucket when the disks are lost.
use std::collections::BTreeSet;

use node::cluster_restore::{RestoreOptions, RestorePlan};
use private_api::deleted_topics::{Omissions, TopicOperation};
use protocol::add_offsets_to_txn_request::AddOffsetsToTxnRequest;
use protocol::end_txn_request::EndTxnRequest;
use protocol::fetch_request::FetchRequest;
use protocol::produce_request::ProduceRequest;
use protocol::txn_offset_commit_request::{
    TxnOffsetCommitRequest, TxnOffsetCommitRequestPartition, TxnOffsetCommitRequestTopic,
};
use record::{BatchBuilder, ProducerEpoch, ProducerId, Sequence};
use tier::TierSettings;

use super::deleted_topics::{delete, restore_without, run, until_in_sync};
use super::fixture::*;
use super::incomplete_copies::{consumed, lose_all, start_restored};
use super::restores::{committed, restore};
use crate::test_client::records::produce_request;

const KEYS: &str = "ottla.tier.lag.max.ms=2000";

/// Loses the disks of all nodes at once, and restores the cluster.
pub async fn lose_and_restore(cluster: &mut BucketCluster, nodes: i32) -> RestorePlan {
    for id in Vec::from_iter(cluster.running.keys().copied()) {
        cluster.lose_disk(id).await;
    }
    cluster.store.heal();
    let plan = restore(cluster, 1, RestoreOptions::default()).await;
    cluster.start(1..=nodes).await.unwrap();
    cluster.until_it_is(0, |it| it.image().topics.leaderless().count()).await;
    cluster.sleep(5.0).await;
    plan
}

async fn write_second_record(cluster: &BucketCluster, transaction: &EndTxnRequest) {
    let (id, epoch) = (ProducerId(transaction.producer_id), ProducerEpoch(transaction.producer_epoch));
    let batch = cluster.with_record(TOPIC, BatchBuilder::default().with_producer(id, epoch, Sequence(1), true), 1);

    let transactional_id = Some(transaction.transactional_id.clone());
    let request = ProduceRequest { transactional_id, ..produce_request(TOPIC, 0, batch) };
    cluster.ask(cluster.leader(TOPIC), &request, 9).await;
}

/// The bucket gets the offsets 0 to 5, and no marker. Two transactions commit: the one at offset 0 has another record
/// beyond the bucket, and the one at offset 1 has none.
async fn write_cut_and_whole(cluster: &BucketCluster) {
    let cut = cluster.begin_transaction("cut", cluster.now_ms()).await;
    let whole = cluster.begin_transaction("whole", cluster.now_ms()).await;
    cluster.write(TOPIC, 1).await;
    let border = cluster.begin_transaction("border", cluster.now_ms()).await;
    cluster.write(TOPIC, 2).await;
    cluster.begin_transaction("open", cluster.now_ms()).await;
    write_second_record(cluster, &cut).await;

    // The third transaction makes that several objects.
    for end in [cut, whole, border] {
        cluster.end_transaction(&EndTxnRequest { committed: true, ..end }).await;
        cluster.sleep(5.0).await;
    }
    assert!(cluster.tiered_end() == 6 && cluster.head(TOPIC).entries.len() > 1);
}

/// The first offsets of the aborted transactions among the first two records.
async fn aborted(cluster: &BucketCluster) -> Vec<i64> {
    let mut aborted = BTreeSet::new();
    for offset in [0, 1] {
        let mut request = FetchRequest { isolation_level: 1, ..fetch_request(&[(TOPIC, offset)]) };
        request.topics[0].partitions[0].partition_max_bytes = 1;
        for attempt in 0.. {
            let data = cluster.fetch(cluster.leader(TOPIC), &request).await;
            if offsets_in(&data) == Ok(vec![offset]) {
                // A broker may also list transactions that begin after the records of its response.
                aborted.extend(aborted_in(&data).into_iter().filter(|first| *first == offset));
                break;
            }
            assert!(attempt < 20, "offset {offset} cannot be read: {data:?}");
        }
    }
    Vec::from_iter(aborted)
}

#[test]
fn a_cut_transaction_stays_aborted_after_its_marker_has_left_the_disks_and_after_a_second_restore() {
    with_bucket(3, KEYS, |mut cluster| async move {
        cluster.create(TOPIC, &[2, 3], REMOTE).await;
        write_cut_and_whole(&cluster).await;
        cluster.configure("ottla.tier.lag.max.ms=900000").await;
        cluster.sleep(20.0).await;
        assert_eq!(aborted(&cluster).await, [0; 0]);

        let damage = lose_and_restore(&mut cluster, 3).await.damage.concat();
        assert!(damage.ends_with("from offset 0 may lack records, and will be aborted."), "{damage}");
        assert_eq!((aborted(&cluster).await, cluster.tiered_end()), (vec![0], 6), "only the log has the marker");
        cluster.write(TOPIC, 4).await;
        cluster.until_it_is([12, 12], |it| [2, 3].map(|id| it.offsets(id)[1])).await;
        assert_eq!(aborted(&cluster).await, [0], "the leader has cached the old footer");
        cluster.move_to_brokers(&[1]).await;
        assert_eq!(aborted(&cluster).await, [0], "this replica has never had the marker");

        lose_and_restore(&mut cluster, 3).await;
        assert_eq!(aborted(&cluster).await, [0]);
    });
}

#[test]
fn a_replica_on_a_new_disk_commits_only_what_the_bucket_shows_to_be_whole() {
    const BACKED_UP: &str = "cleanup.policy=compact min.compaction.lag.ms=3600000";
    for (configs, writes_version_2, expected) in
        [(BACKED_UP, true, &[0][..]), (BACKED_UP, false, &[0, 1]), (REMOTE, false, &[0, 1])]
    {
        with_bucket(2, KEYS, move |mut cluster| async move {
            let tier = cluster.tier(2);
            tier.configure(TierSettings { writes_version_2, ..TierSettings::clone(&tier.settings()) });
            cluster.create(TOPIC, &[2], configs).await;
            write_cut_and_whole(&cluster).await;

            cluster.lose_disk(2).await;
            cluster.sleep(20.0).await;
            cluster.start([2]).await.unwrap();
            assert!(cluster.elects_uncleanly().await);
            assert_eq!(aborted(&cluster).await, expected, "{configs}");
        });
    }
}

/// Commits an offset of [`TOPIC`] for [`GROUP`] in a transaction.
async fn commit_in(cluster: &BucketCluster, transaction: &EndTxnRequest, committed_offset: i64) {
    let EndTxnRequest { transactional_id, producer_id, producer_epoch, .. } = transaction.clone();
    let group_id = GROUP.to_owned();
    let add = AddOffsetsToTxnRequest { transactional_id, producer_id, producer_epoch, group_id, ..Default::default() };
    cluster.ask(1, &add, 3).await;

    let AddOffsetsToTxnRequest { transactional_id, group_id, .. } = add;
    let partitions = vec![TxnOffsetCommitRequestPartition { committed_offset, ..Default::default() }];
    let topics = vec![TxnOffsetCommitRequestTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
    let commit = TxnOffsetCommitRequest {
        transactional_id,
        group_id,
        producer_id,
        producer_epoch,
        topics,
        ..Default::default()
    };
    cluster.ask(1, &commit, 2).await;
}

#[test]
fn the_offsets_of_a_transaction_return_only_if_the_backup_has_them_all() {
    for (is_cut, expected) in [(false, 2), (true, 1)] {
        with_bucket(1, KEYS, move |mut cluster| async move {
            cluster.create(TOPIC, &[1], TIERED).await;
            cluster.write(TOPIC, 4).await;
            cluster.commit(1).await;
            let ended = cluster.begin_transaction("ended", cluster.now_ms()).await;
            commit_in(&cluster, &ended, 2).await;
            commit_in(&cluster, &cluster.begin_transaction("open", cluster.now_ms()).await, 4).await;
            if is_cut {
                commit_in(&cluster, &ended, 3).await;
            }
            cluster.end_transaction(&EndTxnRequest { committed: true, ..ended }).await;
            cluster.sleep(20.0).await;

            lose_and_restore(&mut cluster, 1).await;
            assert_eq!(committed(&cluster).await, expected);
        });
    }
}

/// Returns the keys of the objects from offset 6 on. The first has the second record of the transaction at offset 0.
async fn upload_beyond_cut(cluster: &BucketCluster) -> Vec<String> {
    write_cut_and_whole(cluster).await;
    let earlier = cluster.objects(cluster.key(TOPIC)).len();

    // A new producer of this name aborts the open transaction.
    cluster.end_transaction(&cluster.begin_transaction("open", cluster.now_ms()).await).await;
    cluster.sleep(5.0).await;
    cluster.write(TOPIC, 1).await;
    cluster.sleep(5.0).await;
    cluster.objects(cluster.key(TOPIC)).split_off(earlier)
}

#[test]
fn a_topic_that_stops_at_its_gap_aborts_the_transaction_that_reaches_beyond_and_keeps_the_later_objects() {
    for configs in [REMOTE, "cleanup.policy=compact min.compaction.lag.ms=86400000"] {
        with_bucket(1, &format!("{KEYS} ottla.tier.delete.delay.ms=1000"), move |mut cluster| async move {
            cluster.create(TOPIC, &[1], configs).await;
            let objects = upload_beyond_cut(&cluster).await;
            lose_all(&mut cluster).await;
            assert!(cluster.store.lose(&objects[0]));

            let options = RestoreOptions { stopped_at_gap: vec![TOPIC.to_owned()], ..Default::default() };
            let damage = restore(&cluster, 1, options).await.damage.concat();
            assert!(
                damage.contains("ends before its first gap") && damage.contains("from offset 0 may lack"),
                "{damage}"
            );
            start_restored(&mut cluster, 1).await;
            assert_eq!((aborted(&cluster).await, cluster.offsets(1)[2]), (vec![0], 9));

            cluster.write(TOPIC, 20).await;
            cluster.sleep(300.0).await;
            assert!(objects[1..].iter().all(|key| cluster.store.object(key).is_some()));
        });
    }
}

#[test]
fn a_deleted_topic_that_stops_at_its_gap_aborts_the_transaction_that_reaches_beyond() {
    for configs in [REMOTE, "cleanup.policy=compact min.compaction.lag.ms=86400000"] {
        with_bucket(3, KEYS, move |cluster| async move {
            cluster.create(TOPIC, &[2, 3, 1], configs).await;
            let objects = upload_beyond_cut(&cluster).await;
            let id = delete(&cluster).await;
            cluster.sleep(30.0).await;
            assert!(cluster.store.lose(&objects[0]));

            let restore = restore_without(id, TOPIC, Omissions { skips_tail: false, stops_at_gap: true });
            let warnings = run(&cluster, restore).await.unwrap();
            assert!(warnings.contains("ends before its first gap"), "{warnings}");
            until_in_sync(&cluster, id, 3).await;
            assert_eq!((aborted(&cluster).await, cluster.offsets(1)[2]), (vec![0], 9), "{configs}");

            cluster.write(TOPIC, 20).await;
            cluster.sleep(20.0).await;
            assert_eq!((aborted(&cluster).await, cluster.tiered_end()), (vec![0], 29), "{configs}");
            assert!(objects[1..].iter().all(|key| cluster.store.object(key).is_some()));
        });
    }
}

#[test]
fn a_cut_transaction_is_aborted_in_the_records_that_were_trimmed_and_return() {
    const BACKED_UP: &str = "cleanup.policy=compact,delete min.compaction.lag.ms=86400000 retention.ms=-1";
    for (configs, start) in [(REMOTE, 3), (REMOTE, 6), (BACKED_UP, 3), (BACKED_UP, 6)] {
        with_bucket(2, KEYS, move |mut cluster| async move {
            cluster.create(TOPIC, &[1], configs).await;
            write_cut_and_whole(&cluster).await;
            cluster.delete_records(start).await;
            cluster.sleep(10.0).await;

            lose_and_restore(&mut cluster, 2).await;
            cluster.write(TOPIC, 4).await;
            let (topic, (name, given, selection)) = (TOPIC.to_owned(), Default::default());
            run(&cluster, TopicOperation::RestoreRecords { topic, name, configs: given, selection }).await.unwrap();
            cluster.until_it_is(0, |it| it.offsets(1)[0]).await;

            for broker in [1, 2] {
                cluster.move_to_brokers(&[broker]).await;
                cluster.sleep(5.0).await;
                assert_eq!(aborted(&cluster).await, [0], "{configs} from {start} on broker {broker}");
                assert_eq!(cluster.log(broker, TOPIC).first_unstable_offset(), None);
            }
        });
    }
}

#[test]
fn a_transaction_that_only_a_replaced_backup_has_gets_its_lost_marker() {
    for committed in [false, true] {
        with_bucket(2, KEYS, move |mut cluster| async move {
            cluster.create(TOPIC, &[1], "cleanup.policy=compact,delete min.compaction.lag.ms=86400000").await;
            let ended = cluster.begin_transaction("ended", cluster.now_ms()).await;
            cluster.write(TOPIC, 3).await;
            cluster.begin_transaction("open", cluster.now_ms()).await;
            cluster.end_transaction(&EndTxnRequest { committed, ..ended }).await;
            cluster.delete_records(2).await;
            for is_backed_up in [false, true] {
                cluster.configure(&format!("ottla.backup={is_backed_up}")).await;
                cluster.until_it_is(if is_backed_up { 4 } else { 0 }, BucketCluster::tiered_end).await;
            }
            cluster.sleep(120.0).await;

            lose_and_restore(&mut cluster, 2).await;
            let (topic, (name, configs, selection)) = (TOPIC.to_owned(), Default::default());
            run(&cluster, TopicOperation::RestoreRecords { topic, name, configs, selection }).await.unwrap();
            cluster.until_it_is(0, |it| it.offsets(1)[0]).await;

            cluster.move_to_brokers(&[2]).await;
            assert_eq!(cluster.log(2, TOPIC).first_unstable_offset(), None);
            assert_eq!(aborted(&cluster).await, Vec::from_iter((!committed).then_some(0)));
        });
    }
}

#[test]
fn a_copy_has_the_whole_transaction_that_it_has_waited_for_although_a_later_one_is_open() {
    for configs in [REMOTE, "cleanup.policy=compact min.compaction.lag.ms=86400000"] {
        with_bucket(1, KEYS, move |cluster| async move {
            cluster.create(TOPIC, &[1], configs).await;
            let awaited = cluster.begin_transaction("awaited", cluster.now_ms()).await;
            let (topic, name, (given, selection)) = (TOPIC.to_owned(), Some("copy".to_owned()), Default::default());
            run(&cluster, TopicOperation::RestoreRecords { topic, name, configs: given, selection }).await.unwrap();
            cluster.sleep(5.0).await;

            let later = cluster.begin_transaction("later", cluster.now_ms()).await;
            write_second_record(&cluster, &awaited).await;
            for transaction in [awaited, later] {
                cluster.end_transaction(&EndTxnRequest { committed: true, ..transaction }).await;
                cluster.sleep(20.0).await;
            }

            let id = cluster.image().operations.kept_topics().next().unwrap().id;
            let (topic, name, (configs, omissions)) = ("copy".to_owned(), "copy".to_owned(), Default::default());
            run(&cluster, TopicOperation::Restore { id: id.to_string(), topic, name, configs, omissions })
                .await
                .unwrap();
            until_in_sync(&cluster, id, 1).await;

            assert_eq!(consumed(&cluster, "copy").await[..3], [0, 1, 2]);
            let data = cluster.fetch(1, &FetchRequest { isolation_level: 1, ..fetch_request(&[("copy", 0)]) }).await;
            assert_eq!((aborted_in(&data), data.last_stable_offset), (vec![], 5));
        });
    }
}
