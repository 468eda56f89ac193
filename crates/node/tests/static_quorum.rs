//! Tests whole nodes in a static quorum (kraft.version 0), as they are after a takeover from Kafka.
use std::path::Path;
use std::time::Duration;

use env::disk::remove_dir_all;
use node::quorum_recovery::{recover, rejoin};
use protocol::ErrorCode;
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::update_features_request::{FeatureUpdateKey, UpdateFeaturesRequest};
use quorum::kraft::InitialSnapshot;
use record::BrokerId;
use sim_cluster::RunningNode;

use crate::clock_skew::cluster::{Cluster, NODES, with_cluster};

const LOG: &str = "/data/metadata";

/// Only Kafka forms static quorums, so this forms a dynamic one, and gives every node its metadata without the voters.
async fn start_static(cluster: &mut Cluster) {
    cluster.add_keys(&["metadata.log.max.record.bytes.between.snapshots=500"]);
    cluster.start(NODES).await.unwrap();
    let broker = cluster.running[&1].broker();
    cluster
        .until("all controllers have registered", |_| broker.image().controllers.iter().count() == NODES.len())
        .await;
    let (image, cluster_id) = (broker.image().as_ref().clone(), broker.quorum.cluster_id().expect("it has started"));
    cluster.kill_all(&NODES).await;
    for id in NODES {
        let env = cluster.machines[&id].boot();
        remove_dir_all(&*env.disk, Path::new(LOG)).expect("it is there");
        let (node_id, cluster_id, end) = (BrokerId(id), cluster_id.clone(), image.position);
        let records = Box::new(metadata::batches(image.clone()).flatten());
        let snapshot = InitialSnapshot { node_id, cluster_id, end, is_static: true };
        snapshot.write(&env, Path::new(LOG), records).expect("it is written");
    }
    cluster.start(NODES).await.unwrap();
}

fn leader(cluster: &Cluster) -> Option<i32> {
    cluster.running.iter().find(|(_, node)| node.broker().quorum.role().leads).map(|(id, _)| *id)
}

fn kraft_versions(cluster: &Cluster) -> Vec<i16> {
    cluster.running.values().map(|node| node.broker().quorum.kraft_version()).collect()
}

/// Creates a topic, and waits until all running nodes know it.
async fn create(cluster: &Cluster, name: &str) {
    cluster.until("a controller is active", |cluster| leader(cluster).is_some()).await;
    let topic =
        CreatableTopic { name: name.to_owned(), num_partitions: 9, replication_factor: 2, ..Default::default() };
    cluster.ask(&CreateTopicsRequest { topics: vec![topic], timeout_ms: 10_000, ..Default::default() }, 7).await;
    cluster.until("all nodes know the topic", |cluster| all_know(cluster, &[name])).await;
}

fn all_know(cluster: &Cluster, topics: &[&str]) -> bool {
    let knows = |node: &RunningNode| topics.iter().all(|name| node.broker().image().topics.by_name(name).is_some());
    cluster.running.values().all(knows)
}

fn update(level: i16, upgrade_type: i8, validate_only: bool) -> UpdateFeaturesRequest {
    let feature = "kraft.version".to_owned();
    let update = FeatureUpdateKey { feature, max_version_level: level, upgrade_type, ..Default::default() };
    UpdateFeaturesRequest { feature_updates: vec![update], timeout_ms: 10_000, validate_only, ..Default::default() }
}

async fn refusal(cluster: &Cluster, request: &UpdateFeaturesRequest) -> String {
    let response = cluster.ask_until(request, 2, |it| it.error_code != ErrorCode::NotController.code()).await;
    assert_eq!(response.error_code, ErrorCode::InvalidUpdateVersion.code());
    response.error_message.unwrap_or_default()
}

#[test]
fn a_static_quorum_stays_static_through_failovers_restarts_and_a_lost_log() {
    with_cluster(|mut cluster| async move {
        start_static(&mut cluster).await;
        create(&cluster, "first").await;
        let killed = leader(&cluster).expect("it has created a topic");
        cluster.kill(killed).await;
        create(&cluster, "second").await;
        rejoin(&cluster.machines[&killed].boot(), &cluster.config(killed)).await.expect("it is stopped");
        cluster.start([killed]).await.unwrap();
        cluster.until("it may vote", |cluster| !cluster.running[&killed].broker().quorum.is_suspect()).await;

        // The successor is elected before the leader has stopped, and needs the node that has fetched its log again.
        let stopped = leader(&cluster).expect("it has created a topic");
        cluster.stop(stopped).await;
        assert!(leader(&cluster).is_some());
        cluster.kill(stopped).await;
        create(&cluster, "third").await;

        let rest: Vec<i32> = cluster.running.keys().copied().collect();
        cluster.kill_all(&rest).await;
        cluster.start(NODES).await.unwrap();
        assert!(all_know(&cluster, &["first", "second", "third"]));
        assert_eq!(kraft_versions(&cluster), [0; 3]);
        cluster.kill_all(&NODES).await;
        for id in NODES {
            let log =
                quorum::kraft::inspect(&cluster.machines[&id].boot().disk, Path::new(LOG)).expect("it is stopped");
            assert!(log.is_static && log.snapshot.is_some_and(|(end, _)| end.epoch.0 > 1));
        }
    });
}

#[test]
fn update_features_makes_a_static_quorum_dynamic_once_every_voter_has_reported() {
    with_cluster(|mut cluster| async move {
        start_static(&mut cluster).await;
        let killed = leader(&cluster).expect("the nodes have started");
        cluster.kill(killed).await;
        cluster.world.sleep(Duration::from_secs(10)).await;
        let refused = refusal(&cluster, &update(1, 1, false)).await;
        assert!(refused.contains(&format!("voter {killed} has not reported")), "{refused}");
        cluster.start([killed]).await.unwrap();

        cluster.ask(&update(1, 1, true), 2).await;
        cluster.world.sleep(Duration::from_secs(2)).await;
        assert_eq!(kraft_versions(&cluster), [0; 3], "the request was only to be validated");
        cluster.ask(&update(1, 1, false), 2).await;
        assert!(kraft_versions(&cluster).iter().sum::<i16>() >= 2, "a majority has it before the response");
        let refused = refusal(&cluster, &update(0, 2, false)).await;
        assert!(refused.contains("Can't downgrade"), "{refused}");

        cluster.kill_all(&NODES).await;
        cluster.start(NODES).await.unwrap();
        assert_eq!(kraft_versions(&cluster), [1; 3]);
        let in_log = cluster.running[&1].broker().quorum.voters();
        let own = cluster.running.values().map(|node| node.broker().quorum.directory_id());
        assert!(in_log.iter().map(|voter| voter.key.directory_id).eq(own));
    });
}

#[test]
fn a_recovery_makes_a_static_quorum_dynamic_unless_the_list_has_only_its_node() {
    for voters in [3, 1] {
        with_cluster(move |mut cluster| async move {
            start_static(&mut cluster).await;
            create(&cluster, "kept").await;
            cluster.kill_all(&NODES).await;
            cluster.voters = voters;
            let done =
                recover(&cluster.machines[&1].boot(), &cluster.config(1), None, false).await.expect("it is stopped");
            assert_eq!(done.raises_kraft_version, voters > 1);
            for id in [2, 3] {
                rejoin(&cluster.machines[&id].boot(), &cluster.config(id)).await.expect("it is stopped");
            }
            cluster.start(NODES).await.unwrap();
            let has_voters = |node: &RunningNode| node.broker().quorum.voters().len() == voters as usize;
            cluster.until("the listed nodes vote", |cluster| cluster.running.values().all(has_voters)).await;
            assert!(all_know(&cluster, &["kept"]));
            assert_eq!(kraft_versions(&cluster), [i16::from(voters > 1); 3]);
        });
    }
}
