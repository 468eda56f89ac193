//! Obeys health while an election waits for a store that is down, and the only replica has lost its disk.
use env::sim::Disk;
use serde_json::json;
use sim_cluster::fault_errors;

use super::cluster::{Cluster, User, with_brokers};

const TIERED_REMEDY: &str = "remote.log.copy.disable=true local.retention.ms=-2 local.retention.bytes=-2";
const COMPACTED_REMEDY: &str = "ottla.backup=false";

async fn wait_for_bucket(cluster: &Cluster, configs: &str, remedy: &str) {
    fault_errors::LOST_LOGS.expect();
    let store = cluster.add_store().await;
    cluster.overrides.borrow_mut().push("ottla.tier.lag.max.ms=2000".to_owned());
    cluster.start(1..=4).await;

    cluster.expect(&format!("topic create orders -p 1 -r 1 {configs}"), 0, "").await;
    cluster.expect("partition move orders --to 4", 0, "").await;
    cluster.kill(4).await;
    cluster.hosts[&4].replace_disk(Disk::new(4));
    store.set_down(true);
    cluster.start([4]).await;

    cluster.until("health names the remedy", async || cluster.run("cluster health").await.out.contains(remedy)).await;
}

async fn elect(cluster: &Cluster) {
    let has_leader = async || {
        cluster.run("partition elect orders --unclean --yes").await;
        cluster.json("partition list orders").await[0]["leader"] == json!(4)
    };
    cluster.until("the partition has a leader", has_leader).await;
}

#[test]
fn the_remedy_for_a_tiered_topic_is_valid_beside_its_local_retention() {
    with_brokers(0, &[], async |cluster| {
        wait_for_bucket(&cluster, "-c remote.storage.enable=true -c local.retention.ms=1000", TIERED_REMEDY).await;
        cluster.expect(&format!("config set topic orders {TIERED_REMEDY}"), 0, "").await;
        elect(&cluster).await;
    });
}

#[test]
fn the_remedy_for_a_compacted_topic_says_that_it_deletes_the_backup_and_asks() {
    with_brokers(0, &[], async |cluster| {
        wait_for_bucket(&cluster, "-c cleanup.policy=compact", COMPACTED_REMEDY).await;
        cluster.expect("cluster health", 10, "which deletes its backup").await;

        let line = format!("config set topic orders {COMPACTED_REMEDY}");
        let at_terminal = || User { has_terminal: true, ..Default::default() };
        cluster
            .run_as(&at_terminal(), &line)
            .await
            .expect(1, "backup will be deleted")
            .expect(1, "its backup has? [y/N]");
        cluster.expect("config get topic orders ottla.backup", 0, "true").await;

        cluster.run_as(&at_terminal(), &format!("{line} --yes")).await.expect(0, "changed");
        elect(&cluster).await;

        // A topic that has its leaders needs no answer.
        cluster.expect("config set topic orders ottla.backup=true", 0, "").await;
        cluster.run_as(&at_terminal(), &line).await.expect(0, "changed");
    });
}
