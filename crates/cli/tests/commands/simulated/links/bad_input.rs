//! Tests what a link does with a source that is wrong or has changed: it waits or stops, health names the cause and the
//! command, and no record is deleted.
use std::path::Path;

use private_api::repair::RepairTopic;
use serde_json::json;

use super::sites::{
    AUTHORIZER, assert_mirrored, back_up, expect_set_aside, has_set_aside, restore, start_site, with_sites,
};
use crate::simulated::cluster::Cluster;

pub const SASL: [&str; 6] = [
    AUTHORIZER[0],
    AUTHORIZER[1],
    "listeners=PLAINTEXT://{ip}:9092,SASL_PLAINTEXT://{ip}:9094",
    "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
    "sasl.enabled.mechanisms=PLAIN",
    "listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
     required user_link=\"right-sesame\";",
];
pub const LOGIN: &str =
    "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.username=link\nsasl.password=right-sesame";

pub async fn use_password(source: &Cluster, standby: &Cluster, password: &str) {
    sim_cluster::add_secret(password);
    let properties = format!(
        "bootstrap.servers={}:9094\nsecurity.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN\nsasl.jaas.config=\
         org.apache.kafka.common.security.plain.PlainLoginModule required username=\"link\" password=\"{password}\";",
        source.hosts[&1].ip()
    );
    standby.write_link_file("dr", &properties).await;
}

async fn assert_shows_no_password(cluster: &Cluster) {
    for line in ["link check dr", "link status -o json", "link verify dr", "cluster health -o json"] {
        let output = cluster.run(line).await;
        assert!(!output.out.contains("sesame") && !output.err.contains("sesame"), "{}{}", output.out, output.err);
    }
}

async fn fill(source: &Cluster) {
    source.ok("topic create orders -p 1").await;
    source.write("orders", 0, "a b").await;
}

#[test]
fn a_wrong_password_or_a_missing_permission_is_named_and_only_delays_the_mirror() {
    with_sites(1, &SASL, async |source, standby| {
        fill(&source).await;
        use_password(&source, &standby, "wrong-sesame").await;
        standby.expect("link create dr", 1, "correct the security settings in dr.properties").await;
        assert_shows_no_password(&standby).await;

        use_password(&source, &standby, "right-sesame").await;
        source.ok("acl add --allow User:link --operation describe,describe-configs --cluster").await;
        source.ok("acl add --allow User:link --operation describe --topic orders").await;
        let refused = standby.expect("link create dr", 1, "Give it Read").await;
        refused.expect(1, "Give the link DescribeConfigs");
        assert_eq!(standby.json("link status").await, json!([]));

        source.ok("acl add --allow User:link --operation read,describe-configs --topic orders").await;
        standby.create_link().await;
        source.ok("acl remove --allow User:link --operation read --topic orders").await;
        source.write("orders", 0, "c").await;
        standby.until_finding("link-behind", &["orders", "give it Read"]).await;

        use_password(&source, &standby, "wrong-sesame").await;
        standby.until_finding("link-source-fails", &["correct the security settings in dr.properties"]).await;
        assert_shows_no_password(&standby).await;
        assert_eq!(standby.records("orders").await, "0@0:a 0@1:b");

        source.ok("acl add --allow User:link --operation read --topic orders").await;
        use_password(&source, &standby, "right-sesame").await;
        assert_mirrored(&source, &standby, "orders").await;
    });
}

#[test]
fn a_link_with_only_a_consumer_s_permissions_mirrors_but_promises_no_atomic_failover() {
    with_sites(1, &SASL, async |source, standby| {
        fill(&source).await;
        source.register("Letter").await;
        source.ok("group seek readers --to 1 --topic orders").await;
        source.ok("acl add --allow User:link --operation read,describe-configs --topic *").await;
        source.ok("acl add --allow User:link --operation describe --group *").await;
        use_password(&source, &standby, "right-sesame").await;

        standby.expect("link create dr --acls", 1, "cannot copy the ACLs").await;
        standby.expect("link create dr", 0, "lacks DescribeConfigs on the source's cluster").await;
        assert_mirrored(&source, &standby, "orders").await;
        let switchover = format!("link switchover dr --source-bootstrap-server {}", source.address());
        standby.expect(&switchover, 1, "The source cannot be demoted").await;

        standby.expect("link failover dr", 0, "Transactions may tear").await.expect(0, "run `ottla schema claim`");
        assert_eq!(standby.offsets("readers").await, json!([1]));
        standby.ok("schema claim").await;
        assert_eq!(standby.register("Parcel").await, 1_000_002);
    });
}

#[test]
fn a_group_or_a_topic_that_the_other_cluster_hides_is_not_taken_for_a_missing_one() {
    with_sites(1, &SASL, async |east, west| {
        fill(&east).await;
        east.ok("group seek readers --to 1 --topic orders").await;
        for cluster in [&east, &west] {
            cluster.ok("acl add --allow User:link --operation describe,describe-configs --cluster").await;
        }
        east.ok("acl add --allow User:link --operation read,describe-configs --topic *").await;
        east.ok("acl add --allow User:link --operation describe --group *").await;
        use_password(&east, &west, "right-sesame").await;
        use_password(&west, &east, "right-sesame").await;
        west.create_link().await;

        east.ok("acl remove --allow User:link --operation describe --group *").await;
        west.until_finding("link-source-fails", &["hides 1 of the groups", "--exclude-groups"]).await;
        west.expect("link promote dr --wait 5s", 11, "hides 1 of the groups").await;

        west.ok("link failover dr").await;
        east.expect("link reverse dr", 1, "hides orders from the link").await;
        west.ok("acl add --allow User:link --operation read,describe-configs --topic *").await;
        east.expect("link reverse dr", 1, "hides 1 of the groups").await;
        west.ok("acl add --allow User:link --operation describe --group *").await;
        east.ok("link reverse dr").await;
        assert_mirrored(&west, &east, "orders").await;
    });
}

#[test]
fn a_topic_that_the_source_has_always_hidden_is_not_left_behind() {
    with_sites(1, &SASL, async |source, target| {
        fill(&source).await;
        source.ok("acl add --allow User:link --operation describe,describe-configs --cluster").await;
        source.ok("acl add --allow User:link --operation read,describe-configs --topic orders").await;
        use_password(&source, &target, "right-sesame").await;
        target.create_link().await;

        source.ok("topic create payments -p 1").await;
        target.until_finding("link-incomplete", &["hides payments from the link"]).await;
        target.expect("link check dr", 1, "hides payments from the link").await;
        target.expect("link verify dr", 1, "hides payments from the link").await;
        target.expect("link promote dr --wait 10s", 11, "hides payments from the link").await;

        target.ok("link alter dr --exclude-topics payments").await;
        target.ok("link promote dr").await;
    });
}

#[test]
fn a_promoted_link_says_when_it_cannot_see_what_its_former_source_takes() {
    with_sites(1, &SASL, async |source, target| {
        fill(&source).await;
        source.ok("acl add --allow User:link --operation describe --cluster").await;
        source.ok("acl add --allow User:link --operation read,describe-configs --topic orders").await;
        use_password(&source, &target, "right-sesame").await;
        target.create_link().await;
        target.ok("link promote dr").await;

        source.ok("acl remove --allow User:link --operation read,describe-configs --topic orders").await;
        target.until_finding("link-source-fails", &["cannot tell whether", "may not describe orders"]).await;

        use_password(&source, &target, "wrong-sesame").await;
        target.until_finding("link-source-fails", &["cannot tell whether", "correct the security settings"]).await;
        target.expect("link delete dr", 0, "cannot tell whether").await;
    });
}

#[test]
fn a_link_that_cannot_list_all_names_must_be_told_them() {
    with_sites(1, &SASL, async |source, target| {
        fill(&source).await;
        source.ok("group seek readers --to 1 --topic orders").await;
        source.ok("acl add --allow User:link --operation read,describe-configs --topic orders").await;
        source.ok("acl add --allow User:link --operation describe --group readers").await;
        use_password(&source, &target, "right-sesame").await;

        target.expect("link create dr", 1, "name them with --topics").await;
        target.expect("link create dr --topics orders", 1, "name them with --groups").await;
        target.expect("link create dr --topics orders|payments --groups readers", 1, "hides payments").await;
        target.expect("link create dr --topics orders --groups readers --groups stats", 1, "the groups stats").await;
        target.ok("link create dr --topics orders --groups readers").await;
        target.ok("link promote dr").await;
        assert_eq!(target.offsets("readers").await, json!([1]));
    });
}

#[test]
fn a_source_that_allows_everyone_where_it_has_no_acl_may_hide_names_too() {
    const KEYS: [&str; 7] =
        [SASL[0], SASL[1], SASL[2], SASL[3], SASL[4], SASL[5], "allow.everyone.if.no.acl.found=true"];
    with_sites(1, &KEYS, async |source, target| {
        fill(&source).await;
        source.ok("acl add --allow User:billing --operation idempotent-write --cluster").await;
        use_password(&source, &target, "right-sesame").await;

        target.expect("link create dr", 1, "name them with --topics").await;
        target.expect("link create dr --topics orders --groups readers", 0, "administrator's lists").await;
    });
}

#[test]
fn the_groups_of_a_standby_do_not_go_back_with_a_restored_source() {
    with_sites(1, &[], async |source, standby| {
        for topic in ["input", "output"] {
            source.ok(&format!("topic create {topic} -p 1")).await;
            source.ok(&format!("group seek of-{topic} --to 0 --topic {topic}")).await;
        }
        source.write("input", 0, "a b").await;
        let backup = back_up(&source).await;
        source.write("output", 0, "c d").await;
        for topic in ["input", "output"] {
            source.ok(&format!("group seek of-{topic} --to 2 --topic {topic}")).await;
        }
        standby.create_link().await;

        restore(&source, backup).await;
        standby.until_finding("mirror-stopped", &["output"]).await;
        standby.sleep(20).await;
        standby.ok("link failover dr").await;
        assert_eq!((standby.offsets("of-input").await, standby.offsets("of-output").await), (json!([2]), json!([2])));
    });
}

#[test]
fn a_restored_source_gives_the_standby_neither_its_old_retention_nor_its_old_acls() {
    with_sites(1, &[AUTHORIZER[0], AUTHORIZER[1], "log.retention.check.interval.ms=1000"], async |source, standby| {
        source.ok("topic create orders -p 1 --set retention.ms=10000 --set segment.ms=1000").await;
        for user in ["eve", "bob"] {
            source.ok(&format!("acl add --allow User:{user} --operation read --topic orders")).await;
        }
        let backup = back_up(&source).await;
        source.ok("config set topic orders retention.ms=-1 --yes").await;
        source.ok("acl remove --allow User:eve --operation read --topic orders").await;
        source.write("orders", 0, "a b").await;
        standby.ok("link create dr --acls").await;
        standby.catch_up().await;

        source.kill(1).await;
        assert_ne!(standby.run("link verify dr").await.code, 0);
        source.hosts[&1].replace_disk(backup);
        source.start([1]).await;
        standby.until_finding("link-incomplete", &["its ACLs may be old ones"]).await;
        standby.ok("link failover dr").await;
        standby.sleep(60).await;
        assert_eq!(standby.records("orders").await, "0@0:a 0@1:b");
        assert!(!standby.expect("acl list", 0, "User:bob").await.out.contains("eve"));
    });
}

#[test]
fn health_reports_the_records_that_a_restored_source_takes_below_the_promotion_offset() {
    with_sites(1, &[], async |east, west| {
        east.ok("topic create orders -p 1").await;
        let backup = back_up(&east).await;
        east.write("orders", 0, "a b c").await;
        west.create_link().await;
        west.ok("link failover dr").await;

        restore(&east, backup).await;
        west.sleep(60).await;
        assert_eq!(west.json("link status dr").await["problems"], json!([]));
        east.write("orders", 0, "x").await;
        west.until_finding("link-writes-on-both-sides", &["orders"]).await;
    });
}

#[test]
fn health_reports_such_records_although_no_coordinator_has_seen_them_arrive() {
    for others in ["x", "x y z"] {
        with_sites(1, &[], async move |east, west| {
            east.ok("topic create orders -p 1").await;
            east.ok("topic create shorter -p 1").await;
            east.write("shorter", 0, "a").await;
            let backup = back_up(&east).await;
            for topic in ["orders", "shorter"] {
                east.write(topic, 0, "a b c").await;
            }
            west.create_link().await;
            west.ok("link failover dr").await;

            west.stop(1).await;
            restore(&east, backup).await;
            east.write("orders", 0, others).await;
            west.start([1]).await;
            west.until_finding("link-writes-on-both-sides", &["other records of orders below", "link verify dr"]).await;
        });
    }
}

#[test]
fn a_raise_of_delete_retention_does_not_hide_a_tombstone_that_a_waiting_mirror_has_missed() {
    with_sites(
        1,
        &[SASL[0], SASL[1], SASL[2], SASL[3], SASL[4], SASL[5], "log.cleaner.backoff.ms=1000"],
        async |source, standby| {
            let configs = "cleanup.policy=compact segment.ms=1000 delete.retention.ms=5000 min.cleanable.dirty.ratio=0";
            source.ok(&format!("topic create prices -p 1 --set {}", configs.replace(' ', " --set "))).await;
            source.write("prices", 0, "a=1").await;
            source.ok("acl add --allow User:link --operation describe,describe-configs --cluster").await;
            source.ok("acl add --allow User:link --operation describe-configs,describe --topic prices").await;
            let read = "--allow User:link --operation read --topic prices";
            source.ok(&format!("acl add {read}")).await;
            use_password(&source, &standby, "right-sesame").await;
            standby.create_link().await;

            // Without Read the mirror waits, while its configs are still copied.
            source.ok(&format!("acl remove {read}")).await;
            source.write("prices", 0, "a=").await;
            for _ in 0..10 {
                source.sleep(9).await;
                source.write("prices", 0, "b=filler").await;
            }
            source.ok("config set topic prices delete.retention.ms=86400000 --yes").await;
            standby.sleep(15).await;

            source.ok(&format!("acl add {read}")).await;
            standby.until_finding("mirror-stopped", &["may have missed tombstones"]).await;
        },
    );
}

#[test]
fn a_mirror_gives_up_no_record_and_joins_the_point_of_an_idle_link_after_its_repair() {
    with_sites(1, &[], async |source, standby| {
        fill(&source).await;
        standby.create_link().await;

        let query = RepairTopic { topic: "orders".to_owned(), give_up: vec![(0, 0..1)], ..Default::default() };
        let broker = standby.session().client().any().await.unwrap();
        let response = broker.call(&client::inspect::request(&query).unwrap()).await.unwrap();
        let refusal = client::inspect::result::<RepairTopic>(1, response).unwrap_err().to_string();
        assert!(refusal.contains("ottla link repair dr orders --copy-again"), "{refusal}");

        standby.sleep(30).await;
        expect_set_aside();
        standby.ok("link repair dr orders --copy-again").await;
        standby.ok("link status dr --wait 8s").await;
    });
}

#[test]
fn a_topic_that_only_the_former_source_has_is_kept_and_does_not_block_the_failback() {
    with_sites(1, &[], async |east, west| {
        fill(&east).await;
        west.create_link().await;
        west.ok("link failover dr").await;
        east.ok("topic create late -p 1").await;
        east.write("late", 0, "only-copy").await;

        east.expect("link reverse dr", 0, "has not promoted the topic late").await;
        east.until_finding("link-incomplete", &["late", "ottla link promote dr --topic"]).await;
        east.ok("link promote dr --topic late").await;
        east.catch_up().await;
        east.expect("link verify dr", 0, "The source lacks late/0").await;
        east.ok(&format!("link switchover dr --source-bootstrap-server {}", west.address())).await;
        assert_mirrored(&east, &west, "late").await;
        assert_eq!(west.records("late").await, "0@0:only-copy");
    });
}

#[test]
fn an_operator_who_may_not_describe_the_topics_is_refused_before_anything_changes() {
    with_sites(1, &SASL, async |east, west| {
        fill(&east).await;
        west.create_link().await;
        east.ok("acl add --allow User:link --operation alter,describe --cluster").await;
        for cluster in [&east, &west] {
            env::disk::replace_file(&*cluster.env.disk, Path::new("/operator"), LOGIN.as_bytes()).unwrap();
        }

        let secured = format!("{}:9094", east.hosts[&1].ip());
        let switchover =
            format!("link switchover dr --source-bootstrap-server {secured} --source-command-config /operator");
        let refused = west.run(&switchover).await;
        assert!(refused.code != 0 && refused.err.contains("need Describe on the link's topics"), "{}", refused.err);
        assert_eq!(east.json("link status").await, json!([]));

        east.ok("acl add --allow User:link --operation describe --topic *").await;
        west.expect(&switchover, 0, "the switchover is done").await;
        assert_mirrored(&west, &east, "orders").await;
    });
}

#[test]
fn two_clusters_that_mirror_each_other_after_a_restore_say_so() {
    with_sites(1, &[], async |east, west| {
        fill(&east).await;
        west.create_link().await;
        let backup = back_up(&west).await;
        west.catch_up().await;
        west.ok(&format!("link switchover dr --source-bootstrap-server {}", east.address())).await;

        restore(&west, backup).await;
        for cluster in [&east, &west] {
            cluster.until_finding("link-incomplete", &["orders", "a mirror at the source too"]).await;
        }
    });
}

#[test]
fn a_wrong_address_or_another_cluster_is_named_and_changes_no_mirror() {
    with_sites(1, &[], async |source, standby| {
        fill(&source).await;
        let use_address =
            async |address: &str| standby.write_link_file("dr", &format!("bootstrap.servers={address}")).await;
        standby.expect("link create other", 1, "other.properties").await;
        use_address(&source.address().replace("9092", "9099")).await;
        standby.expect("link check dr", 1, "bootstrap.servers in dr.properties").await;
        use_address(&standby.address()).await;
        standby.expect("link create dr", 1, "names this cluster itself").await;

        use_address(&source.address()).await;
        standby.create_link().await;
        let other = start_site(&source.world, "north", 1, &[]).await;
        other.ok("topic create orders -p 1").await;
        other.write("orders", 0, "x y z").await;
        use_address(&other.address()).await;
        standby
            .until_finding("link-source-fails", &["responds in place of the source", "ottla link failover dr"])
            .await;
        standby.expect("link check dr", 1, "responds in place of the source").await;
        let unverified = standby.expect("link verify dr", 12, "error: orders/0 cannot be read").await;
        unverified.expect(12, "error: Configs, group offsets and ACLs cannot be compared");
        standby.expect("link status dr --wait 3s", 12, "responds in place of the source").await;
        assert_eq!(standby.records("orders").await, "0@0:a 0@1:b");

        use_address(&source.address()).await;
        source.write("orders", 0, "c").await;
        assert_mirrored(&source, &standby, "orders").await;
    });
}

#[test]
fn a_replaced_topic_stops_its_mirror_until_a_repair_copies_it_again() {
    with_sites(1, &[], async |source, standby| {
        source.ok("topic create orders -p 1").await;
        source.write("orders", 0, "a").await;
        standby.create_link().await;
        standby.expect("link repair dr orders", 1, "has not stopped").await;
        standby.ok("link repair dr orders --copy-again").await;

        source.write("orders", 0, "first-life").await;
        source.ok("group seek readers --to 1 --topic orders").await;
        assert_mirrored(&source, &standby, "orders").await;
        assert!(!has_set_aside(&standby.hosts[&1], b"first-life"));

        source.ok("topic delete orders").await;
        fill(&source).await;
        standby.until_finding("mirror-stopped", &["ottla link repair dr orders"]).await;
        standby.expect("link verify dr", 1, "mirrors the topic id").await;
        standby.expect("link status dr --wait 60s", 12, "has stopped").await;
        standby.expect("link repair dr orders --dry-run", 0, "2 records of 1 partition").await;
        assert_eq!(standby.records("orders").await, "0@0:a 0@1:first-life");

        expect_set_aside();
        standby.ok("link repair dr orders").await;
        assert_mirrored(&source, &standby, "orders").await;
        assert!(has_set_aside(&standby.hosts[&1], b"first-life"));
        assert_eq!(standby.offsets("readers").await, json!([0]), "the group would skip a record of the new topic");
    });
}

#[test]
fn a_restored_source_stops_the_mirror_and_a_repair_sets_only_the_difference_aside() {
    with_sites(1, &[], async |source, standby| {
        fill(&source).await;
        source.write("orders", 0, "c d e").await;
        let backup = back_up(&source).await;
        source.write("orders", 0, "only-copy only-copy only-copy").await;
        standby.create_link().await;

        // The restored log has grown beyond the mirror's end when the link sees it again.
        standby.ok("link pause dr").await;
        restore(&source, backup).await;
        source.write("orders", 0, "v w x y z").await;
        standby.expect("link verify dr --deep", 1, "another batch than its source at offset 5").await;
        standby.ok("link resume dr").await;

        standby.until_finding("mirror-stopped", &["the source has lost records", "ottla link repair dr orders"]).await;
        standby.expect("link promote dr --wait 5s", 11, "has stopped").await;
        assert!(standby.records("orders").await.ends_with("0@7:only-copy"));
        assert_eq!(standby.json("link repair dr orders --copy-again --dry-run").await["set_aside"][0]["records"], 8);

        let set_aside = json!([{"topic": "orders", "partition": 0, "from": 5, "end": 8, "records": 3}]);
        expect_set_aside();
        assert_eq!(standby.json("link repair dr orders").await["set_aside"], set_aside);
        assert_mirrored(&source, &standby, "orders").await;
        assert!(has_set_aside(&standby.hosts[&1], b"only-copy"));
    });
}

#[test]
fn a_mirror_that_retention_has_overtaken_stops_until_a_repair_skips_the_gap() {
    with_sites(1, &[], async |source, standby| {
        fill(&source).await;
        standby.create_link().await;
        standby.ok("link pause dr").await;
        source.write("orders", 0, "c d e").await;
        source.ok("topic trim orders --to 4").await;
        standby.ok("link resume dr").await;

        standby.until_finding("mirror-stopped", &["has deleted the records", "ottla link repair dr orders"]).await;
        assert_eq!(standby.records("orders").await, "0@0:a 0@1:b");
        expect_set_aside();
        standby.expect("link repair dr orders", 0, "orders/0 skips the offsets 2 to 4").await;
        assert_mirrored(&source, &standby, "orders").await;
    });
}

#[test]
fn a_topic_or_a_group_that_exists_is_reported_and_left_alone() {
    with_sites(1, &[], async |source, standby| {
        fill(&source).await;
        source.ok("topic create invoices -p 1").await;
        source.write("invoices", 0, "c d").await;
        source.ok("group seek readers --to 2 --topic invoices").await;
        standby.ok("topic create orders -p 1").await;
        standby.write("orders", 0, "local").await;
        standby.ok("group seek readers --to 1 --topic orders").await;

        standby.expect("link create dr", 0, "will not mirror orders").await;
        standby.until_finding("link-incomplete", &["orders", "--exclude-topics"]).await;
        standby.until_finding("link-incomplete", &["readers"]).await;
        let switchover = format!("link switchover dr --source-bootstrap-server {}", source.address());
        standby.expect(&switchover, 11, "would leave something behind").await;
        standby.expect("link failover dr --dry-run", 0, "a topic of that name exists here").await;
        standby.expect("link promote dr --wait 5s", 11, "a topic of that name exists here").await;
        standby.ok("link alter dr --exclude-topics orders --exclude-groups readers").await;
        standby.ok("link promote dr").await;
        assert_eq!(standby.records("orders").await, "0@0:local");
        assert_eq!(standby.offsets("readers").await, json!([1]));

        // A producer that was left behind writes after the promotion.
        source.write("invoices", 0, "late").await;
        standby.until_finding("link-writes-on-both-sides", &["invoices", "ottla link reverse dr"]).await;
        standby.expect("link verify dr", 0, "offsets 2 to 3 of invoices/0, which were not mirrored").await;
    });
}

#[test]
fn the_acls_stay_while_the_source_has_none_of_the_mirrored_topics() {
    with_sites(1, &AUTHORIZER, async |source, standby| {
        source.ok("topic create orders -p 1").await;
        source.ok("acl add --allow User:billing --operation read --topic orders").await;
        standby.ok("link create dr --acls").await;
        standby.catch_up().await;

        source.ok("topic delete orders").await;
        source.ok("acl add --allow User:link --operation read --topic *").await;
        source.ok("acl remove --allow User:billing --operation read --topic orders").await;
        standby.until_finding("link-incomplete", &["may have lost its ACLs"]).await;
        standby.expect("acl list", 0, "User:billing").await;
    });
}

#[test]
fn a_mirror_with_more_partitions_than_its_source_is_not_switched_over_to() {
    with_sites(1, &[], async |source, standby| {
        source.ok("topic create orders -p 2").await;
        source.write("orders", 1, "a").await;
        standby.create_link().await;
        expect_set_aside();
        source.ok("topic delete orders").await;
        source.ok("topic create orders -p 1").await;
        standby.until_finding("mirror-stopped", &["orders"]).await;
        standby.ok("link repair dr orders").await;

        let switchover = format!("link switchover dr --source-bootstrap-server {}", source.address());
        standby.until_finding("link-incomplete", &["fewer partitions at the source"]).await;
        standby.expect(&switchover, 11, "fewer partitions").await;
        standby.expect("link promote dr --topic orders --wait 10s", 11, "fewer partitions").await;
        standby.ok("link alter dr --exclude-topics orders --delete-mirrors").await;
        standby.ok("link alter dr --exclude-topics other").await;
        standby.catch_up().await;
        standby.ok(&switchover).await;
    });
}
