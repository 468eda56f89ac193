//! Tests that mirrored records are decoded with their own schemas, and that the registry takes new ones after a promotion.
use std::time::Duration;

use client::admin::links::{self, changes};
use private_api::links::{LinkChange, TopicVersion};

use super::bad_input::{SASL, use_password};
use super::compacted_sources::link_to_kafka;
use super::other_features::flushed_rows;
use super::sites::{disconnect, with_sites, with_tiered_sites};
use crate::simulated::cluster::Cluster;

/// A record of a schema without fields.
fn framed(id: i64) -> String {
    format!("\0\0\0\0{}", char::from(id as u8))
}

async fn failed_records(cluster: &Cluster) -> String {
    cluster.json("table describe orders").await["contents"]["failed_records"].to_string().replace('"', "")
}

#[test]
fn the_undo_of_a_demotion_gives_the_registry_its_topic_back_only_if_the_demotion_has_taken_it() {
    with_sites(1, &[], async |east, _| {
        assert_eq!(east.register("Letter").await, 1);
        east.ok("link demote dr --topics .*").await;
        east.ok("link demote dr").await;
        assert!(!east.expect("link demote dr --undo", 0, "").await.out.contains("schema claim"));
        assert_eq!(east.register("Parcel").await, 2);

        east.ok("schema release --yes").await;
        east.ok("link demote dr --topics .*").await;
        east.expect("link demote dr --undo", 0, "until `ottla schema claim`").await;
    });
}

#[test]
fn a_link_does_not_leave_schemas_behind_whose_ids_mean_others_here() {
    with_sites(1, &[], async |old, new| {
        old.ok("topic create payments -p 1").await;
        let id = old.register("Payment").await;
        new.expect("link create dr --topics payments", 1, "add _schemas to --topics").await;

        assert_eq!(new.register("Refund").await, id);
        for line in ["link create dr", "link create dr --exclude-topics _schemas"] {
            new.expect(line, 1, "may decode mirrored records with other schemas").await;
        }

        new.ok("schema release --yes").await;
        new.ok("topic delete _schemas --yes").await;
        new.create_link().await;
        assert_eq!(new.schema_id("Payment").await, id);
        new.ok("link promote dr").await;

        // From now on both registries give out the same ids, which matters to a later wave.
        new.ok("link delete dr").await;
        assert_eq!(old.register("Invoice").await, new.register("Credit").await);
        old.ok("topic create invoices -p 1").await;
        new.expect("link create dr --topics invoices", 1, "may decode mirrored records with other schemas").await;
    });
}

#[test]
fn schemas_that_the_source_gets_later_hold_the_promotion_back_until_they_are_given_up() {
    with_sites(1, &[], async |old, new| {
        old.ok("topic create payments -p 1").await;
        new.register("Refund").await;
        new.ok("link create dr --topics payments").await;

        old.register("Payment").await;
        new.until_finding("link-incomplete", &["other schemas", "--own-schemas"]).await;
        for line in ["link promote dr --wait 10s", "link promote dr --topic payments --wait 10s"] {
            let refused = new.run(line).await;
            assert!(refused.code != 0 && refused.err.contains("other schemas"), "{}", refused.err);
        }

        new.ok("link alter dr --own-schemas").await;
        new.ok("link promote dr").await;
    });
}

#[test]
fn a_table_waits_for_the_schema_of_a_mirrored_record_but_not_for_one_that_the_source_lacks() {
    with_tiered_sites(async |east, west, _| {
        west.ok("topic create orders -p 1").await;
        let first = west.register("Letter").await;
        east.create_link().await;
        east.ok("config set topic orders ottla.table=schema").await;

        // The mirror of the schemas waits for its ISR, while that of the records goes on.
        east.ok("partition move _schemas --to 2,3 --force").await;
        east.ok("config set topic _schemas min.insync.replicas=2").await;
        east.stop(3).await;
        let second = west.register("Parcel").await;
        west.write("orders", 0, &[first, second].map(framed).join(" ")).await;
        east.sleep(15).await;
        east.run("table flush orders --timeout 20s").await;

        east.start([3]).await;
        west.write("orders", 0, &framed(99)).await;
        east.catch_up().await;
        assert_eq!(flushed_rows(&east).await, 3);
        assert_eq!(failed_records(&east).await, "1");
    });
}

#[test]
fn the_registry_claims_its_topic_after_a_failover_whose_command_has_stopped_waiting() {
    with_sites(3, &[], async |east, west| {
        east.ok("topic create orders -p 1").await;
        east.register("Letter").await;
        west.create_link().await;
        west.ok("partition move orders --to 3 --force").await;

        west.stop(3).await;
        assert_ne!(west.run("link failover dr --wait 5s").await.code, 0);
        west.start([3]).await;
        west.sleep(30).await;
        assert_eq!(west.register("Parcel").await, 1_000_002);
    });
}

#[test]
fn a_failover_skips_the_first_schema_ids_of_its_source_although_none_was_mirrored() {
    with_sites(1, &[], async |east, west| {
        east.ok("topic create orders -p 1").await;
        west.create_link().await;
        disconnect(&east, &west);
        assert_eq!(east.register("Letter").await, 1);

        west.ok("link failover dr").await;
        assert_eq!(west.register("Parcel").await, 1_000_001);
    });
}

#[test]
fn the_registry_gives_no_id_to_a_schema_that_a_hosted_registry_of_the_source_may_use() {
    for has_own_schema in [false, true] {
        with_sites(1, &SASL, async move |old, new| {
            // Without DescribeConfigs on the cluster, the source looks like another product.
            old.ok("topic create payments -p 1").await;
            old.write("payments", 0, &framed(1)).await;
            old.ok("acl add --allow User:link --operation read,describe-configs --topic *").await;
            old.ok("acl add --allow User:link --operation describe --group *").await;
            use_password(&old, &new, "right-sesame").await;

            if has_own_schema {
                assert_eq!(new.register("Refund").await, 1);
                new.expect("link create dr", 1, "If it uses a hosted registry").await;
                new.ok("link create dr --own-schemas").await;
            } else {
                new.ok("link create dr").await;
            }
            assert_eq!(new.register("Credit").await, 1_000_001);
        });
    }
}

#[test]
fn a_table_waits_for_a_schema_although_the_clock_of_the_link_s_coordinator_is_ahead() {
    for delay_ms in (0..5_000).step_by(1_250) {
        with_tiered_sites(async move |east, west, _| {
            west.ok("topic create orders -p 1").await;
            let first = west.register("Letter").await;
            link_to_kafka(&east, false, None).await;
            east.catch_up().await;

            // The coordinator's broker does not write the table, and a third one has a replica of the schemas.
            let coordinator = east.json("link status dr").await["coordinator"].as_i64().unwrap() as i32;
            let (writer, follower) = (coordinator % 3 + 1, (coordinator + 1) % 3 + 1);
            east.ok(&format!("partition move orders --to {writer} --force")).await;
            east.ok(&format!("partition move _schemas --to {writer},{follower} --force")).await;
            east.ok("config set topic _schemas min.insync.replicas=2").await;
            east.ok("config set topic orders ottla.table=schema ottla.table.commit.ms=1000 --yes").await;
            west.write("orders", 0, &framed(first)).await;
            east.catch_up().await;
            assert_eq!(flushed_rows(&east).await, 1);

            east.hosts[&coordinator].jump_wall_ms(1_900);
            east.stop(follower).await;
            east.bootstrap.set(writer);
            east.world.sleep(Duration::from_millis(20_000 + delay_ms)).await;
            let second = west.register("Parcel").await;
            west.write("orders", 0, &framed(second)).await;
            east.run("table flush orders --timeout 20s").await;

            east.start([follower]).await;
            east.catch_up().await;
            assert_eq!((flushed_rows(&east).await, failed_records(&east).await.as_str()), (2, "0"), "{delay_ms} ms");
        });
    }
}

#[test]
fn the_registry_claims_its_topic_after_a_promotion_of_only_that_whose_command_was_interrupted() {
    with_sites(3, &[], async |east, west| {
        east.ok("topic create orders -p 1").await;
        east.register("Letter").await;
        west.create_link().await;

        let status = links::find(&west.session(), "dr").await.unwrap();
        let topic = status.topics.into_iter().find(|topic| topic.name == "_schemas").unwrap();
        let topics = vec![TopicVersion { name: topic.name, version: topic.linked.version }];
        let promotion = LinkChange::Promote { topics, groups: Vec::new(), is_whole: false };
        changes::run(&west.session(), "dr", &promotion).await.unwrap().unwrap();

        west.sleep(15).await;
        assert_eq!(west.register("Parcel").await, 2);
    });
}
