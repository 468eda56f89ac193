//! Tests that `ottla topic replicate` and `ottla apply` have the checks of `ottla partition move`.
use std::path::Path;

use serde_json::json;

use super::cluster::{Cluster, User, with_brokers};
use super::unknown_tag_net;

#[test]
fn a_new_factor_is_checked_by_the_controller() {
    with_brokers(3, &[], async |cluster| change_the_factor(&cluster).await);
}

#[test]
fn a_new_factor_is_checked_by_kafkas_apis() {
    with_brokers(3, &[], async |mut cluster| {
        cluster.env = unknown_tag_net::around(cluster.env);
        change_the_factor(&cluster).await;
    });
}

async fn change_the_factor(cluster: &Cluster) {
    let save = |topic: &str| {
        let text = format!("topics: [{{name: orders, {topic}}}]");
        env::disk::replace_file(&*cluster.env.disk, Path::new("/cluster.yaml"), text.as_bytes()).unwrap();
    };
    cluster.fill("orders", "-p 1 -r 2 -c min.insync.replicas=2", 2048).await;
    cluster.expect("partition move orders --to 1,2", 0, "").await;
    cluster.hosts[&3].disk().mount("/data", 1 << 40, (1 << 40) - (1 << 20));
    cluster.sleep(15).await;
    cluster.expect("topic replicate orders -r 3 --force", 1, "roker 3").await;
    save("replicas: 3");
    cluster.expect("apply /cluster.yaml", 1, "roker 3").await;
    cluster.hosts[&3].disk().mount("/data", 5000 << 20, 4100 << 20);
    cluster.sleep(60).await;
    cluster.expect("topic replicate orders -r 3", 1, "over 80 % full").await;
    cluster.hosts[&3].disk().mount("/data", 1 << 40, 0);
    cluster.sleep(60).await;

    cluster.expect("topic replicate orders -r 1", 1, "below its min.insync.replicas of 2").await.expect(1, "--force");
    save("replicas: 1");
    cluster.expect("apply /cluster.yaml", 1, "below its min.insync.replicas of 2").await;
    cluster.expect("plan /cluster.yaml --force", 0, "below its min.insync.replicas of 2").await;
    let user = User { has_terminal: true, ..Default::default() };
    let unanswered = cluster.run_as(&user, "topic replicate orders -r 3").await;
    assert!(
        unanswered.code != 0 && unanswered.err.contains("give 1 partition 3 replicas? [y/N]"),
        "{}",
        unanswered.err
    );
    assert_eq!(cluster.replicas("orders").await, json!([[1, 2]]));

    let started = cluster.expect("topic replicate orders -r 3 -o json", 0, "broker 3 gets 1 replica, 2").await;
    assert_eq!(started.json(), json!([{"topic": "orders", "partition": 0, "old": [1, 2], "new": [1, 2, 3]}]));
    cluster.sleep(15).await;
    cluster.expect("topic replicate orders -r 2", 0, "broker 3 deletes 1 replica").await;
    cluster.sleep(5).await;
    save("replicas: 1, configs: {min.insync.replicas: 1}");
    cluster.expect("apply /cluster.yaml", 0, "applied 2 changes").await;
}

#[test]
fn a_move_under_way_is_not_taken_for_a_higher_factor() {
    with_brokers(3, &[], async |cluster| {
        cluster.fill("orders", "-p 1 -r 1", 2048).await;
        cluster.expect("partition move orders --to 1", 0, "").await;
        cluster.throttle("orders").await;
        cluster.expect("partition move orders --to 2 --force --no-wait", 0, "").await;
        cluster.sleep(1).await;
        assert_eq!(cluster.json("topic list").await, json!([{"topic": "orders", "partitions": 1, "replicas": 1}]));
        assert_eq!(cluster.json("topic replicate orders -r 1").await, json!([]));
        cluster.expect("topic replicate orders -r 2", 1, "is being reassigned").await;
    });
}
