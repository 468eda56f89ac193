//! Tests the backup of compacted topics.
use env::{Disk, OpenOptions};
use metadata::Resource;
use protocol::Records;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_fetch_request::OffsetFetchRequest;
use record::{BatchBuilder, Batches, Offset, Timestamp};

use super::fixture::*;

pub const KEYS: &str = "ottla.tier.lag.max.ms=2000 log.cleaner.backoff.ms=100";
pub const COMPACTED: &str = "cleanup.policy=compact min.cleanable.dirty.ratio=0 delete.retention.ms=2000";

pub async fn put(cluster: &BucketCluster, key: &str, value: Option<&[u8]>) {
    let mut batch = BatchBuilder::default();
    batch.append(Timestamp(cluster.now_ms()), Some(key.as_bytes()), value);
    cluster.produce(TOPIC, batch).await;
}

/// The keys of all records of [`TOPIC`] on node 2, tombstones included, without repetitions.
pub async fn keys(cluster: &BucketCluster) -> Vec<String> {
    let (mut keys, mut next) = (Vec::new(), 0);
    while next < cluster.offsets(2)[2] {
        let data = cluster.fetch(2, &fetch_request(&[(TOPIC, next)])).await;
        let Some(Records::InMemory(bytes)) = data.records.filter(|_| data.error_code == 0) else { panic!("at {next}") };
        assert!(!bytes.is_empty(), "nothing at offset {next}");
        for batch in Batches::new(&bytes).flatten() {
            let records = record::Records::new(&batch, batch.body()).unwrap().flatten();
            keys.extend(records.map(|record| String::from_utf8_lossy(record.key.unwrap()).into_owned()));
            next = batch.next_offset().0;
        }
    }
    keys.dedup();
    keys
}

#[test]
fn a_key_that_is_deleted_during_an_outage_does_not_return_from_the_backup() {
    with_bucket(2, KEYS, |mut cluster| async move {
        cluster.create(TOPIC, &[2], COMPACTED).await;
        put(&cluster, "deleted", Some(b"value")).await;
        put(&cluster, "kept", Some(b"value")).await;
        cluster.until_it_is(2, BucketCluster::tiered_end).await;
        cluster.store.set_down(true);
        put(&cluster, "deleted", None).await;
        for _ in 0..3 {
            cluster.write(TOPIC, 4).await;
            cluster.sleep(100.0).await;
        }
        assert_eq!(keys(&cluster).await, ["kept", "key"]);
        cluster.store.set_down(false);
        cluster.until_it_is(15, BucketCluster::tiered_end).await;
        let backup_end = cluster.head(TOPIC).tiered_end;
        cluster.lose_disk(2).await;
        cluster.sleep(20.0).await;
        cluster.start([2]).await.unwrap();
        assert!(cluster.elects_uncleanly().await);
        assert_eq!(cluster.offsets(2), [0, 0, 15]);
        assert_eq!(keys(&cluster).await, ["kept", "key"]);
        assert_eq!(cluster.log(2, TOPIC).removal_horizon().end, backup_end, "the download has lost tombstones");
    });
}

#[test]
fn an_unfinished_copy_of_compacted_batches_gives_way_to_the_backup_without_an_alarm() {
    with_bucket(3, KEYS, |mut cluster| async move {
        cluster.create(TOPIC, &[2], "cleanup.policy=compact min.compaction.lag.ms=3600000").await;
        for key in 0..1000 {
            let (mut batch, now) = (BatchBuilder::default(), Timestamp(cluster.now_ms()));
            batch.append(now, Some(b"superseded"), Some(b"value"));
            batch.append(now, Some(key.to_string().as_bytes()), Some(&[0; 30_000]));
            cluster.produce(TOPIC, batch).await;
        }
        cluster.until_it_is(2000, BucketCluster::tiered_end).await;
        cluster.configure("min.compaction.lag.ms=0 min.cleanable.dirty.ratio=0").await;
        cluster.until_it_is(true, |it| it.log(2, TOPIC).compacted_end() >= Offset(1990)).await;

        cluster.configure("leader.replication.throttled.rate=20000").await;
        cluster.configure("leader.replication.throttled.replicas=*").await;
        cluster.reassign(1, &[2, 3]).await;
        cluster.sleep(10.0).await;
        assert!((1..2000).contains(&cluster.offsets(3)[2]));

        cluster.kill(2).await;
        assert!(cluster.elects_uncleanly().await);
        cluster.sleep(30.0).await;
        assert_eq!(cluster.offsets(3), [0, 0, 2000]);
        assert_eq!(cluster.log(3, TOPIC).lacks_values_since(), None);
        assert!(cluster.running[&3].broker().replicas.directories().online().all(|it| it.set_aside_count() == 0));
    });
}

#[test]
fn an_unfinished_copy_is_reported_if_it_has_records_that_the_backup_has_replaced_with_others() {
    with_bucket(4, KEYS, |mut cluster| async move {
        let configs = "cleanup.policy=compact min.cleanable.dirty.ratio=0 min.insync.replicas=1";
        cluster.create(TOPIC, &[2, 3, 4], configs).await;
        put(&cluster, "first", Some(b"value")).await;
        cluster.until_it_is(1, BucketCluster::tiered_end).await;
        cluster.stop(3).await;
        cluster.stop(4).await;
        cluster.store.set_down(true);
        for key in 0..300 {
            put(&cluster, "superseded", Some(b"value")).await;
            put(&cluster, &key.to_string(), Some(&[0; 30_000])).await;
        }
        cluster.until_it_is(true, |it| it.log(2, TOPIC).compacted_end() >= Offset(590)).await;

        cluster.configure("leader.replication.throttled.rate=20000").await;
        cluster.configure("leader.replication.throttled.replicas=*").await;
        cluster.sleep(40.0).await;
        cluster.start([4]).await.unwrap();
        cluster.until_it_is(true, |it| it.offsets(4)[2] > 1).await;
        cluster.stop(4).await;
        cluster.kill(2).await;
        cluster.store.set_down(false);
        cluster.sleep(30.0).await;

        cluster.start([3]).await.unwrap();
        assert!(cluster.elects_uncleanly().await);
        for key in 0..600 {
            put(&cluster, &format!("other {key}"), Some(b"value")).await;
        }
        cluster.until_it_is(601, BucketCluster::tiered_end).await;
        cluster.kill(3).await;

        sim_cluster::expect_errors(&["set aside"]);
        cluster.sleep(20.0).await;
        cluster.start([4]).await.unwrap();
        assert!(cluster.elects_uncleanly().await);
        cluster.sleep(30.0).await;
        assert_eq!(cluster.offsets(4), [0, 0, 601]);
        assert!(cluster.running[&4].broker().replicas.directories().online().any(|it| it.set_aside_count() > 0));
    });
}

#[test]
fn an_unfinished_copy_of_the_offsets_of_groups_gives_way_to_the_backup() {
    const OFFSETS: &str = "__consumer_offsets";
    with_bucket(3, KEYS, |mut cluster| async move {
        let configs = "cleanup.policy=compact min.cleanable.dirty.ratio=0 min.insync.replicas=1";
        cluster.create(OFFSETS, &[2, 3], configs).await;
        cluster.create(TOPIC, &[1], "retention.ms=-1").await;
        cluster.stop(3).await;

        let coordinator = cluster.coordinator(GROUP, 0).await;
        for (group, committed_offset) in (0..100).flat_map(|group| [(group, 1), (group, 2)]) {
            let committed_metadata = Some("x".repeat(4000));
            let partition = OffsetCommitRequestPartition { committed_offset, committed_metadata, ..Default::default() };
            let topic =
                OffsetCommitRequestTopic { name: TOPIC.to_owned(), partitions: vec![partition], ..Default::default() };
            let request =
                OffsetCommitRequest { group_id: group.to_string(), topics: vec![topic], ..Default::default() };
            assert_eq!(cluster.ask(coordinator, &request, 7).await.topics[0].partitions[0].error_code, 0);
        }
        cluster.sleep(60.0).await;
        let end = cluster.log(2, OFFSETS).ends().log_end;
        assert_eq!(cluster.head(OFFSETS).tiered_end, end);

        cluster.configure("leader.replication.throttled.rate=4000").await;
        cluster.set(Resource::TOPIC_TYPE, OFFSETS, "leader.replication.throttled.replicas", "*").await;
        cluster.start([3]).await.unwrap();
        cluster.until_it_is(true, |it| it.log(3, OFFSETS).ends().log_end > Offset::ZERO).await;
        cluster.kill(2).await;
        assert!(cluster.log(3, OFFSETS).ends().log_end < end);

        cluster.set(Resource::TOPIC_TYPE, OFFSETS, "unclean.leader.election.enable", "true").await;
        cluster.sleep(60.0).await;
        let request = OffsetFetchRequest { group_id: "99".to_owned(), topics: None, ..Default::default() };
        let topics = cluster.ask(3, &request, 7).await.topics;
        assert_eq!(Vec::from_iter(topics.iter().map(|topic| topic.partitions[0].committed_offset)), [2]);
    });
}

#[test]
fn a_backup_shrinks_with_its_log_which_stays_local() {
    with_bucket(2, &format!("{KEYS} ottla.tier.delete.delay.ms=100000"), |cluster| async move {
        cluster.create(TOPIC, &[2], COMPACTED).await;
        for _ in 0..20 {
            cluster.write(TOPIC, 2).await;
            cluster.sleep(3.0).await;
        }
        cluster.sleep(260.0).await;
        let objects = cluster.objects(cluster.key(TOPIC));
        let stored_bytes: usize = objects.iter().map(|key| cluster.store.object(key).unwrap().len()).sum();
        assert!(stored_bytes < 8 * VALUE_BYTES, "{stored_bytes} bytes in {objects:?}");
        assert_eq!((cluster.tiered_end(), cluster.offsets(2)), (40, [0, 0, 40]));
    });
}

#[test]
fn the_cleaner_pauses_during_an_upload() {
    with_bucket(2, KEYS, |cluster| async move {
        cluster.create(TOPIC, &[2], COMPACTED).await;
        // The first upload uses up the rate, and the second waits for it.
        cluster.configure("remote.log.manager.copy.max.bytes.per.second=1").await;
        for _ in 0..2 {
            cluster.write(TOPIC, 1).await;
            cluster.sleep(5.0).await;
        }
        cluster.write(TOPIC, 8).await;
        cluster.sleep(30.0).await;
        let progress = |it: &BucketCluster| (it.log(2, TOPIC).compacted_end().0, it.tiered_end());
        assert_eq!(progress(&cluster), (0, 1));
        cluster.configure("remote.log.manager.copy.max.bytes.per.second=1000000000").await;
        cluster.until_it_is((9, 10), progress).await;
    });
}

#[test]
fn the_only_replica_repairs_a_damaged_batch_from_its_backup_once_the_store_responds() {
    with_bucket(2, KEYS, |cluster| async move {
        sim_cluster::expect_errors(&["records on the disk are damaged"]);
        cluster.create(TOPIC, &[2], COMPACTED).await;
        for key in ["first", "second", "third"] {
            put(&cluster, key, Some(&[0; 1000])).await;
        }
        cluster.until_it_is(3, BucketCluster::tiered_end).await;
        cluster.sleep(2.0).await;

        cluster.store.set_down(true);
        let log = cluster.log(2, TOPIC);
        let disk = cluster.machines[&2].disk();
        let path = log.directory().join("00000000000000000000.log");
        disk.open(&path, OpenOptions::WRITE).unwrap().sync_data().unwrap();
        disk.rot(&path, 1500, 1);
        assert!(log.read_chunk(Offset(1)..Offset(3)).await.unwrap().is_err());
        cluster.sleep(20.0).await;
        assert_eq!(log.faulty_ranges().len(), 1);

        cluster.store.set_down(false);
        cluster.until_it_is(0, |it| it.log(2, TOPIC).faulty_ranges().len()).await;
        assert_eq!(keys(&cluster).await, ["first", "second", "third"]);
    });
}
