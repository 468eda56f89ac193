//! Tests which replicas the catch-up fetcher takes, and when the steered rate applies to them.
use std::time::Duration;

use protocol::produce_request::ProduceRequest;
use replication::catch_up::Side;

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::throttles::OF_TOPIC;
use super::{assert_seconds, seconds};
use crate::test_client::records::{batch_of, produce_request};

const BUSY: &str = "busy";

impl Cluster {
    /// Produces to the topic [`BUSY`] until the condition holds. Returns how long that took, and the states of catch-up
    /// that broker 1 has gone through.
    async fn produce_until(&self, holds: impl Fn(&Cluster) -> bool) -> (Duration, Vec<&'static str>) {
        let (began, mut wire, mut states) = (self.world.now(), self.connect(1).await, Vec::new());
        while !holds(self) {
            assert!(self.world.now().since(began) < seconds(60.0), "the condition never held");
            wire.produce(&produce_request(BUSY, 0, batch_of("a"))).await.unwrap();
            states.push(self.running[&1].broker().replicas.limits().catch_up_status().state);
            self.world.sleep(seconds(0.01)).await;
        }
        states.dedup();
        (self.world.now().since(began), states)
    }

    fn catch_up_bytes(&self, broker: i32) -> u64 {
        self.running[&broker].broker().replicas.limits().catch_up_bytes(Side::Follower)
    }

    /// Writes batches of 500,000 bytes while broker 2 is down for `absence`, and starts it again.
    async fn restart_follower_behind(&mut self, batches: usize, absence: f64) {
        self.stop(2).await;
        let request = ProduceRequest { acks: 1, ..produce_request(TOPIC, 0, batch_of(&"x".repeat(500_000))) };
        let mut wire = self.connect(1).await;
        for _ in 0..batches {
            wire.produce(&request).await.unwrap();
        }
        self.world.sleep(seconds(absence)).await;
        self.start([2]).await.unwrap();
    }
}

fn has_joined(cluster: &Cluster) -> bool {
    cluster.partition().isr.contains(&record::BrokerId(2))
}

#[test]
fn a_source_with_producers_paces_a_target_that_has_none() {
    with_nodes(2, &[], |cluster| async move {
        cluster.create_topic(TOPIC, 1, &[1]).await;
        cluster.create_topic(BUSY, 1, &[1]).await;
        cluster.fill(0, 30, 500_000).await;
        cluster.reassign(1, &[1, 2]).await;
        let (took, states) = cluster.produce_until(has_joined).await;
        assert_eq!(states[..3], ["idle", "measuring", "steering"]);
        assert_seconds(took, 1.0..5.0);
        assert!(cluster.catch_up_bytes(2) > 13_000_000);
        assert_eq!(cluster.running[&2].broker().replicas.catching_up_count(), 0);
        cluster.world.sleep(seconds(1.0)).await;
        assert_eq!(cluster.running[&1].broker().fetch_sessions.len(), 1, "only the in-sync fetcher has a session");
    });
}

#[test]
fn a_move_has_no_limit_without_producers() {
    with_nodes(2, &[], |cluster| async move {
        cluster.create_topic(TOPIC, 1, &[1]).await;
        cluster.set(OF_TOPIC, TOPIC, "durability", "relaxed").await;
        cluster.fill(0, 30, 500_000).await;
        cluster.reassign(1, &[1, 2]).await;
        assert_seconds(cluster.until(has_joined).await, 0.0..1.0);
        assert_eq!(cluster.running[&1].broker().replicas.limits().catch_up_status().state, "unlimited");
    });
}

#[test]
fn a_returning_follower_is_paced_only_if_it_is_far_behind_and_neither_awaited_nor_needed_for_min_isr_or_a_second_copy()
{
    for (replicas, batches, absence, min_isr, is_paced) in [
        (3, 24, 40.0, "1", true),
        (3, 8, 40.0, "1", false),
        (3, 24, 1.0, "1", false),
        (3, 24, 40.0, "3", false),
        (2, 24, 40.0, "1", false),
    ] {
        with_nodes(replicas, &[], move |mut cluster| async move {
            cluster.create_topic(TOPIC, 1, &Vec::from_iter(1..=replicas)).await;
            cluster.create_topic(BUSY, 1, &[1]).await;
            cluster.set(OF_TOPIC, TOPIC, "min.insync.replicas", min_isr).await;
            cluster.restart_follower_behind(batches, absence).await;
            let (_, states) = cluster.produce_until(has_joined).await;
            let case = format!("{replicas} replicas, {batches} batches, {absence} s, min ISR {min_isr}");
            assert_eq!(states != ["idle"] && !states.is_empty(), is_paced, "{case}");
            // The catch-up fetcher also makes the second copy, but without a limit.
            assert_eq!(cluster.catch_up_bytes(2) > 0, is_paced || replicas == 2, "{case}");
        });
    }
}
