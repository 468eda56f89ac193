//! Tests that the records which a link has truncated never return, and that no reader skips those which take their offsets.
use private_api::links::Divergence;
use protocol::ErrorCode;
use protocol::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::offset_for_leader_epoch_request::{
    OffsetForLeaderEpochRequest, OffsetForLeaderPartition, OffsetForLeaderTopic,
};
use protocol::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use serde_json::json;
use sim_cluster::fault_errors;

use super::sites::{
    assert_mirrored, back_up, cut_power, disconnect, expect_set_aside, restore, with_sites, with_tiered_sites,
};
use crate::simulated::cluster::Cluster;

const TIERED: &str = "--set remote.storage.enable=true --set segment.ms=1000";

/// Leaves `east` with the records `a b` and a lost tail, and `west` promoted at offset 2.
async fn lose_tail(east: &Cluster, west: &Cluster, configs: &str) {
    east.ok(format!("topic create orders -p 1 {configs}").trim_end()).await;
    east.write("orders", 0, "k=a l=b").await;
    west.ok("link create dr --exclude-groups readers").await;
    west.catch_up().await;

    disconnect(east, west);
    east.write("orders", 0, "k=lost l=lost m=lost").await;
    east.sleep(20).await;
    west.ok("link failover dr").await;
    east.world.heal();
    expect_set_aside();
}

/// Returns the leader epoch of `orders-0`, and the offset at which a client is told that `epoch` has ended.
async fn epochs(cluster: &Cluster, epoch: i32) -> (i32, i64) {
    let session = cluster.session();
    let metadata = session.metadata(client::Topics::All).await.unwrap();
    let partition = &metadata.topics.iter().find(|topic| topic.name == "orders").unwrap().partitions[0];
    let leader = session.client().broker(partition.leader, client::Purpose::General).await.unwrap();

    let wanted = OffsetForLeaderPartition { leader_epoch: epoch, ..Default::default() };
    let topic = OffsetForLeaderTopic { topic: "orders".to_owned(), partitions: vec![wanted], ..Default::default() };
    let request = OffsetForLeaderEpochRequest { replica_id: -1, topics: vec![topic], ..Default::default() };
    let response = leader.call(&request).await.unwrap();
    (partition.leader_epoch, response.topics[0].partitions[0].end_offset)
}

#[test]
fn an_election_after_a_reversal_takes_no_lost_record_from_the_bucket() {
    for configs in [TIERED, "--set cleanup.policy=compact"] {
        with_tiered_sites(async move |east, west, _| {
            lose_tail(&east, &west, configs).await;
            east.ok("link reverse dr").await;
            east.catch_up().await;

            cut_power(&east).await;
            assert_eq!(east.records("orders").await, "0@0:a 0@1:b");
            west.write("orders", 0, "k=c").await;
            assert_mirrored(&west, &east, "orders").await;
        });
    }
}

#[test]
fn a_reversal_keeps_the_uploaded_records_below_a_lost_tail_that_has_left_the_disks() {
    with_tiered_sites(async |east, west, _| {
        east.ok(&format!("topic create orders -p 1 {TIERED} --set local.retention.ms=1000")).await;
        east.write("orders", 0, "a b").await;
        let mut open = east.begin_transaction("orders", "torn").await;
        west.create_link().await;

        disconnect(&east, &west);
        open.commit_transaction().await.unwrap();
        for _ in 0..3 {
            east.write("orders", 0, "lost").await;
            east.sleep(10).await;
        }
        west.ok("link failover dr").await;
        west.write("orders", 0, "c").await;
        east.world.heal();

        expect_set_aside();
        east.ok("link reverse dr").await;
        east.ok("link pause dr").await;
        assert!(east.run("consume orders --offset start -n 2").await.out.contains("a\nb"), "nothing is copied again");

        // The transaction that east has committed is aborted, also for a reader of its bucket.
        east.ok("link resume dr").await;
        for _ in 0..3 {
            west.write("orders", 0, "d").await;
            east.sleep(10).await;
            assert_mirrored(&west, &east, "orders").await;
        }
        cut_power(&east).await;
        assert_eq!(east.records("orders").await, "0@0:a 0@1:b 0@4:c 0@5:d 0@6:d 0@7:d");
    });
}

#[test]
fn a_transaction_that_began_below_the_local_start_is_aborted_although_its_lost_marker_was_a_commit() {
    with_tiered_sites(async |east, west, _| {
        east.ok(&format!("topic create orders -p 1 {TIERED} --set local.retention.ms=25000")).await;
        let mut open = east.begin_transaction("orders", "torn").await;
        west.create_link().await;
        east.sleep(20).await;
        east.write("orders", 0, "a").await;
        west.catch_up().await;

        disconnect(&east, &west);
        open.commit_transaction().await.unwrap();
        east.sleep(12).await;
        west.ok("link failover dr").await;
        east.world.heal();

        expect_set_aside();
        east.ok("link reverse dr").await;
        assert_mirrored(&west, &east, "orders").await;
        assert_eq!(east.records("orders").await, "0@1:a");
    });
}

#[test]
fn a_reversal_waits_for_its_bucket_and_a_failover_meanwhile_lowers_the_groups() {
    for keeps_latest in [false, true] {
        with_tiered_sites(async move |east, west, store| {
            lose_tail(&east, &west, TIERED).await;
            east.ok("group seek readers --to end --topic orders").await;
            east.sleep(10).await;

            store.set_down(true);
            east.run("link reverse dr").await;
            east.sleep(60).await;
            east.until_finding("link-behind", &["orders-0", "its bucket must be truncated first"]).await;
            disconnect(&east, &west);
            east.run("link failover dr --wait 1s").await;

            if keeps_latest {
                // The truncation is given up before it has begun, so the offset is still that of the end.
                east.ok("link failover dr --latest").await;
                assert_eq!(east.offsets("readers").await, json!([5]));
            } else {
                store.set_down(false);
                east.ok("link failover dr").await;
                assert_eq!(east.offsets("readers").await, json!([2]));
                assert_eq!(east.records("orders").await, "0@0:a 0@1:b");
            }
        });
    }
}

#[test]
fn a_consumer_goes_back_only_if_it_may_have_read_the_lost_tail() {
    with_sites(1, &[], async |east, west| {
        lose_tail(&east, &west, "").await;
        west.write("orders", 0, "c d e f").await;
        let (old_epoch, _) = epochs(&east, 0).await;
        east.ok("link reverse dr").await;
        east.catch_up().await;

        let (mirror_epoch, _) = epochs(&east, 0).await;
        for cluster in [&east, &west] {
            assert_eq!(epochs(cluster, old_epoch).await.1, 2);
            assert_eq!(epochs(cluster, mirror_epoch).await.1, i64::MAX);
        }

        // A consumer may sleep until east is the source again.
        east.ok(&format!("link switchover dr --source-bootstrap-server {}", west.address())).await;
        assert_eq!((epochs(&east, old_epoch).await.1, epochs(&east, mirror_epoch).await.1), (2, 6));
        west.catch_up().await;
        assert_eq!((epochs(&west, old_epoch).await.1, epochs(&west, mirror_epoch).await.1), (2, i64::MAX));

        // Or until both have changed sides once more.
        west.ok(&format!("link switchover dr --source-bootstrap-server {}", east.address())).await;
        east.catch_up().await;
        for cluster in [&east, &west] {
            assert_eq!(epochs(cluster, old_epoch).await.1, 2);
        }
    });
}

#[test]
fn a_failback_sends_no_consumer_back_whose_epoch_is_lower_only_because_of_a_restore_or_a_new_topic() {
    let restored = Divergence { epoch: 1 << 20, offset: 2, promotion_epoch: Some(65_536) };
    let concerned = [0, 65_535, 65_536, 65_600, (1 << 20) - 1, 1 << 20].map(|epoch| restored.concerns(epoch));
    assert_eq!(concerned, [true, true, false, false, true, false]);

    with_sites(1, &[], async |east, west| {
        lose_tail(&east, &west, "").await;
        east.ok("link reverse dr").await;
        east.catch_up().await;

        west.ok("topic delete orders").await;
        west.ok("topic create orders -p 1").await;
        west.write("orders", 0, "c d e f").await;
        east.until_finding("mirror-stopped", &["orders"]).await;
        east.ok("link repair dr orders").await;
        east.sleep(601).await;

        east.ok(&format!("link switchover dr --source-bootstrap-server {}", west.address())).await;
        assert_eq!(epochs(&east, 0).await.1, 4);
    });
}

#[test]
fn a_consumer_of_a_mirror_goes_back_after_a_drill_and_after_a_repair() {
    with_sites(1, &[], async |east, west| {
        east.ok("topic create orders -p 1").await;
        east.write("orders", 0, "a").await;
        let backup = back_up(&east).await;
        east.write("orders", 0, "b").await;
        west.create_link().await;

        west.ok("link drill start dr").await;
        west.write("orders", 0, "drill drill").await;
        let (drill_epoch, _) = epochs(&west, 0).await;
        west.ok("link drill stop dr").await;
        east.write("orders", 0, "c d e").await;
        west.catch_up().await;
        let (mirror_epoch, end_for_source) = epochs(&west, 0).await;
        assert_eq!((epochs(&west, drill_epoch).await.1, end_for_source), (2, i64::MAX));

        restore(&east, backup).await;
        east.write("orders", 0, "f g h i j").await;
        west.until_finding("mirror-stopped", &["orders"]).await;
        expect_set_aside();
        west.ok("link repair dr orders").await;
        west.catch_up().await;
        assert_eq!(epochs(&west, mirror_epoch).await.1, 1);

        // A consumer that comes from the source later is not sent back.
        west.sleep(601).await;
        assert_eq!(epochs(&west, 0).await.1, i64::MAX);
    });
}

#[test]
fn a_new_copy_of_the_same_records_moves_no_reader_unless_a_failover_opens_it_unfinished() {
    for fails_over in [false, true] {
        with_sites(1, &[], async move |east, west| {
            east.ok("topic create orders -p 1").await;
            east.write("orders", 0, "a b c d").await;
            east.ok("topic trim orders --to 2 --yes").await;
            west.create_link().await;
            west.ok("group seek nightly --to end --topic orders").await;

            west.ok("link pause dr").await;
            expect_set_aside();
            west.ok("link repair dr orders --copy-again").await;
            if fails_over {
                west.ok("link failover dr").await;
                return assert_eq!(west.offsets("nightly").await, json!([0]));
            }

            west.ok("link resume dr").await;
            west.catch_up().await;
            assert_eq!((west.offsets("nightly").await, epochs(&west, 0).await.1), (json!([4]), i64::MAX));
        });
    }
}

#[test]
fn the_end_of_a_drill_and_a_repair_lower_a_promoted_group_that_reads_the_mirror() {
    with_sites(1, &[], async |east, west| {
        east.ok("topic create orders -p 1").await;
        east.write("orders", 0, "a b").await;
        east.ok("group seek readers --to end --topic orders").await;
        west.create_link().await;
        west.ok("link promote dr --group readers").await;

        west.ok("link drill start dr").await;
        west.write("orders", 0, "drill").await;
        west.ok("group seek readers --to end --topic orders").await;
        west.ok("link drill stop dr").await;
        assert_eq!(west.offsets("readers").await, json!([2]));

        east.ok("topic delete orders").await;
        east.ok("topic create orders -p 1").await;
        west.until_finding("mirror-stopped", &["orders"]).await;
        expect_set_aside();
        west.ok("link repair dr orders").await;
        assert_eq!(west.offsets("readers").await, json!([0]));
    });
}

#[test]
fn with_a_new_mirror_of_a_promoted_topic_only_the_consumers_of_its_lost_tail_go_back() {
    with_sites(1, &[], async |east, west| {
        lose_tail(&east, &west, "").await;
        west.write("orders", 0, "c d").await;
        west.ok("link delete dr").await;
        east.ok("topic delete orders").await;
        east.create_link().await;
        let (mirror_epoch, end_for_lost_tail) = epochs(&east, 0).await;
        assert_eq!(epochs(&west, mirror_epoch).await.1, i64::MAX);
        assert_eq!((end_for_lost_tail, epochs(&east, mirror_epoch).await.1), (2, i64::MAX));

        west.ok("topic add-partitions orders --total 2").await;
        east.sleep(5).await;
        let metadata = east.session().metadata(client::Topics::All).await.unwrap();
        let partitions = &metadata.topic("orders").unwrap().partitions;
        assert_eq!(partitions[0].leader_epoch, partitions[1].leader_epoch);
    });
}

#[test]
fn a_partition_that_is_offline_at_the_end_of_a_drill_delays_only_the_failover_of_its_own_topic() {
    with_sites(3, &[], async |east, west| {
        east.ok("topic create orders -p 1").await;
        east.ok("topic create scratch -p 3 -r 1").await;
        east.write("orders", 0, "a").await;
        east.ok("group seek readers --to end --topic orders").await;
        west.create_link().await;

        west.ok("link drill start dr").await;
        for (topic, partition) in [("orders", 0), ("scratch", 0), ("scratch", 1), ("scratch", 2)] {
            west.write(topic, partition, "drill").await;
        }
        west.ok("group seek readers --to end --topic orders").await;
        disconnect(&east, &west);
        west.stop(3).await;

        west.expect("link failover dr --latest", 0, "scratch opens once").await;
        west.write("orders", 0, "b").await;
        assert_eq!((west.records("orders").await.as_str(), west.offsets("readers").await), ("0@0:a 0@1:b", json!([1])));
        west.until_finding("link-behind", &["its drill's records from scratch"]).await;

        expect_set_aside();
        west.start([3]).await;
        west.until("scratch is promoted", async || west.topic_state("scratch").await == "promoted").await;
        assert_eq!(west.records("scratch").await, "");
    });
}

#[test]
fn of_two_promoted_clusters_only_the_one_with_the_earlier_promotion_is_reversed() {
    with_sites(1, &[], async |east, west| {
        east.ok("topic create orders -p 1").await;
        east.write("orders", 0, "a").await;
        west.create_link().await;
        west.ok(&format!("link switchover dr --source-bootstrap-server {}", east.address())).await;
        east.catch_up().await;

        east.ok("link failover dr").await;
        east.write("orders", 0, "current").await;
        west.until_finding("link-writes-on-both-sides", &["promoted after this one", "on this cluster"]).await;
        east.expect("link reverse dr", 1, "this cluster was promoted after the other one").await;
        east.write("orders", 0, "open").await;

        west.ok("link reverse dr").await;
        assert_mirrored(&east, &west, "orders").await;
    });
}

#[test]
fn a_switchover_refuses_to_set_aside_what_the_source_has_written_to_a_promoted_topic() {
    for is_created_again in [false, true] {
        with_sites(1, &[], async move |east, west| {
            east.ok("topic create orders -p 1").await;
            east.write("orders", 0, "old").await;
            west.create_link().await;
            west.ok("link promote dr --topic orders").await;
            if is_created_again {
                east.ok("topic delete orders").await;
                east.ok("topic create orders -p 1").await;
            }
            let switchover = format!("link switchover dr --wait 5s --source-bootstrap-server {}", east.address());

            // The link notices only after the demotion at first, and the second time before it.
            east.write("orders", 0, "live").await;
            for text in ["orders", "would leave something behind"] {
                west.expect(&switchover, 11, text).await;
                west.sleep(10).await;
            }
            assert!(east.records("orders").await.ends_with("live"));

            if is_created_again {
                west.until_finding("link-incomplete", &["an earlier topic of that name"]).await;
                west.ok("topic delete orders").await;
                west.sleep(15).await;
                assert_mirrored(&east, &west, "orders").await;
            } else {
                west.until_finding("link-writes-on-both-sides", &["--exclude-topics"]).await;
                west.ok("link alter dr --exclude-topics orders").await;
                west.sleep(5).await;
            }
            west.ok(&switchover).await;
            assert!(east.records("orders").await.ends_with("live"));
        });
    }
}

async fn start_share_group(cluster: &Cluster, start_offset: i64) {
    let partitions = vec![AlterShareGroupOffsetsRequestPartition { start_offset, ..Default::default() }];
    let topic = AlterShareGroupOffsetsRequestTopic { topic_name: "orders".into(), partitions, ..Default::default() };
    let request =
        AlterShareGroupOffsetsRequest { group_id: "workers".into(), topics: vec![topic], ..Default::default() };
    let coordinator = cluster.session().client().coordinator("workers").await.unwrap().unwrap();
    assert_eq!(coordinator.call(&request).await.unwrap().error_code, 0);
}

#[test]
fn a_share_group_of_the_source_is_reported_until_it_is_excluded() {
    with_sites(3, &["share.coordinator.state.topic.num.partitions=2"], async |east, west| {
        east.ok("topic create orders -p 1").await;
        start_share_group(&east, 0).await;
        west.expect("link create dr", 0, "will not follow workers").await;
        west.catch_up().await;

        let switchover = format!("link switchover dr --source-bootstrap-server {}", east.address());
        west.until_finding("link-incomplete", &["workers", "share groups are not copied"]).await;
        west.expect(&switchover, 11, "share groups are not copied").await;
        west.ok("config set group workers share.auto.offset.reset=earliest").await;
        west.ok("link alter dr --exclude-groups workers").await;
        west.catch_up().await;
        west.ok(&switchover).await;
    });
}

#[test]
fn a_group_that_began_after_the_recovery_point_reads_again_what_it_has_made_its_lost_output_from() {
    with_sites(3, &[], async |east, west| {
        for topic in ["input", "orders"] {
            east.ok(&format!("topic create {topic} -p 1")).await;
        }
        east.write("input", 0, "deleted a b").await;
        east.ok("topic trim input --to 1 --yes").await;
        west.ok("link create dr --exclude-groups local").await;
        west.catch_up().await;

        disconnect(&east, &west);
        east.write("orders", 0, "A B").await;
        for group in ["nightly", "local"] {
            east.ok(&format!("group seek {group} --to end --topic input")).await;
        }
        west.ok("link failover dr").await;
        east.world.heal();

        expect_set_aside();
        east.expect("link reverse dr", 0, "go back to the start").await;
        assert_eq!((east.offsets("nightly").await, east.offsets("local").await), (json!([1]), json!([3])));
    });
}

#[test]
fn a_running_share_consumer_is_told_to_join_again_after_a_failover_also_without_the_link() {
    with_sites(1, &[], async |east, west| {
        east.ok("topic create orders -p 1").await;
        let heartbeat = async || {
            let (group_id, member_id) = ("workers".to_owned(), "AAAAAAAAAAAAAAAAAAAAAQ".to_owned());
            let request = ShareGroupHeartbeatRequest { group_id, member_id, member_epoch: 3, ..Default::default() };
            let coordinator = west.session().client().coordinator("workers").await.unwrap().unwrap();
            ErrorCode::from_code(coordinator.call(&request).await.unwrap().error_code)
        };
        west.run("group describe workers").await;
        assert_eq!(heartbeat().await, Some(ErrorCode::GroupIdNotFound));

        west.create_link().await;
        for line in ["link failover dr", "link delete dr"] {
            west.ok(line).await;
            assert_eq!(heartbeat().await, Some(ErrorCode::UnknownMemberId));
        }
    });
}

#[test]
fn each_way_to_open_a_mirror_with_another_topic_id_names_the_clients_that_must_restart() {
    with_sites(1, &[], async |east, west| {
        east.ok("topic create orders -p 1").await;
        west.create_link().await;
        assert!(!west.run("link failover dr").await.err.contains("franz-go"));
        west.ok("link delete dr").await;
        west.ok("topic delete orders").await;
        west.create_link().await;

        let switchover = format!("switchover dr --source-bootstrap-server {}", east.address());
        for command in ["failover dr", "promote dr", &switchover] {
            west.expect(&format!("link {command} --dry-run"), 0, "other ids than at the source: orders").await;
        }
    });
}

#[test]
fn a_share_group_gets_the_records_that_replace_a_lost_tail() {
    with_sites(3, &["share.coordinator.state.topic.num.partitions=2"], async |east, west| {
        lose_tail(&east, &west, "").await;
        start_share_group(&east, 5).await;
        assert_eq!(east.offsets("workers").await, json!([5]));

        west.write("orders", 0, "c d e f").await;
        east.ok("link reverse dr").await;
        east.catch_up().await;
        assert_eq!(east.offsets("workers").await, json!([2]));
    });
}

#[test]
fn a_replica_that_has_missed_the_end_of_a_drill_does_not_bring_its_records_back() {
    with_sites(3, &[], async |east, west| {
        east.ok("topic create orders -p 1").await;
        east.write("orders", 0, "a").await;
        west.create_link().await;
        west.ok("link drill start dr").await;
        west.write("orders", 0, "drill drill").await;
        west.sleep(10).await;

        west.stop(3).await;
        west.ok("link drill stop dr").await;
        fault_errors::OUTAGE.expect();
        west.kill(1).await;
        west.kill(2).await;
        west.start(1..=3).await;
        west.sleep(30).await;

        assert_mirrored(&east, &west, "orders").await;
        west.ok("link failover dr").await;
        assert_eq!(west.records("orders").await, "0@0:a");
    });
}

#[test]
fn no_schema_id_is_given_out_twice_although_two_failovers_have_lost_all_new_ones() {
    with_sites(1, &[], async |east, west| {
        assert_eq!(east.register("Letter").await, 1);
        west.create_link().await;
        west.ok("link failover dr").await;
        east.ok("link reverse dr").await;
        east.catch_up().await;

        disconnect(&east, &west);
        let lost = west.register("Parcel").await;
        east.ok("link failover dr").await;
        assert!(east.register("Stamp").await > lost);
    });
}

#[test]
fn a_mirror_stops_when_its_source_restores_records_whose_deletion_it_has_copied() {
    with_tiered_sites(async |east, west, _| {
        east.ok(&format!("topic create orders -p 1 {TIERED} --set retention.bytes=1000000")).await;
        east.write("orders", 0, "a b c").await;
        west.create_link().await;
        east.sleep(10).await;
        east.ok("topic trim orders --to 2 --yes").await;
        west.until("the deletion is copied", async || west.records("orders").await == "0@2:c").await;

        east.ok("topic restore orders --yes").await;
        west.until_finding("mirror-stopped", &["its source has records from 0 on"]).await;
        expect_set_aside();
        west.ok("link repair dr orders").await;
        assert_mirrored(&east, &west, "orders").await;
    });
}

#[test]
fn a_reversal_copies_a_topic_whole_that_was_created_again_in_the_lost_tail() {
    with_sites(1, &[], async |east, west| {
        lose_tail(&east, &west, "").await;
        east.ok("topic delete orders").await;
        east.ok("topic create orders -p 1").await;
        east.write("orders", 0, "other other").await;

        east.expect("link reverse dr", 0, "2 records").await;
        assert_mirrored(&west, &east, "orders").await;
    });
}

#[test]
fn a_reversal_copies_a_topic_whole_that_only_the_former_source_has_compacted() {
    with_sites(1, &["log.cleaner.backoff.ms=1000"], async |east, west| {
        east.ok("topic create orders -p 1 --set segment.ms=1000 --set min.cleanable.dirty.ratio=0").await;
        for record in ["k=a", "k=b", "l=c"] {
            east.write("orders", 0, record).await;
            east.sleep(2).await;
        }
        west.create_link().await;
        west.ok("link failover dr").await;
        east.ok("config set topic orders cleanup.policy=compact --yes").await;
        east.until("east is compacted", async || !east.records("orders").await.contains("0@0:")).await;

        expect_set_aside();
        east.ok("link reverse dr").await;
        assert_mirrored(&west, &east, "orders").await;
    });
}
