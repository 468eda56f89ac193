//! The lag and the rebalances of groups whose coordinator holds no replica of most of their partitions.
use serde_json::{Value, json};

use super::cluster::{Cluster, User, with_brokers};
use crate::harness::row;

/// Gives the group `readers` the offset 0 in three partitions, each of which has one replica on another broker.
async fn lagging_group(cluster: &Cluster) {
    cluster.expect("topic create orders -p 3 -r 1", 0, "").await;
    cluster.expect("bench produce orders -n 300 -s 1000 --batch-bytes 2000", 0, "").await;
    cluster.expect("group seek readers --to start --topic orders --yes", 0, "").await;
}

async fn readers(cluster: &Cluster) -> Value {
    row(&cluster.json("group list --lag").await, "group", "readers")
}

#[test]
fn the_lag_in_seconds_covers_partitions_of_other_brokers_and_has_a_trend() {
    with_brokers(3, &[], async |cluster| {
        lagging_group(&cluster).await;
        cluster.sleep(100).await;
        let group = readers(&cluster).await;
        assert_eq!((&group["lag"], &group["trend"]), (&json!(300), &json!("rising")), "{group}");
        let described = cluster.json("group describe readers").await;
        let partitions = described[0]["partitions"].as_array().unwrap();
        let is_as_old_as_the_wait = |row: &Value| (100.0..120.0).contains(&row["lag_seconds"].as_f64().unwrap());
        assert!(partitions.len() == 3 && partitions.iter().chain([&group]).all(is_as_old_as_the_wait), "{described}");

        cluster.expect("group seek readers --shift 7 --yes", 0, "").await;
        assert_eq!(readers(&cluster).await["lag"], 300 - 3 * 7);
        cluster.expect("group seek readers --shift -1000 --yes", 0, "").await;
        assert_eq!(readers(&cluster).await["lag"], 300, "a shift ends at the log start");
        cluster.expect("group seek readers --to end --yes", 0, "").await;
        let group = readers(&cluster).await;
        assert_eq!(
            [&group["lag"], &group["lag_seconds"], &group["trend"]],
            [&json!(0), &json!(0.0), &json!("falling")]
        );
        assert_eq!(cluster.json("group list --topic other").await, json!([]));
    });
}

#[test]
fn rebalances_have_their_causes_until_the_coordinator_moves() {
    with_brokers(3, &[], async |cluster| {
        lagging_group(&cluster).await;
        let member = User::default();
        let add_partitions = async {
            cluster.until("the group is stable", async || readers(&cluster).await["state"] == "Stable").await;
            cluster.expect("topic add-partitions orders --total 4", 0, "").await;
            cluster.sleep(1).await;
            member.press_ctrl_c();
        };
        tokio::join!(biased; cluster.run_as(&member, "consume orders --group readers --format %o"), add_partitions);
        let rebalances = cluster.json("group rebalances readers").await;
        let causes = rebalances.as_array().unwrap().iter().rev().flat_map(|it| it["causes"].as_array().unwrap());
        let kinds: Vec<&str> = causes.map(|cause| cause["kind"].as_str().unwrap()).collect();
        assert_eq!(kinds, ["member_joined", "partitions_added", "member_left"], "{rebalances}");
        cluster.expect("group rebalances readers", 0, "topic orders got more partitions").await;
        cluster.expect("group rebalances nobody", 3, "there is no group nobody").await;

        // Each broker dies in turn, so one of them takes the coordinator's memory with it.
        for id in 1..=3 {
            cluster.kill(id).await;
            cluster.bootstrap.set(id % 3 + 1);
            cluster.sleep(20).await;
            cluster.expect("group list --lag", 0, "the lag leaves out partitions").await;
            cluster.start([id]).await;
            cluster.sleep(20).await;
        }
        assert_eq!(cluster.json("group rebalances readers").await, json!([]));
        // After the restarts the timestamps come from the segment files.
        cluster.expect("group seek readers --to start --yes", 0, "").await;
        let seconds = readers(&cluster).await["lag_seconds"].as_f64().unwrap();
        assert!((120.0..200.0).contains(&seconds), "{seconds}");
    });
}

#[test]
fn a_rewind_returns_to_earlier_commits_and_never_moves_a_lagging_group_forward() {
    with_brokers(3, &[], async |cluster| {
        lagging_group(&cluster).await;
        cluster.expect("group seek readers --to 5 --yes", 0, "").await;
        cluster.expect("group seek others --to 7 --topic orders --yes", 0, "").await;
        cluster.sleep(20).await;
        cluster.expect("group seek readers --to 9 --yes", 0, "").await;
        cluster.expect("group seek readers --to 2 --topic orders -p 0 --yes", 0, "").await;

        cluster.expect("group seek readers --as-of -10s --yes", 0, "").await;
        assert_eq!(readers(&cluster).await["lag"], 300 - 2 - 5 - 5);
        cluster.expect("group seek readers --as-of -1h --yes", 0, "the log start in 3 partitions").await;
        assert_eq!(readers(&cluster).await["lag"], 300);

        // The offsets of that time are those of another topic.
        cluster.expect("group seek readers --to 5 --yes", 0, "").await;
        cluster.sleep(20).await;
        cluster.expect("topic delete orders", 0, "").await;
        lagging_group(&cluster).await;
        cluster.expect("group seek readers --to 9 --yes", 0, "").await;
        cluster.expect("group seek readers --as-of -10s --yes", 0, "").await;
        assert_eq!(readers(&cluster).await["lag"], 300);
    });
}
