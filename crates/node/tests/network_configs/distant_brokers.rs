//! Tests replication between zones: a packet takes 2 ms from one broker to another, and a sync takes 1 ms.
use std::time::Duration;

use env::sim::Settings;
use protocol::produce_response::ProduceResponse;
use protocol::{ApiKey, Message};

use super::assert_seconds;
use super::cluster::{BROKER_PORT, Cluster, TOPIC, steady, with_nodes_in};
use crate::test_client::records::{batch_of, produce_request};

const ONE_WAY: Duration = Duration::from_millis(2);
const SYNC: Duration = Duration::from_millis(1);

fn settings() -> Settings {
    let sync_ns = SYNC.as_nanos() as u64;
    Settings { sync_ns: sync_ns..sync_ns + 1, ..steady() }
}

impl Cluster {
    pub fn move_to_zones(&self) {
        for (one, other) in [(1, 2), (1, 3), (2, 3)] {
            let delay = ONE_WAY..ONE_WAY + Duration::from_nanos(1);
            self.world.slow_down(&self.machines[&one], &self.machines[&other], delay);
        }
    }

    /// Writes 40 MB to 100 partitions with five requests in flight, and returns how long that took.
    async fn write_to_100_partitions(&self) -> Duration {
        const REQUESTS: usize = 50;
        const IN_FLIGHT: usize = 5;
        let of_partition = |index| produce_request(TOPIC, index, batch_of(&"x".repeat(8_000)));
        let mut request = of_partition(0);
        for index in 1..100 {
            request.topic_data[0].partition_data.append(&mut of_partition(index).topic_data[0].partition_data);
        }
        let frame = protocol::encode_request(&request, 9, 7, Some("test")).unwrap();
        let (mut wire, began) = (self.connect(1).await, self.world.now());
        for turn in 0..REQUESTS + IN_FLIGHT {
            if turn >= IN_FLIGHT {
                let response = wire.receive().await.expect("a response");
                let (_, body) = protocol::decode_response_header(ApiKey::Produce, 9, &response).unwrap();
                let response = ProduceResponse::decode(9, body).unwrap();
                assert!(response.responses[0].partition_responses.iter().all(|partition| partition.error_code == 0));
            }
            if turn < REQUESTS {
                wire.send(&frame).await;
            }
        }
        self.world.now().since(began)
    }
}

#[test]
fn a_record_waits_for_one_round_trip_to_the_followers_and_for_one_sync() {
    const RECORDS: usize = 100;
    with_nodes_in(settings(), 3, &[], |cluster| async move {
        cluster.create(&[1, 2, 3]).await;
        cluster.move_to_zones();
        cluster.fill(0, 3, 1_000).await;
        let (mut wire, began) = (cluster.connect(1).await, cluster.world.now());
        let request = produce_request(TOPIC, 0, batch_of(&"x".repeat(1_000)));
        let earlier = cluster.recorder.sent(BROKER_PORT, ApiKey::Fetch).len();
        for _ in 0..RECORDS {
            wire.produce(&request).await.unwrap();
        }
        // The leader syncs meanwhile. The Fetch that reports one record is the one that waits for the next.
        let needed = (2 * ONE_WAY + SYNC).as_secs_f64();
        // A simulated sync delays only its thread's next step, so the round trip alone is the lower bound.
        assert_seconds(cluster.world.now().since(began) / RECORDS as u32, (2 * ONE_WAY).as_secs_f64()..1.25 * needed);
        let fetches = cluster.recorder.sent(BROKER_PORT, ApiKey::Fetch);
        for follower in [2, 3] {
            let count = fetches[earlier..].iter().filter(|sent| sent.from == follower).count();
            assert!(count.abs_diff(RECORDS) <= 1, "{count}");
        }
    });
}

#[test]
fn zones_cost_at_most_a_fifth_of_the_throughput_where_the_disks_are_the_limit() {
    let [near, distant] = [false, true].map(|is_distant| {
        with_nodes_in(settings(), 3, &[], move |cluster| async move {
            cluster.create_topic(TOPIC, 100, &[1, 2, 3]).await;
            cluster.write_to_100_partitions().await;
            for machine in cluster.machines.values() {
                machine.limit_disk(100 << 20);
            }
            if is_distant {
                cluster.move_to_zones();
            }
            cluster.write_to_100_partitions().await
        })
    });
    assert!(near >= distant.mul_f64(0.8), "{near:?} in one zone, and {distant:?} in three");
}
