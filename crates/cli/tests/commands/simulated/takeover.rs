//! `ottla takeover status`, `wait` and `finish`, against a simulated cluster whose nodes are taking over.
use std::time::Duration;

use client::{Address, Connection, ConnectionOptions};
use protocol::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use serde_json::json;

use super::cluster::{Cluster, User, with_brokers};
use crate::harness::{keys, row};

const ELR: &str = "eligible.leader.replicas.version";

/// Restarts the nodes with the key, since a node that has it founds no cluster.
async fn open_takeover(cluster: &Cluster, overrides: &[&str]) {
    cluster.overrides.borrow_mut().extend(["ottla.takeover=true"].iter().chain(overrides).map(|it| (*it).to_owned()));
    for id in 1..=4 {
        cluster.kill(id).await;
    }
    cluster.start(1..=4).await;
    cluster.expect("takeover wait --elect", 0, "`ottla takeover finish` ends the takeover").await;
}

/// Sets a feature's level as Kafka's tool does, and returns the message of a refusal.
async fn set_level(cluster: &Cluster, feature: &str, max_version_level: i16) -> Option<String> {
    let address = Address::new(cluster.hosts[&1].ip().to_string(), 9092);
    let connection = Connection::open(&cluster.env, &address, &ConnectionOptions::default()).await.unwrap();
    let upgrade_type = if max_version_level == 0 { 2 } else { 1 };
    let update =
        FeatureUpdateKey { feature: feature.to_owned(), max_version_level, upgrade_type, ..Default::default() };
    let request = UpdateFeaturesRequest { feature_updates: vec![update], ..Default::default() };
    connection.call(&request).await.unwrap().error_message
}

#[test]
fn wait_returns_only_when_a_node_that_was_stopped_is_back_in_sync_and_leads() {
    with_brokers(4, &[], async |cluster| {
        cluster.expect("topic create orders -p 8 -r 3", 0, "").await;
        cluster.expect("topic create single -p 4 -r 1", 0, "").await;
        cluster.expect("takeover status", 0, "no takeover: 4 of 4 nodes run Ottla").await;
        open_takeover(&cluster, &[]).await;
        let status = cluster.json("takeover status").await;
        assert_eq!(
            keys(&status),
            "cluster levels next next_command nodes notes quorum ready state waits_for way_back_open"
        );
        assert_eq!((&status["state"], &status["ready"], &status["next"]), (&json!("open"), &json!(true), &json!(null)));
        let broker = row(&status["nodes"], "id", 4);
        assert_eq!(
            (&broker["kind"], &broker["roles"], &broker["replicas"]),
            (&json!("ottla"), &json!(["broker"]), &json!(7))
        );
        cluster.expect("cluster health", 0, "A takeover from Kafka is open").await;
        cluster.expect("takeover wait --node 9", 3, "there is no node 9").await;

        // The wait begins at the moment of the kill, when no metadata shows it yet.
        let controller = cluster.active_controller().await;
        cluster.bootstrap.set(4);
        cluster.kill(controller).await;
        let user = User::default();
        let (waited, ()) = tokio::join!(biased; cluster.run_as(&user, "takeover wait --node 4 --elect -o json"), async {
            cluster.until_said(&user, "under-replicated: orders-").await;
            cluster.expect("takeover wait --timeout 20s", 11, &format!("Voter {controller} does not fetch")).await;
            assert_eq!(row(&cluster.json("takeover status").await["nodes"], "id", controller)["state"], "down");
            cluster.start([controller]).await;
        });
        let status = waited.expect(0, "have one replica, and are offline while node 4 is stopped: single-").json();
        let returned = row(&status["nodes"], "id", controller);
        assert_eq!((&status["node"], &returned["replicas_out_of_sync"]), (&json!(4), &json!(0)));
        assert_eq!((&returned["leaders"], &returned["preferred_leaders"]), (&json!(3), &json!(3)));
    });
}

#[test]
fn wait_outlasts_a_frozen_bootstrap_broker_and_a_move() {
    with_brokers(4, &[], async |cluster| {
        cluster.fill("orders", "-p 1 -r 1", 2048).await;
        open_takeover(&cluster, &[]).await;
        cluster.throttle("orders").await;
        cluster.expect("topic replicate orders -r 2", 0, "").await;
        let user = User::default();
        let (waited, ()) = tokio::join!(biased; cluster.run_as(&user, "takeover wait --node 2"), async {
            cluster.until_said(&user, "are being reassigned: orders-0").await;
            cluster.hosts[&1].pause();
            cluster.until_said(&user, "Broker 1 is down").await;
            cluster.hosts[&1].resume();
        });
        waited.expect(0, "node 2 may be stopped now");
        assert_eq!(cluster.json("partition list --moving").await, json!([]));
    });
}

#[test]
fn finish_asks_refuses_while_a_node_is_down_and_raises_the_levels() {
    with_brokers(4, &[], async |cluster| {
        for feature in [ELR, "group.version"] {
            assert_eq!(set_level(&cluster, feature, 0).await, None);
        }
        cluster.expect("config unset broker default min.insync.replicas", 0, "").await;
        open_takeover(&cluster, &["min.insync.replicas=2"]).await;
        assert!(set_level(&cluster, "group.version", 1).await.is_some_and(|it| it.contains("ottla takeover finish")));
        cluster.expect("broker maintenance 2", 1, "`ottla takeover wait --node 2`").await;

        let plan = cluster.json("takeover finish --dry-run").await;
        assert_eq!(plan["levels"][1], json!({"feature": "group.version", "level": 0, "target": 1}));
        assert_eq!((plan["levels"].as_array().unwrap().len(), &plan["min_insync_replicas"]), (2, &json!(2)));
        cluster.expect("takeover finish", 2, "add --yes").await;
        let user = User { has_terminal: true, ..Default::default() };
        cluster.run_as(&user, "takeover finish").await.expect(1, "This ends the way back").expect(1, "[y/N]");
        cluster.kill(4).await;
        cluster.sleep(15).await;
        cluster.expect("takeover finish --yes", 11, "if it is gone for good, add --unregister 4").await;
        assert_eq!(cluster.json("takeover status").await["way_back_open"], true);

        cluster.expect("takeover finish --yes --unregister 4", 0, "the takeover is finished").await;
        let status = cluster.json("takeover status").await;
        assert_eq!((&status["state"], &status["way_back_open"]), (&json!("finished"), &json!(false)));
        assert!(status["levels"].as_array().unwrap().iter().all(|it| it["level"] == it["target"]), "{status}");
        assert_eq!(status["nodes"].as_array().unwrap().len(), 3);
        cluster.expect("takeover finish --yes --unregister 4", 0, "has been finished already").await;
        assert_eq!(cluster.json("cluster health").await["takeover"], json!(null));
        cluster.expect("broker maintenance 2", 0, "may be stopped now").await;
    });
}

#[test]
fn wait_gives_an_observer_beside_two_voters_only_some_time_to_join() {
    with_brokers(4, &[], async |cluster| {
        open_takeover(&cluster, &[]).await;
        cluster.expect("cluster voter remove 3", 0, "").await;
        cluster.expect("takeover wait --timeout 20s", 11, "to join it: 3").await;
        cluster.expect("takeover wait --timeout 60s", 0, "These controllers are no voters: 3").await;
    });
}

#[test]
fn finish_unregisters_a_dead_controller_only_once_it_is_no_voter() {
    with_brokers(4, &[], async |cluster| {
        open_takeover(&cluster, &[]).await;
        cluster.kill(3).await;
        cluster.sleep(15).await;
        let refused = cluster.run("takeover finish --yes --unregister 3").await;
        assert!(refused.code != 0 && refused.err.contains("cluster voter remove"), "{}", refused.err);
        assert_eq!(cluster.json("takeover status").await["way_back_open"], true);

        cluster.expect("cluster voter remove 3", 0, "").await;
        assert_eq!(row(&cluster.json("takeover status").await["nodes"], "id", 3)["controller"], "observer");
        cluster.expect("takeover finish --yes --unregister 3", 0, "the takeover is finished").await;
        cluster.sleep(1).await;
        let status = cluster.json("takeover status").await;
        let ids: Vec<_> = status["nodes"].as_array().unwrap().iter().map(|node| &node["id"]).collect();
        assert_eq!(ids, [1, 2, 4], "{status}");
    });
}

#[test]
fn no_level_rises_until_a_node_that_stops_at_the_last_moment_has_the_marker() {
    with_brokers(4, &[], async |cluster| {
        assert_eq!(set_level(&cluster, "group.version", 0).await, None);
        open_takeover(&cluster, &[]).await;
        let level =
            async || row(&cluster.json("takeover status").await["levels"], "feature", "group.version")["level"].clone();
        let (finished, ()) = tokio::join!(biased; cluster.run("takeover finish --yes"), async {
            while cluster.json("takeover status").await["way_back_open"] == true {
                cluster.world.sleep(Duration::from_millis(50)).await;
            }
            cluster.hosts[&4].pause();
        });
        finished.expect(12, "no level was raised").expect(12, "Broker 4");
        assert_eq!(level().await, 0);
        cluster.hosts[&4].resume();
        cluster.expect("takeover wait", 0, "").await;
        cluster.expect("takeover finish --yes", 0, "the takeover is finished").await;
        assert_eq!(level().await, 1);
    });
}

#[test]
fn healing_is_held_until_the_finish_but_an_operator_can_move_replicas() {
    with_brokers(4, &[], async |cluster| {
        cluster.expect("topic create orders -p 4 -r 2", 0, "").await;
        open_takeover(&cluster, &["ottla.heal.after.ms=10000"]).await;
        cluster.kill(4).await;
        cluster.sleep(60).await;
        cluster.expect("cluster health", 10, "are not being rebuilt. A takeover from Kafka is open").await;
        assert_eq!(cluster.broker(4).await["replicas"], 2);
        cluster.start([4]).await;
        cluster.expect("takeover wait", 0, "").await;
        cluster.expect("partition move orders --partition 0 --to 4,1", 0, "").await;
        assert_eq!(cluster.replicas("orders").await[0], json!([4, 1]));
        cluster.expect("takeover finish --yes", 0, "").await;
        cluster.kill(4).await;
        cluster.until("broker 4 is healed", async || cluster.broker(4).await["replicas"] == 0).await;
    });
}

#[test]
fn hidden_topics_fail_the_wait_and_the_finish_needs_alter_and_is_audited() {
    with_brokers(4, &[], async |cluster| {
        cluster.expect("topic create secret -r 3", 0, "").await;
        let overrides = [
            "ottla.takeover=true",
            "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
            "allow.everyone.if.no.acl.found=true",
            "ottla.audit.log=/audit.json",
        ];
        // The nodes are no super users, so they can elect a controller only once they have loaded the ACLs.
        cluster.overrides.borrow_mut().extend(overrides.map(str::to_owned));
        for id in 1..=4 {
            cluster.kill(id).await;
            cluster.start([id]).await;
        }
        cluster.expect("acl add --allow User:other --operation describe --topic secret", 0, "").await;
        cluster.expect("takeover wait", 4, "may not describe them: secret").await;
        assert_eq!(cluster.json("takeover status").await["ready"], false);

        cluster.expect("takeover finish --yes", 0, "").await;
        cluster.sleep(1).await;
        let disk = cluster.hosts[&cluster.active_controller().await].env().disk;
        let audit_log = env::disk::read_file(&*disk, "/audit.json".as_ref(), 1 << 20).unwrap();
        assert!(String::from_utf8_lossy(&audit_log).contains("finish takeover"));

        assert_eq!(set_level(&cluster, "group.version", 0).await, None);
        cluster.expect("acl add --allow User:ANONYMOUS --operation describe,cluster-action --cluster", 0, "").await;
        cluster.expect("takeover finish --yes", 4, "ALTER").await;
    });
}
