//! Tests how fast a broker and a listener accept connections, and which connections count as idle.
use std::time::Duration;

use metadata::Resource;
use protocol::alter_configs_request::{AlterConfigsRequest, AlterConfigsResource};

use super::stopwatch::Stopwatch;
use super::with_topic;
use crate::network_configs::cluster::{Cluster, metadata};
use crate::network_configs::{assert_seconds, seconds};

const BURST: usize = 14;
const AT_ONCE: Duration = Duration::from_millis(100);

/// Opens [`BURST`] connections, and returns after what time each was served.
async fn times_of_burst(cluster: &Cluster) -> Vec<Duration> {
    let began = cluster.world.now();
    let mut connections = Vec::new();
    for _ in 0..BURST {
        connections.push(cluster.connect(1).await);
    }

    let mut times = Vec::new();
    for wire in &mut connections {
        metadata(wire).await.unwrap();
        times.push(cluster.world.now().since(began));
    }
    times
}

#[test]
fn the_lower_of_the_rates_of_the_broker_and_the_listener_delays_connections() {
    const OF_LISTENER: &str = "listener.name.plaintext.max.connection.creation.rate=4";
    const CASES: [&[&str]; 3] =
        [&["max.connection.creation.rate=4"], &[OF_LISTENER], &["max.connection.creation.rate=1000", OF_LISTENER]];
    with_topic(1, &["quota.window.num=3"], |cluster| async move {
        let mut admin = cluster.connect(1).await;
        let resources = vec![AlterConfigsResource {
            resource_type: Resource::BROKER_TYPE,
            resource_name: "1".to_owned(),
            ..Default::default()
        }];
        let remove_all = AlterConfigsRequest { resources, ..Default::default() };

        for configs in CASES {
            cluster.alter(&mut admin, Resource::BROKER_TYPE, "1", configs).await;
            cluster.world.sleep(seconds(4.0)).await;

            // The broker accepts the connections of two windows at once.
            let times = times_of_burst(&cluster).await;
            let at_once = times.iter().filter(|time| **time < AT_ONCE).count();
            assert!((7..=9).contains(&at_once), "{configs:?}: {times:?}");
            assert_seconds(times[BURST - 1], 1.0..5.0);

            assert_eq!(admin.ask(&remove_all, 2).await.unwrap().responses[0].error_code, 0);
            cluster.world.sleep(seconds(1.0)).await;
            let times = times_of_burst(&cluster).await;
            assert!(times[BURST - 1] < AT_ONCE, "without {configs:?}: {times:?}");
        }
    });
}

#[test]
fn a_connection_is_idle_from_its_last_request_or_else_from_its_start() {
    with_topic(1, &["connections.max.idle.ms=4000"], |cluster| async move {
        for requests in [0, 7] {
            let mut wire = cluster.connect(1).await;
            for _ in 0..requests {
                cluster.world.sleep(seconds(1.0)).await;
                metadata(&mut wire).await.unwrap();
            }

            let stopwatch = Stopwatch::due_in(&cluster.world, 4.0);
            assert_eq!(wire.receive().await, None);
            stopwatch.assert_due();
        }
    });
}
