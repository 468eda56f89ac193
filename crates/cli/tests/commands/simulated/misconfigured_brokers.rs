//! Tests whole clusters in which one broker has another retention than the others, or a wrong advertised address.
use serde_json::json;

use super::cluster::{Cluster, with_brokers};

const CHECK: &str = "log.retention.check.interval.ms=1000";
const CLIENT_PORT: u16 = 9094;
const CLOSED_PORT: u16 = 9099;

impl Cluster {
    async fn start_with(&self, ids: impl IntoIterator<Item = i32>, configs: &[&str]) {
        self.overrides.replace(configs.iter().map(|config| (*config).to_owned()).collect());
        self.start(ids).await;
    }

    /// Starts a broker with a second listener, for which it advertises this port.
    async fn start_with_client_port(&self, id: i32, port: u16) {
        let ip = self.hosts[&id].ip();
        let controller = if id <= 3 { format!(",CONTROLLER://{ip}:9093") } else { String::new() };
        let listeners = |port: u16| format!("PLAINTEXT://{ip}:9092,CLIENT://{ip}:{port}");
        let bound = format!("listeners={}", listeners(CLIENT_PORT));
        let advertised = format!("advertised.listeners={}{controller}", listeners(port));
        let protocols = "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT";
        self.start_with([id], &[bound.as_str(), advertised.as_str(), protocols]).await;
    }

    /// Restarts brokers 1 to 3 with a second listener, creates a topic, and switches automatic balancing on.
    async fn add_client_listeners(&self, port: u16) {
        for id in 1..=3 {
            self.kill(id).await;
            self.sleep(15).await;
            self.start_with_client_port(id, port).await;
        }
        self.fill("orders", "-p 8 -r 2", 64).await;
        self.expect("config set broker default ottla.balance.after.ms=0", 0, "").await;
        self.sleep(60).await;
    }

    async fn health_says(&self, text: &str) -> bool {
        self.run("cluster health").await.out.contains(text)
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
fn a_broker_that_differs_on_purpose_replaces_another_once_that_is_accepted() {
    with_brokers(3, &[], async |cluster| {
        cluster.fill("ledger", "-p 1 -r 3", 16).await;
        let file = [
            CHECK,
            "log.retention.ms=1000",
            "message.max.bytes=5000000",
            "ottla.balance.accepted.differences=message.max.bytes",
            "listeners=PLAINTEXT://{ip}:9092,CLIENT://{ip}:9094",
            "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,CLIENT:PLAINTEXT,CONTROLLER:PLAINTEXT",
        ];
        cluster.start_with([4], &file).await;
        let refusal = cluster.expect("broker drain 1", 1, "Broker 4 has listener.security.protocol.map=").await;
        let refusal = refusal.out + &refusal.err;
        assert!(!refusal.contains("has message.max.bytes"), "{refusal}");

        cluster.obey(&refusal, "config set broker default ottla.balance.accepted.differences=").await;
        cluster.expect("broker drain 1", 0, "drained broker 1").await;
        cluster.expect("partition move ledger --to 4,2,3", 0, "").await;
        cluster.run("partition elect ledger").await;
        cluster.sleep(15).await;
        assert_eq!(cluster.json("partition list ledger").await[0]["leader"], json!(4));
        assert!(cluster.has_records("ledger").await, "accepting a difference deletes nothing");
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

#[test]
fn a_broker_that_is_firewalled_later_gets_no_replicas_until_it_is_reached_again() {
    with_brokers(3, &[], async |cluster| {
        cluster.fill("orders", "-p 8 -r 2", 64).await;
        cluster.start([4]).await;
        cluster.sleep(15).await;
        (1..=3).for_each(|id| cluster.world.refuse(&cluster.hosts[&id], &cluster.hosts[&4]));
        cluster.until("a probe fails", async || cluster.health_says("no other node reaches this one").await).await;
        cluster.sleep(15).await;
        assert!(!cluster.health_says("Broker 4 reports that").await, "a short failure excludes no broker");
        cluster.sleep(25).await;
        assert!(cluster.health_says("Broker 4 reports that").await);
        cluster.expect("config set broker default ottla.balance.after.ms=0", 0, "").await;
        cluster.sleep(60).await;
        assert_eq!(cluster.broker(4).await["replicas"], 0);

        cluster.world.heal();
        cluster.until("its share", async || cluster.broker(4).await["replicas"] == 4).await;
    });
}

#[test]
fn a_new_broker_with_a_wrong_client_address_is_named_and_gets_no_replicas() {
    with_brokers(3, &[], async |cluster| {
        cluster.add_client_listeners(CLIENT_PORT).await;
        cluster.start_with_client_port(4, CLOSED_PORT).await;
        cluster.sleep(60).await;
        assert!(cluster.health_says("3 of 3 other brokers have not reached all its listeners").await);
        assert_eq!(cluster.broker(4).await["replicas"], 0);

        cluster.kill(4).await;
        cluster.sleep(15).await;
        cluster.start_with_client_port(4, CLIENT_PORT).await;
        cluster.until("its share", async || cluster.broker(4).await["replicas"] == 4).await;
    });
}

#[test]
fn a_client_listener_that_brokers_cannot_reach_at_all_excludes_nobody() {
    with_brokers(3, &[], async |cluster| {
        cluster.add_client_listeners(CLOSED_PORT).await;
        cluster.start_with_client_port(4, CLOSED_PORT).await;
        cluster.until("its share", async || cluster.broker(4).await["replicas"] == 4).await;
    });
}
