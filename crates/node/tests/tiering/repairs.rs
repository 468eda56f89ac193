//! Tests the repair of damaged records from tiered objects, older backups and replicas, and when they are given up.
use std::io::IoSlice;
use std::path::PathBuf;

use env::sim::disk::{Call, Fault};
use env::{Disk, OpenOptions};
use private_api::health::{FaultyRange, RepairState};
use private_api::repair::RepairTopic;
use record::{Batches, Offset};

use super::backups::{COMPACTED, KEYS, keys, put};
use super::fixture::*;

/// Flips a bit in the batch at `offset`, and has the damage found. Returns the file with its intact content.
async fn damage(cluster: &BucketCluster, id: i32, offset: i64) -> (PathBuf, Vec<u8>) {
    sim_cluster::fault_errors::CORRUPTION.expect();
    let log = cluster.log(id, TOPIC);
    let disk = cluster.machines[&id].disk();
    for entry in disk.read_dir(&log.directory()).unwrap().iter().filter(|entry| entry.name.ends_with(".log")) {
        let path = log.directory().join(&entry.name);
        let bytes = disk.visible(&path).unwrap();
        let mut batches = Batches::new(&bytes);
        if batches.any(|batch| batch.unwrap().base_offset() == Offset(offset)) {
            disk.open(&path, OpenOptions::WRITE).unwrap().sync_data().unwrap();
            disk.rot(&path, batches.position() as u64 - 1, 1);
            assert!(log.read_chunk(Offset(offset)..Offset(offset + 1)).await.unwrap().is_err());
            return (path, bytes);
        }
    }
    panic!("broker {id} has no batch at offset {offset}");
}

fn put_back(cluster: &BucketCluster, id: i32, (path, bytes): &(PathBuf, Vec<u8>)) {
    let disk = cluster.machines[&id].disk();
    disk.set_wall_ms(cluster.now_ms());
    let file = disk.open(path, OpenOptions::WRITE).unwrap();
    file.write_all_at(&[IoSlice::new(bytes)], 0).unwrap();
    file.sync_data().unwrap();
}

async fn until_repaired(cluster: &BucketCluster, id: i32) {
    cluster.until_it_is(Vec::new(), |it| it.log(id, TOPIC).faulty_ranges()).await;
}

async fn first_range(cluster: &BucketCluster, id: i32) -> FaultyRange {
    cluster.query(id, &RepairTopic { topic: TOPIC.to_owned(), ..RepairTopic::default() }).await.unwrap().remove(0)
}

async fn give_up(cluster: &BucketCluster, id: i32, is_forced: bool) {
    let query = RepairTopic { topic: TOPIC.to_owned(), give_up: vec![(0, 0..3)], is_forced, ..RepairTopic::default() };
    cluster.query(id, &query).await.unwrap();
}

async fn has_record(cluster: &BucketCluster, id: i32, offset: i64) -> bool {
    let read = cluster.log(id, TOPIC).read_chunk(Offset(offset)..Offset(offset + 1)).await.unwrap().unwrap();
    Batches::new(&read.batches).any(|batch| batch.unwrap().record_count() > 0)
}

/// Writes the keys `deleted` and `kept`, and waits for their backup.
async fn create_compacted(cluster: &BucketCluster, replicas: &[i32]) {
    cluster.create(TOPIC, replicas, &COMPACTED.replace("=2000", "=20000")).await;
    put(cluster, "deleted", Some(b"value")).await;
    put(cluster, "kept", Some(b"value")).await;
    cluster.until_it_is(2, BucketCluster::tiered_end).await;
}

/// Deletes the first key, and writes others until broker 2 has removed the tombstone.
async fn delete_and_compact(cluster: &BucketCluster) {
    put(cluster, "deleted", None).await;
    for index in 0..20 {
        cluster.sleep(4.0).await;
        put(cluster, &format!("other-{index}"), Some(&[0; VALUE_BYTES])).await;
    }
    cluster.until_it_is(Offset(3), |it| it.log(2, TOPIC).removal_horizon().end).await;
}

#[test]
fn tiered_objects_repair_a_file_that_cannot_be_read() {
    with_bucket(2, KEYS, |cluster| async move {
        cluster.create(TOPIC, &[2], TIERED).await;
        cluster.write(TOPIC, 7).await;
        cluster.until_it_is(7, BucketCluster::tiered_end).await;
        cluster.sleep(3.0).await;

        let log = cluster.log(2, TOPIC);
        let disk = cluster.machines[&2].disk();
        let path = log.directory().join("00000000000000000003.log");
        disk.inject(Fault::input_output(Call::Read).on_path(path.to_str().unwrap()).times(u64::MAX));
        assert!(log.read_chunk(Offset(3)..Offset(6)).await.unwrap().is_err());
        cluster.until_it_is(false, |_| disk.visible(&path).is_some()).await;

        assert_eq!(cluster.offsets(2), [0, 0, 7]);
        cluster.assert_reads(2, 0..7).await;
    });
}

#[test]
fn damage_in_the_only_replica_does_not_stop_its_uploads_and_stays_on_the_disk_until_it_is_settled() {
    for (is_put_back, last) in [(true, 2), (false, 2), (true, 3), (false, 3)] {
        with_bucket(3, "", move |cluster| async move {
            sim_cluster::expect_errors(&["remote records cannot be read"]);
            cluster.create(TOPIC, &[2], REMOTE).await;
            cluster.store.set_down(true);
            cluster.write(TOPIC, 10).await;
            cluster.sleep(3.0).await;
            let file = damage(&cluster, 2, 4).await;
            cluster.store.set_down(false);
            cluster.until_it_is(true, |it| it.tiered_end() >= 9).await;
            cluster.sleep(60.0).await;
            assert_eq!(cluster.offsets(2), [0, 3, 10]);
            assert_eq!(first_range(&cluster, 2).await.repair, Some(RepairState::Lost));

            if is_put_back {
                put_back(&cluster, 2, &file);
                until_repaired(&cluster, 2).await;
            }
            cluster.move_to_brokers(&[last]).await;
            if !is_put_back {
                cluster.sleep(30.0).await;
                let query = RepairTopic { topic: TOPIC.to_owned(), give_up: vec![(0, 4..5)], ..RepairTopic::default() };
                cluster.query(last, &query).await.unwrap();
            }
            cluster.until_it_is((is_put_back, last, 5), |it| (is_put_back, last, it.offsets(last)[1].min(5))).await;

            let data = cluster.fetch(last, &fetch_request(&[(TOPIC, 4)])).await;
            assert_eq!(offsets_in(&data).unwrap().contains(&4), is_put_back);
            cluster.assert_reads(last, 5..10).await;
        });
    }
}

#[test]
fn a_damaged_range_that_has_left_with_a_full_or_lost_disk_is_reported_and_can_be_given_up() {
    for is_disk_lost in [false, true] {
        with_bucket(2, KEYS, move |mut cluster| async move {
            sim_cluster::expect_errors(&["remote records cannot be read"]);
            cluster.create(TOPIC, &[2], REMOTE).await;
            cluster.store.set_down(true);
            let mut end = cluster.begin_transaction("aborted", cluster.now_ms()).await;
            end.committed = false;
            cluster.end_transaction(&end).await;
            cluster.sleep(3.0).await;
            cluster.write(TOPIC, 9).await;
            cluster.sleep(3.0).await;

            // The abort marker is lost.
            damage(&cluster, 2, 1).await;
            cluster.store.set_down(false);
            cluster.until_it_is(11, BucketCluster::tiered_end).await;
            if is_disk_lost {
                cluster.lose_disk(2).await;
                cluster.sleep(20.0).await;
                cluster.start([2]).await.unwrap();
                assert!(cluster.elects_uncleanly().await);
            } else {
                cluster.fill_disk(2, 95);
                cluster.until_it_is(true, |it| it.offsets(2)[1] > 2).await;
                assert!(cluster.machines[&2].disk().files().iter().any(|(path, _)| path.ends_with(".damaged")));
                cluster.stop(2).await;
                cluster.start([2]).await.unwrap();
            }

            let problems = |it: &BucketCluster| it.running[&2].broker().tiering.as_ref().unwrap().problems().concat();
            cluster.until_it_is(true, |it| problems(it).contains("The offsets 1 to 1 were damaged")).await;
            let range = first_range(&cluster, 2).await;
            assert_eq!((range.start, range.end, range.repair), (1, Some(2), Some(RepairState::Lost)));

            give_up(&cluster, 2, false).await;
            cluster.sleep(60.0).await;
            assert_eq!(problems(&cluster), "");
            let data = cluster.fetch(2, &fetch_request(&[(TOPIC, 1)])).await;
            let Some(protocol::Records::InMemory(bytes)) = &data.records else { panic!("{data:?}") };
            let marker = Batches::new(bytes).next().unwrap().unwrap();
            assert!(marker.is_control() && marker.base_offset() == Offset(1));
            cluster.assert_reads(2, 2..11).await;
        });
    }
}

#[test]
fn records_that_were_damaged_at_their_upload_reach_the_bucket_soon_after_their_repair() {
    for (configs, is_backup) in [(TIERED, false), ("cleanup.policy=compact", true)] {
        with_bucket(2, KEYS, move |cluster| async move {
            cluster.create(TOPIC, &[2], &format!("{configs} min.compaction.lag.ms=3600000")).await;
            cluster.store.set_down(true);
            cluster.write(TOPIC, 10).await;
            cluster.sleep(3.0).await;
            let file = damage(&cluster, 2, 4).await;
            cluster.store.set_down(false);
            cluster.until_it_is(if is_backup { 4 } else { 10 }, BucketCluster::tiered_end).await;

            cluster.sleep(60.0).await;
            let has_hole = |it: &BucketCluster| it.head(TOPIC).entries.iter().any(|entry| entry.is_faulty);
            assert_eq!(has_hole(&cluster), !is_backup);

            put_back(&cluster, 2, &file);
            let waited = cluster.until_it_is((10, false), |it| (it.tiered_end(), has_hole(it))).await;
            assert!(waited.as_secs() < 30, "{waited:?}");
        });
    }
}

#[test]
fn an_older_backup_repairs_a_compacted_log_and_brings_no_deleted_key_back() {
    with_bucket(2, KEYS, |cluster| async move {
        create_compacted(&cluster, &[2]).await;
        let replaced_ms = cluster.head(TOPIC).replaced_ms;
        delete_and_compact(&cluster).await;

        damage(&cluster, 2, 1).await;
        until_repaired(&cluster, 2).await;
        assert_eq!(cluster.head(TOPIC).replaced_ms, replaced_ms, "the backup still has the deleted key");
        assert!(has_record(&cluster, 2, 1).await && !has_record(&cluster, 2, 0).await);
    });
}

#[test]
fn a_backup_that_ends_before_a_removed_tombstone_stays_and_is_taken_only_by_force() {
    with_bucket(2, KEYS, |cluster| async move {
        create_compacted(&cluster, &[2]).await;
        cluster.store.set_down(true);
        delete_and_compact(&cluster).await;
        damage(&cluster, 2, 1).await;
        cluster.store.set_down(false);
        cluster.sleep(150.0).await;

        give_up(&cluster, 2, false).await;
        cluster.sleep(12.0).await;
        let range = first_range(&cluster, 2).await;
        assert_eq!(range.repair, Some(RepairState::NeedsCopy), "{range:?}");
        assert!(range.detail.unwrap().contains("may have been deleted from offset 2 on"));

        give_up(&cluster, 2, true).await;
        until_repaired(&cluster, 2).await;
        assert_eq!(keys(&cluster).await[..2], ["deleted", "kept"]);
    });
}

#[test]
fn replicas_that_are_compacted_differently_and_both_damaged_repair_each_other() {
    with_bucket(3, KEYS, |cluster| async move {
        create_compacted(&cluster, &[2, 3]).await;
        cluster.store.set_down(true);
        let _pause = cluster.log(3, TOPIC).pause_cleaner();
        delete_and_compact(&cluster).await;

        // Broker 3 stays damaged at first, since it cannot write the segment.
        let disk = cluster.machines[&3].disk();
        disk.inject(Fault::no_space(Call::Write).on_path(".2.log").times(6));
        damage(&cluster, 3, 7).await;
        damage(&cluster, 2, 1).await;
        until_repaired(&cluster, 2).await;
        assert!(cluster.log(3, TOPIC).is_faulty_at(Offset(7)));
        assert!(has_record(&cluster, 2, 1).await && !has_record(&cluster, 2, 0).await);

        until_repaired(&cluster, 3).await;
        assert!(has_record(&cluster, 3, 7).await);
    });
}

/// Writes a segment with the offsets 0 to 4, of which broker 2 removes offset 1. Broker 3 compacts nothing while the
/// result exists.
async fn compact_on_broker_2(cluster: &BucketCluster, size_step: usize) -> impl Sized + use<> {
    sim_cluster::fault_errors::CORRUPTION.expect();
    cluster.create(TOPIC, &[2, 3], &format!("{COMPACTED} ottla.backup=false segment.ms=1000")).await;
    let pause = cluster.log(3, TOPIC).pause_cleaner();
    for (index, key) in ["a", "b", "b", "c", "d"].into_iter().enumerate() {
        put(cluster, key, Some(&vec![0; 50 + index * size_step])).await;
    }
    cluster.sleep(2.0).await;
    put(cluster, "e", Some(b"value")).await;
    cluster.until_it_is(Offset(5), |it| it.log(2, TOPIC).compacted_end()).await;
    cluster.sleep(5.0).await;
    pause
}

async fn first_offsets(cluster: &BucketCluster, id: i32) -> Vec<i64> {
    let read = cluster.log(id, TOPIC).read_chunk(Offset(0)..Offset(5)).await.unwrap().unwrap();
    Batches::new(&read.batches).map(|batch| batch.unwrap().base_offset().0).collect()
}

fn first_segment(cluster: &BucketCluster, id: i32, suffix: &str) -> PathBuf {
    cluster.log(id, TOPIC).directory().join(format!("{:020}.{suffix}", 0))
}

#[test]
fn the_less_compacted_segment_of_another_replica_does_not_pass_for_one_s_own() {
    // With values of equal size, the recorded size falls between two batches of the other file.
    for (size_step, restarts) in [(0, true), (7, true), (0, false)] {
        with_bucket(3, KEYS, move |mut cluster| async move {
            let _pause = compact_on_broker_2(&cluster, size_step).await;
            let bytes = cluster.machines[&3].disk().visible(first_segment(&cluster, 3, "log")).unwrap();
            let foreign = (first_segment(&cluster, 2, "1.log"), bytes);
            if restarts {
                cluster.stop(2).await;
                put_back(&cluster, 2, &foreign);
                cluster.start([2]).await.unwrap();
            } else {
                put_back(&cluster, 2, &foreign);
            }

            cluster.until_it_is(false, |it| it.machines[&2].disk().visible(&foreign.0).is_some()).await;
            until_repaired(&cluster, 2).await;
            assert_eq!(first_offsets(&cluster, 2).await, [0, 2, 3, 4]);
        });
    }
}

#[test]
fn the_more_compacted_segment_of_another_replica_is_found_and_repaired() {
    with_bucket(3, KEYS, |mut cluster| async move {
        let _pause = compact_on_broker_2(&cluster, 0).await;
        let path = first_segment(&cluster, 2, "1.log");
        let disk = cluster.machines[&2].disk();
        let own = disk.visible(&path).unwrap();
        let kept = Batches::new(&own).flatten().filter(|batch| batch.base_offset() != Offset(2));
        let foreign: Vec<u8> = kept.flat_map(|batch| batch.bytes().to_vec()).collect();

        cluster.stop(2).await;
        env::disk::replace_file(&disk, &path, &foreign).unwrap();
        cluster.start([2]).await.unwrap();
        cluster.until_it_is(false, |_| disk.visible(&path).is_some()).await;
        until_repaired(&cluster, 2).await;
        assert_eq!(first_offsets(&cluster, 2).await, [0, 2, 3, 4]);
    });
}

/// Restarts the broker with a first segment that lacks these batches, like that of a replica which has copied a compacted log.
async fn remove_batches(cluster: &mut BucketCluster, id: i32, offsets: &[i64]) {
    let path = first_segment(cluster, id, "log");
    cluster.stop(id).await;

    let disk = cluster.machines[&id].disk();
    let own = disk.visible(&path).unwrap();
    let kept = Batches::new(&own).flatten().filter(|batch| !offsets.contains(&batch.base_offset().0));
    let foreign: Vec<u8> = kept.flat_map(|batch| batch.bytes().to_vec()).collect();
    env::disk::replace_file(&disk, &path, &foreign).unwrap();
    cluster.start([id]).await.unwrap();
}

async fn create_with_five_records(cluster: &BucketCluster, replicas: &[i32]) {
    sim_cluster::fault_errors::CORRUPTION.expect();
    cluster.create(TOPIC, replicas, "").await;
    for key in ["a", "b", "c", "d", "e"] {
        put(cluster, key, Some(b"value")).await;
    }
    cluster.sleep(3.0).await;
}

#[test]
fn a_compacted_file_does_not_pass_for_a_segment_that_was_never_rewritten() {
    for lacking in [&[2][..], &[2, 4]] {
        with_bucket(3, KEYS, move |mut cluster| async move {
            create_with_five_records(&cluster, &[2, 3]).await;
            remove_batches(&mut cluster, 3, lacking).await;
            cluster.sleep(30.0).await;
            until_repaired(&cluster, 3).await;
            assert_eq!(first_offsets(&cluster, 3).await, [0, 1, 2, 3, 4]);
        });
    }
}

#[test]
fn a_file_that_may_be_another_replica_s_supplies_only_what_the_sources_lack() {
    with_bucket(3, KEYS, |mut cluster| async move {
        create_with_five_records(&cluster, &[2, 3]).await;
        remove_batches(&mut cluster, 3, &[2, 4]).await;

        // Broker 2 stays damaged, since it cannot write the segment.
        cluster.machines[&2].disk().inject(Fault::no_space(Call::Write).on_path(".2.log").times(u64::MAX));
        damage(&cluster, 2, 1).await;
        until_repaired(&cluster, 3).await;
        assert!(cluster.log(2, TOPIC).is_faulty_at(Offset(1)));
        assert_eq!(first_offsets(&cluster, 3).await, [0, 1, 2, 3, 4]);
    });
}

#[test]
fn a_file_that_may_be_another_replica_s_waits_for_a_source_that_is_away() {
    with_bucket(3, KEYS, |mut cluster| async move {
        create_with_five_records(&cluster, &[1, 2, 3]).await;
        cluster.stop(2).await;
        remove_batches(&mut cluster, 3, &[2, 4]).await;
        damage(&cluster, 1, 2).await;
        cluster.sleep(60.0).await;
        assert!(cluster.log(3, TOPIC).is_faulty_at(Offset(4)));

        cluster.start([2]).await.unwrap();
        for id in [1, 3] {
            until_repaired(&cluster, id).await;
            cluster.until_it_is([0, 0, 5], |it| it.offsets(id)).await;
            assert_eq!(first_offsets(&cluster, id).await, [0, 1, 2, 3, 4]);
        }
    });
}

#[test]
fn the_gaps_of_a_formerly_compacted_topic_do_not_pass_for_lost_records() {
    with_bucket(3, KEYS, |cluster| async move {
        cluster.create(TOPIC, &[1], &format!("{COMPACTED} ottla.backup=false")).await;
        for key in ["kept", "again", "again", "again", "last"] {
            put(&cluster, key, Some(&[0; VALUE_BYTES])).await;
        }
        cluster.write(TOPIC, 6).await;
        cluster.until_it_is(true, |it| it.log(1, TOPIC).compacted_end() >= Offset(4)).await;
        cluster.configure("cleanup.policy=delete").await;

        // The copies have the gap, but were never compacted.
        cluster.move_to_brokers(&[2, 3]).await;
        cluster.sleep(10.0).await;
        damage(&cluster, 3, 0).await;
        damage(&cluster, 3, 3).await;
        assert!(cluster.log(3, TOPIC).is_faulty_at(Offset(1)));

        until_repaired(&cluster, 3).await;
        cluster.until_it_is(cluster.offsets(2), |it| it.offsets(3)).await;
        assert!(has_record(&cluster, 3, 0).await && has_record(&cluster, 3, 3).await);
    });
}

/// Damages offset 1 on all replicas of a new topic, and returns the intact file of the last one.
async fn lose_record(cluster: &BucketCluster, replicas: &[i32]) -> (PathBuf, Vec<u8>) {
    cluster.create(TOPIC, replicas, "").await;
    cluster.write(TOPIC, 3).await;
    cluster.sleep(3.0).await;
    let mut file = None;
    for id in replicas {
        file = Some(damage(cluster, *id, 1).await);
    }
    cluster.sleep(15.0).await;
    assert_eq!(first_range(cluster, replicas[0]).await.repair, Some(RepairState::Lost));
    file.unwrap()
}

#[test]
fn records_are_not_given_up_just_after_another_replica_has_got_its_file_back() {
    with_bucket(3, KEYS, |cluster| async move {
        let file = lose_record(&cluster, &[2, 3]).await;
        put_back(&cluster, 3, &file);
        give_up(&cluster, 2, false).await;
        until_repaired(&cluster, 2).await;
        assert!(has_record(&cluster, 2, 1).await);
    });
}

#[test]
fn a_give_up_spreads_neither_to_nor_past_a_replica_that_is_away_and_has_its_file_back() {
    with_bucket(3, KEYS, |mut cluster| async move {
        let file = lose_record(&cluster, &[2, 1, 3]).await;
        give_up(&cluster, 2, false).await;
        until_repaired(&cluster, 2).await;
        cluster.kill_process(3).await;
        put_back(&cluster, 3, &file);
        cluster.sleep(45.0).await;
        assert_eq!(first_range(&cluster, 1).await.repair, Some(RepairState::Waiting));

        cluster.start([3]).await.unwrap();
        for id in [3, 1] {
            until_repaired(&cluster, id).await;
            assert!(has_record(&cluster, id, 1).await, "broker {id}");
        }
    });
}

#[test]
fn a_move_keeps_a_log_with_records_that_its_new_copy_has_given_up() {
    with_bucket(3, KEYS, |mut cluster| async move {
        sim_cluster::expect_errors(&["a stray log is kept"]);
        let file = lose_record(&cluster, &[2, 3]).await;
        give_up(&cluster, 2, false).await;
        until_repaired(&cluster, 2).await;
        cluster.kill_process(3).await;
        put_back(&cluster, 3, &file);
        cluster.start([3]).await.unwrap();
        until_repaired(&cluster, 3).await;
        assert!(has_record(&cluster, 3, 1).await && !has_record(&cluster, 2, 1).await);

        cluster.move_to_brokers(&[2, 1]).await;
        cluster.sleep(15.0).await;
        let broker = &cluster.running[&3];
        let directory = broker.directories().online().next().unwrap();
        assert_eq!(broker.broker().replicas.kept_strays_count(directory), 1);
    });
}

#[test]
fn a_move_sets_the_damaged_bytes_of_the_only_replica_aside() {
    with_bucket(3, KEYS, |cluster| async move {
        cluster.create(TOPIC, &[2], "").await;
        cluster.write(TOPIC, 4).await;
        cluster.sleep(3.0).await;
        damage(&cluster, 2, 1).await;
        cluster.move_to_brokers(&[3]).await;

        let names = |it: &BucketCluster| {
            let files = it.machines[&2].disk().files();
            let of_topic = files.iter().filter(|(path, _)| path.contains(TOPIC));
            of_topic.filter_map(|(path, _)| Some(path.rsplit_once('.')?.1.to_owned())).collect::<Vec<_>>()
        };
        cluster.until_it_is(vec!["damaged".to_owned()], names).await;
    });
}

#[test]
fn a_diverged_stray_does_not_fill_the_gap_with_which_a_compacted_copy_begins() {
    with_bucket(3, KEYS, |mut cluster| async move {
        sim_cluster::fault_errors::LOST_LOGS.expect();
        let configs = "cleanup.policy=compact min.cleanable.dirty.ratio=0 ottla.backup=false min.insync.replicas=1";
        cluster.create(TOPIC, &[3, 2], configs).await;
        cluster.stop(2).await;
        put(&cluster, "diverged", Some(b"value")).await;
        cluster.stop(3).await;
        cluster.start([2]).await.unwrap();
        assert!(cluster.elects_uncleanly().await);

        cluster.write(TOPIC, 4).await;
        cluster.until_it_is(Offset(3), |it| it.log(2, TOPIC).compacted_end()).await;
        cluster.move_to_brokers(&[1]).await;
        cluster.start([3]).await.unwrap();
        cluster.sleep(20.0).await;

        cluster.stop(2).await;
        assert_eq!(offsets_below(&cluster, 1, 3).await, [2]);

        damage(&cluster, 1, 2).await;
        cluster.sleep(20.0).await;
        let range = first_range(&cluster, 1).await;
        assert!(range.detail.as_ref().is_some_and(|it| it.contains("broker 3 may have diverged")), "{range:?}");
    });
}

#[test]
fn a_bad_sector_of_the_only_replica_costs_only_its_batch_and_only_while_it_lasts() {
    for is_given_up in [false, true] {
        with_bucket(2, KEYS, move |cluster| async move {
            sim_cluster::fault_errors::CORRUPTION.expect();
            cluster.create(TOPIC, &[2], "").await;
            cluster.write(TOPIC, 4).await;
            cluster.sleep(3.0).await;

            let (log, disk) = (cluster.log(2, TOPIC), cluster.machines[&2].disk());
            disk.inject(in_first_segment(Fault::bad_sector(15_000)));
            assert!(log.read_chunk(Offset(0)..Offset(3)).await.unwrap().is_err());
            cluster.until_it_is(vec![Offset(1)..Offset(2)], |_| log.faulty_ranges()).await;
            cluster.assert_reads(2, 0..1).await;
            cluster.assert_reads(2, 2..4).await;

            match is_given_up {
                true => give_up(&cluster, 2, false).await,
                false => disk.clear_faults(),
            }
            until_repaired(&cluster, 2).await;
            assert_eq!((has_record(&cluster, 2, 1).await, has_record(&cluster, 2, 2).await), (!is_given_up, true));
        });
    }
}

/// Leaves broker 2 with the only replica, which is damaged at `offset`, and broker 3 with a stray that has this fault.
async fn keep_only_copy_in_stray(cluster: &mut BucketCluster, offset: i64, fault: Fault) {
    cluster.create(TOPIC, &[2, 3], "min.insync.replicas=1").await;
    cluster.write(TOPIC, 4).await;
    cluster.sleep(3.0).await;
    cluster.stop(3).await;
    damage(cluster, 2, offset).await;
    cluster.move_to_brokers(&[2]).await;

    cluster.machines[&3].disk().inject(in_first_segment(fault));
    cluster.start([3]).await.unwrap();
}

fn in_first_segment(fault: Fault) -> Fault {
    fault.on_path(TOPIC).on_path("00000000000000000000.log")
}

#[test]
fn a_stray_with_a_bad_sector_gives_a_repair_its_other_batches() {
    for (offset, position) in [(0, 15_000), (2, 15_000), (1, 0), (1, 30_000)] {
        with_bucket(3, KEYS, move |mut cluster| async move {
            keep_only_copy_in_stray(&mut cluster, offset, Fault::bad_sector(position)).await;
            until_repaired(&cluster, 2).await;
            cluster.assert_reads(2, 0..4).await;
        });
    }
}

#[test]
fn the_batch_in_a_stray_s_bad_sector_counts_as_lost_only_while_the_sector_is_bad() {
    with_bucket(3, KEYS, |mut cluster| async move {
        keep_only_copy_in_stray(&mut cluster, 1, Fault::bad_sector(15_000)).await;
        cluster.sleep(30.0).await;
        assert_eq!(first_range(&cluster, 2).await.repair, Some(RepairState::Lost));

        // The sector recovers, but another still fails each plain read of the batch.
        let disk = cluster.machines[&3].disk();
        disk.clear_faults();
        disk.inject(in_first_segment(Fault::bad_sector(25_000)));
        until_repaired(&cluster, 2).await;
        cluster.assert_reads(2, 0..4).await;
    });
}

#[test]
fn a_stray_stays_if_the_batch_in_its_bad_sector_is_given_up() {
    with_bucket(3, KEYS, |mut cluster| async move {
        sim_cluster::expect_errors(&["a stray log is kept"]);
        keep_only_copy_in_stray(&mut cluster, 1, Fault::bad_sector(15_000)).await;
        cluster.sleep(30.0).await;
        give_up(&cluster, 2, false).await;
        until_repaired(&cluster, 2).await;
        cluster.sleep(90.0).await;

        let broker = &cluster.running[&3];
        let directory = broker.directories().online().next().unwrap();
        assert_eq!(broker.broker().replicas.kept_strays_count(directory), 1);
    });
}

#[test]
fn a_repair_waits_for_a_stray_without_a_readable_block_and_names_its_file() {
    with_bucket(3, KEYS, |mut cluster| async move {
        keep_only_copy_in_stray(&mut cluster, 1, Fault::input_output(Call::Read).times(u64::MAX)).await;
        cluster.sleep(30.0).await;
        let range = first_range(&cluster, 2).await;
        assert_eq!(range.repair, Some(RepairState::Waiting));
        let detail = range.detail.unwrap();
        assert!(detail.contains("cannot read an old log") && detail.contains("00000000000000000000.log"), "{detail}");

        // The disk comes back but for one sector, which only another search finds.
        let disk = cluster.machines[&3].disk();
        disk.clear_faults();
        disk.inject(in_first_segment(Fault::bad_sector(25_000)));
        cluster.sleep(60.0).await;
        until_repaired(&cluster, 2).await;
        cluster.assert_reads(2, 0..4).await;
    });
}

#[test]
fn a_store_without_the_cluster_s_objects_is_not_taken_to_lack_the_records() {
    with_bucket(2, KEYS, |mut cluster| async move {
        sim_cluster::expect_errors(&["does not own the bucket"]);
        create_compacted(&cluster, &[2]).await;
        cluster.store.keys().iter().for_each(|key| assert!(cluster.store.lose(key)));
        damage(&cluster, 2, 1).await;
        cluster.sleep(30.0).await;
        assert_eq!(first_range(&cluster, 2).await.repair, Some(RepairState::Waiting));

        cluster.lose_disk(2).await;
        cluster.sleep(20.0).await;
        cluster.start([2]).await.unwrap();
        assert!(!cluster.elects_uncleanly().await);
    });
}

#[test]
fn a_backup_s_file_from_before_a_merge_of_segments_brings_no_deleted_key_back() {
    for keeps_open_file in [false, true] {
        with_bucket(2, KEYS, move |cluster| async move {
            cluster.create(TOPIC, &[2], &format!("{COMPACTED} ottla.backup=false")).await;
            put(&cluster, "deleted", Some(b"value")).await;
            cluster.sleep(3.0).await;
            let disk = cluster.machines[&2].disk();
            let older = disk.visible(first_segment(&cluster, 2, "log")).unwrap();
            put(&cluster, "kept", Some(b"value")).await;
            delete_and_compact(&cluster).await;

            let (path, _) = damage(&cluster, 2, 3).await;
            match keeps_open_file {
                true => env::disk::replace_file(&disk, &path, &older).unwrap(),
                false => {
                    put_back(&cluster, 2, &(path.clone(), older.clone()));
                    disk.open(&path, OpenOptions::WRITE).unwrap().set_len(older.len() as u64).unwrap();
                }
            }
            cluster.sleep(40.0).await;

            let log = cluster.log(2, TOPIC);
            assert_eq!(
                (log.is_faulty_at(Offset(1)), log.may_restore(&(Offset(0)..Offset(4)))),
                (!keeps_open_file, false)
            );
            assert!(log.is_faulty_at(Offset(0)) || !offsets_below(&cluster, 2, 2).await.contains(&0));
        });
    }
}

/// The offsets below `end` at which a broker has a record.
async fn offsets_below(cluster: &BucketCluster, id: i32, end: i64) -> Vec<i64> {
    let read = cluster.log(id, TOPIC).read_chunk(Offset(0)..Offset(end)).await.unwrap().unwrap();
    let batches = Batches::new(&read.batches).flatten().filter(|batch| batch.record_count() > 0);
    batches.map(|batch| batch.base_offset().0).collect()
}

#[test]
fn a_bad_sector_in_an_index_or_a_checkpoint_costs_nothing() {
    for name in ["00000000000000000000.index", "checkpoint-0", "checkpoint-1"] {
        with_bucket(2, KEYS, move |mut cluster| async move {
            cluster.create(TOPIC, &[2], "").await;
            cluster.write(TOPIC, 4).await;
            cluster.stop(2).await;

            // A new file gets other sectors.
            let times = if name.ends_with(".index") { 1 } else { 2 };
            cluster.machines[&2].disk().inject(Fault::bad_sector(0).on_path(name).times(times));
            cluster.start([2]).await.unwrap();
            cluster.until_it_is(true, |it| it.partition().leader.is_some()).await;
            cluster.sleep(1.0).await;
            cluster.assert_reads(2, 1..4).await;
        });
    }
}

#[test]
fn uploads_pass_a_range_that_all_replicas_lack_and_it_is_not_given_up_while_a_follower_has_it_back() {
    with_bucket(
        3,
        &format!("{KEYS} auto.leader.rebalance.enable=false ottla.balance.after.ms=-1"),
        |mut cluster| async move {
            sim_cluster::expect_errors(&["remote records cannot be read"]);
            cluster.create(TOPIC, &[2, 3], REMOTE).await;
            cluster.store.set_down(true);
            cluster.write(TOPIC, 10).await;
            cluster.sleep(3.0).await;
            let file = damage(&cluster, 3, 1).await;
            damage(&cluster, 2, 1).await;
            cluster.store.set_down(false);
            cluster.until_it_is(10, BucketCluster::tiered_end).await;

            let (leader, follower) = (cluster.leader(TOPIC), 5 - cluster.leader(TOPIC));
            cluster.fill_disk(leader, 95);
            let problems =
                |it: &BucketCluster| it.running[&leader].broker().tiering.as_ref().unwrap().problems().concat();
            cluster.until_it_is(true, |it| problems(it).contains("The offsets 1 to 1 were damaged")).await;

            // A leader that is damaged or short of space would hand over to the repaired follower.
            cluster.fill_disk(leader, 10);
            cluster.sleep(30.0).await;
            let path = cluster.log(follower, TOPIC).directory().join(file.0.file_name().unwrap());
            put_back(&cluster, follower, &(path, file.1));
            until_repaired(&cluster, follower).await;

            let query = RepairTopic { topic: TOPIC.to_owned(), give_up: vec![(0, 0..3)], ..RepairTopic::default() };
            let result = cluster.query(leader, &query).await;
            assert_eq!((cluster.leader(TOPIC), result.is_err()), (leader, true));
            cluster.sleep(60.0).await;
            cluster.stop(leader).await;
            cluster.until_it_is(true, |it| it.offsets(follower)[1] > 1).await;
            cluster.assert_reads(follower, 0..10).await;
        },
    );
}

#[test]
fn a_follower_sets_aside_a_restored_record_that_the_leader_has_given_up() {
    with_bucket(3, "", |cluster| async move {
        sim_cluster::expect_errors(&["remote records cannot be read"]);
        cluster.create(TOPIC, &[2, 3], REMOTE).await;
        cluster.store.set_down(true);
        cluster.write(TOPIC, 10).await;
        cluster.sleep(3.0).await;
        let intact = cluster.log(3, TOPIC).read_chunk(Offset(4)..Offset(5)).await.unwrap().unwrap().batches;
        damage(&cluster, 2, 4).await;
        let file = damage(&cluster, 3, 4).await;
        cluster.store.set_down(false);
        cluster.sleep(60.0).await;

        let query = RepairTopic { topic: TOPIC.to_owned(), give_up: vec![(0, 4..5)], ..RepairTopic::default() };
        cluster.query(2, &query).await.unwrap();
        until_repaired(&cluster, 2).await;
        put_back(&cluster, 3, &file);
        until_repaired(&cluster, 3).await;

        let disk = cluster.machines[&3].disk();
        let set_aside = disk.files().into_iter().filter(|(path, _)| path.ends_with(".damaged"));
        let contents: Vec<_> = set_aside.map(|(path, _)| disk.visible(path).unwrap()).collect();
        assert!(contents.iter().any(|file| file.windows(intact.len()).any(|bytes| *bytes == intact[..])));
    });
}

#[test]
fn a_file_that_is_put_back_below_the_local_start_is_set_aside_and_no_deleted_segment_is() {
    for restarts in [false, true] {
        with_bucket(3, "", move |mut cluster| async move {
            cluster.create(TOPIC, &[2, 3], TIERED).await;
            cluster.write(TOPIC, 7).await;
            cluster.until_it_is(6, BucketCluster::tiered_end).await;

            let disk = cluster.machines[&3].disk();
            let path = cluster.log(3, TOPIC).directory().join("00000000000000000003.log");
            let backup = disk.visible(&path).unwrap();
            cluster.configure("local.retention.bytes=1").await;
            cluster.until_it_is(false, |_| disk.visible(&path).is_some()).await;
            cluster.sleep(3.0).await;
            if restarts {
                cluster.stop(3).await;
            }

            env::disk::replace_file(&cluster.machines[&3].disk(), &path, &backup).unwrap();
            if restarts {
                cluster.start([3]).await.unwrap();
            }
            cluster.write(TOPIC, 7).await;
            cluster.until_it_is(true, |it| it.log(3, TOPIC).ends().log_start >= Offset(9)).await;

            let disk = cluster.machines[&3].disk();
            let set_aside = disk.files().into_iter().filter(|(path, _)| path.ends_with(".damaged"));
            assert!(Vec::from_iter(set_aside.map(|(path, _)| disk.visible(path).unwrap())) == [backup]);
        });
    }
}

/// The checksum does not cover the leader epoch, so the batch is faulty although it is intact, as in a refused file.
#[test]
fn local_retention_sets_the_intact_batches_of_a_faulty_range_aside() {
    with_bucket(3, "", |cluster| async move {
        sim_cluster::fault_errors::CORRUPTION.expect();
        cluster.create(TOPIC, &[2, 3], TIERED).await;
        cluster.write(TOPIC, 7).await;
        cluster.until_it_is(6, BucketCluster::tiered_end).await;
        cluster.sleep(3.0).await;

        let (log, disk) = (cluster.log(3, TOPIC), cluster.machines[&3].disk());
        let path = log.directory().join("00000000000000000003.log");
        let position = Batches::new(&disk.visible(&path).unwrap()).next().unwrap().unwrap().size_bytes();
        disk.inject(Fault::input_output(Call::Write).on_path("00000000000000000003.2.log").times(u64::MAX));
        disk.open(&path, OpenOptions::WRITE).unwrap().sync_data().unwrap();
        disk.rot(&path, position as u64 + 14, 1);
        let mut batch = disk.visible(&path).unwrap()[position..2 * position].to_vec();
        batch[14] ^= 1;
        assert!(log.read_chunk(Offset(4)..Offset(5)).await.unwrap().is_err());

        cluster.configure("local.retention.bytes=1").await;
        cluster.until_it_is(false, |_| disk.visible(&path).is_some()).await;
        let set_aside = disk.files().into_iter().filter(|(path, _)| path.ends_with(".damaged"));
        assert_eq!(Vec::from_iter(set_aside.map(|(path, _)| disk.visible(path).unwrap())), [batch]);
    });
}
