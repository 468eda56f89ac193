//! Tests the changes of sides between two clusters of Ottla: `failover`, `reverse`, `switchover`, `demote` and `drill`.
use std::time::Duration;

use serde_json::json;

use super::sites::{AUTHORIZER, assert_mirrored, disconnect, expect_set_aside, has_set_aside, with_sites};
use crate::simulated::cluster::{Cluster, User};

/// Gives `east` a topic, a group and a schema, and makes `west` its standby.
async fn set_up(east: &Cluster, west: &Cluster) {
    east.ok("topic create orders -p 2").await;
    east.write("orders", 0, "a b").await;
    east.write("orders", 1, "c").await;
    east.ok("group seek readers --to 1 --topic orders").await;
    assert_eq!(east.register("Letter").await, 1);
    west.create_link().await;
}

fn switchover_from(source: &Cluster) -> String {
    format!("link switchover dr --source-bootstrap-server {}", source.address())
}

#[test]
fn a_failover_aborts_open_transactions_and_the_failback_sets_the_lost_tail_aside() {
    with_sites(3, &[], async |east, west| {
        set_up(&east, &west).await;
        let mut open = east.begin_transaction("orders", "torn").await;
        west.catch_up().await;
        east.expect("link reverse dr", 1, "promote it or fail it over first").await;

        disconnect(&east, &west);
        open.commit_transaction().await.unwrap();
        east.write("orders", 1, "lost lost").await;
        east.ok("group seek readers --to end").await;
        east.ok("group seek newcomers --to end --topic orders").await;
        west.expect("link promote dr --wait 5s", 11, "no current recovery point").await;
        west.expect("link failover dr --dry-run", 0, "The recovery point is").await;
        assert_eq!(west.phase().await, "mirroring");

        let failover = west.json("link failover dr").await;
        let offsets = failover["promotion_offsets"].as_array().unwrap().iter().filter(|it| it["topic"] == "orders");
        assert_eq!(offsets.map(|it| &it["offset"]).collect::<Vec<_>>(), [3, 1]);
        west.write("orders", 0, "d").await;
        assert_eq!(west.records("orders").await, "0@0:a 0@1:b 0@4:d 1@0:c");
        assert_eq!(west.offsets("readers").await, json!([1, 1]));
        assert_eq!(west.register("Parcel").await, 1_000_002);
        west.ok("link failover dr").await;
        assert_eq!(west.register("Stamp").await, 1_000_003, "a repetition skips no further ids");

        east.world.heal();
        west.until_finding("link-writes-on-both-sides", &["orders", "ottla link reverse dr"]).await;
        let set_aside = json!([
            {"topic": "orders", "partition": 0, "from": 3, "end": 4, "records": 1},
            {"topic": "orders", "partition": 1, "from": 1, "end": 3, "records": 2},
        ]);
        assert_eq!(east.json("link reverse dr --dry-run").await["set_aside"], set_aside);
        assert_eq!(east.json("link status").await, json!([]));
        expect_set_aside();
        assert_eq!(east.json("link reverse dr").await["set_aside"], set_aside);
        east.expect("link reverse dr", 0, "reversed already").await;
        assert!(east.hosts.values().all(|host| has_set_aside(host, b"lost")));
        assert_mirrored(&west, &east, "orders").await;
        assert_eq!(east.offsets("readers").await, json!([1, 1]));
        assert_eq!(east.offsets("newcomers").await, json!([0, 0]), "this group began after the recovery point");

        east.expect(&switchover_from(&west), 0, "No record is set aside").await;
        east.write("orders", 1, "home").await;
        assert_eq!(east.register("Box").await, 1_000_004);
        assert_mirrored(&east, &west, "orders").await;
        west.assert_refuses_records("orders").await;
    });
}

#[test]
fn a_switchover_that_cannot_end_leaves_the_source_open() {
    with_sites(1, &[], async |east, west| {
        set_up(&east, &west).await;
        let switchover = switchover_from(&east);
        west.expect(&switchover_from(&west), 1, "but the source is").await;
        west.expect(&format!("{switchover} --dry-run"), 0, "nothing was changed").await;

        east.write_link_file("dr", "").await;
        west.expect(&switchover, 1, "could not mirror this cluster").await;
        assert_eq!(east.json("link status").await, json!([]));
        east.write_link_file("dr", &format!("bootstrap.servers={}", west.address())).await;

        // The source reaches the standby, which cannot read the source.
        west.write_link_file("dr", "").await;
        west.sleep(6).await;
        west.expect(&format!("{switchover} --wait 3s"), 11, "The source accepts writes again").await;
        east.write("orders", 0, "d").await;
        east.ok("group seek readers --to end").await;
        assert_eq!(east.register("Parcel").await, 2);
        assert_eq!((west.phase().await, east.json("link status").await), (json!("mirroring"), json!([])));
    });
}

#[test]
fn a_switchover_finishes_what_an_interrupted_one_has_begun() {
    with_sites(1, &[], async |mut source, mut standby| {
        set_up(&source, &standby).await;
        for steps_done in 0..4 {
            let open = source.begin_transaction("orders", &format!("open-{steps_done}")).await;
            source.write("orders", 1, &format!("round-{steps_done}")).await;
            let steps =
                [(&source, "link demote dr --topics .*"), (&standby, "link promote dr"), (&source, "link reverse dr")];
            for (cluster, line) in &steps[..steps_done] {
                cluster.ok(line).await;
            }

            standby.expect(&switchover_from(&source), 0, "the switchover is done").await;
            drop(open);
            (source, standby) = (standby, source);
            assert_eq!(source.register(&format!("Round{steps_done}")).await, 2 + steps_done as i64);
            assert_mirrored(&source, &standby, "orders").await;
        }
        let records = "0@0:a 0@1:b 1@0:c 1@1:round-0 1@2:round-1 1@3:round-2 1@4:round-3";
        assert_eq!((source.records("orders").await, source.offsets("readers").await), (records.into(), json!([1, 1])));
    });
}

#[test]
fn a_switchover_outlasts_the_loss_of_the_link_s_coordinator() {
    with_sites(3, &[], async |east, west| {
        set_up(&east, &west).await;
        let coordinator = west.json("link status dr").await["coordinator"].as_i64().unwrap() as i32;
        west.bootstrap.set(coordinator % 3 + 1);
        east.write_link_file("dr", &format!("bootstrap.servers={}", west.address())).await;

        let (user, switchover) = (User::default(), switchover_from(&east));
        let crash = async {
            while !user.err.text().contains("demoting the source") {
                west.world.sleep(Duration::from_millis(1)).await;
            }
            west.kill(coordinator).await;
        };
        tokio::join!(west.run_as(&user, &switchover), crash).0.expect(0, "the switchover is done");

        west.start([coordinator]).await;
        west.write("orders", 0, "d").await;
        assert_mirrored(&west, &east, "orders").await;
    });
}

#[test]
fn a_demoted_source_refuses_clients_until_the_demotion_is_undone() {
    with_sites(1, &[], async |east, west| {
        set_up(&east, &west).await;
        west.expect("link demote dr", 1, "because it is mirroring").await;
        east.expect("link demote dr", 1, "name its topics and groups").await;

        east.ok("link demote dr --topics .* --rebootstrap").await;
        east.assert_refuses_records("orders").await;
        assert_ne!(east.run("group seek readers --to end --timeout 2s").await.code, 0);
        east.expect("link delete dr --delete-mirrors", 1, "this cluster is demoted").await;

        east.ok("link demote dr --undo").await;
        east.write("orders", 0, "d").await;
        east.ok("group seek readers --to end").await;
        assert_mirrored(&east, &west, "orders").await;
        assert_eq!(west.offsets("readers").await, json!([3, 1]));
    });
}

#[test]
fn a_drill_is_undone_also_by_a_real_failover() {
    with_sites(3, &[], async |east, west| {
        set_up(&east, &west).await;
        west.ok("link drill start dr").await;
        west.write("orders", 0, "drill").await;
        west.ok("group seek readers --to end").await;
        east.write("orders", 0, "d").await;
        assert_eq!(west.records("orders").await, "0@0:a 0@1:b 0@2:drill 1@0:c");
        west.until_finding("link-not-mirroring", &["ottla link drill stop dr"]).await;
        west.expect("link promote dr", 1, "it is in a drill").await;

        west.ok("link drill stop dr").await;
        assert_eq!(west.offsets("readers").await, json!([1, 1]));
        assert_mirrored(&east, &west, "orders").await;

        west.ok("link drill start dr").await;
        west.write("orders", 1, "drill").await;
        west.ok("group seek readers --to end").await;
        disconnect(&east, &west);
        west.expect("link failover dr --latest", 0, "Transactions may tear").await;
        assert_eq!(west.records("orders").await, "0@0:a 0@1:b 0@2:d 1@0:c");
        assert_eq!(west.offsets("readers").await, json!([1, 1]));
        west.write("orders", 1, "e").await;
    });
}

#[test]
fn a_drill_costs_no_mirrored_record_and_leaves_no_offset_of_a_new_group() {
    with_sites(1, &["log.retention.check.interval.ms=1000"], async |east, west| {
        east.ok("topic create sized -p 1 --set retention.bytes=1000 --set segment.ms=1000").await;
        east.write("sized", 0, "a b").await;
        west.create_link().await;

        west.ok("link drill start dr").await;
        for _ in 0..3 {
            west.sleep(2).await;
            west.write("sized", 0, &"x".repeat(2000)).await;
        }
        west.ok("group seek testers --to end --topic sized").await;
        west.sleep(40).await;
        west.ok("link drill stop dr").await;

        east.ok("group seek testers --to 1 --topic sized").await;
        assert_mirrored(&east, &west, "sized").await;
        assert_eq!(west.records("sized").await, "0@0:a 0@1:b");
        assert_eq!(west.offsets("testers").await, json!([1]));
    });
}

#[test]
fn a_change_of_an_acl_is_refused_while_a_link_would_undo_it() {
    with_sites(3, &AUTHORIZER, async |east, west| {
        let (copied, local) =
            ("--allow User:app --topic * --operation read", "--deny User:app --topic payroll --operation read");
        east.ok("topic create orders -p 1").await;
        east.ok(&format!("acl add {copied}")).await;
        west.ok("link create dr --acls").await;
        west.until("the ACL is copied", async || west.json("acl list").await == east.json("acl list").await).await;

        let changes = [format!("acl add {local}"), format!("acl remove {copied}")];
        for change in &changes {
            west.expect(change, 1, "`ottla link alter dr --no-acls`").await;
        }
        west.ok(&format!("acl add {copied}")).await;
        west.ok("acl add --allow User:operator --cluster --operation alter").await;

        west.ok("link alter dr --no-acls").await;
        for change in &changes {
            west.ok(change).await;
        }
        west.sleep(20).await;
        let acls = west.json("acl list").await.to_string();
        assert!(acls.contains("payroll") && acls.matches("User:app").count() == 1, "{acls}");
    });
}

#[test]
fn a_switchover_takes_the_last_changes_of_configs_and_acls() {
    with_sites(1, &AUTHORIZER, async |east, west| {
        east.ok("topic create orders -p 1").await;
        east.ok("acl add --allow User:former --topic orders --operation read").await;
        west.ok("link create dr --acls").await;
        east.ok("topic create gone -p 1").await;
        west.catch_up().await;
        east.ok("topic delete gone").await;
        west.ok("link promote dr --topic gone").await;

        east.ok("acl add --allow User:new --topic orders --operation read").await;
        east.ok("acl remove --allow User:former --topic orders --operation read").await;
        east.ok("topic alter orders --set retention.ms=-1").await;
        let acls = east.json("acl list").await;
        west.expect(&switchover_from(&east), 0, "the switchover is done").await;

        east.catch_up().await;
        for cluster in [&west, &east] {
            assert_eq!(cluster.json("acl list").await, acls);
            let described = cluster.json("topic describe orders").await.to_string();
            assert!(described.contains("\"-1\""), "{described}");
        }
    });
}

#[test]
fn a_partition_that_is_added_after_a_failover_takes_records_and_is_mirrored_back() {
    with_sites(1, &[], async |east, west| {
        set_up(&east, &west).await;
        west.ok("link failover dr").await;
        west.ok("topic add-partitions orders --total 3").await;
        west.write("orders", 2, "d").await;

        east.ok("link reverse dr").await;
        assert_mirrored(&west, &east, "orders").await;
        assert_eq!(east.records("orders").await, "0@0:a 0@1:b 1@0:c 2@0:d");
    });
}

#[test]
fn a_mirror_that_has_let_records_expire_which_its_source_keeps_stops_and_prevents_a_switchover() {
    with_sites(1, &["log.retention.check.interval.ms=1000"], async |east, west| {
        east.ok("topic create orders -p 1 --set retention.ms=60000 --set segment.ms=1000").await;
        east.write("orders", 0, "a b").await;
        west.create_link().await;
        west.ok("link failover dr").await;
        west.ok("config set topic orders retention.ms=86400000 --yes").await;
        east.until("the records expire", async || east.records("orders").await.is_empty()).await;

        east.ok("link reverse dr").await;
        east.until_finding("mirror-stopped", &["its source has records from 0 on", "ottla link repair dr orders"])
            .await;
        east.expect(&switchover_from(&west), 11, "no mirrors yet: orders").await;

        east.ok("link repair dr orders").await;
        east.catch_up().await;
        east.ok(&switchover_from(&west)).await;
        assert_mirrored(&east, &west, "orders").await;
        assert_eq!(west.records("orders").await, "0@0:a 0@1:b");
    });
}

#[test]
fn a_mirror_whose_retention_runs_ahead_of_its_source_s_goes_on() {
    with_sites(1, &["log.retention.check.interval.ms=1000"], async |east, west| {
        east.overrides.borrow_mut().push("log.retention.check.interval.ms=3600000".to_owned());
        east.stop(1).await;
        east.start([1]).await;
        east.sleep(60).await;
        east.ok("topic create orders -p 1 --set retention.ms=30000 --set segment.ms=1000").await;
        east.write("orders", 0, "a b").await;
        west.create_link().await;
        west.until("the records expire", async || west.records("orders").await.is_empty()).await;

        west.ok("link pause dr").await;
        east.write("orders", 0, "c").await;
        west.ok("link resume dr").await;
        west.sleep(5).await;
        assert_eq!(east.records("orders").await, "0@0:a 0@1:b 0@2:c");
        assert_eq!((west.records("orders").await, west.topic_state("orders").await), ("0@2:c".into(), json!("mirror")));
    });
}

#[test]
fn a_deletion_that_the_standby_has_not_followed_yet_stops_no_mirror_after_a_change_of_sides() {
    for is_failover in [false, true] {
        with_sites(1, &[], async move |east, west| {
            east.ok("topic create repartition -p 1 --set retention.ms=-1").await;
            east.write("repartition", 0, "a b c").await;
            west.create_link().await;

            east.ok("topic trim repartition --to 2 --yes").await;
            if is_failover {
                expect_set_aside();
                west.ok("link failover dr").await;
                east.ok("link reverse dr").await;
            } else {
                west.ok(&switchover_from(&east)).await;
            }
            east.sleep(15).await;
            east.catch_up().await;
            assert_eq!(west.records("repartition").await, "0@0:a 0@1:b 0@2:c");
            assert_eq!(east.records("repartition").await, if is_failover { "0@0:a 0@1:b 0@2:c" } else { "0@2:c" });
        });
    }
}

#[test]
fn a_reversal_after_a_demotion_takes_the_options_of_the_other_side() {
    with_sites(1, &AUTHORIZER, async |east, west| {
        east.ok("topic create orders -p 1").await;
        west.ok("link create dr --acls --set min.insync.replicas=1").await;
        west.catch_up().await;
        west.ok("link failover dr").await;

        east.ok("link demote dr --topics orders").await;
        east.ok("link reverse dr").await;
        let mut settings = west.json("link status dr").await["link"]["settings"].clone();
        settings["topics"]["included"] = json!(["orders"]);
        assert_eq!(east.json("link status dr").await["link"]["settings"], settings);
    });
}

#[test]
fn a_drill_leaves_an_active_cluster_healthy_that_was_promoted_before() {
    with_sites(1, &[], async |east, west| {
        east.ok("topic create orders -p 1").await;
        west.create_link().await;
        west.ok(&format!("link switchover dr --source-bootstrap-server {}", east.address())).await;
        east.catch_up().await;

        east.ok("link drill start dr").await;
        east.write("orders", 0, "drill").await;
        west.sleep(90).await;
        assert_eq!(west.json("link status dr").await["problems"], json!([]));
    });
}

#[test]
fn the_active_cluster_is_not_reversed_after_the_first_failover() {
    with_sites(1, &[], async |east, west| {
        east.ok("topic create orders -p 1").await;
        west.create_link().await;
        west.ok("link failover dr").await;

        west.expect("link reverse dr", 1, "on the other cluster").await;
        west.write("orders", 0, "a").await;
    });
}

#[test]
fn a_topic_that_was_kept_after_a_reversal_does_not_pass_for_a_new_one_of_its_name() {
    with_sites(1, &[], async |east, west| {
        east.ok("topic create orders -p 1").await;
        east.write("orders", 0, "a b c").await;
        west.create_link().await;
        west.ok("link failover dr").await;
        west.ok("topic delete orders").await;
        east.ok("link reverse dr").await;
        east.ok("link promote dr --topic orders").await;

        west.ok("topic create orders -p 1").await;
        west.write("orders", 0, "x").await;
        east.until_finding("link-incomplete", &["an earlier topic of that name"]).await;
        east.expect(&format!("link switchover dr --source-bootstrap-server {}", west.address()), 11, "orders").await;
    });
}

#[test]
fn a_cluster_becomes_a_standby_again_after_a_failover_that_is_called_off() {
    for deletes_first in [true, false] {
        with_sites(1, &[], async move |east, west| {
            east.ok("topic create orders -p 1").await;
            east.register("Letter").await;
            west.create_link().await;
            west.ok("link failover dr").await;
            east.write("orders", 0, "a").await;

            west.ok("link delete dr").await;
            west.ok("schema release --yes").await;
            west.expect("link create dr", 1, "may decode mirrored records with other schemas").await;
            west.ok("topic delete _schemas --yes").await;
            if !deletes_first {
                west.expect("link create dr", 0, "a topic of that name exists here").await;
                west.until_finding("link-incomplete", &["orders"]).await;
            }
            west.ok("topic delete orders").await;
            west.ok("link create dr").await;

            west.sleep(20).await;
            assert_mirrored(&east, &west, "orders").await;
            assert_eq!(west.json("link status dr").await["problems"], json!([]));
        });
    }
}

#[test]
fn a_promoted_topic_that_is_deleted_is_reported_until_it_is_excluded_and_can_then_be_mirrored_again() {
    with_sites(1, &[], async |east, west| {
        east.ok("topic create orders -p 1").await;
        west.create_link().await;
        west.ok("link promote dr --topic orders").await;
        west.ok("topic delete orders").await;
        east.write("orders", 0, "a").await;
        west.until_finding("link-incomplete", &["orders", "promoted here and then deleted"]).await;

        west.ok("link alter dr --exclude-topics orders").await;
        west.ok("link alter dr --exclude-topics other").await;
        assert_mirrored(&east, &west, "orders").await;
    });
}
