//! Tests that a replica with only the tail does not count as a complete one: in a switch-off, a move and an election.
use env::sim::disk::Fault;
use private_api::tier::{Keep, ResolveTierConflict};
use protocol::fetch_request::FetchRequest;
use record::{BrokerId, Offset};
use tier::simulated_store::Faults;

use super::fixture::*;

const OFF: &str = "remote.storage.enable=false remote.log.delete.on.disable=true";
/// The replicas in the order in which they are elected. Node 1 is the controller, and so stays up.
const REPLICAS: [i32; 3] = [2, 3, 1];

/// Writes the offsets 0 to 12, of which all but the last are in four objects.
async fn fill(cluster: &BucketCluster, replicas: &[i32]) {
    cluster.create(TOPIC, replicas, TIERED).await;
    cluster.write(TOPIC, 1).await;
    cluster.write_objects(4).await;
}

/// Broker 2 leads and has the offsets from 3 on. The other two have only offset 12.
async fn with_two_tails(cluster: &BucketCluster) {
    fill(cluster, &[2]).await;
    cluster.log(2, TOPIC).delete_local_below(Offset(3)).await.unwrap().unwrap();
    cluster.move_to_brokers(&REPLICAS).await;
    assert_eq!(all_offsets(cluster), [[0, 3, 13], [0, 12, 13], [0, 12, 13]]);
    cluster.sleep(5.0).await;
}

fn all_offsets(cluster: &BucketCluster) -> [[i64; 3]; 3] {
    REPLICAS.map(|id| cluster.offsets(id))
}

fn problems(cluster: &BucketCluster, id: i32) -> String {
    cluster.running[&id].broker().tiering.as_ref().unwrap().problems().concat()
}

fn stray_count(cluster: &BucketCluster, id: i32) -> usize {
    cluster.running[&id].broker().replicas.directories().online().map(|it| it.strays().len()).sum()
}

fn has_old_log(cluster: &BucketCluster, id: i32) -> bool {
    cluster.machines[&id].disk().files().iter().any(|(path, _)| path.contains("set-aside") && path.ends_with(".log"))
}

/// Removes the object with the offsets 3 to 5.
fn lose_object(cluster: &BucketCluster) {
    assert!(cluster.store.lose(&cluster.objects(cluster.key(TOPIC))[1]));
}

fn has_all_objects(cluster: &BucketCluster) -> bool {
    let key = cluster.key(TOPIC);
    let objects = cluster.objects(key);
    cluster.head(TOPIC).entries.iter().all(|entry| objects.iter().any(|name| name.ends_with(&key.object(&entry.id))))
}

async fn take_down(cluster: &mut BucketCluster, id: i32) {
    cluster.kill(id).await;
    cluster.until_it_is(false, |it| it.partition().isr.contains(&BrokerId(id))).await;
    cluster.sleep(1.0).await;
}

async fn bring_back(cluster: &mut BucketCluster, id: i32) {
    cluster.start([id]).await.unwrap();
    cluster.until_it_is(true, |it| it.partition().isr.contains(&BrokerId(id))).await;
}

async fn change_leader(cluster: &mut BucketCluster) {
    let leader = cluster.leader(TOPIC);
    take_down(cluster, leader).await;
    bring_back(cluster, leader).await;
}

async fn until_switched_off(cluster: &BucketCluster) {
    cluster.until_it_is([false; 3], |it| REPLICAS.map(|id| it.log(id, TOPIC).is_tiered())).await;
    assert_eq!(all_offsets(cluster), [[3, 3, 13]; 3]);
    cluster.assert_reads(cluster.leader(TOPIC), 3..13).await;
}

#[test]
fn a_switch_off_gives_every_replica_what_any_disk_has_whoever_leads_and_without_the_store() {
    for (tail_leads, is_outage, stops_uploads) in [(false, false, true), (true, false, false), (true, true, false)] {
        with_bucket(3, "", move |mut cluster| async move {
            with_two_tails(&cluster).await;
            if tail_leads {
                change_leader(&mut cluster).await;
            }
            if stops_uploads {
                cluster.configure("remote.log.copy.disable=true").await;
            }
            cluster.store.set_down(is_outage);
            cluster.configure(OFF).await;
            until_switched_off(&cluster).await;

            cluster.store.set_down(false);
            cluster.until_it_is(0, BucketCluster::tiered_end).await;
            change_leader(&mut cluster).await;
            until_switched_off(&cluster).await;
        });
    }
}

#[test]
fn no_replica_deletes_or_skips_records_while_a_late_write_of_a_switch_off_may_empty_the_head() {
    for (leader_dies, loses_disk) in [(false, false), (true, false), (false, true)] {
        with_bucket(3, "", move |mut cluster| async move {
            fill(&cluster, &REPLICAS).await;
            cluster.store.set_faults(Faults { late_write: 1.0, ..Faults::default() });
            cluster.configure(OFF).await;
            cluster.until_it_is([false; 3], |it| REPLICAS.map(|id| it.log(id, TOPIC).is_tiered())).await;
            cluster.sleep(2.0).await;
            cluster.store.delay(2, &["/head"]);
            cluster.store.set_faults(Faults::default());
            assert_eq!(cluster.tiered_end(), 12, "the write that empties the head is still under way");

            if leader_dies {
                take_down(&mut cluster, 2).await;
            }
            cluster.configure(&format!("{REMOTE} remote.log.delete.on.disable=false")).await;
            if loses_disk {
                cluster.lose_disk(3).await;
                cluster.start([3]).await.unwrap();
            }
            cluster.sleep(20.0).await;
            cluster.store.apply_late_writes();
            for id in cluster.running.keys() {
                let [_, local_start, _] = cluster.offsets(*id);
                assert!(local_start <= cluster.tiered_end(), "broker {id} starts at {local_start}");
            }

            cluster.store.heal();
            if leader_dies {
                bring_back(&mut cluster, 2).await;
            }
            cluster.until_it_is([[0, 12, 13]; 3], all_offsets).await;
            cluster.assert_reads(cluster.leader(TOPIC), 0..13).await;
        });
    }
}

#[test]
fn the_replicas_authenticate_to_each_other_during_a_switch_off() {
    with_bucket(3, "", |mut cluster| async move {
        let keys = [
            "listeners=PLAINTEXT://{ip}:9092,SASL_PLAINTEXT://{ip}:9094",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
            "security.inter.broker.protocol=SASL_PLAINTEXT",
            "sasl.enabled.mechanisms=PLAIN",
            "sasl.mechanism.inter.broker.protocol=PLAIN",
            "listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
             required username=\"broker\" password=\"b-secret\" user_broker=\"b-secret\";",
        ];
        cluster.kill_all(&REPLICAS).await;
        cluster.keys.extend(keys.map(str::to_owned));
        cluster.start(1..=3).await.unwrap();
        cluster.until_owner().await;

        with_two_tails(&cluster).await;
        cluster.configure(OFF).await;
        until_switched_off(&cluster).await;
        cluster.until_it_is(0, BucketCluster::tiered_end).await;
    });
}

#[test]
fn a_switch_off_waits_for_a_replica_that_may_have_more_or_may_need_the_bucket() {
    for (absent, start_meanwhile) in [(2, 0), (3, 0), (3, 3)] {
        with_bucket(3, "", move |mut cluster| async move {
            with_two_tails(&cluster).await;
            cluster.delete_records(start_meanwhile).await;
            take_down(&mut cluster, absent).await;
            cluster.configure(OFF).await;

            let leader = cluster.leader(TOPIC);
            cluster
                .until_it_is(true, |it| problems(it, leader).contains(&format!("broker {absent}, which is away")))
                .await;
            assert_eq!(cluster.tiered_end(), 12);
            cluster.assert_reads(leader, start_meanwhile..13).await;

            bring_back(&mut cluster, absent).await;
            until_switched_off(&cluster).await;
            cluster.until_it_is((0, String::new()), |it| (it.tiered_end(), problems(it, leader))).await;
        });
    }
}

#[test]
fn a_replica_that_has_missed_a_switch_off_serves_all_records_once_tiering_is_on_again() {
    with_bucket(3, "", |mut cluster| async move {
        with_two_tails(&cluster).await;
        cluster.delete_records(3).await;
        take_down(&mut cluster, 3).await;
        cluster.configure(OFF).await;
        cluster.sleep(20.0).await;

        cluster.configure("remote.storage.enable=true remote.log.copy.disable=true").await;
        bring_back(&mut cluster, 3).await;
        change_leader(&mut cluster).await;
        cluster.assert_reads(3, 3..13).await;
        assert_eq!(problems(&cluster, 3), "");
    });
}

#[test]
fn a_full_disk_delays_its_copy_which_then_knows_the_aborted_transactions() {
    with_bucket(3, "metadata.log.dir=/metadata", |mut cluster| async move {
        sim_cluster::fault_errors::FULL_DISK.expect();
        cluster.create(TOPIC, &[2], TIERED).await;
        let abort = cluster.begin_transaction("aborted", cluster.now_ms()).await;
        cluster.end_transaction(&abort).await;
        cluster.write(TOPIC, 3).await;
        cluster.until_it_is(4, BucketCluster::tiered_end).await;
        cluster.move_to_brokers(&REPLICAS).await;

        cluster.machines[&3].disk().mount("/data", 1 << 30, 1 << 30);
        cluster.configure(OFF).await;
        cluster.until_it_is(true, |it| problems(it, 3).contains("has no space for the older records")).await;
        assert_eq!((cluster.offsets(3), cluster.tiered_end()), ([0, 4, 5], 4));

        cluster.machines[&3].disk().mount("/data", 1 << 30, 0);
        cluster.until_it_is(0, BucketCluster::tiered_end).await;
        take_down(&mut cluster, 2).await;
        let data = cluster.fetch(3, &FetchRequest { isolation_level: 1, ..fetch_request(&[(TOPIC, 0)]) }).await;
        assert_eq!((cluster.offsets(3), aborted_in(&data)), ([0, 0, 5], vec![0]));
    });
}

#[test]
fn a_removed_replica_stays_until_the_bucket_has_what_the_new_ones_have_skipped() {
    with_bucket(3, "", |cluster| async move {
        with_two_tails(&cluster).await;
        lose_object(&cluster);
        cluster.store.set_down(true);
        cluster.move_to_brokers(&[3, 1]).await;
        cluster.sleep(30.0).await;
        assert_eq!(stray_count(&cluster, 2), 1);

        cluster.store.set_down(false);
        cluster.until_it_is((0, true), |it| (stray_count(it, 2), has_all_objects(it))).await;
        cluster.move_to_brokers(&[1]).await;
        cluster.until_it_is(0, |it| stray_count(it, 3)).await;
        assert_eq!(cluster.offsets(1), [0, 12, 13]);
        cluster.assert_reads(1, 0..13).await;
    });
}

#[test]
fn a_replica_that_is_removed_during_a_switch_off_hands_its_records_over() {
    with_bucket(3, "", |mut cluster| async move {
        with_two_tails(&cluster).await;
        take_down(&mut cluster, 3).await;
        cluster.configure(OFF).await;
        cluster.move_to_brokers(&[1]).await;

        cluster.until_it_is(([3, 3, 13], 0), |it| (it.offsets(1), stray_count(it, 2))).await;
        cluster.assert_reads(1, 3..13).await;
    });
}

#[test]
fn a_switch_off_waits_for_the_batch_in_a_bad_sector_of_a_removed_replica() {
    with_bucket(3, "", |mut cluster| async move {
        with_two_tails(&cluster).await;
        take_down(&mut cluster, 3).await;
        let disk = cluster.machines[&2].disk();
        disk.inject(Fault::bad_sector(25_000).on_path(TOPIC).on_path("00000000000000000009.log"));
        cluster.configure(OFF).await;
        cluster.move_to_brokers(&[1]).await;

        // The sector has offset 11, by which the leader tells whether the stray leads up to its own log.
        cluster.sleep(120.0).await;
        assert_eq!((cluster.offsets(1), stray_count(&cluster, 2)), ([0, 12, 13], 1));

        disk.clear_faults();
        cluster.until_it_is(([3, 3, 13], 0), |it| (it.offsets(1), stray_count(it, 2))).await;
        cluster.assert_reads(1, 3..13).await;
    });
}

#[test]
fn a_new_disk_has_the_leader_look_at_the_objects_that_it_skips() {
    with_bucket(3, "", |mut cluster| async move {
        fill(&cluster, &REPLICAS).await;
        lose_object(&cluster);
        cluster.lose_disk(3).await;
        cluster.start([3]).await.unwrap();
        cluster.until_it_is(true, has_all_objects).await;
    });
}

#[test]
fn a_leader_with_only_the_tail_gets_a_missing_object_from_a_follower() {
    with_bucket(3, "", |mut cluster| async move {
        sim_cluster::expect_errors(&["remote records cannot be read"]);
        with_two_tails(&cluster).await;
        change_leader(&mut cluster).await;
        lose_object(&cluster);

        let data = cluster.fetch(3, &fetch_request(&[(TOPIC, 4)])).await;
        assert_eq!(offsets_in(&data), Err(protocol::ErrorCode::CorruptMessage));
        cluster.until_it_is((true, String::new()), |it| (has_all_objects(it), problems(it, 3))).await;
        cluster.assert_reads(3, 0..13).await;
    });
}

#[test]
fn keeping_the_log_of_a_leader_with_only_the_tail_keeps_the_records_of_its_followers() {
    with_bucket(3, "", |mut cluster| async move {
        sim_cluster::expect_errors(&["the log does not fit the bucket"]);
        with_two_tails(&cluster).await;
        let head = cluster.key(TOPIC).head();
        cluster.store.lose(cluster.store.keys().iter().find(|name| name.ends_with(&head)).unwrap());
        change_leader(&mut cluster).await;
        cluster.until_it_is(true, |it| problems(it, 3).contains("does not fit")).await;

        let query = ResolveTierConflict { topic: TOPIC.to_owned(), partition: 0, keep: Keep::Log };
        cluster.query(3, &query).await.unwrap();
        cluster.until_it_is((12, [3, 3, 13]), |it| (it.tiered_end(), it.offsets(2))).await;
        cluster.assert_reads(3, 3..13).await;
    });
}

#[test]
fn a_follower_that_skips_ahead_keeps_its_old_records_until_their_objects_are_found() {
    for (is_outage, is_lost) in [(false, false), (true, false), (false, true)] {
        with_bucket(3, "", move |mut cluster| async move {
            sim_cluster::fault_errors::LOST_LOGS.expect();
            fill(&cluster, &REPLICAS).await;
            take_down(&mut cluster, 3).await;
            cluster.configure("local.retention.bytes=1").await;
            cluster.write_objects(1).await;
            cluster.until_it_is([[0, 15, 16]; 2], |it| [it.offsets(1), it.offsets(2)]).await;
            if is_lost {
                lose_object(&cluster);
            }

            cluster.store.set_down(is_outage);
            bring_back(&mut cluster, 3).await;
            cluster.sleep(30.0).await;
            assert_eq!(has_old_log(&cluster, 3), is_outage || is_lost);

            cluster.store.set_down(false);
            cluster.sleep(60.0).await;
            assert_eq!(has_old_log(&cluster, 3), is_lost);
        });
    }
}

#[test]
fn a_chunk_that_a_read_finds_damaged_is_uploaded_again_from_the_disk_of_a_follower() {
    with_bucket(3, "", |mut cluster| async move {
        sim_cluster::expect_errors(&["remote records cannot be read"]);
        with_two_tails(&cluster).await;
        change_leader(&mut cluster).await;
        let (damaged, key) = (cluster.head(TOPIC).entries[1], cluster.objects(cluster.key(TOPIC)).remove(1));
        let mut bytes = cluster.store.object(&key).unwrap().to_vec();
        bytes[VALUE_BYTES] ^= 1;
        cluster.store.damage(&key, bytes.into());

        let data = cluster.fetch(3, &fetch_request(&[(TOPIC, 4)])).await;
        assert_eq!(offsets_in(&data), Err(protocol::ErrorCode::CorruptMessage));
        cluster.until_it_is(false, |it| it.head(TOPIC).entries.contains(&damaged)).await;
        cluster.move_to_brokers(&[1]).await;
        assert_eq!(cluster.offsets(1), [0, 12, 13]);
        cluster.assert_reads(1, 0..13).await;
    });
}
