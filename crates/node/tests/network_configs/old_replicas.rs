//! Tests replicas that return with an old log or with none.
use std::collections::BTreeSet;
use std::sync::Arc;

use env::sim::Disk;
use private_api::repair::RepairTopic;
use record::builder::end_txn_marker;
use record::control_records::EndTxnMarker;
use record::{BatchBuilder, Batches, Decompressor, Offset, ProducerEpoch, ProducerId, Records, Sequence, Timestamp};
use replication::Partition;
use replication::partition::Acks;
use storage::Slice;
use storage::batch_validation::Origin;
use storage::producer_state::TransactionVersion;

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::throttles::OF_TOPIC;
use super::{assert_seconds, damaged_replicas, seconds};

const OF_BROKER: i8 = 4;
const CLIENT: Origin = Origin::Client { produce_version: 12 };
const PRODUCER: ProducerId = ProducerId(7);
const COMPACTED: [&str; 5] = [
    "log.cleanup.policy=compact",
    "log.cleaner.backoff.ms=200",
    "log.cleaner.delete.retention.ms=1000",
    "log.cleaner.min.cleanable.ratio=0",
    "log.roll.ms=300",
];

impl Cluster {
    fn replica_on(&self, broker: i32) -> Arc<Partition> {
        self.running[&broker].broker().replicas.partition(TOPIC, 0).expect("it has a replica")
    }

    fn leading_replica(&self) -> Arc<Partition> {
        self.replica_on(self.partition().leader.expect("it has a leader").0)
    }

    fn append_on_leader(&self, batch: impl FnOnce(Timestamp) -> Vec<u8>, origin: Origin) {
        let now = Timestamp(self.client.wall_ms());
        let bytes = batch(now).into();
        self.leading_replica().append(&bytes, origin, Acks::Leader, now, &mut Decompressor::default()).unwrap();
    }

    /// Writes a value of this size, or a tombstone.
    fn put(&self, mut batch: BatchBuilder, key: &str, size_bytes: Option<usize>) {
        let build = |now| {
            batch.append(now, Some(key.as_bytes()), size_bytes.map(|size| vec![0; size]).as_deref());
            batch.build()
        };
        self.append_on_leader(build, CLIENT);
    }

    /// Stops broker 3 while a key exists and a transaction is open. Then deletes the key and aborts the transaction,
    /// and waits until the other replicas have removed the tombstone and the marker.
    async fn outdate_broker_3(&mut self) {
        self.put(BatchBuilder::default(), "deleted", Some(1));
        self.put(
            BatchBuilder::default().with_producer(PRODUCER, ProducerEpoch(0), Sequence(0), true),
            "aborted",
            Some(1),
        );
        self.world.sleep(seconds(1.0)).await;
        self.stop(3).await;
        self.put(BatchBuilder::default(), "deleted", None);
        // The second marker keeps the producer's epoch, so that the first one can go.
        for epoch in [1, 2] {
            let abort = EndTxnMarker { committed: false, coordinator_epoch: 0 };
            let origin = Origin::Marker(TransactionVersion::V2);
            self.append_on_leader(|now| end_txn_marker(now, PRODUCER, ProducerEpoch(epoch), abort), origin);
        }
        for _ in 0..40 {
            self.put(BatchBuilder::default(), "kept", Some(1));
            self.world.sleep(seconds(0.5)).await;
        }
        assert_eq!(self.leading_replica().log().removal_horizon().end, Offset(4));
    }

    /// The keys whose last record in a broker's log has a value.
    fn live_keys(&self, broker: i32) -> BTreeSet<String> {
        let (log, mut keys) = (self.replica_on(broker).log(), BTreeSet::new());
        let mut from = log.ends().log_start;
        while from < log.ends().log_end {
            let read = log.read_blocking(from, 1 << 20, log.ends().log_end, true).unwrap();
            from = read.end;
            for slice in read.slices {
                let bytes = match slice {
                    Slice::File(slice) => slice.read_checked().unwrap(),
                    Slice::Memory(bytes) => bytes,
                };
                for batch in Batches::new(&bytes).map(Result::unwrap).filter(|batch| !batch.is_control()) {
                    for record in Records::new(&batch, batch.body()).unwrap().map(Result::unwrap) {
                        let key = String::from_utf8(record.key.unwrap().to_vec()).unwrap();
                        _ = if record.value.is_some() { keys.insert(key) } else { keys.remove(&key) };
                    }
                }
            }
        }
        keys
    }

    /// Whether broker 3 has records in `set-aside/`, and whether it reports any.
    fn keeps_and_reports_old_log(&self) -> (bool, bool) {
        let files = self.machines[&3].disk().files();
        let keeps = files.iter().any(|(path, _)| path.contains("set-aside") && path.ends_with(".log"));
        (keeps, self.running[&3].broker().replicas.directories().online().any(|it| it.set_aside_count() > 0))
    }

    /// Flips a bit near the end of each broker's largest segment.
    async fn flip_last_batch(&self, brokers: &[i32]) {
        brokers.iter().for_each(|id| self.replica_on(*id).directory().checkpoint());
        self.world.sleep(seconds(2.0)).await;

        for id in brokers {
            let disk = self.machines[id].disk();
            let segments = disk.files().into_iter().filter(|(path, _)| path.contains(TOPIC) && path.ends_with(".log"));
            let (path, size_bytes) = segments.max_by_key(|(_, size_bytes)| *size_bytes).unwrap();
            disk.rot(&path, size_bytes - 5000, 1);
            disk.evict(&path);
        }
    }

    /// Also lets the brokers find the flipped bit.
    async fn damage_last_batch(&self, brokers: &[i32]) {
        self.flip_last_batch(brokers).await;
        for id in brokers {
            let log = self.replica_on(*id).log();
            let end = log.ends().log_end;
            for slice in log.read_blocking(Offset(end.0 - 1), 1 << 20, end, true).into_iter().flat_map(|it| it.slices) {
                if let Slice::File(slice) = slice {
                    assert!(slice.read_checked().is_err());
                }
            }
        }
        self.until(|cluster| brokers.iter().all(|id| !cluster.replica_on(*id).log().faulty_ranges().is_empty())).await;
        self.world.sleep(seconds(5.0)).await;
    }

    /// Leaves broker 3 in the middle of a slow copy.
    async fn begin_slow_copy(&mut self, replicas: &[i32]) {
        self.create(replicas).await;
        self.outdate_broker_3().await;
        for key in 0..200 {
            self.put(BatchBuilder::default(), &key.to_string(), Some(10_000));
        }
        self.throttle_leaders("20000").await;
        self.start([3]).await.unwrap();
        self.world.sleep(seconds(15.0)).await;
        assert_eq!(self.keeps_and_reports_old_log(), (true, false));
    }

    /// Writes a value, 300 other keys and newer values, so that broker 2 removes the first. Broker 3 is stopped once it has the
    /// first value and this many of those keys.
    async fn supersede_value_of_broker_3(&mut self, keys_on_3: i64) {
        self.put(BatchBuilder::default(), "superseded", Some(1));
        for key in 0..300 {
            if key == keys_on_3 {
                self.world.sleep(seconds(2.0)).await;
                self.stop(3).await;
            }
            self.put(BatchBuilder::default(), &key.to_string(), Some(100_000));
            self.world.sleep(seconds(0.01)).await;
        }
        for _ in 0..40 {
            self.put(BatchBuilder::default(), "superseded", Some(1));
            self.world.sleep(seconds(0.5)).await;
        }

        // No throttle holds back a follower that was caught up within `replica.lag.time.max.ms`.
        self.world.sleep(seconds(30.0)).await;
    }

    /// Cuts the power of broker 4 while it copies a log whose first value has been compacted away, and returns its log end.
    async fn interrupt_compacted_copy(&mut self, keys_on_3: i64) -> Offset {
        self.create(&[2, 3, 4]).await;
        self.set(OF_TOPIC, TOPIC, "min.insync.replicas", "1").await;
        self.stop(4).await;
        self.supersede_value_of_broker_3(keys_on_3).await;

        self.throttle_leaders("20000").await;
        self.start([4]).await.unwrap();
        self.until(|cluster| cluster.replica_on(4).log().ends().durable_end > Offset(1)).await;
        self.world.sleep(seconds(1.0)).await;
        assert!(!self.live_keys(4).contains("superseded"));

        let end = self.replica_on(4).log().ends().durable_end;
        self.cut_power(4).await;
        end
    }

    /// Kills the leader, and has this stopped broker elected uncleanly.
    async fn replace_leader_with(&mut self, broker: i32) {
        let leader = self.partition().leader.expect("it has a leader");
        self.kill(leader.0).await;
        self.throttle_leaders("100000000").await;
        self.set(OF_TOPIC, TOPIC, "unclean.leader.election.enable", "true").await;
        self.start([broker]).await.unwrap();
        self.until(|cluster| cluster.partition().leader == Some(record::BrokerId(broker))).await;
        self.world.sleep(seconds(2.0)).await;
    }

    /// Starts this broker, and checks that it has the leader's keys from the moment at which it joins the ISR.
    async fn rejoin_with_keys_of(&mut self, broker: i32, leader: i32) {
        self.start([broker]).await.unwrap();
        self.until(|cluster| cluster.partition().isr.len() == 2).await;
        for _ in 0..2 {
            assert_eq!(self.live_keys(broker), self.live_keys(leader));
            self.world.sleep(seconds(60.0)).await;
        }
    }

    /// Starts broker 3, checks its log once it is in the ISR, and waits until it has deleted the old one.
    async fn bring_back_broker_3(&mut self) {
        self.start([3]).await.unwrap();
        self.until(|cluster| cluster.partition().isr.contains(&record::BrokerId(3))).await;
        assert_eq!(Vec::from_iter(self.live_keys(3)), ["kept"]);
        assert_eq!(self.replica_on(3).log().first_unstable_offset(), None);
        self.until(|cluster| cluster.keeps_and_reports_old_log() == (false, false)).await;
    }

    async fn restart_with(&mut self, broker: i32, disk: Option<Disk>) {
        self.stop(broker).await;
        self.machines[&broker].kill();
        self.machines[&broker].down().await;
        disk.into_iter().for_each(|disk| self.machines[&broker].replace_disk(disk));
        self.start([broker]).await.unwrap();
    }

    async fn throttle_leaders(&self, rate: &str) {
        self.set(OF_BROKER, "", "leader.replication.throttled.rate", rate).await;
        self.set(OF_TOPIC, TOPIC, "leader.replication.throttled.replicas", "*").await;
    }
}

#[test]
fn a_replica_that_has_missed_a_tombstone_and_a_marker_is_copied_again() {
    with_nodes(3, &COMPACTED, |mut cluster| async move {
        cluster.create(&[1, 2, 3]).await;
        cluster.outdate_broker_3().await;
        cluster.bring_back_broker_3().await;
    });
}

/// Broker 1 leads in the end. It has never seen the tombstone and the marker, and has restarted since it copied the
/// log.
#[test]
fn a_leader_knows_what_its_source_had_removed() {
    with_nodes(3, &COMPACTED, |mut cluster| async move {
        cluster.create(&[2, 3]).await;
        cluster.outdate_broker_3().await;
        cluster.reassign(1, &[2, 3, 1]).await;
        cluster.until(|cluster| cluster.partition().isr.len() == 2).await;
        cluster.restart_with(1, None).await;
        cluster.until(|cluster| cluster.partition().isr.len() == 2).await;
        cluster.stop(2).await;
        cluster.until(|cluster| cluster.partition().leader == Some(record::BrokerId(1))).await;
        cluster.bring_back_broker_3().await;
    });
}

#[test]
fn an_outdated_log_stays_without_an_alarm_until_its_copy_is_whole() {
    with_nodes(3, &COMPACTED, |mut cluster| async move {
        cluster.begin_slow_copy(&[2, 3]).await;
        cluster.cut_power(3).await;
        cluster.start([3]).await.unwrap();
        cluster.world.sleep(seconds(15.0)).await;
        assert_eq!(cluster.keeps_and_reports_old_log(), (true, false));

        cluster.throttle_leaders("100000000").await;
        cluster.until(|cluster| cluster.keeps_and_reports_old_log() == (false, false)).await;
        assert_eq!(cluster.live_keys(3), cluster.live_keys(2));
    });
}

#[test]
fn an_outdated_log_stays_and_is_reported_if_the_leader_is_lost_during_the_copy() {
    with_nodes(3, &COMPACTED, |mut cluster| async move {
        cluster.begin_slow_copy(&[2, 3]).await;
        sim_cluster::expect_errors(&["are still set aside"]);
        cluster.set(OF_TOPIC, TOPIC, "unclean.leader.election.enable", "true").await;
        cluster.kill(2).await;
        cluster.until(|cluster| cluster.partition().leader == Some(record::BrokerId(3))).await;
        cluster.world.sleep(seconds(15.0)).await;
        assert_eq!(cluster.keeps_and_reports_old_log(), (true, true));
    });
}

/// The number of keys with which broker 3 ends exactly where the interrupted copy does.
fn keys_of_interrupted_copy() -> i64 {
    with_nodes(4, &COMPACTED, |mut cluster| async move { cluster.interrupt_compacted_copy(0).await.0 - 1 })
}

#[test]
fn an_unfinished_copy_gets_the_older_values_that_an_unclean_election_brings_back() {
    for (keys_on_3, is_copy_ahead) in [(299, false), (0, true)] {
        with_nodes(4, &COMPACTED, move |mut cluster| async move {
            cluster.interrupt_compacted_copy(keys_on_3).await;
            if is_copy_ahead {
                sim_cluster::expect_errors(&["set aside"]);
            }
            cluster.replace_leader_with(3).await;
            cluster.rejoin_with_keys_of(4, 3).await;

            assert!(cluster.live_keys(3).contains("superseded"));
            assert_eq!(cluster.replica_on(4).log().copy_epoch(), None);
            assert_eq!(cluster.replica_on(4).directory().set_aside_count() > 0, is_copy_ahead);
        });
    }
}

#[test]
fn a_replica_with_values_that_an_elected_copy_lacks_is_set_aside_and_copied_again() {
    let same = keys_of_interrupted_copy();
    for (keys_on_3, restarts) in [(0, true), (same, false), (same, true), (same + 1, false)] {
        with_nodes(4, &COMPACTED, move |mut cluster| async move {
            assert_eq!(cluster.interrupt_compacted_copy(keys_on_3).await, Offset(same + 1));
            sim_cluster::expect_errors(&["set aside"]);
            cluster.replace_leader_with(4).await;
            if restarts {
                cluster.restart_with(4, None).await;
                cluster.until(|cluster| cluster.partition().leader == Some(record::BrokerId(4))).await;
            }
            cluster.rejoin_with_keys_of(3, 4).await;

            assert!(!cluster.live_keys(4).contains("superseded"));
            assert_eq!(cluster.keeps_and_reports_old_log(), (true, true));
            assert!(cluster.replica_on(3).log().lacks_values_since().is_some());
            assert_eq!(cluster.replica_on(4).log().ends().log_end, Offset(same + 2), "one offset is skipped");
        });
    }
}

#[test]
fn an_elected_copy_gets_the_older_values_that_a_second_unclean_election_brings_back() {
    let same = keys_of_interrupted_copy();
    with_nodes(4, &COMPACTED, move |mut cluster| async move {
        cluster.interrupt_compacted_copy(same).await;
        sim_cluster::expect_errors(&["set aside"]);
        cluster.replace_leader_with(4).await;
        cluster.replace_leader_with(3).await;
        cluster.rejoin_with_keys_of(4, 3).await;

        assert!(cluster.live_keys(4).contains("superseded"));
        assert_eq!(cluster.replica_on(4).log().lacks_values_since(), None);
    });
}

/// The old leader has removed a tombstone above the end of the elected copy, so its own horizon was the higher one.
#[test]
fn a_replica_that_has_copied_an_elected_copy_raises_no_alarm_when_it_leads_alone() {
    with_nodes(4, &COMPACTED, |mut cluster| async move {
        cluster.interrupt_compacted_copy(0).await;
        let horizon = cluster.replica_on(2).log().ends().log_end;
        cluster.replica_on(2).log().inherit_removal_horizon(horizon);
        cluster.world.sleep(seconds(1.0)).await;
        sim_cluster::expect_errors(&["set aside"]);
        cluster.replace_leader_with(4).await;
        cluster.rejoin_with_keys_of(2, 4).await;
        let end = cluster.replica_on(4).log().ends().log_end;

        cluster.stop(4).await;
        cluster.until(|cluster| cluster.partition().leader == Some(record::BrokerId(2))).await;
        cluster.rejoin_with_keys_of(4, 2).await;
        assert_eq!(cluster.replica_on(4).log().ends().log_end, end);
        assert_eq!(cluster.replica_on(4).directory().set_aside_count(), 0);
    });
}

#[test]
fn a_repair_takes_gaps_only_once_the_replica_has_the_records_that_caused_them() {
    with_nodes(3, &COMPACTED, |mut cluster| async move {
        sim_cluster::fault_errors::CORRUPTION.expect();
        cluster.create(&[2, 3]).await;
        cluster.set(OF_TOPIC, TOPIC, "min.insync.replicas", "1").await;
        cluster.supersede_value_of_broker_3(0).await;
        cluster.set(OF_TOPIC, TOPIC, "min.compaction.lag.ms", "3600000").await;
        cluster.throttle_leaders("20000").await;
        cluster.start([3]).await.unwrap();
        cluster.world.sleep(seconds(5.0)).await;

        damaged_replicas::damage(&cluster, 3, 0..1);
        cluster.world.sleep(seconds(60.0)).await;
        let log = cluster.replica_on(3).log();
        assert!(log.ends().log_end < Offset(300));
        assert!(log.is_faulty_at(Offset(0)), "the key is lost without a trace if this replica is elected");

        cluster.throttle_leaders("100000000").await;
        cluster.until(|cluster| cluster.partition().isr.len() == 2).await;
        assert_eq!(cluster.live_keys(3), cluster.live_keys(2));
        assert_eq!(log.copied_end(), Offset(341));
    });
}

#[test]
fn an_outdated_log_stays_and_is_reported_if_the_leader_is_damaged() {
    with_nodes(3, &COMPACTED, |mut cluster| async move {
        cluster.begin_slow_copy(&[2, 3]).await;
        sim_cluster::expect_errors(&["are still set aside"]);
        sim_cluster::fault_errors::CORRUPTION.expect();
        cluster.damage_last_batch(&[2]).await;
        cluster.until(|cluster| cluster.keeps_and_reports_old_log() == (true, true)).await;
    });
}

#[test]
fn an_outdated_log_goes_once_the_partition_has_moved_away() {
    with_nodes(3, &COMPACTED, |mut cluster| async move {
        cluster.begin_slow_copy(&[2, 3]).await;
        cluster.reassign(1, &[2]).await;
        cluster.until(|cluster| cluster.keeps_and_reports_old_log() == (false, false)).await;
    });
}

#[test]
fn a_full_disk_gives_an_outdated_log_up_only_if_two_other_replicas_are_in_sync() {
    let keys = [&COMPACTED[..], &["metadata.log.dir=/metadata"]].concat();
    for (replicas, keeps) in [(&[2, 3][..], true), (&[2, 3, 1], false)] {
        with_nodes(3, &keys, move |mut cluster| async move {
            cluster.begin_slow_copy(replicas).await;
            sim_cluster::fault_errors::FULL_DISK.expect();
            cluster.machines[&3].disk().mount("/data", 1 << 30, 1 << 30);
            // One periodic check asks for the confirmation, and the next one deletes the log.
            cluster.world.sleep(seconds(25.0)).await;
            assert_eq!(cluster.keeps_and_reports_old_log(), (keeps, false));
            assert_eq!(cluster.running[&3].broker().replicas.outdated_logs_notice().is_some(), keeps);
        });
    }
}

#[test]
fn a_full_disk_keeps_an_outdated_log_if_the_other_replicas_have_unknown_damage() {
    let keys = [&COMPACTED[..], &["metadata.log.dir=/metadata"]].concat();
    with_nodes(3, &keys, |mut cluster| async move {
        cluster.begin_slow_copy(&[2, 3, 1]).await;
        sim_cluster::expect_errors(&["are still set aside"]);
        sim_cluster::fault_errors::CORRUPTION.expect();
        sim_cluster::fault_errors::FULL_DISK.expect();
        cluster.flip_last_batch(&[1, 2]).await;
        cluster.machines[&3].disk().mount("/data", 1 << 30, 1 << 30);
        cluster.until(|cluster| cluster.keeps_and_reports_old_log() == (true, true)).await;
    });
}

#[test]
fn a_replica_that_returns_on_a_full_disk_keeps_its_outdated_log_if_the_whole_isr_is_damaged() {
    let keys = [&COMPACTED[..], &["metadata.log.dir=/metadata"]].concat();
    for damaged in [&[][..], &[1, 2]] {
        with_nodes(3, &keys, move |mut cluster| async move {
            sim_cluster::fault_errors::CORRUPTION.expect();
            sim_cluster::fault_errors::FULL_DISK.expect();
            cluster.create(&[2, 3, 1]).await;
            cluster.outdate_broker_3().await;
            cluster.put(BatchBuilder::default(), "large", Some(100_000));
            cluster.world.sleep(seconds(5.0)).await;
            cluster.flip_last_batch(damaged).await;

            cluster.machines[&3].disk().mount("/data", 1 << 30, 1 << 30);
            cluster.start([3]).await.unwrap();
            cluster.world.sleep(seconds(15.0)).await;
            assert_eq!(cluster.live_keys(3).contains("deleted"), !damaged.is_empty(), "damaged: {damaged:?}");
        });
    }
}

#[test]
fn a_slow_copy_ends_and_misses_no_tombstone_while_the_leader_goes_on_cleaning() {
    with_nodes(2, &COMPACTED, |cluster| async move {
        cluster.create(&[1]).await;
        for key in 0..200 {
            cluster.put(BatchBuilder::default(), &key.to_string(), Some(10_000));
        }
        cluster.throttle_leaders("100000").await;
        let (mut key, mut copied) = (0, Offset::ZERO);
        while cluster.partition().isr.len() < 2 {
            assert!(key < 100, "the copy does not end");
            cluster.put(BatchBuilder::default(), &key.to_string(), None);
            cluster.world.sleep(seconds(0.5)).await;
            if key == 20 {
                assert!(cluster.replica_on(1).log().removal_horizon().removals > 0);
                cluster.reassign(1, &[1, 2]).await;
            } else if key > 20 {
                let end = cluster.replica_on(2).log().ends().log_end;
                assert!(std::mem::replace(&mut copied, end) <= end, "the copy has begun again");
            }
            key += 1;
        }
        assert!(key > 40, "the copy takes far longer than tombstones stay");
        assert_eq!(cluster.live_keys(2), cluster.live_keys(1));
    });
}

#[test]
fn a_follower_that_returns_empty_holds_up_no_producer_and_is_throttled() {
    with_nodes(3, &[], |mut cluster| async move {
        cluster.create(&[1, 2, 3]).await;
        cluster.fill(0, 200, 50_000).await;
        cluster.throttle_leaders("100000").await;
        cluster.machines[&3].limit_network(1_000_000);
        cluster.restart_with(3, Some(Disk::new(3))).await;
        for _ in 0..20 {
            let began = cluster.world.now();
            cluster.fill(0, 1, 10).await;
            assert_seconds(cluster.world.now().since(began), 0.0..0.15);
            cluster.world.sleep(seconds(0.25)).await;
        }
        let copied = cluster.size_bytes(3, 0);
        assert!((200_000..900_000).contains(&copied), "{copied} bytes");
    });
}

/// Outdates broker 3, and damages the first record that broker 2 has kept. Broker 3 has it, beside the deleted key.
async fn damage_what_the_outdated_log_has(cluster: &mut Cluster, replicas: &[i32]) {
    sim_cluster::fault_errors::CORRUPTION.expect();
    cluster.create(replicas).await;
    cluster.put(BatchBuilder::default(), "deleted", Some(1));
    cluster.put(BatchBuilder::default(), "first", Some(100_000));
    cluster.put(BatchBuilder::default(), "deleted", Some(1));
    cluster.world.sleep(seconds(1.0)).await;
    cluster.kill_process(3).await;

    cluster.put(BatchBuilder::default(), "deleted", None);
    for _ in 0..40 {
        cluster.put(BatchBuilder::default(), "kept", Some(1));
        cluster.world.sleep(seconds(0.5)).await;
    }
    let log = cluster.replica_on(2).log();
    assert_eq!(log.removal_horizon().end, Offset(4));

    cluster.flip_last_batch(&[2]).await;
    assert!(log.read_chunk(Offset(0)..Offset(2)).await.unwrap().is_err());
}

#[test]
fn an_outdated_log_that_has_the_leader_s_damaged_records_stays_and_brings_no_deleted_key_back() {
    with_nodes(3, &COMPACTED, |mut cluster| async move {
        damage_what_the_outdated_log_has(&mut cluster, &[2, 3]).await;
        cluster.start([3]).await.unwrap();
        cluster.world.sleep(seconds(60.0)).await;
        assert_eq!(cluster.partition().isr.len(), 1);
        assert_eq!(cluster.replica_on(3).log().ends().log_end, Offset(3));
        assert!(cluster.replica_on(2).log().is_faulty_at(Offset(0)));
        assert_eq!(cluster.replica_on(3).log().high_watermark_learned(), Offset(3));

        let give_up = vec![(0, 0..cluster.replica_on(2).log().faulty_ranges()[0].end.0)];
        let query = RepairTopic { topic: TOPIC.to_owned(), give_up, is_forced: true, ..RepairTopic::default() };
        damaged_replicas::give_up(&cluster, 2, &query).await;
        cluster.until(|cluster| cluster.partition().isr.len() == 2).await;
        assert!(cluster.live_keys(2).contains("first"));
        assert_eq!(cluster.live_keys(3), cluster.live_keys(2));
    });
}

#[test]
fn a_copy_of_a_damaged_leader_inherits_its_removal_horizon_and_ends() {
    for policy in ["compact", "delete"] {
        with_nodes(3, &COMPACTED, move |mut cluster| async move {
            damage_what_the_outdated_log_has(&mut cluster, &[2, 3]).await;
            cluster.set(OF_TOPIC, TOPIC, "cleanup.policy", policy).await;
            cluster.reassign(1, &[2, 3, 1]).await;
            cluster.world.sleep(seconds(30.0)).await;
            cluster.start([3]).await.unwrap();
            cluster.world.sleep(seconds(60.0)).await;

            let [leader, copy] = [2, 1].map(|broker| cluster.replica_on(broker).log());
            assert_eq!((copy.removal_horizon().end, copy.ends().log_end), (Offset(4), leader.ends().log_end));
            assert!(leader.is_faulty_at(Offset(0)) && copy.is_faulty_at(Offset(0)), "{policy}: a deleted key is back");
        });
    }
}

/// Broker 3 leads and never compacts. Its tombstone is damaged, and so is a record that broker 2 has kept.
#[test]
fn a_log_that_has_applied_a_tombstone_is_not_replaced_by_a_copy_of_a_leader_that_cannot_read_it() {
    with_nodes(2, &COMPACTED, |mut cluster| async move {
        sim_cluster::fault_errors::CORRUPTION.expect();
        cluster.add_keys(&["log.cleaner.enable=false"]);
        cluster.start([3]).await.unwrap();
        cluster.create(&[3, 2]).await;
        cluster.put(BatchBuilder::default(), "deleted", Some(1));
        cluster.put(BatchBuilder::default(), "first", Some(100_000));
        cluster.world.sleep(seconds(1.0)).await;
        cluster.put(BatchBuilder::default(), "deleted", None);
        for _ in 0..40 {
            cluster.put(BatchBuilder::default(), "kept", Some(1));
            cluster.world.sleep(seconds(0.5)).await;
        }

        let [leader, follower] = [3, 2].map(|broker| cluster.replica_on(broker).log());
        cluster.replica_on(3).directory().checkpoint();
        cluster.world.sleep(seconds(2.0)).await;
        let tombstone = leader.directory().join(format!("{:020}.log", 2));
        cluster.machines[&3].disk().rot(&tombstone, 68, 1);
        cluster.machines[&3].disk().evict(&tombstone);
        cluster.flip_last_batch(&[2]).await;
        assert!(follower.read_chunk(Offset(0)..Offset(2)).await.unwrap().is_err());
        cluster.world.sleep(seconds(90.0)).await;
        assert!(leader.is_faulty_at(Offset(2)) && cluster.replica_on(3).is_leader());
        assert!(Arc::ptr_eq(&cluster.replica_on(2).log(), &follower), "the follower has copied the deleted key");

        let give_up = vec![(0, 2..leader.faulty_ranges()[0].end.0)];
        let query = RepairTopic { topic: TOPIC.to_owned(), give_up, is_forced: true, ..RepairTopic::default() };
        damaged_replicas::give_up(&cluster, 3, &query).await;
        cluster.until(|cluster| cluster.partition().isr.len() == 2).await;
        assert!(cluster.live_keys(2).contains("first"));
        assert_eq!(cluster.live_keys(2), cluster.live_keys(3));
    });
}
