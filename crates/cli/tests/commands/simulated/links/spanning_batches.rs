//! Tests the reversal of a restored source, which may have a batch that spans the promotion offset. The truncation removes
//! that batch whole, so a group that was set to the promotion offset would skip records.
use serde_json::json;

use super::bad_input::{LOGIN, SASL};
use super::sites::{assert_mirrored, back_up, disconnect, expect_set_aside, restore, with_sites};
use super::unverified_mirrors::damage_all_replicas;
use crate::simulated::cluster::{Cluster, User};
use crate::simulated::repair::damage;

async fn create_link_without_groups(west: &Cluster) {
    west.ok("link create dr --exclude-groups local").await;
    west.catch_up().await;
}

/// Leaves `west` promoted at offset 3, and `east` with a batch of the offsets 1 to 3 and a group that has read it.
async fn span_promotion_offset(east: &Cluster, west: &Cluster) {
    east.ok("topic create orders -p 1").await;
    east.write("orders", 0, "a").await;
    let backup = back_up(east).await;
    east.write("orders", 0, "b c").await;
    create_link_without_groups(west).await;
    west.ok("link failover dr").await;

    restore(east, backup).await;
    east.write("orders", 0, "x,y,z").await;
    east.ok("group seek local --to end --topic orders").await;
    expect_set_aside();
}

#[test]
fn a_reversal_lowers_a_group_to_the_start_of_a_batch_that_spans_the_promotion_offset() {
    with_sites(1, &[], async |east, west| {
        span_promotion_offset(&east, &west).await;
        let reversal = east.json("link reverse dr --yes").await;

        assert_mirrored(&west, &east, "orders").await;
        assert_eq!(east.offsets("local").await, json!([1]));
        assert_eq!(reversal["set_aside"][0]["records"], 3);
    });
}

#[test]
fn a_reversal_is_refused_without_read_on_a_topic_that_it_truncates() {
    with_sites(1, &SASL, async |east, west| {
        span_promotion_offset(&east, &west).await;

        east.ok("acl add --allow User:link --operation alter,describe --cluster").await;
        east.ok("acl add --allow User:link --operation describe --topic *").await;
        env::disk::replace_file(&*east.env.disk, "/operator".as_ref(), LOGIN.as_bytes()).unwrap();
        let reverse = "link reverse dr --command-config /operator";
        let as_operator = async || east.run_at(&User::default(), 9094, reverse).await;
        as_operator().await.expect(4, "Read on the topic");

        east.ok("acl add --allow User:link --operation read --topic orders").await;
        as_operator().await.expect(0, "");
        assert_mirrored(&west, &east, "orders").await;
        assert_eq!(east.offsets("local").await, json!([1]));
    });
}

/// Leaves `west` promoted at offset 3, and `east` with three more batches, which a group has read.
async fn lose_three_batches(east: &Cluster, west: &Cluster) {
    east.fill("orders", "-p 1", 48).await;
    create_link_without_groups(west).await;

    disconnect(east, west);
    east.ok("bench produce orders -n 3 -s 16384 --batch-bytes 16384").await;
    east.ok("group seek local --to end --topic orders").await;
    west.ok("link failover dr").await;
    east.world.heal();
    east.sleep(15).await;
    expect_set_aside();
}

#[test]
fn a_damaged_lost_tail_does_not_prevent_a_reversal() {
    with_sites(1, &[], async |east, west| {
        lose_three_batches(&east, &west).await;
        damage_all_replicas(&east, 1).await;

        east.ok("link reverse dr").await;
        assert_mirrored(&west, &east, "orders").await;
        assert_eq!(east.offsets("local").await, json!([3]));
    });
}

#[test]
fn a_topic_that_is_damaged_on_both_sides_of_the_promotion_offset_is_reversed_only_as_a_new_copy() {
    with_sites(1, &[], async |east, west| {
        lose_three_batches(&east, &west).await;
        damage(&east, 1, [2]);
        damage_all_replicas(&east, 1).await;

        east.expect("link reverse dr", 1, "--copy-again orders").await;
        east.expect("link reverse dr --copy-again other", 1, "has not promoted the topic other").await;
        east.ok("link reverse dr --copy-again orders").await;
        assert_mirrored(&west, &east, "orders").await;
        assert_eq!(east.offsets("local").await, json!([0]));
    });
}
