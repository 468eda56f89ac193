//! Tests that the records which a link has truncated return neither from a replica that was down, nor from a bucket whose
//! head is rebuilt.
use std::path::Path;

use serde_json::json;
use sim_cluster::{DATA, fault_errors};
use tier::simulated_store::SimulatedStore;

use super::sites::{assert_mirrored, cut_power, disconnect, expect_set_aside, with_sites, with_tiered_sites};
use crate::simulated::cluster::Cluster;

const PLAIN: &str = "--set cleanup.policy=delete";
const COMPACTED: &str = "--set cleanup.policy=compact --set segment.ms=1000 --set min.cleanable.dirty.ratio=0";
const TIERED: &str = "--set remote.storage.enable=true --set segment.ms=1000";
const EAGER_CLEANER: &[&str] = &["log.cleaner.backoff.ms=1000"];
const REBUILD_HEAD: &str = "tier resolve orders --rebuild-head";

/// Mirrors the topic `orders` with the record `a` from `east` to `west`.
async fn mirror(east: &Cluster, west: &Cluster, configs: &str) {
    expect_set_aside();
    fault_errors::OUTAGE.expect();

    east.ok(&format!("topic create orders -p 1 {configs}")).await;
    east.write("orders", 0, "k=a").await;
    west.create_link().await;
}

/// Leaves `orders` on the brokers 2 and 3, so that broker 1 and either of them are a quorum.
async fn place(cluster: &Cluster) {
    cluster.ok("partition move orders --to 2,3 --force").await;
}

/// Lets the tail of `orders` reach all replicas and the bucket, but not `west`, which then fails over.
async fn lose_tail(east: &Cluster, west: &Cluster) {
    disconnect(east, west);
    for _ in 0..3 {
        east.write("orders", 0, "k=lost").await;
        east.sleep(10).await;
    }
    west.ok("link failover dr").await;
    east.world.heal();
}

async fn write_in_drill(west: &Cluster) {
    west.ok("link drill start dr").await;
    for _ in 0..3 {
        west.write("orders", 0, "k=drill").await;
        west.sleep(3).await;
    }
}

/// Elects broker 3, which has been down, in the place of broker 2. It has time to compact its log before that.
async fn elect_stale_replica(cluster: &Cluster) {
    swap_leader(cluster, 2, 3).await;
}

pub async fn swap_leader(cluster: &Cluster, old: i32, new: i32) {
    cluster.kill(old).await;
    cluster.start([new]).await;
    cluster.sleep(30).await;

    let is_elected = async || {
        cluster.run("partition elect orders --unclean --yes").await;
        cluster.json("partition list orders").await[0]["leader"] == json!(new)
    };
    cluster.until("the stale replica leads", is_elected).await;
    cluster.sleep(5).await;
}

fn lose_heads(store: &SimulatedStore, is_damage: bool) {
    for key in store.keys().iter().filter(|key| key.ends_with("/head")) {
        let is_of_orders = store.object(key).unwrap().windows(6).any(|bytes| bytes == b"orders");
        if is_of_orders && is_damage {
            store.damage(key, "damaged".into());
        } else if is_of_orders {
            store.lose(key);
        }
    }
}

#[test]
fn a_promoted_topic_gets_no_records_of_a_drill_from_a_replica_that_was_down() {
    for (configs, is_automatic) in [(PLAIN, true), (COMPACTED, false)] {
        with_sites(3, EAGER_CLEANER, async move |east, west| {
            mirror(&east, &west, configs).await;
            place(&west).await;
            write_in_drill(&west).await;

            west.stop(3).await;
            west.ok("link drill stop dr").await;
            west.ok("link failover dr").await;
            west.ok("link delete dr").await;
            west.ok(&format!("config set topic orders unclean.leader.election.enable={is_automatic} --yes")).await;

            elect_stale_replica(&west).await;
            west.write("orders", 0, "l=b").await;
            assert_eq!(west.records("orders").await, "0@0:a 0@1:b");
        });
    }
}

#[test]
fn a_mirror_goes_on_from_a_replica_that_has_missed_many_drills() {
    with_sites(3, &[], async |east, west| {
        mirror(&east, &west, PLAIN).await;
        place(&west).await;
        write_in_drill(&west).await;

        west.stop(3).await;
        for _ in 0..8 {
            west.ok("link drill stop dr").await;
            east.write("orders", 0, "b").await;
            west.catch_up().await;
            west.ok("link drill start dr").await;
        }
        west.ok("link drill stop dr").await;
        assert_mirrored(&east, &west, "orders").await;

        elect_stale_replica(&west).await;
        assert_eq!(west.records("orders").await, east.records("orders").await);
        assert_mirrored(&east, &west, "orders").await;
    });
}

#[test]
fn the_records_of_a_drill_do_not_return_from_a_replica_on_which_it_began_earlier() {
    with_sites(3, &[], async |east, west| {
        mirror(&east, &west, PLAIN).await;
        place(&west).await;
        west.stop(3).await;
        east.write("orders", 0, "b c").await;
        west.catch_up().await;

        // The drill has the offset 1 on broker 3, and ends at offset 3 on broker 2.
        west.ok("link drill start dr").await;
        swap_leader(&west, 2, 3).await;
        west.write("orders", 0, "drill").await;
        swap_leader(&west, 3, 2).await;
        west.ok("link drill stop dr").await;
        west.ok("link failover dr").await;
        assert_eq!(west.records("orders").await, "0@0:a 0@1:b 0@2:c");

        elect_stale_replica(&west).await;
        assert_eq!(west.records("orders").await, "0@0:a");
    });
}

#[test]
fn a_topic_that_has_ended_its_drill_late_is_outside_the_points_that_were_committed_meanwhile() {
    with_sites(3, &[], async |east, west| {
        mirror(&east, &west, PLAIN).await;
        west.ok("partition move orders --to 3 --force").await;
        west.ok("link drill start dr").await;
        west.stop(3).await;
        west.run("link drill stop dr").await;
        east.write("orders", 0, "b").await;
        west.sleep(30).await;

        disconnect(&east, &west);
        west.start([3]).await;
        west.until("the topic is a mirror", async || west.topic_state("orders").await == json!("mirror")).await;
        west.expect("link failover dr --dry-run", 0, "outside of the recovery point").await;
    });
}

#[test]
fn a_transaction_that_a_failover_has_aborted_is_not_committed_by_a_replica_that_was_down() {
    with_sites(3, &[], async |east, west| {
        east.ok("topic create offline -p 1").await;
        mirror(&east, &west, PLAIN).await;
        place(&west).await;

        // The offline partition holds the recovery point back, so the mirrored commit marker lies beyond it.
        east.ok("partition move offline --to 3 --force").await;
        east.stop(3).await;
        east.begin_transaction("orders", "torn").await.commit_transaction().await.unwrap();
        west.sleep(20).await;

        west.stop(3).await;
        west.ok("link failover dr").await;
        assert_eq!(west.records("orders").await, "0@0:a");

        elect_stale_replica(&west).await;
        west.write("orders", 0, "b").await;
        assert_eq!(west.records("orders").await, "0@0:a 0@3:b");
    });
}

#[test]
fn a_truncation_that_a_failover_has_given_up_holds_for_a_replica_that_was_down_if_the_leader_has_applied_it() {
    with_sites(3, &[], async |east, west| {
        east.ok("topic create offline -p 1").await;
        mirror(&east, &west, PLAIN).await;
        place(&west).await;
        west.ok("config set topic orders min.insync.replicas=2").await;

        east.ok("partition move offline --to 3 --force").await;
        east.stop(3).await;
        east.begin_transaction("orders", "torn").await.commit_transaction().await.unwrap();
        west.sleep(20).await;

        // The leader truncates its log, and then waits for its ISR.
        west.stop(3).await;
        assert_ne!(west.run("link failover dr --wait 10s").await.code, 0);
        west.ok("link failover dr --latest").await;
        west.ok("config set topic orders min.insync.replicas=1").await;
        west.sleep(5).await;
        assert_eq!(west.records("orders").await, "0@0:a");

        elect_stale_replica(&west).await;
        west.write("orders", 0, "b").await;
        assert_eq!(west.records("orders").await, "0@0:a 0@3:b");
    });
}

#[test]
fn a_lost_tail_does_not_return_from_a_replica_that_has_missed_the_reversal() {
    for configs in [PLAIN, COMPACTED, TIERED, &format!("{TIERED} --set local.retention.ms=1000")].map(str::to_owned) {
        with_tiered_sites(async move |east, west, _| {
            mirror(&east, &west, &configs).await;
            place(&east).await;
            lose_tail(&east, &west).await;

            east.stop(3).await;
            east.ok("link reverse dr").await;
            east.catch_up().await;
            east.sleep(10).await;
            east.ok("link failover dr").await;

            elect_stale_replica(&east).await;
            assert_eq!(east.records("orders").await, "0@0:a", "{configs}");
        });
    }
}

#[test]
fn a_reversal_waits_until_a_lost_head_is_rebuilt_and_then_truncates_it() {
    for (configs, is_damage) in [(TIERED, true), (TIERED, false), (COMPACTED, false)] {
        with_tiered_sites(async move |east, west, store| {
            mirror(&east, &west, configs).await;
            lose_tail(&east, &west).await;

            lose_heads(&store, is_damage);
            east.run("link reverse dr").await;
            east.sleep(60).await;
            let health = east.run("cluster health").await.out;
            east.ok(&format!("{REBUILD_HEAD} --yes")).await;
            east.catch_up().await;

            cut_power(&east).await;
            assert_eq!(east.records("orders").await, "0@0:a");
            assert!(health.contains(REBUILD_HEAD), "{health}");
            west.write("orders", 0, "l=b").await;
            assert_mirrored(&west, &east, "orders").await;
            east.ok("tier verify orders").await;
        });
    }
}

#[test]
fn no_election_takes_a_lost_tail_from_a_head_that_is_rebuilt_without_a_leader() {
    with_tiered_sites(async |east, west, store| {
        mirror(&east, &west, TIERED).await;
        lose_tail(&east, &west).await;
        east.ok("link reverse dr").await;
        east.catch_up().await;

        // A replica without its log takes the partition from the bucket, as after a cluster restore.
        east.ok("partition move orders --to 3 --force").await;
        east.stop(3).await;
        let disk = east.hosts[&3].disk();
        let segment = disk
            .files()
            .into_iter()
            .map(|(path, _)| path)
            .find(|path| path.starts_with(&format!("{DATA}/orders-0")))
            .unwrap();
        env::disk::remove_dir_all(&disk, Path::new(&segment).parent().unwrap()).unwrap();
        lose_heads(&store, true);
        fault_errors::CORRUPTION.expect();
        sim_cluster::expect_errors(&["head"]);
        east.start([3]).await;
        east.sleep(120).await;
        east.ok(&format!("{REBUILD_HEAD} --yes")).await;

        east.sleep(60).await;
        assert_eq!(east.records("orders").await, "0@0:a");
        west.write("orders", 0, "b").await;
        assert_mirrored(&west, &east, "orders").await;
        east.sleep(10).await;
        east.ok("tier verify orders").await;
    });
}

#[test]
fn a_head_that_is_rebuilt_after_the_reversal_lacks_the_lost_tail() {
    with_tiered_sites(async |east, west, store| {
        mirror(&east, &west, TIERED).await;
        lose_tail(&east, &west).await;
        east.ok("link reverse dr").await;
        east.catch_up().await;

        // The objects of the tail stay for the delete delay, and only the head says that they are discarded.
        lose_heads(&store, true);
        let rebuilt = east.expect(&format!("{REBUILD_HEAD} --yes"), 0, "").await.out;
        assert!(!rebuilt.contains("0 to 3"), "{rebuilt}");
        east.sleep(30).await;
        east.ok("tier verify orders").await;

        cut_power(&east).await;
        assert_eq!(east.records("orders").await, "0@0:a");
        west.write("orders", 0, "b").await;
        assert_mirrored(&west, &east, "orders").await;
        east.sleep(10).await;
        east.ok("tier verify orders").await;
    });
}
