//! Tests that a mirror which may differ from its source shows in health, and is promoted only after `verify --deep`.
use serde_json::json;

use super::compacted_sources::{CLEANER, compact, create_prices, large_records, link_to_kafka, lose_record};
use super::sites::{
    assert_mirrored, disconnect, expect_set_aside, start_site, start_site_with_controller, with_sites, write_link_files,
};
use crate::simulated::cluster::{Cluster, simulate};
use crate::simulated::repair::damage;

const VERIFY: &str = "ottla link verify dr --deep";
pub const QUICK_CLEANER: [&str; 1] = ["log.cleaner.backoff.ms=100"];
pub const EAGER_COMPACTION: &str =
    "--set cleanup.policy=compact --set segment.ms=100 --set min.cleanable.dirty.ratio=0";

/// Follows the advice of health and of `verify`, which must lead to an equal mirror.
async fn assert_found_and_repaired(source: &Cluster, standby: &Cluster, topic: &str, cause: &str) {
    standby.until_finding("link-incomplete", &[topic, cause, VERIFY]).await;
    standby.expect(&format!("link switchover dr --source-bootstrap-server {}", source.address()), 11, cause).await;

    standby.catch_up().await;
    standby.expect("link verify dr --deep", 1, &format!("ottla link repair dr {topic} --copy-again")).await;
    standby.until_finding("link-incomplete", &[topic, "differed from the source"]).await;

    expect_set_aside();
    standby.ok(&format!("link repair dr {topic} --copy-again")).await;
    assert_mirrored(source, standby, topic).await;
    assert_eq!(standby.json("link status dr").await["problems"], json!([]));
}

/// Damages one batch of `orders` on each of its replicas, and waits until the leader knows that nobody has it.
pub async fn damage_all_replicas(cluster: &Cluster, replicas: i32) {
    sim_cluster::fault_errors::CORRUPTION.expect();
    sim_cluster::fault_errors::OUTAGE.expect();
    (1..=replicas).for_each(|id| damage(cluster, id, [3]));

    cluster.expect("topic verify orders", 10, "").await;
    cluster.sleep(15).await;
}

/// Deletes the key `a`, and waits until its tombstone is gone.
async fn purge(source: &Cluster) {
    source.write("prices", 0, "a=").await;
    let is_purged = async || {
        source.sleep(6).await;
        source.write("prices", 0, "z=1").await;
        source.sleep(2).await;
        !source.records("prices").await.contains("0@1:")
    };
    source.until("the tombstone is gone", is_purged).await;
}

/// Like [`purge`] within three seconds, for which it lowers `delete.retention.ms`.
async fn purge_quickly(source: &Cluster) {
    source.ok("config set topic prices delete.retention.ms=1 --yes").await;
    source.write("prices", 0, "a=").await;
    for key in 0..3 {
        source.sleep(1).await;
        source.write("prices", 0, &format!("{key}=1")).await;
    }

    source.ok("config set topic prices delete.retention.ms=86400000 --yes").await;
    let keys = source.expect("consume prices --offset start --exit --format %k", 0, "").await.out;
    assert!(!keys.contains('a'), "{keys}");
}

async fn miss_tombstone(source: &Cluster, standby: &Cluster) {
    source.ok(&format!("topic create prices -p 1 {EAGER_COMPACTION}")).await;
    source.write("prices", 0, "a=1").await;
    standby.create_link().await;

    standby.ok("link pause dr").await;
    purge_quickly(source).await;
    standby.ok("link resume dr").await;
}

#[test]
fn a_purge_that_the_link_has_not_seen_is_found() {
    with_sites(3, &CLEANER, async |source, standby| {
        create_prices(&source).await;
        standby.create_link().await;

        disconnect(&source, &standby);
        source.sleep(10).await;
        source.ok("config set topic prices delete.retention.ms=100 --yes").await;
        purge(&source).await;
        source.ok("config set topic prices delete.retention.ms=86400000 --yes").await;
        source.world.heal();

        assert_found_and_repaired(&source, &standby, "prices", "may have missed tombstones").await;
    });
}

#[test]
fn a_short_pause_that_outlasts_a_tombstone_is_found() {
    with_sites(3, &CLEANER, async |source, standby| {
        create_prices(&source).await;
        source.ok("config set topic prices delete.retention.ms=100 --yes").await;
        standby.create_link().await;

        standby.ok("link pause dr").await;
        purge(&source).await;
        standby.ok("link resume dr").await;

        assert_found_and_repaired(&source, &standby, "prices", "may have missed tombstones").await;
    });
}

#[test]
fn a_purge_between_two_readings_of_the_configs_is_found() {
    with_sites(3, &QUICK_CLEANER, async |source, standby| {
        miss_tombstone(&source, &standby).await;
        standby.catch_up().await;
        assert_eq!(standby.json("link status dr").await["topics"][0]["verification_ends"], json!({"0": 5}));

        assert_found_and_repaired(&source, &standby, "prices", "may have missed tombstones").await;
    });
}

#[test]
fn a_purge_during_the_first_copy_is_found() {
    with_sites(1, &QUICK_CLEANER, async |source, standby| {
        create_prices(&source).await;
        source.ok("config set topic prices segment.ms=100 --yes").await;
        source.write("prices", 0, &large_records()).await;

        standby.ok("link create dr --rate 1MiB").await;
        let has_begun = async || standby.json("link status dr").await["topics"][0]["name"] == "prices";
        standby.until("the mirror exists", has_begun).await;
        standby.ok("link pause dr").await;
        assert_eq!(standby.topic_state("prices").await, "copying");
        assert_eq!(standby.run("consume prices --offset start -n 1 --format %k").await.out, "a");
        purge_quickly(&source).await;
        standby.ok("link resume dr").await;

        assert_found_and_repaired(&source, &standby, "prices", "may have missed tombstones").await;
    });
}

#[test]
fn a_lost_key_of_a_source_that_uses_its_leader_epochs_again_is_found() {
    with_sites(1, &CLEANER, async |source, standby| {
        lose_record(&source, &standby, true).await;
        source.write("prices", 0, "c=1 c=2").await;
        compact(&source, 1).await;
        source.sleep(10).await;
        standby.ok("link resume dr").await;

        assert_found_and_repaired(&source, &standby, "prices", "may have missed tombstones").await;
    });
}

#[test]
fn an_absence_calls_for_a_verification_only_if_compaction_has_passed_the_mirror() {
    with_sites(3, &CLEANER, async |source, standby| {
        create_prices(&source).await;
        standby.create_link().await;

        for (words, is_overtaken) in [("b=1", false), ("c=1 c=2", true)] {
            standby.ok("link pause dr").await;
            source.write("prices", 0, words).await;
            if is_overtaken {
                compact(&source, 2).await;
            }
            source.sleep(120).await;
            standby.ok("link resume dr").await;
            standby.catch_up().await;
            assert_eq!(standby.json("link status dr").await["problems"] != json!([]), is_overtaken);
        }

        standby.expect("link promote dr --wait 10s", 11, VERIFY).await;
        standby.ok("link verify dr --deep").await;
        standby.ok("link promote dr").await;
    });
}

#[test]
fn a_verification_before_the_end_of_the_copy_does_not_count() {
    with_sites(1, &[], async |old, new| {
        link_to_kafka(&new, true, Some(20)).await;
        new.catch_up().await;
        create_prices(&old).await;
        old.write("prices", 0, &["b=1"; 20].join(" ")).await;
        new.sleep(20).await;

        assert_ne!(new.run("link verify dr --deep --topic prices").await.code, 0);
        new.ok("link alter dr --no-rate").await;
        new.catch_up().await;
        new.expect("link promote dr --wait 10s", 11, VERIFY).await;
    });
}

#[test]
fn offsets_that_were_given_up_at_the_former_source_are_found_after_the_reversal() {
    with_sites(3, &[], async |east, west| {
        east.fill("orders", "-p 1 -r 3", 128).await;
        west.create_link().await;

        damage_all_replicas(&east, 3).await;
        east.expect("topic repair orders --give-up --no-standby --yes", 0, "gave up 1 offset").await;
        west.ok(&format!("link switchover dr --source-bootstrap-server {}", east.address())).await;

        assert_found_and_repaired(&west, &east, "orders", "given up here").await;
    });
}

#[test]
fn a_mirror_whose_replicas_are_all_damaged_is_not_promoted_before_a_new_copy() {
    with_sites(3, &[], async |east, west| {
        east.fill("orders", "-p 1 -r 3", 128).await;
        west.create_link().await;
        west.sleep(15).await;
        damage_all_replicas(&west, 3).await;

        let switchover = format!("link switchover dr --wait 10s --source-bootstrap-server {}", east.address());
        let refused = west.expect(&switchover, 11, "the mirror of orders has damaged records").await;
        assert!(!refused.err.contains("demoting"), "{}", refused.err);
        west.expect("link promote dr --wait 10s", 11, "ottla link repair dr orders --copy-again").await;

        expect_set_aside();
        west.ok("link repair dr orders --copy-again").await;
        assert_mirrored(&east, &west, "orders").await;
        west.ok(&switchover).await;
    });
}

#[test]
fn a_cluster_that_may_become_a_mirror_gives_up_no_offsets_without_its_quorum() {
    simulate(async |world| {
        let (east, west) = (start_site_with_controller(&world, "east").await, start_site(&world, "west", 1, &[]).await);
        write_link_files(&east, &west).await;
        east.fill("orders", "-p 1 -r 1", 128).await;
        west.create_link().await;
        damage_all_replicas(&east, 1).await;

        east.kill(2).await;
        east.expect("topic repair orders --give-up --no-standby --yes", 1, "the quorum must first store").await;
        east.start([2]).await;
        east.sleep(30).await;
        east.expect("topic repair orders --give-up --no-standby --yes", 0, "gave up 1 offset").await;

        west.catch_up().await;
        west.ok(&format!("link switchover dr --source-bootstrap-server {}", east.address())).await;
        assert_found_and_repaired(&west, &east, "orders", "given up here").await;
    });
}

#[test]
fn records_that_a_standby_may_have_are_not_given_up_and_return_by_a_switchover() {
    with_sites(3, &[], async |east, west| {
        east.fill("orders", "-p 1 -r 3", 128).await;
        west.create_link().await;
        let records = east.records("orders").await;

        damage_all_replicas(&east, 3).await;
        east.expect("topic repair orders --give-up --yes", 1, "a standby may have these records").await;

        west.ok(&format!("link switchover dr --source-bootstrap-server {}", east.address())).await;
        expect_set_aside();
        east.ok("link repair dr orders --copy-again").await;
        assert_mirrored(&west, &east, "orders").await;
        assert_eq!(east.records("orders").await, records);
    });
}

#[test]
fn a_failover_before_a_verification_stays_in_health_and_passes_to_the_former_source() {
    with_sites(1, &QUICK_CLEANER, async |east, west| {
        miss_tombstone(&east, &west).await;
        west.catch_up().await;
        west.ok("link failover dr").await;
        west.until_finding("link-incomplete", &["prices", "failed over before a verification"]).await;

        for line in ["link reverse dr --dry-run", "link reverse dr"] {
            east.expect(line, 1, "verify dr --deep` there first").await;
        }
        west.expect("link verify dr --deep", 1, "prices").await;

        east.expect("link reverse dr --accept-unverified", 0, "before a verification").await;
        east.until_finding("link-incomplete", &["prices", "failed over before a verification"]).await;
        east.expect("link verify dr --deep", 1, "tombstones there first").await;
        west.until("west has no problem", async || west.json("link status dr").await["problems"] == json!([])).await;

        west.write("prices", 0, "a=").await;
        east.catch_up().await;
        east.ok("link verify dr --deep").await;
        assert_eq!(east.json("link status dr").await["problems"], json!([]));
    });
}

#[test]
fn a_link_that_has_failed_over_before_a_verification_is_reversed_once_the_keys_are_right() {
    with_sites(1, &QUICK_CLEANER, async |east, west| {
        miss_tombstone(&east, &west).await;
        west.catch_up().await;
        west.ok("link failover dr").await;

        // The refusal leaves the former source closed, with the copy that shows the difference.
        east.expect("link reverse dr", 1, "--accept-unverified").await;
        assert_eq!(east.phase().await, "demoted");
        west.expect("link verify dr --deep", 1, "prices").await;

        west.write("prices", 0, "a=").await;
        west.ok("link verify dr --deep").await;
        east.ok("link reverse dr").await;
        east.catch_up().await;
        assert_eq!(east.json("link status dr").await["problems"], json!([]));
    });
}

#[test]
fn a_failover_to_a_mirror_with_offsets_that_were_given_up_stays_in_health() {
    with_sites(1, &[], async |east, west| {
        east.fill("orders", "-p 1 -r 1", 128).await;
        west.create_link().await;
        damage_all_replicas(&east, 1).await;
        east.ok("topic repair orders --give-up --no-standby --yes").await;
        west.ok(&format!("link switchover dr --source-bootstrap-server {}", east.address())).await;
        east.catch_up().await;

        east.ok("link failover dr").await;
        east.until_finding("link-incomplete", &["orders", "failed over before a verification"]).await;
        west.expect("link reverse dr", 1, "before a verification").await;
    });
}

#[test]
fn a_later_record_that_only_the_source_has_does_not_excuse_a_wrong_key() {
    for fails_over in [false, true] {
        with_sites(1, &QUICK_CLEANER, async move |east, west| {
            miss_tombstone(&east, &west).await;
            west.catch_up().await;
            west.ok("link pause dr").await;
            east.write("prices", 0, "a=2").await;
            if fails_over {
                west.ok("link failover dr").await;
            }

            let outcome = west.run("link verify dr --deep").await;
            let output = outcome.out + &outcome.err;
            assert!(outcome.code != 0 && output.contains("in records that were not mirrored"), "{output}");
            west.until_finding("link-incomplete", &["prices", VERIFY]).await;

            if !fails_over {
                west.ok("link resume dr").await;
                west.ok("link verify dr --deep").await;
            }
        });
    }
}

#[test]
fn keys_are_compared_although_the_topic_is_no_longer_compacted() {
    with_sites(1, &QUICK_CLEANER, async |source, standby| {
        source.ok(&format!("topic create prices -p 1 {EAGER_COMPACTION}")).await;
        source.write("prices", 0, "a=1,b=1").await;
        standby.create_link().await;

        standby.ok("link pause dr").await;
        purge_quickly(&source).await;
        source.ok("config set topic prices cleanup.policy=delete --yes").await;
        standby.ok("link resume dr").await;
        standby.sleep(30).await;

        standby.expect("link verify dr --deep", 1, "the last value differs for 1 of the keys").await;
    });
}
