//! Tests the offline recovery of the metadata log on one node. Whole clusters are tested with real processes.
use std::path::Path;
use std::time::Duration;

use env::Disk as _;
use node::quorum_recovery::{recover, rejoin};
use node_config::Config;

use crate::broker_host::{BrokerHost, scenario, scenario_with_seed};
use crate::test_client::records::{batch_of, produce_request};

const TOPIC: &str = "flights";

fn config() -> Config {
    Config::for_tests_at("/a", "0.0.0.0", 9092)
}

/// Starts a node, writes one record to a new topic, and stops the node.
async fn fill(home: &BrokerHost) {
    let node = Box::pin(home.start_with(&config())).await.expect("it starts");
    let mut wire = home.connect().await;
    wire.create(TOPIC, 2, &[]).await;
    wire.produce(&produce_request(TOPIC, 0, batch_of("hello"))).await.expect("acknowledged");
    let refused = recover(&home.machine.env(), &config(), None, false).await.expect_err("the node runs").to_string();
    assert!(refused.contains("stop the node first"), "{refused}");
    home.killed(node).await;
    home.machine.boot();
}

/// Starts the node, and returns whether its metadata comes from a recovery.
async fn is_recovered(home: &BrokerHost) -> bool {
    let node = Box::pin(home.start_with(&config())).await.expect("it starts");
    home.sleep(Duration::from_secs(2)).await;
    let image = node.broker().image();
    let partition = image.topics.by_name(TOPIC).and_then(|topic| topic.partitions.find(0)).expect("the topic is kept");
    let broker = image.brokers.iter().next().expect("it has registered");
    let numbers = [
        i64::from(partition.leader_epoch.0),
        i64::from(partition.partition_epoch),
        i64::from(image.position.epoch.0),
        image.next_producer_id.0,
        broker.epoch,
    ];
    let ahead = numbers.map(|number| number >= 1_000_000);
    assert!(ahead == [ahead[0]; 5], "{numbers:?}");
    let heal_after = image.configs.value(&metadata::Resource::BrokerDefault, "ottla.heal.after.ms");
    assert_eq!(heal_after, ahead[0].then_some("-1"));
    let records = home.connect().await.fetch(TOPIC, 0, 0).await.expect("the partition has a leader");
    assert_eq!(records, [(0, "hello".to_owned())]);
    node.stop().await;
    ahead[0]
}

#[test]
fn a_recovery_keeps_the_topics_and_skips_every_number_that_may_have_been_used() {
    scenario(|home| async move {
        fill(&home).await;
        let env = home.machine.env();
        let found = recover(&env, &config(), None, true).await.expect("the log is readable");
        assert_eq!((found.topics, found.partitions, found.old_log), (1, 2, None));
        let done = recover(&env, &config(), None, false).await.expect("it is written");
        assert_eq!(done.last, found.last, "a dry run changes nothing");
        let old = done.old_log.expect("the old log is kept");
        let again = recover(&env, &config(), Some(&old), true).await.expect("a copy is readable");
        assert_eq!(again.last, found.last);
        assert!(is_recovered(&home).await);
    });
}

#[test]
fn a_power_loss_during_a_recovery_leaves_the_old_log_or_the_new_one() {
    let (outcomes, seen) = std::sync::mpsc::channel();
    // The power loss is placed relative to the last disk operation, since the final renames are the critical part.
    for before_end in (0..12).chain([20, 30]) {
        let outcomes = outcomes.clone();
        scenario_with_seed(before_end, move |home| async move {
            fill(&home).await;
            let (disk, first) = (home.machine.disk().fork(), home.machine.disk().operations());
            recover(&home.machine.env(), &config(), None, false).await.expect("it is written");
            let calls = home.machine.disk().operations() - first;
            home.machine.kill();
            home.machine.down().await;
            home.machine.replace_disk(disk);
            let (env, config) = (home.machine.boot(), config());
            home.machine.power_loss_in(calls.saturating_sub(before_end));
            tokio::select! { biased;
                () = home.machine.down() => {}
                done = recover(&env, &config, None, false) => drop(done),
            }
            home.machine.power_loss();
            home.machine.down().await;
            outcomes.send(is_recovered(&home).await).expect("the test waits");
        });
    }
    let seen: Vec<bool> = seen.try_iter().collect();
    assert!(seen.contains(&true) && seen.contains(&false), "{seen:?}");
}

#[test]
fn a_node_without_metadata_or_without_peers_is_refused_with_a_remedy() {
    scenario(|home| async move {
        let refused = recover(&home.machine.env(), &config(), None, false).await.expect_err("the disk is empty");
        assert!(refused.to_string().contains("--from"), "{refused}");
        fill(&home).await;
        let refused = rejoin(&home.machine.env(), &config()).await.expect_err("it has the only copy");
        assert!(refused.to_string().contains("controller.quorum.bootstrap.servers"), "{refused}");
        assert!(home.machine.disk().read_dir(Path::new("/a/metadata")).is_ok());
    });
}
