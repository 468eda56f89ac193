//! Tests that guards allow ordinary work, or print a remedy that leads to it.
use serde_json::json;

use super::cluster::{Cluster, with_brokers};

impl Cluster {
    /// Runs the command in `text` that begins with `ottla` and these words.
    pub async fn obey(&self, text: &str, words: &str) {
        let (_, rest) = text.split_once(&format!("ottla {words}")).unwrap_or_else(|| panic!("no remedy in: {text}"));
        let arguments = rest.split(['`', '\n']).next().unwrap();
        self.expect(&format!("{words}{arguments}"), 0, "").await;
    }
}

#[test]
fn combined_nodes_become_dedicated_controllers_and_stay_voters() {
    with_brokers(4, &[], async |cluster| {
        cluster.bootstrap.set(4);
        cluster.fill("orders", "-p 4 -r 2", 64).await;
        cluster.expect("broker drain 1", 0, "").await;
        cluster.expect("broker maintenance 1 --wait", 0, "").await;
        cluster.restart_as_controller(1).await;
        cluster.expect("cluster health", 0, "healthy: 3 brokers, 3 controllers").await;
        cluster.expect("broker remove 1", 3, "there is no broker 1").await;

        // The operator forgets to drain the second node.
        cluster.expect("broker maintenance 2 --wait", 0, "").await;
        cluster.restart_as_controller(2).await;
        cluster.obey(&cluster.run("cluster health").await.out, "broker remove").await;
        cluster.sleep(15).await;
        cluster.expect("cluster health", 0, "healthy: 2 brokers, 3 controllers").await;
        cluster.expect("broker maintenance 3 --wait", 0, "").await;
    });
}
