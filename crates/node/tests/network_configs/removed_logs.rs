//! Tests that a log is deleted only after a look at the copy that stays, whose damage nobody has found before.
use std::path::Path;

use env::{Disk, OpenOptions};
use private_api::repair::RepairTopic;
use record::Offset;
use storage::Log;

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::damaged_replicas::{KEYS, assert_reads, create_filled, log, strays};
use super::seconds;
use super::several_directories::{directory, is_only_in, produce, request_move};
use super::throttles::OF_TOPIC;

const OF_BROKER: i8 = metadata::Resource::BROKER_TYPE;
const MOVE_THROTTLE: &str = "replica.alter.log.dirs.io.max.bytes.per.second";
const UNLIMITED: &str = "1000000000";

fn flip_first_record(cluster: &Cluster, broker: i32, log: &Log) {
    let disk = cluster.machines[&broker].disk();
    let path = log.directory().join(format!("{:020}.log", 0));
    // A later sync would write the page again.
    disk.open(&path, OpenOptions::WRITE).unwrap().sync_data().unwrap();
    disk.rot(&path, 68, 1);
    disk.evict(&path);
}

fn truncate_first_segment(cluster: &Cluster, broker: i32, log: &Log) {
    let path = log.directory().join(format!("{:020}.log", 0));
    cluster.machines[&broker].disk().open(&path, OpenOptions::WRITE).unwrap().set_len(0).unwrap();
}

/// Writes 2 MB to broker 2.
async fn fill(cluster: &Cluster) {
    for _ in 0..200 {
        produce(cluster, 0).await.unwrap();
    }
}

fn has_no_log(cluster: &Cluster, broker: i32) -> bool {
    cluster.running[&broker].directories().online().all(|it| it.logs_count() + it.strays_count() == 0)
}

fn kept_strays(cluster: &Cluster, broker: i32) -> usize {
    cluster.running[&broker].broker().replicas.kept_strays_count(&directory(cluster, broker, "/data"))
}

/// Leaves broker 3 in the middle of a copy of the only replica, which is on broker 2.
async fn begin_reassignment(cluster: &Cluster) {
    create_filled(cluster, &[2]).await;
    fill(cluster).await;
    cluster.set(OF_BROKER, "", "leader.replication.throttled.rate", "20000").await;
    cluster.set(OF_TOPIC, TOPIC, "leader.replication.throttled.replicas", "*").await;
    cluster.reassign(1, &[3]).await;
    cluster.world.sleep(seconds(15.0)).await;
    assert!(log(cluster, 3).ends().log_end > Offset::ZERO && cluster.partition().is_reassigning());
}

/// Leaves broker 2 in the middle of a move of the only replica from `/a` to `/b`.
async fn begin_directory_move(cluster: &Cluster) {
    request_move(cluster, 2, 0, "/a").await;
    create_filled(cluster, &[2]).await;
    begin_throttled_directory_move(cluster).await;
}

pub async fn begin_throttled_directory_move(cluster: &Cluster) {
    fill(cluster).await;
    cluster.set(OF_BROKER, "", MOVE_THROTTLE, "20000").await;
    request_move(cluster, 2, 0, "/b").await;
    cluster.world.sleep(seconds(15.0)).await;
    assert!(log(cluster, 2).directory().starts_with("/a"));
}

pub async fn end_directory_move(cluster: &Cluster) {
    cluster.set(OF_BROKER, "", MOVE_THROTTLE, UNLIMITED).await;
    cluster.until(|it| log(it, 2).directory().starts_with("/b")).await;
}

#[test]
fn a_lower_replication_factor_loses_nothing_to_unknown_damage() {
    for harm in [flip_first_record, truncate_first_segment] {
        with_nodes(3, &KEYS, move |cluster| async move {
            create_filled(&cluster, &[2, 3]).await;
            harm(&cluster, 2, &log(&cluster, 2));
            cluster.reassign(1, &[2]).await;
            cluster.until(|it| it.running[&3].broker().replicas.load_report().unconfirmed_logs == 1).await;
            cluster.until(|it| has_no_log(it, 3)).await;
            assert_reads(&cluster, 0..0).await;
        });
    }
}

#[test]
fn neither_the_end_of_a_reassignment_nor_its_reversal_loses_records_to_unknown_damage() {
    for (stays, goes) in [(2, 3), (3, 2)] {
        with_nodes(3, &KEYS, move |cluster| async move {
            begin_reassignment(&cluster).await;
            flip_first_record(&cluster, stays, &log(&cluster, stays));
            cluster.reassign(1, &[stays]).await;
            cluster.set(OF_BROKER, "", "leader.replication.throttled.rate", UNLIMITED).await;
            cluster.until(|it| has_no_log(it, goes)).await;
            assert_reads(&cluster, 0..0).await;
        });
    }
}

#[test]
fn a_move_off_a_full_disk_deletes_the_log_without_a_second_read() {
    with_nodes(3, &["metadata.log.dir=/metadata"], |cluster| async move {
        sim_cluster::fault_errors::FULL_DISK.expect();
        cluster.create(&[2, 3]).await;
        fill(&cluster).await;
        cluster.world.sleep(seconds(5.0)).await;
        cluster.machines[&3].disk().mount("/data", 1 << 30, 1 << 30);
        cluster.world.sleep(seconds(3.0)).await;

        let bytes_read = || cluster.machines.values().map(|it| it.disk().bytes_read()).sum::<u64>();
        let before = bytes_read();
        cluster.reassign(1, &[2, 1]).await;
        cluster.until(|it| it.partition().replicas.len() == 2 && it.size_bytes(1, 0) > 0).await;
        assert!(cluster.until(|it| has_no_log(it, 3)).await < seconds(0.5));
        assert!(bytes_read() - before < 1_000_000);
    });
}

#[test]
fn neither_the_end_of_a_directory_move_nor_its_cancellation_loses_records_to_unknown_damage() {
    for stays in ["/a", "/b"] {
        with_nodes(2, &[KEYS[0], "log.dirs=/a,/b"], move |cluster| async move {
            begin_directory_move(&cluster).await;
            flip_first_record(&cluster, 2, &directory(&cluster, 2, stays).logs()[0]);
            request_move(&cluster, 2, 0, stays).await;
            cluster.set(OF_BROKER, "", MOVE_THROTTLE, UNLIMITED).await;
            cluster.until(|it| is_only_in(it, 2, 0, stays)).await;
            assert_reads(&cluster, 0..0).await;
        });
    }
}

#[test]
fn no_move_passes_over_a_removed_segment_that_a_full_disk_cannot_restore() {
    for is_reassignment in [false, true] {
        with_nodes(3, &[KEYS[0], "log.dirs=/a,/b", "metadata.log.dir=/metadata"], move |cluster| async move {
            sim_cluster::fault_errors::FULL_DISK.expect();
            let disk = cluster.machines[&2].disk();
            request_move(&cluster, 2, 0, "/a").await;
            create_filled(&cluster, &[2]).await;
            assert_reads(&cluster, 0..0).await;

            disk.mount("/a", 1 << 30, 1 << 30);
            disk.remove_file(&log(&cluster, 2).directory().join(format!("{:020}.log", 0))).unwrap();
            cluster.until(|it| !log(it, 2).faulty_ranges().is_empty()).await;
            if is_reassignment {
                cluster.reassign(1, &[3]).await;
            } else {
                request_move(&cluster, 2, 0, "/b").await;
            }
            cluster.world.sleep(seconds(30.0)).await;

            disk.mount("/a", 1 << 30, 0);
            cluster.world.sleep(seconds(30.0)).await;
            assert_reads(&cluster, 0..0).await;
            assert_eq!(has_no_log(&cluster, 2), is_reassignment);
        });
    }
}

#[test]
fn a_cancelled_copy_outlasts_a_restart_which_does_not_resume_its_move() {
    with_nodes(3, &[KEYS[0], "log.dirs=/a,/b"], |mut cluster| async move {
        begin_directory_move(&cluster).await;
        // Otherwise the start would restore the record from the journal.
        directory(&cluster, 2, "/a").checkpoint();
        cluster.world.sleep(seconds(2.0)).await;
        flip_first_record(&cluster, 2, &log(&cluster, 2));
        request_move(&cluster, 2, 0, "/a").await;
        cluster.world.sleep(seconds(0.02)).await;
        assert_eq!(strays(&cluster, 2), 1);

        cluster.cut_power(2).await;
        cluster.start([2]).await.unwrap();
        cluster.until(|it| is_only_in(it, 2, 0, "/a")).await;
        assert_reads(&cluster, 0..0).await;
    });
}

#[test]
fn a_stray_that_waits_is_not_offered_for_deletion_and_survives_drop_strays() {
    with_nodes(3, &KEYS, |mut cluster| async move {
        create_filled(&cluster, &[2, 3]).await;
        cluster.stop(3).await;
        flip_first_record(&cluster, 2, &log(&cluster, 2));
        cluster.reassign(1, &[2]).await;
        cluster.disconnect(2, 3);
        cluster.machines[&3].disk().open(Path::new("/data/drop-strays"), OpenOptions::CREATE_NEW).unwrap();
        cluster.start([3]).await.unwrap();

        let replicas = cluster.running[&3].broker().replicas.clone();
        assert_eq!((strays(&cluster, 3), kept_strays(&cluster, 3)), (1, 0));
        cluster.until(|_| replicas.copy_notices().iter().any(|notice| notice.contains("do not delete it"))).await;

        cluster.world.heal();
        cluster.until(|it| has_no_log(it, 3)).await;
        assert_reads(&cluster, 0..0).await;
    });
}

#[test]
fn a_stray_that_is_kept_after_an_outage_still_repairs_the_replica() {
    with_nodes(3, &KEYS, |mut cluster| async move {
        sim_cluster::expect_errors(&["a stray log is kept"]);
        create_filled(&cluster, &[2, 3]).await;
        cluster.disconnect(2, 3);
        cluster.reassign(1, &[2]).await;
        cluster.cut_power(2).await;
        cluster.start([2]).await.unwrap();
        cluster.until(|it| kept_strays(it, 3) == 1).await;

        flip_first_record(&cluster, 2, &log(&cluster, 2));
        cluster.world.heal();
        cluster.connect(2).await.fetch(TOPIC, 0, 0).await.unwrap_err();
        cluster.until(|it| log(it, 2).faulty_ranges().is_empty()).await;
        assert_reads(&cluster, 0..0).await;
    });
}

#[test]
fn a_stray_that_a_start_keeps_after_an_outage_repairs_the_replica_after_further_restarts() {
    with_nodes(3, &KEYS, |mut cluster| async move {
        sim_cluster::expect_errors(&["a stray log is kept"]);
        create_filled(&cluster, &[2, 3]).await;
        cluster.stop(3).await;
        cluster.reassign(1, &[2]).await;
        cluster.cut_power(2).await;
        cluster.start([2]).await.unwrap();
        cluster.start([3]).await.unwrap();
        cluster.stop(3).await;
        cluster.start([3]).await.unwrap();
        assert_eq!(kept_strays(&cluster, 3), 1);

        flip_first_record(&cluster, 2, &log(&cluster, 2));
        cluster.connect(2).await.fetch(TOPIC, 0, 0).await.unwrap_err();
        cluster.until(|it| log(it, 2).faulty_ranges().is_empty()).await;
        assert_reads(&cluster, 0..0).await;
    });
}

#[test]
fn a_stray_is_kept_and_reported_if_it_has_records_that_were_given_up() {
    for is_intact in [true, false] {
        with_nodes(3, &KEYS, move |mut cluster| async move {
            sim_cluster::expect_errors(&["a stray log is kept", "given up"]);
            create_filled(&cluster, &[2, 3]).await;
            let old = log(&cluster, 3);
            cluster.stop(3).await;
            if !is_intact {
                flip_first_record(&cluster, 3, &old);
            }
            flip_first_record(&cluster, 2, &log(&cluster, 2));
            cluster.reassign(1, &[2]).await;
            assert_reads(&cluster, 0..1).await;

            let query = RepairTopic { topic: TOPIC.to_owned(), give_up: vec![(0, 0..1)], ..RepairTopic::default() };
            super::damaged_replicas::give_up(&cluster, 2, &query).await;
            cluster.start([3]).await.unwrap();
            cluster.world.sleep(seconds(15.0)).await;
            assert_eq!([strays(&cluster, 3), kept_strays(&cluster, 3)], [usize::from(is_intact); 2]);

            // A start does not judge the log again, and only the operator deletes it.
            cluster.stop(3).await;
            cluster.disconnect(2, 3);
            cluster.start([3]).await.unwrap();
            assert_eq!(kept_strays(&cluster, 3), usize::from(is_intact));
            cluster.world.heal();
            cluster.stop(3).await;
            cluster.machines[&3].disk().open(Path::new("/data/drop-strays"), OpenOptions::CREATE_NEW).unwrap();
            cluster.start([3]).await.unwrap();
            cluster.until(|it| has_no_log(it, 3)).await;
        });
    }
}
