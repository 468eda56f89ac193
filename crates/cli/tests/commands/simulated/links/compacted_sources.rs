//! Tests the mirrors of compacted topics, whose sources may have removed the batches that show a difference.
use client::admin::links::{self, changes};
use private_api::links::{LinkChange, LinkSettings, SourceCluster};

use super::sites::{assert_mirrored, back_up, disconnect, expect_set_aside, restore, with_sites};
use crate::simulated::cluster::Cluster;

pub const CLEANER: [&str; 1] = ["log.cleaner.backoff.ms=1000"];

pub async fn create_prices(source: &Cluster) {
    let configs = "--set cleanup.policy=compact --set segment.ms=5000 --set min.cleanable.dirty.ratio=0";
    source.ok(&format!("topic create prices -p 1 {configs}")).await;
    source.write("prices", 0, "a=1").await;
}

/// Closes the active segment, and waits until compaction has removed the record at this offset.
pub async fn compact(cluster: &Cluster, offset: i64) {
    cluster.sleep(6).await;
    cluster.write("prices", 0, "z=1").await;
    let is_compacted = async || !cluster.records("prices").await.contains(&format!("0@{offset}:"));
    cluster.until("the topic is compacted", is_compacted).await;
}

/// Eight batches that take several fetches.
pub fn large_records() -> String {
    (0..8).map(|key| format!("{key}={}", "x".repeat(600_000))).collect::<Vec<_>>().join(" ")
}

async fn restart(cluster: &Cluster) {
    cluster.stop(1).await;
    cluster.start([1]).await;
}

/// No simulated source runs Kafka, so the link is created again as `check` would describe one.
pub async fn link_to_kafka(target: &Cluster, lacks_delete_horizons: bool, bytes_per_second_max: Option<u64>) {
    target.create_link().await;
    let link = links::find(&target.session(), "dr").await.unwrap().link;
    target.ok("link delete dr --delete-mirrors").await;

    let source = SourceCluster { is_atomic: false, lacks_delete_horizons, ..link.source.unwrap() };
    let settings = LinkSettings { bytes_per_second_max, ..link.settings };
    let creation = LinkChange::Create { settings, source, accepts_shared_producer_ids: false };
    changes::run(&target.session(), "dr", &creation).await.unwrap().unwrap();
    target.sleep(1).await;
}

/// Leaves the paused mirror with `b=1` at offset 1, and the source without it. Its leader epoch is lost too, unless the
/// source is to use that again.
pub async fn lose_record(source: &Cluster, standby: &Cluster, reuses_epoch: bool) {
    create_prices(source).await;
    let backup = back_up(source).await;
    source.write("prices", 0, "b=1").await;
    standby.create_link().await;
    standby.ok("link pause dr").await;

    restore(source, backup).await;
    if !reuses_epoch {
        source.sleep(5).await;
        restart(source).await;
    }
}

#[test]
fn a_mirror_finds_a_restored_snapshot_by_an_earlier_batch_than_the_compacted_one() {
    with_sites(1, &CLEANER, async |source, standby| {
        create_prices(&source).await;
        let backup = back_up(&source).await;
        source.write("prices", 0, "b=1,c=1,d=1").await;
        standby.create_link().await;
        standby.ok("link pause dr").await;

        restore(&source, backup).await;
        source.write("prices", 0, "e=1 f=1 f=2 f=3").await;
        compact(&source, 3).await;

        standby.ok("link resume dr").await;
        standby.until_finding("mirror-stopped", &["another batch than its source at offset 1"]).await;

        // The operator keeps the mirror's records, so none of the source's can stay.
        standby.ok("link failover dr").await;
        expect_set_aside();
        source.expect("link reverse dr", 0, "6 records of 1 partition").await;
        assert_mirrored(&standby, &source, "prices").await;
    });
}

#[test]
fn a_mirror_finds_a_loss_by_its_leader_epoch_if_compaction_has_removed_all_that_differs() {
    for forgets_memory in [false, true] {
        with_sites(1, &CLEANER, async move |source, standby| {
            lose_record(&source, &standby, false).await;
            source.write("prices", 0, "c=1 c=2").await;
            compact(&source, 1).await;
            if forgets_memory {
                restart(&standby).await;
            }

            standby.ok("link resume dr").await;
            standby.until_finding("mirror-stopped", &["the source may have lost records"]).await;
            expect_set_aside();
            standby.ok("link repair dr prices").await;
            standby.catch_up().await;
            standby.expect("link verify dr --deep", 0, "no difference was found").await;
        });
    }
}

#[test]
fn a_mirror_finds_a_loss_in_a_topic_that_has_become_compacted_while_it_was_down() {
    with_sites(1, &CLEANER, async |source, standby| {
        create_prices(&source).await;
        source.ok("config set topic prices cleanup.policy=delete --yes").await;
        let backup = back_up(&source).await;
        source.write("prices", 0, "b=1").await;
        standby.create_link().await;
        standby.stop(1).await;

        restore(&source, backup).await;
        source.sleep(5).await;
        restart(&source).await;
        source.ok("config set topic prices cleanup.policy=compact --yes").await;
        source.write("prices", 0, "c=1 c=2").await;
        compact(&source, 1).await;

        standby.start([1]).await;
        standby.until_finding("mirror-stopped", &["the source may have lost records"]).await;
    });
}

#[test]
fn a_mirror_goes_on_after_elections_in_both_clusters_although_its_last_batch_is_gone() {
    with_sites(1, &CLEANER, async |source, standby| {
        create_prices(&source).await;
        standby.create_link().await;
        restart(&source).await;
        source.write("prices", 0, "b=1").await;
        standby.catch_up().await;
        standby.ok("link pause dr").await;

        restart(&source).await;
        source.write("prices", 0, "b=2").await;
        compact(&source, 1).await;
        restart(&standby).await;

        standby.ok("link resume dr").await;
        standby.catch_up().await;
        standby.expect("link verify dr --deep", 0, "no difference was found").await;
    });
}

#[test]
fn a_reversal_copies_a_partition_whole_that_had_lost_mirrored_records_before_the_failover() {
    with_sites(1, &CLEANER, async |east, west| {
        lose_record(&east, &west, false).await;
        east.write("prices", 0, "c=1").await;
        west.ok("link failover dr").await;
        west.write("prices", 0, "b=2").await;
        compact(&west, 1).await;

        expect_set_aside();
        east.ok("link reverse dr").await;
        assert_mirrored(&west, &east, "prices").await;
    });
}

#[test]
fn a_mirror_that_was_away_is_judged_by_the_configs_that_its_source_has_got_meanwhile() {
    for (policy, retention_ms) in [("compact", 61_000), ("delete", 61_000), ("delete", 86_400_000)] {
        with_sites(1, &CLEANER, async move |source, standby| {
            create_prices(&source).await;
            source.ok(&format!("config set topic prices cleanup.policy={policy} --yes")).await;
            standby.create_link().await;

            disconnect(&source, &standby);
            let configs = format!("cleanup.policy=compact delete.retention.ms={retention_ms}");
            source.ok(&format!("config set topic prices {configs} --yes")).await;
            source.write("prices", 0, "b=1 a= b=2").await;
            for _ in 0..12 {
                compact(&source, 1).await;
            }
            source.write("prices", 0, "c=1").await;
            source.world.heal();

            if retention_ms < 86_400_000 {
                standby.until_finding("mirror-stopped", &["may have missed tombstones"]).await;
            } else {
                standby.catch_up().await;
                standby.expect("link verify dr --deep", 0, "no difference was found").await;
            }
        });
    }
}

#[test]
fn a_deep_verification_finds_other_values_behind_batches_that_compaction_has_removed() {
    with_sites(1, &CLEANER, async |source, standby| {
        lose_record(&source, &standby, true).await;
        source.write("prices", 0, "c=1 c=2").await;
        compact(&source, 1).await;

        standby.expect("link verify dr", 0, "Compaction has changed 1 of the batches").await;
        standby.expect("link verify dr --deep", 1, "differs for 1 of the keys, such as that of offset 1").await;
    });
}

#[test]
fn a_compacted_topic_of_a_source_without_delete_horizons_is_promoted_only_after_a_deep_verification() {
    with_sites(1, &[], async |old, new| {
        create_prices(&old).await;
        old.ok("topic create orders -p 1").await;
        link_to_kafka(&new, true, None).await;
        new.catch_up().await;

        new.ok("link promote dr --topic orders").await;
        for _ in 0..2 {
            new.until_finding("link-incomplete", &["prices", "ottla link verify dr --deep"]).await;
            new.ok("link verify dr").await;
            let refused = new.run("link promote dr --dry-run").await;
            assert!(format!("{}{}", refused.out, refused.err).contains("ottla link verify dr --deep --topic prices"));
            assert_ne!(new.run("link promote dr --wait 5s").await.code, 0);

            new.ok("link verify dr --deep --topic prices").await;
            assert_eq!(new.json("link status dr").await["problems"], serde_json::json!([]));
            expect_set_aside();
            new.ok("link repair dr prices --copy-again").await;
            new.catch_up().await;
        }
        new.ok("link verify dr --deep").await;
        new.ok("link promote dr").await;
    });
}

#[test]
fn a_first_copy_that_a_new_leader_at_kafka_has_compacted_needs_a_deep_verification() {
    with_sites(1, &CLEANER, async |old, new| {
        create_prices(&old).await;
        old.write("prices", 0, &["b=1"; 20].join(" ")).await;
        link_to_kafka(&new, false, Some(20)).await;
        new.sleep(10).await;
        restart(&old).await;
        compact(&old, 19).await;

        new.ok("link alter dr --no-rate").await;
        new.catch_up().await;

        new.expect("link promote dr --wait 10s", 11, "may have missed tombstones").await;
        new.ok("link verify dr --deep").await;
        new.ok("link promote dr").await;
    });
}

#[test]
fn a_new_copy_lowers_a_group_only_to_the_last_batch_that_compaction_has_left_equal() {
    with_sites(1, &CLEANER, async |source, standby| {
        create_prices(&source).await;
        source.write("prices", 0, "b=1 c=1 d=1").await;
        standby.create_link().await;
        standby.ok("group seek local --to 4 --topic prices").await;

        standby.ok("link pause dr").await;
        source.write("prices", 0, "d=2").await;
        compact(&source, 3).await;
        expect_set_aside();
        standby.ok("link repair dr prices --copy-again").await;
        standby.ok("link resume dr").await;
        standby.catch_up().await;
        assert_eq!(standby.offsets("local").await, serde_json::json!([3]));
    });
}

#[test]
fn a_copy_that_begins_late_passes_the_gaps_of_its_source() {
    with_sites(1, &CLEANER, async |source, standby| {
        create_prices(&source).await;
        source.ok("config set topic prices delete.retention.ms=61000 --yes").await;
        source.write("prices", 0, &format!("{} b=1 b=2", large_records())).await;
        compact(&source, 9).await;
        standby.create_link().await;

        standby.ok("link alter dr --rate 1MiB").await;
        standby.ok("link pause dr").await;
        expect_set_aside();
        standby.ok("link repair dr prices --copy-again").await;
        standby.sleep(120).await;
        standby.ok("link resume dr").await;
        assert_mirrored(&source, &standby, "prices").await;
    });
}
