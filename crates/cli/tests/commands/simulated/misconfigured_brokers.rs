//! Tests whole clusters in which one broker has another retention than the others, or a wrong advertised address.
use serde_json::json;

use super::cluster::{Cluster, with_brokers};

const CHECK: &str = "log.retention.check.interval.ms=1000";

impl Cluster {
    async fn start_with(&self, ids: impl IntoIterator<Item = i32>, configs: &[&str]) {
        self.overrides.replace(configs.iter().map(|config| (*config).to_owned()).collect());
        self.start(ids).await;
    }

    async fn has_records(&self, topic: &str) -> bool {
        !self.expect(&format!("consume {topic} --offset start:end"), 0, "").await.out.is_empty()
    }
}

#[test]
fn a_leader_does_not_delete_by_a_default_that_only_it_has_until_the_operator_chooses() {
    with_brokers(0, &[], async |cluster| {
        cluster.start_with(1..=3, &[CHECK, "log.retention.ms=-1"]).await;
        cluster.fill("ledger", "-p 1 -r 3", 16).await;
        cluster.start_with([4], &[CHECK, "log.retention.ms=1000"]).await;
        let difference = "Broker 4 has log.retention.ms=1000, but broker 1 has log.retention.ms=-1.";
        // The exit code stays 0, or a script that changes the files one by one would stop after the first.
        cluster.expect("cluster health", 0, difference).await.expect(0, "keeps the records");
        cluster.expect("broker drain 1", 1, difference).await;

        cluster.expect("partition move ledger --to 4,1,2", 0, difference).await;
        cluster.fill("own", "-p 1 -r 1 -c retention.ms=1000", 16).await;
        cluster.expect("partition move own --to 4", 0, "").await;
        cluster.expect("bench produce own -n 1", 0, "").await;
        cluster.kill(4).await;
        cluster.sleep(15).await;
        cluster.start([4]).await;
        cluster.sleep(15).await;
        cluster.run("partition elect ledger").await;
        cluster.sleep(15).await;
        assert_eq!(cluster.json("partition list ledger").await[0]["leader"], json!(4));
        assert!(cluster.has_records("ledger").await && !cluster.has_records("own").await);

        cluster.expect("config set broker default log.retention.ms=1000", 0, "").await;
        cluster.sleep(15).await;
        assert!(!cluster.has_records("ledger").await && !cluster.run("cluster health").await.out.contains("Broker 4"));
    });
}

#[test]
fn the_hold_ends_when_most_files_have_the_shorter_retention() {
    with_brokers(0, &[], async |cluster| {
        cluster.start_with(1..=3, &[CHECK, "log.retention.ms=-1"]).await;
        cluster.kill(1).await;
        cluster.sleep(15).await;
        cluster.start_with([1], &[CHECK, "log.retention.ms=1000"]).await;
        cluster.expect("topic create ledger -p 1 -r 1", 0, "").await;
        cluster.expect("partition move ledger --to 1", 0, "").await;
        cluster.expect("bench produce ledger -n 1", 0, "").await;
        cluster.kill(2).await;
        cluster.sleep(30).await;
        assert!(cluster.has_records("ledger").await, "a broker that is down keeps its vote");
        cluster.start([2]).await;
        cluster.sleep(15).await;
        assert!(!cluster.has_records("ledger").await);
    });
}

#[test]
fn a_broker_with_a_wrong_address_is_named_and_gets_no_replicas() {
    with_brokers(3, &[], async |cluster| {
        cluster.fill("orders", "-p 8 -r 2", 64).await;
        cluster.expect("config set broker default ottla.balance.after.ms=0", 0, "").await;
        let address = format!("PLAINTEXT://{}:9099", cluster.hosts[&4].ip());
        cluster.start_with([4], &[&format!("advertised.listeners={address}")]).await;
        cluster.sleep(60).await;
        let health = cluster.run("cluster health").await.out;
        assert!(health.contains(&format!("Broker 4 advertises {address}, and 3 of 3 other brokers")), "{health}");
        assert_eq!(cluster.broker(4).await["replicas"], 0);
        cluster.expect("partition move orders -p 0 --to 4,1", 1, "Broker 4 advertises").await;

        cluster.kill(4).await;
        cluster.sleep(15).await;
        cluster.start_with([4], &[]).await;
        cluster.until("its share", async || cluster.broker(4).await["replicas"] == 4).await;
    });
}
