//! Tests what the Strimzi operator relies on in a node: its levels, its recovery state, its configs and its roles.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use env::sim::Settings;
use node::{Node, Tuning};
use node_config::Profile;
use protocol::ErrorCode;
use protocol::incremental_alter_configs_request::{
    AlterConfigsResource, AlterableConfig, IncrementalAlterConfigsRequest,
};
use sim_cluster::{Cluster, Launch, load_config};
use tokio::io::{AsyncReadExt, AsyncWriteExt};

use crate::broker_host::{BrokerHost, scenario};

fn launch(host: &BrokerHost, line: &str) -> Launch {
    let lines =
        ["listeners=PLAINTEXT://0.0.0.0:9092", "advertised.listeners=PLAINTEXT://broker:9092", "log.dirs=/data", line];
    Launch::new(&host.machine, &load_config(Profile::Strimzi, &lines.map(str::to_owned)))
}

#[test]
fn a_new_cluster_has_the_configured_metadata_version_and_keeps_it() {
    scenario(|host| async move {
        for name in ["4.3-IV0", "4.4"] {
            let node = launch(&host, &format!("ottla.metadata.version={name}")).start().await.unwrap();
            let features = node.broker().image().features.clone();
            assert_eq!((features.level("metadata.version"), features.level("share.version")), (Some(30), Some(1)));
            node.stop().await;
            host.machine.kill();
            host.machine.down().await;
        }
    });
}

#[test]
fn a_node_says_that_it_recovers_while_it_reads_its_journal_and_not_afterwards() {
    scenario(|host| async move {
        let mut launch = launch(&host, "num.partitions=1");
        let node = launch.start().await.unwrap();
        host.connect().await.create("letters", 1, &[]).await;
        host.killed(node).await;

        let (is_recovering, has_said_so) = (Arc::new(AtomicBool::new(false)), Arc::new(AtomicBool::new(false)));
        let (flag, seen) = (is_recovering.clone(), has_said_so.clone());
        launch.env();
        host.machine.disk().observe(move |_, path| {
            seen.fetch_or(path.starts_with("/data/lane") && flag.load(Ordering::Relaxed), Ordering::Relaxed);
        });
        let flag = is_recovering.clone();
        launch.tuning = Arc::new(move || Tuning { is_recovering: flag.clone(), ..Tuning::default() });

        let node = launch.start().await.unwrap();
        assert!(has_said_so.load(Ordering::Relaxed) && !is_recovering.load(Ordering::Relaxed));
        node.stop().await;
    });
}

#[test]
fn a_key_that_needs_a_restart_can_be_set_to_the_value_of_the_file() {
    scenario(|host| async move {
        let node = launch(&host, "ssl.enabled.protocols=TLSv1.2,TLSv1.3").start().await.unwrap();
        for (value, expected) in [("TLSv1.2, TLSv1.3", ErrorCode::None), ("TLSv1.3", ErrorCode::InvalidRequest)] {
            let (name, value) = ("ssl.enabled.protocols".to_owned(), Some(value.to_owned()));
            let configs = vec![AlterableConfig { name, value, ..Default::default() }];
            let resource =
                AlterConfigsResource { resource_type: 4, resource_name: "1".into(), configs, ..Default::default() };
            let request = IncrementalAlterConfigsRequest { resources: vec![resource], ..Default::default() };
            let response = host.connect().await.ask(&request, 1).await.unwrap();
            assert_eq!(response.responses[0].error_code, expected.code());
        }
        node.stop().await;
    });
}

#[test]
fn a_voter_that_loses_the_controller_role_leaves_the_quorum_under_strimzi_and_is_reported_elsewhere() {
    for profile in [Profile::Strimzi, Profile::Server] {
        sim_cluster::simulate(Settings::seed(1), move |world| async move {
            let mut cluster = Cluster::new(&world, 4, 4);
            cluster.profile = profile;
            cluster.add_keys(&["ottla.http.listener=127.0.0.1:9644"]);
            cluster.start(1..=4).await.unwrap();
            world.sleep(Duration::from_secs(5)).await;

            cluster.stop(4).await;
            cluster.kill_process(4).await;
            cluster.voters = 3;
            cluster.start([4]).await.unwrap();
            world.sleep(Duration::from_secs(5)).await;

            let is_voter = cluster.running[&1].broker().quorum.voters().iter().any(|voter| voter.key.id.0 == 4);
            let is_reported = health(&cluster, 4).await.contains("`ottla cluster voter remove 4`");
            assert_eq!((is_voter, is_reported), (profile == Profile::Server, profile == Profile::Server));
        });
    }
}

#[test]
fn the_controller_role_can_be_taken_from_all_nodes_but_one() {
    sim_cluster::simulate(Settings::seed(1), |world| async move {
        let mut cluster = Cluster::new(&world, 4, 4);
        cluster.profile = Profile::Strimzi;
        cluster.start(1..=4).await.unwrap();
        world.sleep(Duration::from_secs(5)).await;

        cluster.voters = 1;
        for id in [4, 3, 2, 1] {
            cluster.stop(id).await;
            cluster.kill_process(id).await;
            cluster.start([id]).await.unwrap();
            assert_eq!(cluster.running[&id].broker().quorum.voters().iter().count(), 1);
        }
    });
}

async fn health(cluster: &Cluster, id: i32) -> String {
    let env = cluster.machines[&id].env();
    let address = cluster.running[&id].as_broker().and_then(Node::http).expect("it serves HTTP");
    let mut connection = env.net.connect(address).await.unwrap();
    connection.sender.write_all(b"GET /health/ready HTTP/1.0\r\n\r\n").await.unwrap();
    let mut response = String::new();
    connection.receiver.read_to_string(&mut response).await.unwrap();
    response
}
