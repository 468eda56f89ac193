//! Tests how long things take: the timers of coordinators, quotas, and waits for missing nodes. A busy machine makes a
//! real process late, so only simulated time can show that something is neither early nor late.
mod connections;
mod coordinators;
mod groups;
mod member;
mod missing_nodes;
mod offsets;
mod share_groups;
mod shutdown;
mod stopwatch;
mod throttling;
mod transactions;

use crate::network_configs::cluster::{Cluster, TOPIC, steady, with_nodes_in};

/// With these keys each internal topic has one partition with one replica, and no new group waits for more members.
const SMALL_COORDINATORS: &[&str] = &[
    "group.initial.rebalance.delay.ms=0",
    "group.streams.initial.rebalance.delay.ms=0",
    "offsets.topic.num.partitions=1",
    "offsets.topic.replication.factor=1",
    "share.coordinator.state.topic.min.isr=1",
    "share.coordinator.state.topic.num.partitions=1",
    "share.coordinator.state.topic.replication.factor=1",
    "transaction.state.log.min.isr=1",
    "transaction.state.log.num.partitions=1",
    "transaction.state.log.replication.factor=1",
];

/// With these keys a paused broker stays unfenced and in its ISRs for an hour.
const LONG_SESSIONS: &[&str] =
    &["broker.session.timeout.ms=3600000", "ottla.replica.stall.timeout.ms=0", "replica.lag.time.max.ms=3600000"];

/// Runs `test` without random stalls, once node 1 has [`TOPIC`].
fn with_topic<F: Future<Output = ()> + Send + 'static>(
    nodes: i32,
    keys: &[&str],
    test: impl FnOnce(Cluster) -> F + Send + 'static,
) {
    // The box lets all tests share one instance of the harness's code.
    let scenario: Box<dyn FnOnce(Cluster) -> env::BoxFuture<()> + Send> = Box::new(|cluster| {
        Box::pin(async move {
            cluster.create_named(TOPIC, &[1]).await;
            test(cluster).await;
        })
    });
    with_nodes_in(steady(), nodes, &[SMALL_COORDINATORS, keys].concat(), scenario);
}
