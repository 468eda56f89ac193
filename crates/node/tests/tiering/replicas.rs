//! Tests the replicas of tiered partitions: where they begin, what they know there, damage, and what idle ones cost.
use protocol::ErrorCode;
use protocol::end_txn_request::EndTxnRequest;
use protocol::fetch_request::FetchRequest;
use protocol::fetch_response::PartitionData;
use protocol::init_producer_id_request::InitProducerIdRequest;
use record::{BatchBuilder, BrokerId, ProducerEpoch, ProducerId, Sequence};

use super::fixture::*;
use crate::network_configs::full_followers::append_on_leader;

/// Four closed segments are uploaded, and the last of them stays on the disk.
const ONE_CLOSED_SEGMENT: &str = "remote.storage.enable=true local.retention.bytes=30000";

#[test]
fn a_follower_below_the_local_start_begins_at_the_tiered_end_or_without_the_store_at_the_local_start() {
    for (is_empty, hangs, local_start) in [(false, false, 12), (false, true, 9), (true, false, 12), (true, true, 9)] {
        with_bucket(3, "", move |mut cluster| async move {
            cluster.create(TOPIC, &[2, 3], ONE_CLOSED_SEGMENT).await;
            cluster.write(TOPIC, 1).await;
            if is_empty {
                cluster.lose_disk(3).await
            } else {
                cluster.kill_process(3).await
            }
            cluster.until_it_is(1, |it| it.partition().isr.len()).await;
            cluster.write(TOPIC, 12).await;
            cluster.until_it_is((12, [0, 9, 13]), |it| (it.tiered_end(), it.offsets(2))).await;
            let data = cluster.fetch(2, &FetchRequest { replica_id: 3, ..fetch_request(&[(TOPIC, 1)]) }).await;
            assert_eq!((offsets_in(&data), data.log_start_offset), (Err(ErrorCode::OffsetMovedToTieredStorage), 0));
            cluster.store.set_down(hangs);
            cluster.start([3]).await.unwrap();
            assert_seconds(cluster.until_it_is(2, |it| it.partition().isr.len()).await, 0.0..10.0);
            assert_eq!(cluster.offsets(3), [0, local_start, 13], "{is_empty} {hangs}");
            cluster.store.set_down(false);
            cluster.kill_process(2).await;
            cluster.until_it_is(Some(BrokerId(3)), |it| it.partition().leader).await;
            cluster.write(TOPIC, 3).await;
            cluster.until_it_is(15, BucketCluster::tiered_end).await;
            cluster.assert_reads(3, 0..16).await;
        });
    }
}

#[test]
fn a_replica_that_began_at_the_tail_recognises_a_duplicate_of_a_remote_batch() {
    for (hangs, restarts) in [(false, false), (true, false), (false, true)] {
        with_bucket(3, "", move |mut cluster| async move {
            cluster.create(TOPIC, &[2], ONE_CLOSED_SEGMENT).await;
            let init = InitProducerIdRequest { transactional_id: None, ..Default::default() };
            let (id, now_ms) = (ProducerId(cluster.ask(2, &init, 2).await.producer_id), cluster.now_ms());
            let batch = |cluster: &BucketCluster, sequence| {
                let batch = BatchBuilder::default().with_producer(id, ProducerEpoch(0), Sequence(sequence), false);
                cluster.with_record(TOPIC, batch, now_ms)
            };
            for sequence in 0..2 {
                cluster.produce(TOPIC, batch(&cluster, sequence)).await;
            }
            cluster.write(TOPIC, 11).await;
            cluster.until_it_is((12, [0, 9, 13]), |it| (it.tiered_end(), it.offsets(2))).await;
            cluster.store.set_down(hangs);
            cluster.move_to_brokers(&[3]).await;
            if restarts {
                cluster.cut_power(3).await;
                cluster.start([3]).await.unwrap();
                cluster.sleep(15.0).await;
            }
            for (sequence, offset) in [(1, 1), (0, 0), (2, 13)] {
                assert_eq!(cluster.produce(TOPIC, batch(&cluster, sequence)).await, offset, "{hangs} {restarts}");
            }
        });
    }
}

#[test]
fn a_replica_whose_only_disk_is_lost_continues_after_the_bucket_and_waits_for_it() {
    with_bucket(2, "", |mut cluster| async move {
        cluster.create_remote(&[2]).await;
        cluster.lose_disk(2).await;
        cluster.store.set_down(true);
        cluster.sleep(20.0).await;
        cluster.start([2]).await.unwrap();
        assert!(!cluster.elects_uncleanly().await);
        cluster.store.set_down(false);
        assert!(cluster.elects_uncleanly().await);
        cluster.write(TOPIC, 4).await;
        cluster.until_it_is([0, 12, 13], |it| it.offsets(2)).await;
        cluster.assert_reads(2, 0..13).await;
    });
}

/// Restarts node 2 with a wrong bit in the record at offset 4.
async fn damage_second_segment(cluster: &mut BucketCluster) {
    cluster.stop(2).await;
    cluster.kill_process(2).await;
    let disk = cluster.machines[&2].disk();
    let mut paths = disk.files().into_iter().map(|(path, _)| path);
    let path = paths.find(|path| path.contains(TOPIC) && path.ends_with("00003.log")).expect("the segment exists");
    disk.rot(&path, 15_000, 1);
    disk.evict(&path);
    cluster.start([2]).await.unwrap();
    cluster.until_it_is(Some(BrokerId(2)), |it| it.partition().leader).await;
    cluster.sleep(1.0).await;
}

#[test]
fn damaged_local_records_are_read_from_the_bucket_and_repaired_without_a_deletion() {
    with_bucket(2, "", |mut cluster| async move {
        sim_cluster::expect_errors(&["records on the disk are damaged"]);
        cluster.create(TOPIC, &[2], TIERED).await;
        cluster.write(TOPIC, 10).await;
        cluster.until_it_is(9, BucketCluster::tiered_end).await;
        damage_second_segment(&mut cluster).await;
        cluster.assert_reads(2, 0..10).await;
        cluster.until_it_is(([0, 0, 10], 0), |it| (it.offsets(2), it.log(2, TOPIC).faulty_ranges().len())).await;
        cluster.assert_reads(2, 0..10).await;
    });
}

#[test]
fn idle_partitions_cost_one_read_for_each_new_leader_and_a_failover_spreads_those() {
    // With this lease a broker reads the owner three times a minute.
    with_bucket(3, "ottla.tier.lease.ms=60000 remote.log.manager.task.interval.ms=30000", |mut cluster| async move {
        assert_eq!(cluster.try_create(TOPIC, 1000, &[2, 3], REMOTE).await, ErrorCode::None);
        cluster.sleep(300.0).await;
        let gets = [cluster.gets(2), cluster.gets(3)];
        assert!((1000..1030).contains(&gets[0]) && gets[1] < 30, "{gets:?}");
        cluster.kill_process(2).await;
        for second in 0..60 {
            let before = cluster.gets(3);
            cluster.sleep(1.0).await;
            assert!(cluster.gets(3) - before < 200, "{} in second {second}", cluster.gets(3) - before);
        }
        assert!((1000..1010).contains(&(cluster.gets(3) - gets[1])), "{} after {gets:?}", cluster.gets(3));
        assert!(cluster.store.changes().iter().all(|change| change.node == "1" || change.key.contains("/progress/")));
    });
}

#[test]
fn a_full_disk_uploads_and_frees_an_active_segment_in_spite_of_the_copy_lag() {
    with_bucket(2, "metadata.log.dir=/metadata", |cluster| async move {
        sim_cluster::fault_errors::FULL_DISK.expect();
        cluster.create(TOPIC, &[2], &format!("{TIERED} remote.copy.lag.ms=3600000")).await;
        cluster.write(TOPIC, 2).await;
        cluster.sleep(10.0).await;
        assert_eq!(cluster.tiered_end(), 0);

        cluster.machines[&2].disk().mount("/data", 1 << 30, 1 << 30);
        cluster.until_it_is([0, 2, 2], |it| it.offsets(2)).await;
        cluster.until_it_is(0, |it| it.log(2, TOPIC).size_bytes()).await;
        cluster.assert_reads(2, 0..2).await;
    });
}

#[test]
fn full_disks_free_the_uploaded_part_of_a_segment_that_has_an_open_transaction() {
    with_bucket(3, "metadata.log.dir=/metadata ottla.tier.lag.max.ms=2000", |mut cluster| async move {
        sim_cluster::fault_errors::FULL_DISK.expect();
        cluster.create(TOPIC, &[2, 3], TIERED).await;
        cluster.configure("segment.bytes=1048576 internal.segment.bytes=1048576").await;
        cluster.write(TOPIC, 20).await;
        cluster.begin_transaction("open", cluster.now_ms()).await;
        cluster.until_it_is(20, BucketCluster::tiered_end).await;
        assert_eq!(cluster.log(2, TOPIC).segments(), 1);

        for id in [2, 3] {
            cluster.machines[&id].disk().mount("/data", 1 << 30, 1 << 30);
        }
        for id in [2, 3] {
            let file = cluster.log(id, TOPIC).directory().join("00000000000000000000.log");
            let has_hole = |it: &BucketCluster| {
                it.machines[&id].disk().visible(&file).unwrap()[20_000..180_000].iter().all(|byte| *byte == 0)
            };
            cluster.until_it_is(true, has_hole).await;
            assert_eq!(cluster.offsets(id), [0, 20, 21]);
        }
        cluster.assert_reads(2, 0..21).await;

        // A new replica begins within the leader's first segment too.
        for id in [2, 3] {
            cluster.kill(id).await;
            cluster.machines[&id].disk().mount("/data", 1 << 30, 0);
        }
        cluster.start([2, 3]).await.unwrap();
        cluster.until_it_is(2, |it| it.partition().isr.len()).await;
        cluster.sleep(5.0).await;
        cluster.write(TOPIC, 1).await;
        cluster.move_to_brokers(&[1]).await;
        cluster.assert_reads(1, 0..22).await;
    });
}

/// Broker 2 is full, and cannot take the marker. That comes before or after it has left the ISR.
#[test]
fn a_full_follower_frees_the_records_of_a_transaction_whose_marker_it_cannot_take() {
    for (committed, ends_late) in [(false, false), (false, true), (true, false), (true, true)] {
        with_bucket(3, "metadata.log.dir=/metadata", move |mut cluster| async move {
            sim_cluster::fault_errors::FULL_DISK.expect();
            cluster.create(TOPIC, &[3, 2], &format!("{TIERED} min.insync.replicas=2")).await;
            cluster.configure("segment.bytes=1048576 internal.segment.bytes=1048576").await;
            let end = EndTxnRequest { committed, ..cluster.begin_transaction("open", cluster.now_ms()).await };
            cluster.write(TOPIC, 5).await;

            cluster.machines[&2].disk().mount("/data", 1 << 30, 1 << 30);
            cluster.sleep(15.0).await;
            append_on_leader(&cluster);
            if ends_late {
                cluster.until_it_is(1, |it| it.partition().isr.len()).await;
                cluster.sleep(30.0).await;
                assert_eq!(cluster.tiered_end(), 0, "an open transaction is not uploaded");
            }
            cluster.end_transaction(&end).await;
            cluster.until_it_is([0, 6, 6], |it| it.offsets(2)).await;
            assert_eq!(cluster.tiered_end(), 6);
            assert!(!ends_late || cluster.offsets(3)[2] == 8, "the retries of the marker are refused");
            assert_eq!(read_committed(&cluster, 3).await.last_stable_offset, 0);

            // The marker is lost with its leader, and the next one gets it from the coordinator.
            cluster.kill(3).await;
            cluster.machines[&2].disk().mount("/data", 1 << 30, 0);
            cluster.until_it_is(Some(BrokerId(2)), |it| it.partition().leader).await;
            cluster.configure("min.insync.replicas=1").await;
            cluster.until_it_is(None, |it| it.log(2, TOPIC).first_unstable_offset()).await;

            let data = read_committed(&cluster, 2).await;
            assert_eq!(offsets_in(&data), Ok((0..6).collect()));
            assert_eq!(data.aborted_transactions.unwrap().len(), usize::from(!committed));
        });
    }
}

async fn read_committed(cluster: &BucketCluster, id: i32) -> PartitionData {
    cluster.fetch(id, &FetchRequest { isolation_level: 1, ..fetch_request(&[(TOPIC, 0)]) }).await
}

#[test]
fn the_status_says_that_tiering_does_not_begin_on_a_full_disk() {
    with_bucket(2, "metadata.log.dir=/metadata", |cluster| async move {
        sim_cluster::fault_errors::FULL_DISK.expect();
        cluster.create(TOPIC, &[2], "internal.segment.bytes=35000").await;
        cluster.write(TOPIC, 10).await;
        cluster.machines[&2].disk().mount("/data", 1 << 30, 1 << 30);
        cluster.sleep(5.0).await;

        cluster.configure(TIERED).await;
        cluster.sleep(30.0).await;
        let status = cluster.query(2, &private_api::tier::DescribeTier::default()).await.unwrap();
        assert_eq!(status.partitions[0].reason.as_deref(), Some("Tiering begins only once the disk has space."));
    });
}

#[test]
fn the_election_of_an_empty_disk_fences_the_uploads_of_the_old_leader() {
    let test = || {
        with_bucket(2, "", |mut cluster| async move {
            cluster.create_remote(&[2]).await;
            let old_epoch = cluster.partition().leader_epoch;
            cluster.lose_disk(2).await;
            cluster.sleep(20.0).await;
            cluster.start([2]).await.unwrap();
            assert!(cluster.elects_uncleanly().await);

            let mut old = tier::HeadWriter::new(cluster.tier(1).clone(), cluster.key(TOPIC), TOPIC, old_epoch);
            assert!(matches!(old.claim().await, Err(tier::TierError::Fenced(_))));
        });
    };
    test();

    #[cfg(feature = "mutants")]
    {
        replication::plant(Some(replication::Mutant::ReportWithoutClaim));
        assert!(std::panic::catch_unwind(test).is_err(), "the test does not find its planted bug");
        replication::plant(None);
    }
}
