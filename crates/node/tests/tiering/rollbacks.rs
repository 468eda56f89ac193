//! Tests disks that have gone back behind the bucket: nothing in the bucket may cost the records that are written then.
use env::sim::Disk;
use node::cluster_restore::RestoreOptions;
use private_api::admin_messages::{Operation, Request};
use private_api::discards::{Cause, DescribeDiscards, Selection};
use private_api::tier::{Keep, ResolveTierConflict};
use protocol::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use protocol::init_producer_id_request::InitProducerIdRequest;
use record::BatchBuilder;

use super::backups::{KEYS, keys, put};
use super::deleted_topics::delete;
use super::fixture::*;
use super::incomplete_copies::admin;
use super::restores::restore;
use crate::test_client::records::produce_request;

fn has_conflict(cluster: &BucketCluster) -> bool {
    let tiering = cluster.running[&2].broker().tiering.as_ref().expect("it has a store");
    tiering.problems().iter().any(|problem| problem.contains("does not fit"))
}

#[test]
fn a_log_that_was_forced_to_restart_at_0_keeps_its_records_below_the_start_of_the_bucket() {
    // The new log ends below the old start, or above it.
    for count in [2, 7] {
        with_bucket(2, "", move |mut cluster| async move {
            cluster.create(TOPIC, &[2], TIERED).await;
            cluster.write(TOPIC, 4).await;
            cluster.until_it_is(3, BucketCluster::tiered_end).await;
            cluster.delete_records(4).await;
            cluster.until_it_is(4, BucketCluster::tiered_end).await;
            cluster.lose_disk(2).await;
            cluster.store.set_down(true);
            cluster.sleep(20.0).await;
            cluster.start([2]).await.unwrap();
            cluster.configure("remote.log.copy.disable=true").await;
            assert!(cluster.elects_uncleanly().await);
            cluster.write(TOPIC, count as usize).await;
            cluster.store.set_down(false);
            cluster.sleep(60.0).await;
            // This election consults the bucket.
            cluster.stop(2).await;
            cluster.kill_process(2).await;
            cluster.start([2]).await.unwrap();
            cluster.sleep(60.0).await;
            assert_eq!((cluster.offsets(2), has_conflict(&cluster)), ([0, 0, count], true));

            let resolve = ResolveTierConflict { topic: TOPIC.to_owned(), partition: 0, keep: Keep::Log };
            cluster.query(2, &resolve).await.unwrap();
            cluster.configure("remote.log.copy.disable=false").await;
            cluster.write(TOPIC, 3).await;
            cluster.until_it_is((count + 2) / 3 * 3, BucketCluster::tiered_end).await;
            cluster.assert_reads(2, 0..count + 3).await;
        });
    }
}

#[test]
fn producer_ids_continue_above_those_of_a_clock_that_was_ahead_before_the_disks_were_lost() {
    const AHEAD_MS: i64 = 1000 * 86_400_000;
    for is_restore in [false, true] {
        with_bucket(1, "", move |mut cluster| async move {
            sim_cluster::expect_errors(&["does not own the bucket"]);
            let init = InitProducerIdRequest { transactional_id: None, ..Default::default() };
            cluster.create(TOPIC, &[1], TIERED).await;
            let snapshot = cluster.machines[&1].disk().durable_image();
            cluster.machines[&1].jump_wall_ms(AHEAD_MS);
            cluster.sleep(30.0).await;
            let lost_id = cluster.ask(1, &init, 2).await.producer_id;
            cluster.sleep(15.0).await;
            cluster.lose_disk(1).await;
            cluster.machines[&1].jump_wall_ms(-AHEAD_MS);
            match is_restore {
                true => drop(restore(&cluster, 1, RestoreOptions::default()).await),
                false => cluster.machines[&1].replace_disk(snapshot),
            }
            cluster.start([1]).await.unwrap();
            cluster.until_it_is(!is_restore, |it| it.image().operations.bucket_ownership().loss.is_some()).await;
            let new_id = cluster.ask(1, &init, 2).await.producer_id;
            assert!(new_id > lost_id, "the ids will reach {lost_id} from {new_id}; {is_restore}");
        });
    }
}

/// Stops the brokers, and gives them back the disks that they had before the key `deleted` was deleted and `new` written.
async fn roll_back_compacted(cluster: &mut BucketCluster, brokers: &[i32]) {
    sim_cluster::fault_errors::LOST_LOGS.expect();
    cluster.create(TOPIC, brokers, "cleanup.policy=compact").await;
    put(cluster, "deleted", Some(b"value")).await;
    cluster.sleep(10.0).await;
    let snapshots: Vec<_> = brokers.iter().map(|id| cluster.machines[id].disk().durable_image()).collect();

    put(cluster, "deleted", None).await;
    put(cluster, "new", Some(b"value")).await;
    cluster.until_it_is(3, BucketCluster::tiered_end).await;
    cluster.sleep(10.0).await;

    cluster.kill_all(brokers).await;
    brokers.iter().zip(snapshots).for_each(|(id, snapshot)| cluster.machines[id].replace_disk(snapshot));
    cluster.sleep(20.0).await;
}

fn has_old_log(cluster: &BucketCluster, id: i32) -> bool {
    cluster.machines[&id].disk().files().iter().any(|(path, _)| path.contains("set-aside") && path.ends_with(".log"))
}

#[test]
fn older_copies_of_all_replicas_wait_for_the_operator_and_continue_from_the_backup() {
    for brokers in [&[2][..], &[2, 3]] {
        with_bucket(3, KEYS, move |mut cluster| async move {
            roll_back_compacted(&mut cluster, brokers).await;
            cluster.start(brokers.iter().copied()).await.unwrap();
            cluster.sleep(60.0).await;
            assert_eq!((cluster.partition().leader, has_old_log(&cluster, 2)), (None, true));

            assert!(cluster.elects_uncleanly().await);
            assert_eq!(keys(&cluster).await, ["deleted", "new"]);
            cluster.until_it_is(false, |it| has_old_log(it, 2)).await;
            assert_eq!((cluster.tiered_end(), has_conflict(&cluster)), (3, false));
        });
    }
}

#[test]
fn a_cluster_that_goes_back_with_its_metadata_continues_from_the_backup_or_reports_a_conflict() {
    for is_outage in [false, true] {
        with_bucket(1, KEYS, move |mut cluster| async move {
            sim_cluster::expect_errors(&["does not own the bucket"]);
            roll_back_compacted(&mut cluster, &[1]).await;
            cluster.store.set_down(is_outage);
            cluster.start([1]).await.unwrap();
            cluster.until_it_is(true, |it| it.partition().leader.is_some()).await;
            assert_eq!(cluster.offsets(1)[2], if is_outage { 1 } else { 3 });

            cluster.write(TOPIC, 3).await;
            cluster.store.set_down(false);
            cluster.sleep(200.0).await;
            let problems = cluster.running[&1].broker().tiering.as_ref().unwrap().problems().concat();
            assert_eq!((problems.contains("does not fit"), cluster.tiered_end()), (is_outage, 3), "{problems}");
        });
    }
}

#[test]
fn group_offsets_that_go_back_with_their_topics_do_not_return_from_the_backup() {
    with_bucket(1, KEYS, |mut cluster| async move {
        sim_cluster::expect_errors(&["does not own the bucket", "the log does not fit the bucket"]);
        let offsets_end = |it: &BucketCluster| it.log(1, "__consumer_offsets").ends().log_end;
        cluster.create(TOPIC, &[1], "").await;
        cluster.commit(0).await;
        cluster.sleep(10.0).await;
        let (snapshot, end) = (cluster.machines[&1].disk().durable_image(), offsets_end(&cluster));

        cluster.write(TOPIC, 3).await;
        cluster.commit(3).await;
        cluster.sleep(20.0).await;
        cluster.kill(1).await;
        cluster.machines[&1].replace_disk(snapshot);
        cluster.start([1]).await.unwrap();

        cluster.until_it_is(true, |it| it.running[&1].broker().tiering.as_ref().unwrap().problems().len() == 1).await;
        assert!(offsets_end(&cluster) == end && cluster.head("__consumer_offsets").tiered_end > end);
    });
}

#[test]
fn logs_that_are_behind_their_backups_replace_none_after_a_claim_however_they_grow() {
    const TOPICS: [&str; 3] = [TOPIC, "_schemas", "__consumer_offsets"];
    async fn grow(cluster: &BucketCluster, count: usize) {
        for offset in 0..count {
            cluster.write(TOPICS[0], 1).await;
            cluster.write(TOPICS[1], 1).await;
            cluster.commit(offset as i64).await;
        }
        cluster.sleep(30.0).await;
    }

    with_bucket(3, KEYS, |mut cluster| async move {
        sim_cluster::expect_errors(&["does not own the bucket", "the log does not fit the bucket"]);
        for topic in &TOPICS[..2] {
            cluster.create(topic, &[2, 3, 1], super::backups::COMPACTED).await;
        }
        grow(&cluster, 1).await;
        let snapshots = [1, 2, 3].map(|id| (id, cluster.machines[&id].disk().durable_image()));
        grow(&cluster, 3).await;
        let backups = |it: &BucketCluster| TOPICS.map(|topic| it.head(topic).entries);
        let before = backups(&cluster);
        assert!(before.iter().all(|entries| entries.last().is_some_and(|last| last.end.0 == 4)));

        // Without the store, the elections cannot download the backups.
        cluster.kill_all(&[1, 2, 3]).await;
        snapshots.into_iter().for_each(|(id, snapshot)| cluster.machines[&id].replace_disk(snapshot));
        cluster.store.set_down(true);
        cluster.start([1, 2, 3]).await.unwrap();
        cluster.sleep(60.0).await;
        cluster.store.set_down(false);
        cluster.sleep(60.0).await;
        cluster.running[&1].broker().controller.administer(Request::Run(Operation::ClaimBucket)).await.unwrap();
        cluster.until_owner().await;

        for count in [0, 3, 9] {
            grow(&cluster, count).await;
            assert_eq!(backups(&cluster), before, "after {count} more records");
        }
    });
}

#[test]
fn a_plan_does_not_trust_a_gap_that_hides_a_rollback_from_every_leader() {
    with_bucket(1, "", |mut cluster| async move {
        sim_cluster::expect_errors(&["does not own the bucket"]);
        sim_cluster::fault_errors::LOST_LOGS.expect();
        cluster.create(TOPIC, &[1], TIERED).await;
        cluster.write(TOPIC, 1).await;
        cluster.sleep(10.0).await;
        let snapshot = cluster.machines[&1].disk().durable_image();
        cluster.write_objects(1).await;
        cluster.sleep(30.0).await;

        cluster.kill(1).await;
        cluster.machines[&1].replace_disk(snapshot);
        cluster.store.set_down(true);
        cluster.start([1]).await.unwrap();
        cluster.sleep(60.0).await;
        cluster.write(TOPIC, 5).await;
        cluster.delete_records(5).await;

        cluster.store.set_down(false);
        cluster.sleep(60.0).await;
        cluster.running[&1].broker().controller.administer(Request::Run(Operation::ClaimBucket)).await.unwrap();
        cluster.until_it_is(5, |it| it.head(TOPIC).log_start.0).await;

        let query = DescribeDiscards {
            topic: Some(TOPIC.to_owned()),
            selection: Some(Selection::default()),
            ..Default::default()
        };
        let planned = cluster.query(1, &query).await.unwrap().partitions.remove(0);
        assert_eq!((planned.restored, planned.obstacle, planned.may_join_histories), (0..5, None, true));
    });
}

/// Writes a record to partition 1, and returns its offset.
async fn write_to_second(cluster: &BucketCluster) -> i64 {
    let batch = cluster.with_record(TOPIC, BatchBuilder::default(), cluster.now_ms());
    cluster.ask(1, &produce_request(TOPIC, 1, batch), 9).await.responses[0].partition_responses[0].base_offset
}

async fn add_second_partition(cluster: &BucketCluster) {
    let topic = CreatePartitionsTopic { name: TOPIC.to_owned(), count: 2, assignments: None, ..Default::default() };
    let request = CreatePartitionsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() };
    cluster.ask(1, &request, 3).await;
}

/// Returns a snapshot of the disk from before the topic has got a second partition, with one uploaded record.
async fn snapshot_and_grow(cluster: &BucketCluster, configs: &str) -> Disk {
    sim_cluster::expect_errors(&["does not own the bucket"]);
    cluster.create(TOPIC, &[1], configs).await;
    cluster.sleep(10.0).await;
    let snapshot = cluster.machines[&1].disk().durable_image();

    add_second_partition(cluster).await;
    assert_eq!(write_to_second(cluster).await, 0);
    cluster.sleep(30.0).await;
    snapshot
}

/// Starts the stopped node on the snapshot, and returns the preview of the claim.
async fn start_on(cluster: &mut BucketCluster, snapshot: Disk) -> String {
    cluster.machines[&1].replace_disk(snapshot);
    cluster.start([1]).await.unwrap();
    cluster.until_it_is(true, |it| it.image().operations.bucket_ownership().loss.is_some()).await;
    format!("{:?}", admin(cluster, 1, Request::Preview(Operation::ClaimBucket)).await)
}

async fn bucket_status(cluster: &BucketCluster) -> String {
    format!("{:?}", admin(cluster, 1, Request::BucketStatus).await)
}

async fn assert_second_partition_continues(cluster: &BucketCluster) {
    assert_eq!(write_to_second(cluster).await, 1);
    cluster.sleep(30.0).await;

    let mut request = fetch_request(&[(TOPIC, 0)]);
    request.topics[0].partitions[0].partition = 1;
    assert_eq!(offsets_in(&cluster.fetch(1, &request).await).unwrap()[0], 0);
    assert_eq!(cluster.running[&1].broker().tiering.as_ref().unwrap().problems(), [""; 0]);
    assert!(bucket_status(cluster).await.contains("problems: []"));
}

#[test]
fn a_claim_brings_back_the_partitions_that_were_added_after_the_snapshot_of_the_disks() {
    let all_configs = [TIERED, "cleanup.policy=compact min.compaction.lag.ms=86400000"];
    for (configs, is_deleted) in all_configs.into_iter().flat_map(|it| [(it, false), (it, true)]) {
        with_bucket(
            1,
            "ottla.tier.lag.max.ms=2000 ottla.tier.delete.delay.ms=3600000",
            move |mut cluster| async move {
                let snapshot = snapshot_and_grow(&cluster, configs).await;
                cluster.configure("delete.retention.ms=999999999").await;
                if is_deleted {
                    delete(&cluster).await;
                    cluster.create(TOPIC, &[1], "").await;
                }
                cluster.sleep(30.0).await;

                cluster.kill(1).await;
                let preview = start_on(&mut cluster, snapshot).await;
                assert!(preview.contains("letters from 1 to 2"), "{preview}");
                assert!(preview.contains("delete.retention.ms=999999999 of letters"), "{preview}");
                admin(&cluster, 1, Request::Run(Operation::ClaimBucket)).await;
                assert_second_partition_continues(&cluster).await;
            },
        );
    }
}

#[test]
fn after_a_claim_an_idle_leader_replaces_the_claim_that_the_last_owner_s_deletion_has_left() {
    with_bucket(1, "ottla.tier.lag.max.ms=2000 ottla.tier.delete.delay.ms=3600000", move |mut cluster| async move {
        sim_cluster::expect_errors(&["does not own the bucket"]);
        cluster.create(TOPIC, &[1], TIERED).await;
        cluster.write(TOPIC, 3).await;
        cluster.sleep(30.0).await;
        let snapshot = cluster.machines[&1].disk().durable_image();
        delete(&cluster).await;
        cluster.sleep(30.0).await;

        cluster.kill(1).await;
        start_on(&mut cluster, snapshot).await;
        assert!(cluster.head(TOPIC).claim.leader_epoch.0 > metadata::PARTITION_EPOCH_GAP / 2);
        admin(&cluster, 1, Request::Run(Operation::ClaimBucket)).await;
        cluster.until_it_is(true, |it| it.head(TOPIC).claim.leader_epoch == it.partition().leader_epoch).await;
        cluster.assert_reads(1, 0..3).await;
    });
}

#[test]
fn partitions_that_no_metadata_backup_has_are_reported_after_a_claim_with_a_remedy_that_works() {
    for configs in [TIERED, "cleanup.policy=compact min.compaction.lag.ms=86400000"] {
        with_bucket(1, "ottla.tier.lag.max.ms=2000", move |mut cluster| async move {
            sim_cluster::expect_errors(&["the log does not fit the bucket"]);
            let snapshot = snapshot_and_grow(&cluster, configs).await;
            cluster.kill(1).await;
            let backups = cluster.store.keys().into_iter().filter(|key| key.contains("/metadata/"));
            assert!(backups.filter(|key| cluster.store.lose(key)).count() > 0);

            start_on(&mut cluster, snapshot).await;
            admin(&cluster, 1, Request::Run(Operation::ClaimBucket)).await;
            cluster.sleep(60.0).await;
            let status = bucket_status(&cluster).await;
            assert!(status.contains("`ottla topic add-partitions letters --total 2`"), "{status}");

            add_second_partition(&cluster).await;
            cluster.sleep(10.0).await;
            cluster.kill_process(1).await;
            cluster.start([1]).await.unwrap();
            cluster.until_owner().await;
            assert_second_partition_continues(&cluster).await;
        });
    }
}

/// Only a backup whose retention differs from the topic's gets a last upload, which finds the conflict.
#[test]
fn a_backup_of_another_history_stays_listed_and_is_not_joined_although_the_log_has_its_leader_epoch() {
    for (policy, cause) in [("compact", Cause::Conflict), ("compact,delete", Cause::BackupEnded)] {
        with_bucket(
            1,
            "ottla.tier.lag.max.ms=2000 ottla.tier.delete.delay.ms=3600000",
            move |mut cluster| async move {
                sim_cluster::expect_errors(&["does not own the bucket"]);
                cluster.create(TOPIC, &[1], "").await;
                cluster.write(TOPIC, 1).await;
                cluster.sleep(10.0).await;
                let snapshot = cluster.machines[&1].disk().durable_image();
                cluster.configure(&format!("cleanup.policy={policy}")).await;
                cluster.write(TOPIC, 4).await;
                cluster.sleep(30.0).await;

                cluster.kill(1).await;
                start_on(&mut cluster, snapshot).await;
                cluster.write(TOPIC, 9).await;
                admin(&cluster, 1, Request::Run(Operation::ClaimBucket)).await;
                cluster.until_it_is(1, |it| it.head(TOPIC).discards.len()).await;

                let mut query = DescribeDiscards { topic: Some(TOPIC.to_owned()), ..Default::default() };
                let listed = cluster.query(1, &query).await.unwrap().partitions.remove(0).discards.remove(0);
                assert_eq!((listed.cause, listed.offsets), (cause, 5));

                query.selection = Some(Selection::default());
                let planned = cluster.query(1, &query).await.unwrap().partitions.remove(0);
                assert!(planned.discards.is_empty() || planned.obstacle.is_some(), "{planned:?}");
            },
        );
    }
}

#[test]
fn a_claim_does_not_hide_the_records_of_a_topic_that_was_tiered_after_the_snapshot_of_the_disks() {
    with_bucket(1, "ottla.tier.lag.max.ms=2000", move |mut cluster| async move {
        sim_cluster::expect_errors(&["does not own the bucket", "the log does not fit the bucket"]);
        cluster.create(TOPIC, &[1], "").await;
        cluster.write(TOPIC, 1).await;
        cluster.sleep(10.0).await;
        let snapshot = cluster.machines[&1].disk().durable_image();
        cluster.configure(TIERED).await;
        cluster.write(TOPIC, 9).await;
        cluster.sleep(30.0).await;

        cluster.kill(1).await;
        let preview = start_on(&mut cluster, snapshot).await;
        assert!(preview.contains("remote.storage.enable=true of letters"), "{preview}");
        admin(&cluster, 1, Request::Run(Operation::ClaimBucket)).await;

        let problems = |it: &BucketCluster| it.running[&1].broker().tiering.as_ref().unwrap().problems().concat();
        cluster.until_it_is(true, |it| problems(it).contains("does not fit")).await;
        cluster.kill_process(1).await;
        cluster.start([1]).await.unwrap();
        cluster.until_it_is(10, |it| it.partition().leader.map_or(0, |_| it.offsets(1)[2])).await;
        cluster.assert_reads(1, 0..10).await;
    });
}
