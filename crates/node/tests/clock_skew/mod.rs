//! Tests that a wrong clock on one node deletes nothing. In each test that node is the leader of some partitions, a
//! follower of others, and the coordinator of some groups and transactions.
pub mod cluster;
mod expiring_data;
mod shared_machines;
mod stepping_clocks;

use std::collections::BTreeSet;

use cluster::{Cluster, NODES, with_cluster};
use env::ClusterTime;
use expiring_data::Kind;
use protocol::elect_leaders_request::ElectLeadersRequest;
use record::Offset;

const MONTH_MS: i64 = 30 * 86_400_000;
const NOTHING: BTreeSet<Kind> = BTreeSet::new();

#[derive(Clone, Copy, Debug)]
enum Onset {
    WhileRunning,
    /// The whole cluster is down when the clock goes wrong, so no node remembers the right time.
    BeforeAllStart,
}

impl Cluster {
    fn cluster_time(&self, id: i32) -> ClusterTime {
        self.running[&id].broker().env.clock.cluster_time()
    }

    /// Sets one clock after the other ahead and right again, and returns whether a node has ever used the wrong time.
    async fn follows_clocks_that_are_ahead_in_turn(&self) -> bool {
        let mut follows = false;
        for wrong in [1, 2, 3, 2, 1, 3] {
            self.shift_clock(wrong, MONTH_MS);
            for _ in 0..50 {
                self.world.sleep(std::time::Duration::from_millis(100)).await;
                let mut times = self.running.values().map(|node| node.broker().env.clock.wall_ms());
                follows |= times.any(|wall_ms| wall_ms - self.true_time_ms() > MONTH_MS / 2);
            }
            self.shift_clock(wrong, -MONTH_MS);
        }
        follows
    }

    /// Fails over from the node with the wrong clock, then back with its clock fixed, and checks that nothing is lost.
    async fn expect_no_loss_after_repair(&mut self, wrong: i32, skew_ms: i64) {
        self.kill(wrong).await;
        assert_eq!(self.lost(&[1, 2]).await, NOTHING, "after the others have taken over from node {wrong}");
        self.shift_clock(wrong, -skew_ms);
        self.start([wrong]).await.unwrap();
        self.until_all_lead().await;
        assert_eq!(self.lost(&[1, 2]).await, NOTHING, "after node {wrong} has come back with the right time");
        assert!(self.is_compacted(1).await && self.is_compacted(2).await, "compaction has run");
    }
}

/// Runs the scenario once for each node, so that the wrong clock is also that of the active controller once.
fn one_wrong_clock(skew_ms: i64, onset: Onset) {
    let was_controller = NODES.map(|wrong| {
        with_cluster(move |mut cluster| async move {
            cluster.begin().await;
            cluster.write(1).await;
            match onset {
                Onset::WhileRunning => cluster.shift_clock(wrong, skew_ms),
                Onset::BeforeAllStart => {
                    cluster.kill_all(&NODES).await;
                    cluster.shift_clock(wrong, skew_ms);
                    cluster.start(NODES).await.unwrap();
                    cluster.until_all_lead().await;
                }
            }
            let is_controller = cluster.running[&wrong].broker().quorum.role().leads;
            cluster.write(2).await;
            assert_eq!(cluster.lost(&[1, 2]).await, NOTHING, "while the clock of node {wrong} is wrong");
            cluster.expect_no_loss_after_repair(wrong, skew_ms).await;
            is_controller
        })
    });
    assert!(was_controller.contains(&true) && was_controller.contains(&false), "{was_controller:?}");
}

#[test]
fn a_clock_that_jumps_ahead_deletes_nothing() {
    one_wrong_clock(MONTH_MS, Onset::WhileRunning);
}

#[test]
fn a_clock_that_jumps_back_deletes_nothing() {
    one_wrong_clock(-MONTH_MS, Onset::WhileRunning);
}

#[test]
fn a_clock_that_is_ahead_when_the_whole_cluster_starts_deletes_nothing() {
    one_wrong_clock(MONTH_MS, Onset::BeforeAllStart);
}

#[test]
fn a_clock_that_is_behind_when_the_whole_cluster_starts_deletes_nothing() {
    one_wrong_clock(-MONTH_MS, Onset::BeforeAllStart);
}

#[test]
fn two_nodes_that_cannot_tell_whose_clock_is_wrong_delete_nothing() {
    for skew_ms in [MONTH_MS, -MONTH_MS] {
        with_cluster(move |mut cluster| async move {
            cluster.begin().await;
            cluster.write(1).await;
            cluster.kill(3).await;
            cluster.let_expire().await;
            cluster.kill_all(&[1, 2]).await;
            cluster.shift_clock(2, skew_ms);
            cluster.start([1, 2]).await.unwrap();
            cluster.write(2).await;
            for id in [1, 2] {
                assert!(matches!(cluster.cluster_time(id), ClusterTime::Disputed { .. }));
            }
            assert_eq!(cluster.lost(&[1, 2]).await, NOTHING, "during the dispute");
            cluster.start([3]).await.unwrap();
            cluster.until_all_lead().await;
            assert_eq!(cluster.lost(&[1, 2]).await, NOTHING, "after a third clock has ended the dispute");
            cluster.expect_no_loss_after_repair(2, skew_ms).await;
        });
    }
}

#[test]
fn the_only_controller_deletes_nothing_while_it_is_alone_with_a_clock_that_is_ahead() {
    with_cluster(|mut cluster| async move {
        cluster.voters = 1;
        cluster.begin().await;
        cluster.write(1).await;
        cluster.kill_all(&[2, 3]).await;
        cluster.let_expire().await;
        cluster.kill(1).await;
        cluster.shift_clock(1, MONTH_MS);
        cluster.start([1]).await.unwrap();
        assert_eq!(cluster.lost(&[1]).await, NOTHING, "while it is alone");
        assert!(matches!(cluster.cluster_time(1), ClusterTime::Unknown { .. }));
        cluster.start([2, 3]).await.unwrap();
        cluster.until_all_lead().await;
        cluster.write(2).await;
        assert_eq!(cluster.lost(&[1, 2]).await, NOTHING, "after the brokers have come back");
        assert_eq!(cluster.running[&1].broker().env.clock.wall_ms().abs_diff(cluster.true_time_ms()) / 1000, 0);
    });
}

/// This test also proves that the other tests would notice the loss of each kind of data.
#[test]
fn everything_expires_once_a_majority_of_the_clocks_has_moved_on() {
    with_cluster(|mut cluster| async move {
        cluster.begin().await;
        cluster.write(1).await;
        cluster.shift_clock(1, MONTH_MS);
        cluster.shift_clock(2, MONTH_MS);
        cluster.let_expire().await;
        // Producer state is not expected to be lost, because it expires by the monotonic clock.
        let expected = [Kind::Offsets, Kind::OpenTransactions, Kind::Records, Kind::Tombstones, Kind::TransactionalIds];
        assert_eq!(cluster.lost(&[1]).await, expected.into());
        for index in 0..3 {
            // The abort marker at offset 1 expires too, if the leader wrote it before it had learned the new time.
            let starts = cluster.log_starts("events-1", index);
            let are_equal = starts == [Offset(1); 3] || starts == [Offset(2); 3];
            assert!(are_equal, "followers delete what their leader has: {starts:?}");
        }
    });
}

#[test]
fn producers_expire_at_their_own_interval_and_not_at_that_of_retention() {
    with_cluster(|mut cluster| async move {
        cluster.add_keys(&["producer.id.expiration.ms=3000", "log.retention.check.interval.ms=300000"]);
        cluster.begin().await;
        cluster.write(1).await;
        assert_eq!(cluster.lost(&[1]).await, [Kind::Producers].into());
    });
}

#[test]
fn a_shorter_expiry_is_held_back_until_most_files_have_it() {
    with_cluster(|mut cluster| async move {
        cluster.begin().await;
        cluster.write(1).await;
        cluster.world.sleep(std::time::Duration::from_secs(60)).await;
        cluster.add_keys(&[
            "offsets.retention.minutes=1",
            "producer.id.expiration.ms=3000",
            "transactional.id.expiration.ms=3000",
        ]);
        let expired = [Kind::Offsets, Kind::Producers, Kind::TransactionalIds];
        // Node 1 comes first, since it describes the producers of all partitions.
        for (restarted, lost, notices) in [(1, NOTHING, 3), (2, expired.into(), 0)] {
            cluster.kill(restarted).await;
            cluster.start([restarted]).await.unwrap();
            // A broker that differs gets its leaderships back only on request.
            cluster.let_expire().await;
            let election = ElectLeadersRequest { topic_partitions: None, timeout_ms: 10_000, ..Default::default() };
            cluster.ask_until(&election, 2, |_| true).await;
            cluster.until_all_lead().await;
            assert_eq!(cluster.lost(&[1]).await, lost);
            assert_eq!(cluster.running[&1].broker().replicas.deletion_hold_notices().len(), notices);
        }
    });
}

/// Each node still has the last reading of the clock that has just been corrected.
#[test]
fn clocks_that_are_ahead_one_right_after_the_other_form_no_majority() {
    with_cluster(|mut cluster| async move {
        cluster.begin().await;
        cluster.write(1).await;
        assert!(!cluster.follows_clocks_that_are_ahead_in_turn().await);
        assert_eq!(cluster.lost(&[1]).await, NOTHING);
    });
}
