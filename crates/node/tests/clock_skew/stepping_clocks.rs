//! Tests the seconds in which all clocks have stepped, and the cluster time has not followed yet.
use std::time::Duration;

use protocol::ErrorCode;
use record::{BatchBuilder, Timestamp};
use sim_cluster::BROKER_PORT;

use super::cluster::{NODES, with_cluster};
use crate::test_client::TestConnection;
use crate::test_client::records::produce_request;

const HOUR_MS: i64 = 3_600_000;

#[test]
fn records_with_the_new_time_are_accepted_as_soon_as_all_clocks_step() {
    with_cluster(|mut cluster| async move {
        cluster.start(NODES).await.unwrap();
        let client = cluster.world.host("producer");
        let mut wire = TestConnection::open(&client, cluster.address(1, BROKER_PORT)).await;
        wire.create("letters", 3, &[("message.timestamp.before.max.ms", "3600000")]).await;
        cluster.world.sleep(Duration::from_secs(1)).await;
        let index = cluster.running[&1].broker().replicas.partitions("letters")[0].name().partition;
        let request = |ahead_ms: i64| {
            let mut batch = BatchBuilder::default();
            batch.append(Timestamp(cluster.machines[&1].wall_ms() + ahead_ms), None, Some(b"a"));
            produce_request("letters", index, batch)
        };

        for (offset, step_ms) in [(0, 5 * HOUR_MS), (1, -5 * HOUR_MS)] {
            cluster.world.sleep(Duration::from_secs(10)).await;
            NODES.into_iter().for_each(|id| cluster.shift_clock(id, step_ms));
            assert_eq!(wire.produce(&request(0)).await, Ok(offset));
            assert_eq!(wire.produce(&request(2 * HOUR_MS)).await, Err(ErrorCode::InvalidTimestamp));

            let clock = &cluster.running[&1].broker().env.clock;
            assert!((clock.host_wall_ms() - clock.wall_ms()).abs() > HOUR_MS, "the cluster time has followed already");
        }
    });
}
