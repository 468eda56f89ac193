//! Tests that neither a shutdown nor the console waits long for a node that does not respond.
use std::net::SocketAddr;

use node::ApiListeners;
use serde_json::Value;
use sim_cluster::RunningNode;
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use super::{LONG_SESSIONS, with_topic};
use crate::network_configs::cluster::{Cluster, with_nodes};
use crate::network_configs::{assert_seconds, seconds};

const CONSOLE_PORT: u16 = 9680;

#[test]
fn a_shutdown_does_not_wait_for_a_majority_that_is_known_to_be_missing() {
    with_nodes(0, &[], |mut cluster| async move {
        cluster.voters = 3;
        cluster.start(1..=3).await.unwrap();
        cluster.create(&[1, 2, 3]).await;
        cluster.kill_process(2).await;
        cluster.kill_process(3).await;
        cluster.world.sleep(seconds(15.0)).await;

        // A controlled shutdown would wait for 20 s.
        let began = cluster.world.now();
        cluster.stop(1).await;
        assert_seconds(cluster.world.now().since(began), 0.0..3.0);
    });
}

/// Starts node 3 as `ottla server` does. The nodes of the harness serve no console.
async fn start_with_console(cluster: &Cluster) -> RunningNode {
    let launch = cluster.launch(3);
    let listeners = ApiListeners::bind(launch.env(), &launch.config).await.unwrap();

    let mut node = launch.start().await.unwrap();
    node.serve_apis(listeners);
    node
}

/// Asks the console of node 3 for the high watermark of the topic `remote`.
async fn high_watermark(cluster: &Cluster) -> Value {
    let address = SocketAddr::new(cluster.machines[&3].ip(), CONSOLE_PORT);
    let mut http = cluster.client.env().net.connect(address).await.unwrap();
    let request = b"GET /api/v1/topic/partitions?topic=remote HTTP/1.1\r\nHost: ottla\r\nConnection: close\r\n\r\n";
    http.sender.write_all(request).await.unwrap();

    let mut response = String::new();
    http.receiver.read_to_string(&mut response).await.unwrap();
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    let page: Value = serde_json::from_str(response.split_once("\r\n\r\n").unwrap().1).unwrap();
    page["items"][0]["high_watermark"].clone()
}

#[test]
fn a_frozen_or_killed_broker_does_not_hold_up_the_console() {
    let listener = format!("ottla.console.listener={{ip}}:{CONSOLE_PORT}");
    with_topic(2, &[LONG_SESSIONS, &[&listener]].concat(), |mut cluster| async move {
        let _node = start_with_console(&cluster).await;
        cluster.create_named("remote", &[2]).await;
        assert_eq!(high_watermark(&cluster).await, "0");

        // One request has a connection to the frozen broker, and the other must make one.
        cluster.machines[&2].pause();
        let began = cluster.world.now();
        assert_eq!(tokio::join!(high_watermark(&cluster), high_watermark(&cluster)), (Value::Null, Value::Null));
        assert_seconds(cluster.world.now().since(began), 0.0..3.0);

        cluster.machines[&2].resume();
        cluster.world.sleep(seconds(3.0)).await;
        assert_eq!(high_watermark(&cluster).await, "0");

        cluster.kill_process(2).await;
        let began = cluster.world.now();
        assert_eq!(high_watermark(&cluster).await, Value::Null);
        assert_seconds(cluster.world.now().since(began), 0.0..3.0);
    });
}
