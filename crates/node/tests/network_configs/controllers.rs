//! Tests the configs of broker sessions, of the KRaft quorum, and of the metadata log.
use std::time::Duration;

use env::Disk;
use protocol::ApiKey;
use protocol::broker_heartbeat_request::BrokerHeartbeatRequest;
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use record::BrokerId;

use super::cluster::{CONTROLLER_PORT, Cluster, TOPIC, metadata, with_nodes};
use super::request_recorder::Fault;
use super::{assert_seconds, seconds};

impl Cluster {
    /// Starts three voters, and returns the leader and a follower.
    async fn start_quorum(&mut self) -> (i32, i32) {
        self.voters = 3;
        self.start(1..=3).await.unwrap();
        self.world.sleep(seconds(5.0)).await;
        let leader = self.running[&1].broker().quorum.role().leader_id.unwrap().0;
        (leader, leader % 3 + 1)
    }

    fn lose(&self, apis: &[ApiKey]) {
        apis.iter().for_each(|api| self.recorder.inject(CONTROLLER_PORT, *api, Fault::Lose));
    }

    fn intervals(&self, from: i32, api: ApiKey) -> Vec<Duration> {
        self.recorder.intervals(from, CONTROLLER_PORT, api)
    }

    /// The file name of the latest metadata snapshot on node 1.
    fn snapshot(&self) -> Option<String> {
        self.files("/data/metadata").into_iter().filter(|name| name.ends_with(".checkpoint")).max()
    }
}

#[test]
fn clients_are_told_the_configured_ids_and_address() {
    with_nodes(1, &["ottla.cluster.id=MkU3OEVBNTcwNTJENDM2Qg"], |mut cluster| async move {
        cluster.keys =
            ["broker.id=17", "advertised.listeners=PLAINTEXT://front.example:19092"].map(str::to_owned).into();
        cluster.start([2]).await.unwrap();
        let response = metadata(&mut cluster.connect(2).await).await.unwrap();
        assert_eq!(response.cluster_id.as_deref(), Some("MkU3OEVBNTcwNTJENDM2Qg"));
        let broker = response.brokers.iter().find(|broker| broker.node_id == 17).unwrap();
        assert_eq!((broker.host.as_str(), broker.port), ("front.example", 19092));
    });
}

#[test]
fn a_broker_sends_heartbeats_at_its_interval_and_is_fenced_after_its_session() {
    with_nodes(2, &["broker.heartbeat.interval.ms=700", "broker.session.timeout.ms=20000"], |cluster| async move {
        cluster.world.sleep(seconds(10.0)).await;
        assert_seconds(cluster.intervals(2, ApiKey::BrokerHeartbeat).into_iter().max().unwrap(), 0.69..0.8);
        cluster.lose(&[ApiKey::BrokerHeartbeat]);
        assert_seconds(cluster.until(|cluster| !cluster.image().brokers.is_active(BrokerId(2))).await, 19.0..23.0);
    });
}

#[test]
fn a_broker_that_cannot_register_gives_up_after_the_timeout() {
    with_nodes(1, &["initial.broker.registration.timeout.ms=7000"], |mut cluster| async move {
        cluster.recorder.inject(CONTROLLER_PORT, ApiKey::BrokerRegistration, Fault::Close);
        let began = cluster.world.now();
        cluster.start([2]).await.unwrap_err();
        assert_seconds(cluster.world.now().since(began), 7.0..10.0);
    });
}

#[test]
fn a_broker_hands_over_its_partitions_unless_controlled_shutdown_is_disabled() {
    for (key, is_controlled) in [("controlled.shutdown.enable=true", true), ("controlled.shutdown.enable=false", false)]
    {
        with_nodes(2, &[key], move |mut cluster| async move {
            cluster.stop(2).await;
            let heartbeats = cluster.recorder.sent(CONTROLLER_PORT, ApiKey::BrokerHeartbeat);
            let has_asked = heartbeats.iter().any(|sent| sent.decode::<BrokerHeartbeatRequest>().want_shut_down);
            assert_eq!(has_asked, is_controlled);
        });
    }
}

#[test]
fn a_forwarded_request_is_repeated_after_the_controller_timeout() {
    with_nodes(2, &["controller.socket.timeout.ms=7000"], |cluster| async move {
        cluster.lose(&[ApiKey::Envelope]);
        let topics = vec![CreatableTopic { name: TOPIC.to_owned(), ..Default::default() }];
        let request = CreateTopicsRequest { topics, timeout_ms: 60_000, ..Default::default() };
        cluster.connect(2).await.ask(&request, 7).await;
        assert_seconds(cluster.intervals(2, ApiKey::Envelope)[0], 6.9..7.5);
    });
}

#[test]
fn a_quorum_request_is_repeated_after_its_timeout() {
    let keys = ["controller.quorum.request.timeout.ms=5000", "controller.quorum.fetch.timeout.ms=60000"];
    with_nodes(2, &keys, |cluster| async move {
        cluster.lose(&[ApiKey::Fetch]);
        cluster.world.sleep(seconds(8.0)).await;
        assert_seconds(cluster.intervals(2, ApiKey::Fetch)[0], 4.9..5.5);
    });
}

#[test]
fn a_failed_quorum_request_is_repeated_after_the_backoff() {
    let keys = ["controller.quorum.retry.backoff.ms=900", "controller.quorum.fetch.timeout.ms=60000"];
    with_nodes(2, &keys, |cluster| async move {
        cluster.world.sleep(seconds(5.0)).await;
        cluster.recorder.inject(CONTROLLER_PORT, ApiKey::Fetch, Fault::Close);
        cluster.world.sleep(seconds(10.0)).await;
        // A request that fails on a reused connection is retried immediately, so not every interval is a backoff.
        let intervals = cluster.intervals(2, ApiKey::Fetch);
        for backoff in [0.9, 1.8, 3.6] {
            assert!(intervals.iter().any(|interval| (interval.as_secs_f64() - backoff).abs() < 0.05), "{intervals:?}");
        }
    });
}

#[test]
fn a_voter_calls_an_election_after_the_fetch_timeout() {
    with_nodes(0, &["controller.quorum.fetch.timeout.ms=7000"], |mut cluster| async move {
        cluster.start_quorum().await;
        cluster.lose(&[ApiKey::Fetch, ApiKey::BeginQuorumEpoch]);
        let has_called = |cluster: &Cluster| !cluster.recorder.sent(CONTROLLER_PORT, ApiKey::Vote).is_empty();
        assert_seconds(cluster.until(has_called).await, 6.4..7.7);
    });
}

#[test]
fn a_candidate_waits_for_votes_between_once_and_twice_the_election_timeout() {
    with_nodes(0, &["controller.quorum.election.timeout.ms=15000"], |mut cluster| async move {
        let (_, follower) = cluster.start_quorum().await;
        cluster.lose(&[ApiKey::Fetch, ApiKey::Vote, ApiKey::BeginQuorumEpoch, ApiKey::EndQuorumEpoch]);
        cluster.world.sleep(seconds(40.0)).await;
        // A candidate sends no Fetch until its election times out, so the longest gap between fetches shows the
        // timeout.
        assert_seconds(cluster.intervals(follower, ApiKey::Fetch).into_iter().max().unwrap(), 15.0..33.0);
    });
}

#[test]
fn the_second_successor_of_a_leader_waits_half_the_election_backoff() {
    let keys = ["controller.quorum.election.backoff.max.ms=8000", "controller.quorum.fetch.timeout.ms=20000"];
    with_nodes(0, &keys, |mut cluster| async move {
        sim_cluster::expect_exits(&["the metadata log has failed"]);
        let (leader, _) = cluster.start_quorum().await;
        cluster.lose(&[ApiKey::Vote]);
        cluster.running[&leader].broker().controller.close().await;
        let candidates = |cluster: &Cluster| {
            let votes = cluster.recorder.sent(CONTROLLER_PORT, ApiKey::Vote);
            votes
                .iter()
                .map(|sent| sent.from)
                .filter(|id| *id != leader)
                .collect::<std::collections::BTreeSet<_>>()
                .len()
        };
        let first = cluster.until(|cluster| candidates(cluster) >= 1).await;
        assert_seconds(first + cluster.until(|cluster| candidates(cluster) == 2).await, 2.0..4.5);
    });
}

#[test]
fn an_idle_controller_writes_a_record_at_its_interval() {
    with_nodes(0, &["metadata.max.idle.interval.ms=3000"], |mut cluster| async move {
        cluster.start_quorum().await;
        let before = cluster.image().position.offset.0;
        cluster.world.sleep(seconds(30.0)).await;
        let written = cluster.image().position.offset.0 - before;
        assert!((9..=11).contains(&written), "{written} records in 30 s");
    });
}

#[test]
fn an_idle_controller_spares_the_metadata_log_of_a_full_disk() {
    with_nodes(0, &[], |mut cluster| async move {
        sim_cluster::fault_errors::FULL_DISK.expect();
        let (_, follower) = cluster.start_quorum().await;
        let disk = cluster.machines[&follower].disk();
        disk.exhaust(env::sim::disk::Exhausted::Both);
        cluster.world.sleep(seconds(320.0)).await;

        for expected in [1..=3, 50..=130] {
            let before = cluster.image().position.offset.0;
            cluster.world.sleep(seconds(60.0)).await;
            let written = cluster.image().position.offset.0 - before;
            assert!(expected.contains(&written), "{written} records in a minute");
            disk.set_free_bytes(1 << 40);
        }
    });
}

#[test]
fn the_scrubber_saves_the_metadata_of_an_idle_node_from_damage_and_removal() {
    for damage in ["flipped", "removed", "truncated"] {
        with_nodes(1, &["ottla.scrub.interval.ms=20000"], move |mut cluster| async move {
            sim_cluster::fault_errors::CORRUPTION.expect();
            cluster.create(&[1]).await;
            cluster.world.sleep(seconds(5.0)).await;
            cluster.running[&1].broker().quorum.directory().checkpoint();
            cluster.world.sleep(seconds(2.0)).await;

            let disk = cluster.machines[&1].disk();
            let path = std::path::Path::new("/data/metadata/__cluster_metadata-0.1/00000000000000000000.log");
            match damage {
                "flipped" => disk.rot(path, 70, 1),
                "removed" => disk.remove_file(path).unwrap(),
                _ => disk.open(path, env::OpenOptions::WRITE).unwrap().set_len(0).unwrap(),
            }
            cluster.world.sleep(seconds(60.0)).await;
            assert_eq!(cluster.running[&1].broker().quorum.damage_notice(), None, "{damage}");

            cluster.kill_process(1).await;
            cluster.start([1]).await.unwrap();
            assert_eq!(cluster.partition().replicas.len(), 1, "{damage}");
        });
    }
}

#[test]
fn an_idle_node_writes_its_removed_snapshots_and_vote_files_again() {
    with_nodes(1, &["metadata.log.max.record.bytes.between.snapshots=1"], |mut cluster| async move {
        for name in ["first", "second", TOPIC] {
            cluster.create_named(name, &[1]).await;
            cluster.world.sleep(seconds(1.0)).await;
        }
        for name in cluster.files("/data/metadata") {
            if name.ends_with(".checkpoint") || name.starts_with("vote-") {
                cluster.machines[&1].disk().remove_file(format!("/data/metadata/{name}").as_ref()).unwrap();
            }
        }

        for is_reported in [true, false] {
            cluster.until(|it| it.running[&1].broker().quorum.damage_notice().is_some() == is_reported).await;
        }
        cluster.kill_process(1).await;
        cluster.start([1]).await.unwrap();
        assert_eq!(cluster.partition().replicas.len(), 1);
    });
}

#[test]
fn a_snapshot_is_written_after_enough_metadata() {
    with_nodes(1, &["metadata.log.max.record.bytes.between.snapshots=4000"], |cluster| async move {
        let (before, mut wire) = (cluster.snapshot(), cluster.connect(1).await);
        wire.create("small", 1, &[]).await;
        cluster.world.sleep(seconds(2.0)).await;
        assert_eq!(cluster.snapshot(), before);
        wire.create("large", 100, &[]).await;
        assert_seconds(cluster.until(|cluster| cluster.snapshot() != before).await, 0.0..2.0);
    });
}

#[test]
fn a_snapshot_is_written_after_the_interval() {
    with_nodes(0, &["metadata.log.max.snapshot.interval.ms=20000"], |mut cluster| async move {
        cluster.start_quorum().await;
        for expected in [0.0..20.0, 19.0..21.0] {
            let before = cluster.snapshot();
            assert_seconds(cluster.until(|cluster| cluster.snapshot() != before).await, expected);
        }
    });
}

#[test]
fn the_metadata_log_is_in_its_own_directory() {
    with_nodes(1, &["metadata.log.dir=/elsewhere"], |cluster| async move {
        assert!(!cluster.files("/elsewhere/metadata").is_empty());
        assert!(cluster.files("/data/metadata").is_empty());
    });
}
