//! Tests the timing of moves between log directories.
use std::time::Duration;

use protocol::add_partitions_to_txn_request::{AddPartitionsToTxnRequest, AddPartitionsToTxnTopic};
use protocol::alter_replica_log_dirs_request::{
    AlterReplicaLogDir, AlterReplicaLogDirTopic, AlterReplicaLogDirsRequest,
};
use protocol::produce_request::ProduceRequest;
use record::{ProducerEpoch, ProducerId, Sequence};

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::{assert_seconds, seconds};
use crate::test_client::records::{batch_of, produce_request};
use crate::tiering::fixture::with_bucket;

const BROKER: i8 = 4;

/// Runs `test` on a broker whose partition has two megabytes in the directory `/a`.
fn with_partition<F: Future<Output = ()> + Send + 'static>(test: impl FnOnce(Cluster) -> F + Send + 'static) {
    with_nodes(1, &["log.dirs=/a,/b"], |cluster| async move {
        cluster.create(&[1]).await;
        cluster.move_to("/a").await;
        cluster.until_in("/a").await;
        let mut wire = cluster.connect(1).await;
        for _ in 0..200 {
            wire.produce(&produce_request(TOPIC, 0, batch_of(&"v".repeat(10_000)))).await.unwrap();
        }
        test(cluster).await;
    });
}

impl Cluster {
    /// Sets the throttle of one broker, or with an empty name the default of all.
    async fn throttle_moves(&self, broker: &str, rate: i64) {
        let config = format!("replica.alter.log.dirs.io.max.bytes.per.second={rate}");
        self.alter(&mut self.connect(1).await, BROKER, broker, &[&config]).await;
    }

    pub async fn move_to(&self, path: &str) {
        let topics =
            vec![AlterReplicaLogDirTopic { name: TOPIC.to_owned(), partitions: vec![0], ..Default::default() }];
        let dirs = vec![AlterReplicaLogDir { path: path.to_owned(), topics, ..Default::default() }];
        let response = self.connect(1).await.ask(&AlterReplicaLogDirsRequest { dirs, ..Default::default() }, 2).await;
        assert_eq!(response.expect("a response").results[0].partitions[0].error_code, 0);
    }

    fn is_in(&self, path: &str) -> bool {
        self.running[&1].broker().replica(TOPIC, 0).unwrap().directory().path().ends_with(path)
    }

    pub async fn until_in(&self, path: &str) -> Duration {
        self.until(|cluster| cluster.is_in(path)).await
    }
}

#[test]
fn a_move_back_is_accepted_at_every_moment_of_a_move() {
    with_nodes(1, &["log.dirs=/a,/b"], |cluster| async move {
        cluster.create(&[1]).await;
        let (mut cancelled, mut too_late) = (0, 0);
        for delay in (0..500).map(|step| Duration::from_micros(20 * step)) {
            cluster.move_to("/a").await;
            cluster.world.sleep(seconds(0.2)).await;
            let epoch = cluster.partition().partition_epoch;
            let move_back = async {
                cluster.world.sleep(delay).await;
                let was_moving = cluster.is_in("/a");
                cluster.move_to("/a").await;
                was_moving
            };
            let ((), was_moving) = tokio::join!(biased; cluster.move_to("/b"), move_back);
            cluster.world.sleep(seconds(0.2)).await;
            cancelled += usize::from(cluster.partition().partition_epoch == epoch);
            too_late += usize::from(was_moving && cluster.partition().partition_epoch == epoch + 2);
        }
        assert!(cancelled > 0 && too_late > 0, "{cancelled} moves were cancelled, and {too_late} were past that");
    });
}

#[test]
fn a_transaction_may_begin_at_every_moment_of_a_move() {
    with_bucket(1, "log.dirs=/a,/b", |cluster| async move {
        cluster.create(TOPIC, &[1], "").await;
        let end = cluster.begin_transaction("till", cluster.now_ms()).await;
        let topic = AddPartitionsToTxnTopic { name: TOPIC.to_owned(), partitions: vec![0], ..Default::default() };
        let add = AddPartitionsToTxnRequest {
            v3_and_below_transactional_id: end.transactional_id.clone(),
            v3_and_below_producer_id: end.producer_id,
            v3_and_below_producer_epoch: end.producer_epoch,
            v3_and_below_topics: vec![topic],
            ..Default::default()
        };
        let (id, epoch, mut overlaps) = (ProducerId(end.producer_id), ProducerEpoch(end.producer_epoch), 0);
        for step in 1..100 {
            cluster.ask(1, &end, 3).await;
            // The coordinator refuses this until the previous transaction's marker is written.
            while cluster.ask(1, &add, 3).await.results_by_topic_v3_and_below[0].results_by_partition[0]
                .partition_error_code
                != 0
            {
                cluster.sleep(0.01).await;
            }
            let target = if cluster.is_in("/a") { "/b" } else { "/a" };
            let batch = batch_of("a").with_producer(id, epoch, Sequence(step), true);
            let transactional_id = Some(end.transactional_id.clone());
            let request = ProduceRequest { transactional_id, ..produce_request(TOPIC, 0, batch) };
            let mut wire = cluster.connect(1).await;
            let produce = async {
                cluster.world.sleep(Duration::from_micros(100 * step as u64)).await;
                let was_moving = !cluster.is_in(target);
                let response = wire.ask(&request, 9).await.expect("a response");
                assert_eq!(response.responses[0].partition_responses[0].error_code, 0, "step {step}");
                was_moving && cluster.is_in(target)
            };
            overlaps += usize::from(tokio::join!(biased; cluster.move_to(target), produce).1);
            cluster.until_in(target).await;
        }
        assert!(overlaps > 0, "no batch was under way when the logs were switched");
    });
}

#[test]
fn a_tiered_log_moves_with_both_its_starts_and_its_leader_epochs() {
    with_partition(|cluster| async move {
        let log = || cluster.running[&1].broker().replica(TOPIC, 0).unwrap().log();
        log().configure(storage::LogConfig { segment_bytes: 1, ..Default::default() });
        cluster.connect(1).await.produce(&produce_request(TOPIC, 0, batch_of("local"))).await.unwrap();
        log().set_tiered(true).await.unwrap().unwrap();
        log().advance_log_start(record::Offset(7)).await.unwrap().unwrap();
        log().delete_local_below(record::Offset(200)).await.unwrap().unwrap();
        let before = (true, log().ends(), log().epochs());
        assert_eq!((before.1.tiered_start.0, before.1.log_start.0, before.1.log_end.0), (7, 200, 201));
        cluster.move_to("/b").await;
        cluster.until_in("/b").await;
        assert_eq!((log().is_tiered(), log().ends(), log().epochs()), before);
    });
}

#[test]
fn the_future_log_that_a_restarted_copy_replaces_is_never_reported_as_a_kept_stray() {
    with_partition(|cluster| async move {
        let broker = cluster.running[&1].broker();
        let target = broker.replicas.directories().online().find(|it| it.path().ends_with("/b")).unwrap();
        cluster.throttle_moves("1", 100_000).await;
        cluster.move_to("/b").await;
        cluster.world.sleep(seconds(2.0)).await;

        // The copy has not reached the new log start, and begins again there.
        drop(broker.replica(TOPIC, 0).unwrap().log().advance_log_start(record::Offset(199)));
        let mut has_seen_stray = false;
        while !cluster.is_in("/b") {
            has_seen_stray |= target.strays_count() > 0;
            assert_eq!(broker.replicas.kept_strays_count(target), 0);
            cluster.world.sleep(Duration::from_micros(100)).await;
        }
        assert!(has_seen_stray);
    });
}

#[test]
fn a_move_between_directories_keeps_to_its_throttle() {
    with_partition(|mut cluster| async move {
        cluster.move_to("/b").await;
        assert_seconds(cluster.until_in("/b").await, 0.0..3.0);
        cluster.throttle_moves("", 100_000).await;
        cluster.move_to("/a").await;
        assert_seconds(cluster.until_in("/a").await, 18.5..22.0);
        // The broker's own throttle overrides the default, also after a restart.
        cluster.throttle_moves("1", 200_000).await;
        cluster.stop(1).await;
        cluster.kill(1).await;
        cluster.start([1]).await.unwrap();
        cluster.move_to("/b").await;
        assert_seconds(cluster.until_in("/b").await, 9.0..11.5);
    });
}

#[test]
fn a_throttled_move_holds_up_no_producer_and_ends_when_the_throttle_is_raised() {
    with_partition(|cluster| async move {
        cluster.throttle_moves("1", 0).await;
        cluster.move_to("/b").await;
        let mut wire = cluster.connect(1).await;
        for _ in 0..10 {
            cluster.world.sleep(seconds(1.0)).await;
            let began = cluster.world.now();
            wire.produce(&produce_request(TOPIC, 0, batch_of("a"))).await.unwrap();
            assert_seconds(cluster.world.now().since(began), 0.0..0.5);
        }
        assert!(cluster.is_in("/a"));
        cluster.throttle_moves("1", i64::MAX).await;
        assert_seconds(cluster.until_in("/b").await, 0.0..3.0);
    });
}

#[test]
fn a_throttle_below_the_write_rate_is_a_notice_until_it_is_changed_or_the_move_is_cancelled() {
    with_partition(|cluster| async move {
        cluster.throttle_moves("1", 1_000).await;
        cluster.move_to("/b").await;
        for (rate, is_too_low) in [(1_000, true), (11_000, false), (2_000, true)] {
            cluster.throttle_moves("1", rate).await;
            assert_eq!(cluster.notices(), [""; 0]);
            for _ in 0..13 {
                cluster.fill(0, 2, 10_000).await;
                cluster.world.sleep(seconds(5.0)).await;
            }
            let notices = cluster.notices();
            let says_so = |notice: &String| notice.contains("letters-0") && notice.contains(&format!("is {rate};"));
            assert!(notices.len() == usize::from(is_too_low) && notices.iter().all(says_so), "{rate}: {notices:?}");
        }
        cluster.move_to("/a").await;
        assert_seconds(cluster.until(|cluster| cluster.notices().is_empty()).await, 0.0..1.0);
    });
}
