//! Measures a copy from broker 1 to broker 2 beside a light producer, on disks of limited bandwidth.
use std::time::Duration;

use super::cluster::{Cluster, TOPIC, steady, with_nodes_in};
use super::seconds;
use crate::test_client::records::{batch_of, produce_request};

const BUSY: &str = "busy";
const DISK_BYTES_PER_SECOND: u64 = 100 << 20;
const BATCHES: usize = 4_500;
const BATCH_BYTES: usize = 32_000;
/// The speed is measured between these sizes of the copy: after the probe, and before the in-sync fetcher takes over.
const MEASURED_BYTES: [u64; 2] = [100_000_000, 140_000_000];

impl Cluster {
    /// Writes a record to [`BUSY`] every 2 ms until the condition holds, and returns the latencies.
    async fn latencies_until(&self, holds: impl Fn(&Cluster) -> bool) -> Vec<Duration> {
        let (began, mut wire, mut latencies) = (self.world.now(), self.connect(1).await, Vec::new());
        while !holds(self) {
            let sent_at = self.world.now();
            assert!(sent_at.since(began) < seconds(15.0), "the condition never held");
            wire.produce(&produce_request(BUSY, 0, batch_of("a"))).await.unwrap();
            latencies.push(self.world.now().since(sent_at));
            self.world.sleep(seconds(0.002)).await;
        }
        latencies
    }

    /// Waits until the second in every 20 is over in which all brokers measure their baselines.
    async fn pass_baseline_pause(&self) {
        let wall_ms = self.machines[&1].env().clock.wall_ms();
        self.world.sleep(Duration::from_millis((1_500 - wall_ms).rem_euclid(20_000) as u64)).await;
    }
}

fn p99(mut latencies: Vec<Duration>) -> Duration {
    latencies.sort_unstable();
    latencies[latencies.len() * 99 / 100]
}

/// Checks the speed of the copy. With `is_noisy`, the producer suffers a delay that the copy has not caused, and that
/// drives the steering to its floor. Otherwise its p99 is checked too.
fn check_copy(lacks_replica: bool, is_noisy: bool, share_min: f64) {
    with_nodes_in(steady(), 3, &[], move |mut cluster| async move {
        let replicas: &[i32] = if lacks_replica { &[1, 3, 2] } else { &[1] };
        cluster.create_topic(TOPIC, 1, replicas).await;
        cluster.create_topic(BUSY, 1, &[1, 3, 2]).await;
        let baseline_end = cluster.world.now() + seconds(1.0);
        let before = p99(cluster.latencies_until(|cluster| cluster.world.now() > baseline_end).await);
        if lacks_replica {
            cluster.stop(2).await;
            cluster.kill(2).await;
        }
        cluster.fill(0, BATCHES, BATCH_BYTES).await;
        cluster.world.sleep(seconds(40.0)).await;
        cluster.pass_baseline_pause().await;
        for machine in cluster.machines.values() {
            machine.limit_disk(DISK_BYTES_PER_SECOND);
        }
        if lacks_replica {
            cluster.start([2]).await.unwrap();
        } else {
            cluster.reassign(1, &[1, 2]).await;
        }
        let state = |cluster: &Cluster| cluster.running[&1].broker().replicas.limits().catch_up_status().state;
        cluster.latencies_until(|cluster| state(cluster) == "steering").await;
        if is_noisy {
            cluster.world.slow_down(&cluster.machines[&1], &cluster.machines[&3], seconds(0.008)..seconds(0.009));
        }
        let mut latencies = cluster.latencies_until(|cluster| cluster.size_bytes(2, 0) >= MEASURED_BYTES[0]).await;
        let (began, size_bytes) = (cluster.world.now(), cluster.size_bytes(2, 0));
        latencies.extend(cluster.latencies_until(|cluster| cluster.size_bytes(2, 0) >= MEASURED_BYTES[1]).await);
        let rate = (cluster.size_bytes(2, 0) - size_bytes) as f64 / cluster.world.now().since(began).as_secs_f64();
        let (share, during) = (rate / DISK_BYTES_PER_SECOND as f64, p99(latencies));
        let figures = format!("{share:.2} of the disk's speed; a p99 of {before:?} before, and {during:?} meanwhile");
        assert!(share >= share_min, "{figures}");
        assert!(is_noisy || during <= 2 * before + seconds(0.01), "{figures}");
    });
}

#[test]
fn a_move_reaches_a_quarter_of_the_disks_speed_and_hardly_delays_a_producer() {
    check_copy(false, false, 0.25);
}

#[test]
fn a_move_keeps_a_quarter_of_the_disks_speed_in_noise() {
    check_copy(false, true, 0.25);
}

#[test]
fn a_partition_that_lacks_a_replica_reaches_half_of_the_disks_speed_and_hardly_delays_a_producer() {
    check_copy(true, false, 0.5);
}

#[test]
fn a_partition_that_lacks_a_replica_keeps_half_of_the_disks_speed_in_noise() {
    check_copy(true, true, 0.5);
}
