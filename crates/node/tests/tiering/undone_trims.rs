//! Tests the ordinary work on a tiered log whose trim was undone. Its local start may lie inside a batch, and it does not
//! know the leader epochs below that.
use private_api::deleted_topics::TopicOperation;
use protocol::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use record::{BatchBuilder, BrokerId, Offset, Timestamp};

use super::deleted_topics::{delete, restore_of, run, until_in_sync};
use super::fixture::*;
use super::incomplete_copies::stored_key;

const COMPACTED: &str = "cleanup.policy=compact,delete min.compaction.lag.ms=86400000";
const OFF: &str = "remote.storage.enable=false remote.log.delete.on.disable=true";

async fn trim_and_undo(cluster: &BucketCluster, offset: i64) {
    cluster.delete_records(offset).await;
    undo(cluster).await;
}

async fn undo(cluster: &BucketCluster) {
    let (topic, (name, configs, selection)) = (TOPIC.to_owned(), Default::default());
    run(cluster, TopicOperation::RestoreRecords { topic, name, configs, selection }).await.unwrap();
    cluster.until_it_is(true, |it| it.partition().isr.iter().all(|id| it.offsets(id.0)[0] == 0)).await;
    run(cluster, TopicOperation::EndRestore { topic: TOPIC.to_owned() }).await.unwrap();
    cluster.sleep(5.0).await;
}

/// Writes the offsets 0 to 6, and leaves the local start at 5, inside the last batch.
async fn split_batch(cluster: &BucketCluster, replicas: &[i32]) {
    cluster.create(TOPIC, replicas, TIERED).await;
    cluster.write(TOPIC, 4).await;
    let mut batch = BatchBuilder::default();
    for value in [b"4", b"5", b"6"] {
        batch.append(Timestamp(cluster.now_ms()), None, Some(value));
    }
    cluster.produce(TOPIC, batch).await;

    trim_and_undo(cluster, 5).await;
    assert_eq!(cluster.offsets(replicas[0]), [0, 5, 7]);
}

#[test]
fn a_new_replica_begins_with_the_batch_that_has_its_leader_s_local_start() {
    with_bucket(3, "follower.fetch.last.tiered.offset.enable=false", |mut cluster| async move {
        split_batch(&cluster, &[2]).await;
        cluster.move_to_brokers(&[2, 3]).await;
        assert_eq!(cluster.offsets(3), [0, 4, 7]);

        cluster.kill(3).await;
        cluster.start([3]).await.unwrap();
        cluster.move_to_brokers(&[3]).await;
        cluster.write(TOPIC, 1).await;
        cluster.assert_reads(3, 0..8).await;
    });
}

#[test]
fn a_log_whose_local_start_is_inside_a_batch_moves_to_another_directory() {
    with_bucket(1, "log.dirs=/data,/other", |cluster| async move {
        split_batch(&cluster, &[1]).await;
        let directory = |it: &BucketCluster| {
            it.running[&1].broker().replicas.partition(TOPIC, 0).unwrap().directory().path().display().to_string()
        };
        let path = if directory(&cluster) == "/data" { "/other" } else { "/data" }.to_owned();

        let topics =
            vec![AlterReplicaLogDirTopic { name: TOPIC.to_owned(), partitions: vec![0], ..Default::default() }];
        let dirs = vec![AlterReplicaLogDir { path: path.clone(), topics, ..Default::default() }];
        cluster.ask(1, &AlterReplicaLogDirsRequest { dirs, ..Default::default() }, 2).await;
        cluster.until_it_is(path, directory).await;
        cluster.assert_reads(1, 0..7).await;
    });
}

#[test]
fn a_local_start_inside_a_batch_becomes_the_start_of_all_replicas_at_a_switch_off() {
    with_bucket(3, "", |cluster| async move {
        split_batch(&cluster, &[2]).await;
        cluster.move_to_brokers(&[2, 3]).await;
        cluster.configure(OFF).await;
        cluster.until_it_is([[5, 5, 7]; 2], |it| [it.offsets(2), it.offsets(3)]).await;
    });
}

#[test]
fn a_switch_off_copies_nothing_from_a_tail_that_a_restore_has_skipped() {
    for has_undone_trim in [false, true] {
        with_bucket(2, "", move |mut cluster| async move {
            sim_cluster::expect_errors(&["a stray log is kept"]);
            cluster.create(TOPIC, &[2], TIERED).await;
            cluster.write(TOPIC, 2).await;
            trim_and_undo(&cluster, 1).await;
            let mut skipped = BatchBuilder::default();
            skipped.append(Timestamp(cluster.now_ms()), None, Some(b"skipped"));
            cluster.produce(TOPIC, skipped).await;

            cluster.stop(2).await;
            cluster.sleep(30.0).await;
            let id = delete(&cluster).await;
            run(&cluster, restore_of(id, TOPIC, true)).await.unwrap();
            until_in_sync(&cluster, id, 1).await;
            cluster.start([2]).await.unwrap();
            cluster.write(TOPIC, 4).await;
            cluster.until_it_is(5, BucketCluster::tiered_end).await;

            cluster.move_to_brokers(&[1, 2]).await;
            match has_undone_trim {
                true => trim_and_undo(&cluster, 5).await,
                false => drop(cluster.log(1, TOPIC).delete_local_below(Offset(5)).await),
            }
            assert_eq!((cluster.partition().leader, cluster.offsets(1)), (Some(BrokerId(1)), [0, 5, 6]));

            cluster.configure(OFF).await;

            // Nothing shows where the stray has diverged below an undone trim, so only the bucket keeps those records.
            let start = if has_undone_trim { 5 } else { 1 };
            cluster.until_it_is([[start, start, 6]; 2], |it| [it.offsets(1), it.offsets(2)]).await;
            cluster.assert_reads(1, start..6).await;
        });
    }
}

#[test]
fn the_lost_object_of_a_batch_with_the_local_start_is_uploaded_again() {
    with_bucket(1, "", |cluster| async move {
        sim_cluster::expect_errors(&["remote records cannot be read"]);
        cluster.create(TOPIC, &[1], TIERED).await;
        cluster.write(TOPIC, 1).await;
        trim_and_undo(&cluster, 1).await;
        let mut batch = BatchBuilder::default();
        for value in [b"1", b"2"] {
            batch.append(Timestamp(cluster.now_ms()), None, Some(value));
        }
        cluster.produce(TOPIC, batch).await;
        trim_and_undo(&cluster, 2).await;

        let lost = *cluster.head(TOPIC).entries.last().unwrap();
        assert_eq!((lost.start(), cluster.offsets(1)), (Offset(1), [0, 2, 3]));
        cluster.store.lose(&stored_key(&cluster, &cluster.key(TOPIC).object(&lost.id)));
        assert!(offsets_in(&cluster.fetch(1, &fetch_request(&[(TOPIC, 1)])).await).is_err());

        cluster.until_it_is(false, |it| it.head(TOPIC).entries.contains(&lost)).await;
        cluster.sleep(60.0).await;
        cluster.assert_reads(1, 0..3).await;
    });
}

#[test]
fn a_follower_that_has_missed_the_trim_keeps_no_diverged_records_below_it() {
    for configs in [TIERED, COMPACTED] {
        // The follower returns before the leader has its records back, or after that.
        for is_early in [false, true] {
            with_bucket(3, "", move |mut cluster| async move {
                sim_cluster::fault_errors::LOST_LOGS.expect();
                sim_cluster::expect_errors(&["set aside"]);
                cluster.create(TOPIC, &[2, 3], configs).await;
                cluster.write(TOPIC, 4).await;
                cluster.sleep(5.0).await;
                cluster.stop(3).await;
                for _ in 0..2 {
                    let mut batch = BatchBuilder::default();
                    batch.append(Timestamp(cluster.now_ms()), Some(b"key"), Some(b"diverged"));
                    cluster.produce(TOPIC, batch).await;
                }

                cluster.kill(2).await;
                cluster.sleep(20.0).await;
                cluster.start([3]).await.unwrap();
                assert!(cluster.elects_uncleanly().await);
                cluster.write(TOPIC, 4).await;
                cluster.delete_records(5).await;

                cluster.store.set_reachable(3, !is_early);
                let (topic, (name, configs, selection)) = (TOPIC.to_owned(), Default::default());
                run(&cluster, TopicOperation::RestoreRecords { topic, name, configs, selection }).await.unwrap();
                cluster.sleep(20.0).await;
                cluster.start([2]).await.unwrap();
                until_in_sync(&cluster, cluster.key(TOPIC).topic, 2).await;
                cluster.store.set_reachable(3, true);
                cluster.until_it_is([0, 0], |it| [it.offsets(2)[0], it.offsets(3)[0]]).await;

                cluster.stop(3).await;
                cluster.sleep(5.0).await;
                cluster.assert_reads(2, 0..8).await;
            });
        }
    }
}

#[test]
fn a_replica_that_has_missed_the_restore_does_not_repeat_the_trim_as_the_leader() {
    for (configs, trim) in [(TIERED, 5), (TIERED, 8), (COMPACTED, 5), (COMPACTED, 8)] {
        for is_snapshot in [false, true] {
            with_bucket(3, "", move |mut cluster| async move {
                sim_cluster::fault_errors::LOST_LOGS.expect();
                cluster.create(TOPIC, &[2, 3], configs).await;
                cluster.write(TOPIC, 8).await;
                cluster.delete_records(trim).await;
                cluster.sleep(70.0).await;

                if is_snapshot {
                    let snapshot = cluster.machines[&3].disk().durable_image();
                    undo(&cluster).await;
                    cluster.kill(3).await;
                    cluster.machines[&3].replace_disk(snapshot);
                } else {
                    cluster.kill(3).await;
                    cluster.move_to_brokers(&[2]).await;
                    undo(&cluster).await;
                    cluster.reassign(1, &[2, 3]).await;
                }
                cluster.sleep(20.0).await;
                cluster.start([3]).await.unwrap();
                until_in_sync(&cluster, cluster.key(TOPIC).topic, 2).await;

                cluster.stop(2).await;
                cluster.sleep(30.0).await;
                assert_eq!(cluster.offsets(3)[0], 0, "{configs} {trim} {is_snapshot}");
                cluster.assert_reads(3, 0..8).await;
            });
        }
    }
}

#[test]
fn a_stray_that_may_have_diverged_below_an_undone_trim_does_not_stand_in_for_a_lost_object() {
    with_bucket(3, "", |mut cluster| async move {
        sim_cluster::fault_errors::LOST_LOGS.expect();
        sim_cluster::expect_errors(&["a stray log is kept", "remote records cannot be read"]);
        cluster.create(TOPIC, &[2, 3], TIERED).await;
        cluster.stop(3).await;
        for _ in 0..6 {
            let mut batch = BatchBuilder::default();
            batch.append(Timestamp(cluster.now_ms()), None, Some(b"diverged"));
            cluster.produce(TOPIC, batch).await;
        }

        cluster.kill(2).await;
        cluster.sleep(20.0).await;
        cluster.start([3]).await.unwrap();
        assert!(cluster.elects_uncleanly().await);
        cluster.move_to_brokers(&[3]).await;
        cluster.write(TOPIC, 7).await;
        trim_and_undo(&cluster, 6).await;
        cluster.start([2]).await.unwrap();
        cluster.sleep(20.0).await;

        cluster.objects(cluster.key(TOPIC)).iter().for_each(|key| _ = cluster.store.lose(key));
        for _ in 0..10 {
            assert!(offsets_in(&cluster.fetch(3, &fetch_request(&[(TOPIC, 0)])).await).is_err());
            cluster.sleep(30.0).await;
        }
    });
}
