//! Tests the situations in which the tiered storage of other products has failed. Each test names the public reports.
use protocol::ErrorCode;
use protocol::elect_leaders_request::ElectLeadersRequest;
use protocol::fetch_request::FetchRequest;
use record::{BatchBuilder, BrokerId};

use super::fixture::*;

/// Readers were stuck at a limit (Redpanda #17805), could not read an object twice (Pulsar #12095), or failed with
/// `read_committed` where no transaction had been (Aiven's plugin #698).
#[test]
fn every_remote_offset_can_be_read_in_any_order_and_isolation() {
    with_bucket(1, "", |cluster| async move {
        cluster.create_remote(&[1]).await;
        cluster.write_objects(2).await;
        cluster.until_it_is([0, 15, 16], |it| it.offsets(1)).await;
        for isolation_level in [1, 0] {
            for from in (0..16).rev().chain(0..16) {
                let request = FetchRequest { isolation_level, max_bytes: 1, ..fetch_request(&[(TOPIC, from)]) };
                let data = cluster.fetch(1, &request).await;
                assert_eq!((offsets_in(&data), aborted_in(&data)), (Ok(vec![from]), vec![]));
            }
        }
    });
}

/// A reader was stuck on an object that another upload had replaced (Redpanda #15423).
#[test]
fn a_new_leader_reads_objects_that_were_merged_after_it_had_seen_them() {
    with_bucket(3, "", |mut cluster| async move {
        cluster.create(TOPIC, &[2], TIERED).await;
        cluster.write(TOPIC, 1).await;
        cluster.write_objects(10).await;
        cluster.move_to_brokers(&[2, 3]).await;
        // Node 3 leads for a while, and reads the small objects. Then node 2 leads again, and merges them.
        cluster.stop(2).await;
        cluster.until_it_is(Some(BrokerId(3)), |it| it.partition().leader).await;
        cluster.kill_process(2).await;
        cluster.start([2]).await.unwrap();
        cluster.fetch(3, &FetchRequest { max_bytes: 1, ..fetch_request(&[(TOPIC, 0)]) }).await;
        cluster.until_it_is(2, |it| it.partition().isr.len()).await;
        let elect = ElectLeadersRequest { topic_partitions: None, timeout_ms: 5000, ..Default::default() };
        cluster.connect(1).await.ask(&elect, 2).await;
        cluster.until_it_is(Some(BrokerId(2)), |it| it.partition().leader).await;
        cluster.write_objects(24).await;
        cluster.until_it_is(3, |it| it.objects(it.key(TOPIC)).len()).await;
        cluster.move_to_brokers(&[3]).await;
        cluster.assert_reads(3, 9..103).await;
        cluster.assert_reads(3, 0..103).await;
    });
}

/// Aborted records were read near the border between the bucket and a recovered log (Redpanda #7819).
#[test]
fn a_transaction_that_spans_the_start_of_a_new_replica_stays_aborted() {
    for hangs in [false, true] {
        with_bucket(3, "", move |cluster| async move {
            cluster.create(TOPIC, &[2], REMOTE).await;
            let transaction = cluster.begin_transaction("spanning", cluster.now_ms()).await;
            cluster.write(TOPIC, 3).await;
            cluster.end_transaction(&transaction).await;
            cluster.until_it_is([0, 3, 5], |it| it.offsets(2)).await;
            cluster.store.set_down(hangs);
            cluster.move_to_brokers(&[3]).await;
            cluster.store.set_down(false);
            for written in [0, 6] {
                cluster.write(TOPIC, written).await;
                cluster.sleep(30.0).await;
                for from in [0, 3] {
                    let request = FetchRequest { isolation_level: 1, ..fetch_request(&[(TOPIC, from)]) };
                    let data = cluster.fetch(3, &request).await;
                    let end = 5 + written as i64;
                    assert_eq!((aborted_in(&data), data.last_stable_offset), (vec![0], end), "{hangs} {from}");
                }
            }
            assert_eq!(cluster.offsets(3), [0, 10, 11]);
        });
    }
}

/// Searches by time went wrong at the local start (Redpanda #9815) and with an empty local log (Redpanda #28642). One for
/// a time after all records read the whole partition (Redpanda #16479).
#[test]
fn a_search_by_time_finds_each_record_whatever_is_local_and_downloads_nothing_in_vain() {
    with_bucket(1, "", |cluster| async move {
        cluster.create(TOPIC, &[1], REMOTE).await;
        let base_ms = cluster.now_ms() - 1000;
        for offset in 0..11 {
            cluster.produce(TOPIC, cluster.with_record(TOPIC, BatchBuilder::default(), base_ms + offset)).await;
        }
        cluster.until_it_is([0, 9, 11], |it| it.offsets(1)).await;
        assert_eq!((cluster.list_offset(base_ms + 11).await, cluster.tier(1).reader.buffered_bytes()), (Ok(-1), 0));
        for (config, local_start) in [("local.retention.ms=-2", 9), ("local.retention.ms=1", 11)] {
            cluster.configure(config).await;
            cluster.until_it_is([0, local_start, 11], |it| it.offsets(1)).await;
            for (ms, offset) in (0..11).zip(0..).chain([(11, -1)]) {
                assert_eq!(cluster.list_offset(base_ms + ms).await, Ok(offset), "{config}");
            }
        }
    });
}

/// Batches with the broker's timestamps misled searches among records with much older ones (Redpanda #13125).
#[test]
fn a_search_by_time_gives_the_same_offsets_around_a_marker_in_both_tiers() {
    with_bucket(1, "", |cluster| async move {
        cluster.create(TOPIC, &[1], "remote.storage.enable=true retention.ms=-1").await;
        let transaction = cluster.begin_transaction("old", 100).await;
        cluster.end_transaction(&transaction).await;
        for timestamp_ms in 102..108 {
            cluster.produce(TOPIC, cluster.with_record(TOPIC, BatchBuilder::default(), timestamp_ms)).await;
        }
        let mut local = Vec::new();
        for timestamp_ms in 99..110 {
            local.push((timestamp_ms, cluster.list_offset(timestamp_ms).await));
        }
        cluster.configure("local.retention.bytes=1").await;
        // The marker is so much younger than the first record that it begins a segment.
        cluster.until_it_is([0, 5, 8], |it| it.offsets(1)).await;
        for (timestamp_ms, found) in local {
            assert_eq!(cluster.list_offset(timestamp_ms).await, found, "{timestamp_ms}");
        }
    });
}

/// The bucket forgot a DeleteRecords above what it had (Redpanda #11579), and records were deleted during their upload
/// (Pulsar #13219).
#[test]
fn records_that_are_deleted_before_or_during_their_upload_stay_deleted() {
    with_bucket(2, "", |mut cluster| async move {
        cluster.create_remote(&[2]).await;
        cluster.configure("remote.log.manager.copy.max.bytes.per.second=10000").await;
        cluster.write(TOPIC, 12).await;
        cluster.sleep(2.0).await;
        cluster.delete_records(16).await;
        cluster.until_it_is([16, 21, 22], |it| it.offsets(2)).await;
        cluster.until_it_is(16, |it| it.head(TOPIC).log_start.0).await;
        cluster.lose_disk(2).await;
        cluster.sleep(20.0).await;
        cluster.start([2]).await.unwrap();
        assert!(cluster.elects_uncleanly().await);
        let data = cluster.fetch(2, &fetch_request(&[(TOPIC, 15)])).await;
        assert_eq!((offsets_in(&data), cluster.list_offset(-2).await), (Err(ErrorCode::OffsetOutOfRange), Ok(16)));
        cluster.assert_reads(2, 16..21).await;
    });
}

/// Switching off and on again left a gap in the bucket (Redpanda #6627).
#[test]
fn a_topic_can_be_tiered_again_at_once_or_later_and_keeps_its_new_objects() {
    for pause in [0.0, 30.0] {
        with_bucket(2, "ottla.tier.delete.delay.ms=0", move |cluster| async move {
            cluster.create_remote(&[1, 2]).await;
            cluster.configure("remote.storage.enable=false remote.log.delete.on.disable=true").await;
            cluster.write(TOPIC, 6).await;
            cluster.sleep(pause).await;
            cluster.configure("remote.storage.enable=true").await;
            cluster.sleep(300.0).await;
            assert_eq!([cluster.offsets(1), cluster.offsets(2)], [[9, 15, 16]; 2], "{pause}");
            cluster.assert_reads(1, 9..16).await;
            assert_eq!(cluster.objects(cluster.key(TOPIC)).len(), cluster.head(TOPIC).entries.len());
        });
    }
}
