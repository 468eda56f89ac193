//! Tests the move from one cluster to another: `check`, `create`, `alter`, `status`, `verify`, `promote` and `delete`.
use protocol::fetch_request::{FetchPartition, FetchRequest, FetchTopic};
use serde_json::json;

use super::compacted_sources::link_to_kafka;
use super::sites::{AUTHORIZER, assert_mirrored, with_sites};
use crate::harness::row;
use crate::simulated::cluster::{Cluster, User};

#[test]
fn a_migration_keeps_offsets_groups_configs_acls_and_schema_ids() {
    with_sites(3, &["allow.everyone.if.no.acl.found=true", AUTHORIZER[0], AUTHORIZER[1]], async |old, new| {
        old.ok("topic create orders -p 2 --set retention.ms=86400000").await;
        old.write("orders", 0, "a b c").await;
        old.write("orders", 1, "d e").await;
        old.begin_transaction("orders", "aborted").await.abort_transaction().await.unwrap();
        old.begin_transaction("orders", "committed").await.commit_transaction().await.unwrap();
        old.ok("topic trim orders -p 0 --to 1").await;
        old.ok("group seek readers --to 2 --topic orders").await;
        old.ok("acl add --allow User:alice --operation read --topic invoices").await;
        let letter_id = old.register("Letter").await;

        new.expect("link check dr --acls", 0, "2 topics with 3 partitions").await;
        new.expect("link create dr --acls --dry-run", 0, "nothing was changed").await;
        assert_eq!(new.json("link status").await, json!([]));
        for _ in 0..2 {
            new.ok("link create dr --acls").await;
        }
        assert_mirrored(&old, &new, "orders").await;
        assert_eq!(new.records("orders").await, "0@1:b 0@2:c 0@5:committed 1@0:d 1@1:e");
        assert_eq!((new.offsets("readers").await, new.schema_id("Letter").await), (json!([2, 2]), letter_id));
        new.expect("config get topic orders retention.ms -o json", 0, "86400000").await;
        new.expect("acl list", 0, "User:alice").await;
        new.expect("link verify dr --topic order", 3, "has no topic order").await;
        new.expect("link status", 0, "mirroring").await;
        assert_eq!(new.json("link verify dr --topic orders").await["partitions"], 2);
        new.assert_refuses_records("orders").await;
        new.expect("topic delete orders", 1, "belongs to the link dr").await;

        old.write("orders", 1, "last").await;
        new.expect("link promote dr --dry-run", 0, "promoting 2 topics and 1 group").await;
        assert_eq!(new.phase().await, "mirroring");
        new.expect("link promote dr", 0, "registry owns the topic _schemas").await;
        new.expect("link promote dr", 0, "promoted already").await;

        new.write("orders", 1, "new").await;
        new.expect("consume orders --group readers --exit", 0, "last\nnew\n").await;
        assert!(new.records("orders").await.ends_with("1@2:last 1@3:new"));
        assert_eq!(new.register("Parcel").await, letter_id + 1);
        new.expect("link verify dr --deep", 0, "partitions: 3").await;

        new.ok("link delete dr").await;
        new.expect("link status dr", 3, "there is no link dr").await;
        new.write("orders", 0, "after").await;
    });
}

#[test]
fn topics_move_one_by_one_with_their_groups_once_their_clients_have_stopped() {
    with_sites(1, &[], async |old, new| {
        for topic in ["orders", "invoices"] {
            old.ok(&format!("topic create {topic} -p 1")).await;
            old.write(topic, 0, "a b").await;
            old.ok(&format!("group seek of-{topic} --to 1 --topic {topic}")).await;
        }
        new.create_link().await;

        let mut open = old.begin_transaction("orders", "c").await;
        new.expect("link promote dr --topic orders --wait 8s", 11, "has a transaction open at the source").await;
        open.commit_transaction().await.unwrap();

        let member = User::default();
        let refused = async {
            old.sleep(8).await;
            new.expect("link promote dr --topic orders --wait 3s", 11, "of-orders has members at the source").await;
            assert_eq!(new.topic_state("orders").await, "mirror");
            member.press_ctrl_c();
        };
        tokio::join!(old.run_as(&member, "consume orders --group of-orders"), refused);

        new.expect("link promote dr --topic order", 2, "has no topic order").await;
        new.expect("link promote dr --topic orders", 0, "promoted 1 topic and 1 group").await;
        new.write("orders", 0, "d").await;
        assert_eq!(new.expect("consume orders --group of-orders --exit", 0, "").await.out, "d\n");

        old.write("invoices", 0, "c").await;
        new.assert_refuses_records("invoices").await;
        assert_mirrored(&old, &new, "invoices").await;
        new.expect("link delete dr", 1, "These mirrors are not promoted: invoices").await;

        new.expect("link promote dr", 0, "promoted 1 topic and 1 group").await;
        assert_eq!(new.expect("consume invoices --group of-invoices --exit", 0, "").await.out, "b\nc\n");
    });
}

#[test]
fn a_group_that_also_reads_another_mirror_stays_held_until_it_is_named() {
    with_sites(1, &[], async |old, new| {
        for topic in ["orders", "invoices"] {
            old.ok(&format!("topic create {topic} -p 1")).await;
            old.write(topic, 0, "a b").await;
            old.ok(&format!("group seek both --to 1 --topic {topic}")).await;
        }
        new.create_link().await;

        new.expect("link promote dr --topic orders", 0, "both stays held, because it also has offsets in invoices")
            .await;
        old.ok("group seek both --to 2 --topic invoices").await;
        new.expect("link promote dr --group both", 0, "offsets in invoices, which are no longer copied").await;
        assert_eq!(new.offsets("both").await, json!([2, 1]));
        new.ok("group seek both --to 0 --topic orders").await;
    });
}

#[test]
fn a_group_that_the_source_has_deleted_is_given_up_when_its_offsets_expire() {
    let keys = &["offsets.retention.minutes=1", "offsets.retention.check.interval.ms=1000"];
    with_sites(1, keys, async |old, new| {
        old.ok("topic create orders -p 1").await;
        old.ok("group seek readers --to 0 --topic orders").await;
        new.create_link().await;

        old.ok("group delete readers").await;
        new.sleep(30).await;
        assert_eq!(new.offsets("readers").await, json!([0]));
        new.sleep(50).await;
        assert_eq!(new.json("link status dr").await["held_groups"], 0);
    });
}

#[test]
fn a_link_follows_its_settings_and_the_changes_of_its_source() {
    with_sites(1, &[], async |old, new| {
        for topic in ["orders", "logs"] {
            old.ok(&format!("topic create {topic} -p 1")).await;
            old.write(topic, 0, "a").await;
        }
        new.expect("link create dr --topics (", 1, "is not a regular expression").await;
        new.expect("link create dr --set retention.ms=1", 1, "takes retention.ms from its source").await;
        new.ok("link create dr --exclude-topics l.* --rate 1MiB --set min.insync.replicas=1").await;
        new.catch_up().await;
        new.expect("topic describe logs", 3, "").await;

        new.ok("link pause dr").await;
        old.write("orders", 0, "b").await;
        old.ok("topic alter orders --set retention.ms=7200000").await;
        old.ok("topic add-partitions orders --total 2").await;
        old.write("orders", 1, "c").await;
        new.expect("link status dr --wait 5s", 12, "`paused`").await;
        new.expect("link verify dr", 0, "not compared: Configs, group offsets and ACLs, because it is paused").await;
        assert_eq!(new.records("orders").await, "0@0:a");

        new.ok("link resume dr").await;
        new.ok("link alter dr --exclude-topics= --no-rate").await;
        assert_mirrored(&old, &new, "orders").await;
        assert_eq!(new.records("logs").await, "0@0:a");
        let status = new.json("link status dr").await;
        assert_eq!(status["link"]["settings"]["bytes_per_second_max"], json!(null));
        assert_eq!(status["link"]["settings"]["topic_configs"], json!({"min.insync.replicas": "1"}));
        assert_eq!(row(&status["topics"], "name", "orders")["partitions"], 2);

        new.expect("link alter dr --topics orders", 1, "--delete-mirrors").await;
        new.expect("link alter dr --topics orders --delete-mirrors", 0, "deleted with their records: logs").await;
        new.expect("topic describe logs", 3, "").await;
        new.ok("link delete dr --delete-mirrors").await;
        new.expect("topic describe orders", 3, "").await;
        assert_eq!(old.records("orders").await, "0@0:a 0@1:b 1@0:c");
    });
}

#[test]
fn compacted_topics_are_equal_if_each_key_has_the_same_last_value() {
    with_sites(1, &["log.cleaner.backoff.ms=1000"], async |old, new| {
        let configs = "--set cleanup.policy=compact --set segment.ms=5000 --set min.cleanable.dirty.ratio=0";
        old.ok(&format!("topic create prices -p 1 {configs}")).await;
        old.write("prices", 0, "a=1 b=1 c=1").await;
        new.create_link().await;
        new.ok("link pause dr").await;

        // Only the source has the later records, for which it removes those that the mirror still has.
        old.write("prices", 0, "a=2 b=").await;
        old.sleep(6).await;
        old.write("prices", 0, "d=1").await;
        old.until("the source is compacted", async || old.records("prices").await.starts_with("0@2:")).await;
        assert_eq!(new.json("link verify dr --deep").await["keys"], 3);
        new.expect("link verify dr", 0, "not compared: Compaction has changed").await;

        new.ok("link resume dr").await;
        new.catch_up().await;
        assert_eq!(new.json("link verify dr --deep").await["keys"], 4);
    });
}

#[test]
fn no_error_names_a_leader_to_a_client_that_may_still_know_the_source_s() {
    with_sites(3, &[], async |source, target| {
        source.ok("topic create orders -p 1").await;
        target.create_link().await;
        assert_eq!(hinted_leader(&target, None).await, -1);

        target.ok("link promote dr").await;
        assert_eq!(hinted_leader(&target, Some(0)).await, -1);
        assert_eq!(hinted_leader(&target, None).await, target.json("partition list orders").await[0]["leader"]);
    });
}

#[test]
fn a_promoted_topic_that_is_deleted_is_mirrored_again_only_if_the_source_has_a_new_one() {
    with_sites(1, &[], async |source, target| {
        source.ok("topic create orders -p 1").await;
        source.write("orders", 0, "stale").await;
        target.create_link().await;
        target.ok("link promote dr --topic orders").await;

        target.ok("topic delete orders").await;
        target.sleep(30).await;
        assert_eq!(target.json("link status dr").await["topics"], json!([]));

        source.ok("topic delete orders").await;
        source.ok("topic create orders -p 1").await;
        source.write("orders", 0, "new").await;

        // What the link leaves out is tried again every 10 s.
        target.sleep(15).await;
        assert_mirrored(&source, &target, "orders").await;
    });
}

#[test]
fn health_reports_every_record_that_the_source_takes_after_the_promotion() {
    with_sites(1, &[], async |source, target| {
        for topic in ["deleted", "grown", "replaced"] {
            source.ok(&format!("topic create {topic} -p 1")).await;
            source.write(topic, 0, "a b").await;
        }
        target.create_link().await;
        target.ok("link promote dr").await;
        target.ok("topic delete deleted").await;

        source.ok("topic add-partitions grown --total 2").await;
        source.ok("topic delete replaced").await;
        for topic in ["new", "replaced"] {
            source.ok(&format!("topic create {topic} -p 1")).await;
        }
        target.sleep(20).await;
        assert!(!target.run("cluster health").await.out.contains("link-writes-on-both-sides"));

        for (topic, partition) in [("grown", 1), ("new", 0), ("replaced", 0)] {
            source.write(topic, partition, "forgotten").await;
        }
        target.until_finding("link-writes-on-both-sides", &["records of grown, new, replaced beyond"]).await;
    });
}

#[test]
fn the_offsets_of_a_promoted_group_outlast_the_link_for_their_whole_retention() {
    with_sites(1, &["offsets.retention.check.interval.ms=1000"], async |source, target| {
        target.overrides.borrow_mut().push("offsets.retention.minutes=2".to_owned());
        target.stop(1).await;
        target.start([1]).await;
        source.ok("topic create orders -p 1").await;
        source.write("orders", 0, "a").await;
        source.ok("group seek weekly --to 1 --topic orders").await;
        target.create_link().await;
        target.sleep(150).await;

        target.ok("link promote dr").await;
        target.ok("link delete dr").await;
        target.sleep(60).await;
        assert_eq!(target.offsets("weekly").await, json!([1]));
        target.sleep(90).await;
        assert!(!target.run("group list").await.out.contains("weekly"));
    });
}

/// Sends a consumer's Fetch to a follower, with the given leader epoch or the current one.
async fn hinted_leader(cluster: &Cluster, leader_epoch: Option<i32>) -> i32 {
    let session = cluster.session();
    let metadata = session.metadata(client::Topics::All).await.unwrap();
    let topic = metadata.topics.iter().find(|topic| topic.name == "orders").unwrap();
    let follower = session.client().broker(topic.partitions[0].leader % 3 + 1, client::Purpose::General).await.unwrap();

    let current_leader_epoch = leader_epoch.unwrap_or(topic.partitions[0].leader_epoch);
    let partitions = vec![FetchPartition { current_leader_epoch, ..Default::default() }];
    let topics = vec![FetchTopic { topic_id: topic.id, partitions, ..Default::default() }];
    let response = follower.call(&FetchRequest { topics, ..Default::default() }).await.unwrap();

    let partition = &response.responses[0].partitions[0];
    assert_ne!(partition.error_code, 0);
    partition.current_leader.leader_id
}

#[test]
fn a_link_does_not_accept_to_copy_acls_after_its_first_promotion() {
    with_sites(1, &AUTHORIZER, async |old, new| {
        old.ok("topic create orders -p 1").await;
        link_to_kafka(&new, false, None).await;
        new.catch_up().await;
        new.ok("link promote dr --topic orders").await;
        new.expect("link alter dr --acls", 1, "copies no ACLs after its first promotion").await;
    });
}

#[test]
fn a_migration_in_waves_leaves_no_offsets_behind() {
    with_sites(1, &[], async |old, new| {
        for topic in ["orders", "clicks"] {
            old.ok(&format!("topic create {topic} -p 1")).await;
            old.write(topic, 0, "a b c").await;
            old.ok(&format!("group seek shop --to 1 --topic {topic}")).await;
        }
        old.ok("group seek audit --to 2 --topic orders").await;
        old.ok("group seek reports --to 1 --topic orders").await;

        new.ok("link create dr --topics orders --groups shop|reports").await;
        new.catch_up().await;
        new.ok("link promote dr --topic orders").await;
        old.ok("group seek reports --to 3 --topic orders").await;

        new.ok("link alter dr --topics .* --groups .*").await;
        new.until_finding("link-incomplete", &["reports, shop", "higher offsets at the source"]).await;
        new.expect("link promote dr --wait 10s", 11, "reports").await;
        new.ok("group seek reports --to 3 --topic orders").await;
        new.expect("link promote dr --topic clicks --wait 10s", 11, "the groups shop").await;
        new.ok("group seek shop --to 1 --topic clicks").await;
        new.ok("link promote dr").await;
        assert_eq!((new.offsets("shop").await, new.offsets("audit").await), (json!([1, 1]), json!([2])));
    });
}

#[test]
fn a_promotion_waits_for_records_that_the_source_has_acknowledged_below_its_min_isr() {
    with_sites(3, &[], async |old, new| {
        old.ok("topic create orders -p 1 --set min.insync.replicas=2").await;
        old.ok("partition move orders --to 2,3 --force").await;
        new.create_link().await;
        old.stop(3).await;
        old.ok("bench produce orders -n 1 --acks 1").await;

        new.expect("link promote dr --wait 20s", 11, "above its high watermark").await;
        old.start([3]).await;
        new.ok("link promote dr").await;
        assert!(new.records("orders").await.starts_with("0@0:"));
    });
}

#[test]
fn a_promotion_warns_of_a_group_that_lacks_the_offset_of_a_partition() {
    with_sites(1, &[], async |old, new| {
        old.ok("topic create orders -p 1").await;
        old.ok("group seek readers --to 0 --topic orders").await;
        old.ok("topic add-partitions orders --total 2").await;
        new.create_link().await;
        new.expect("link promote dr", 0, "readers has no offset for orders-1").await;
    });
}
