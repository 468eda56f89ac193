//! Tests that the shutdown of a node in a healthy cluster waits for no timeout.
use crate::network_configs::assert_seconds;
use crate::network_configs::cluster::with_nodes;

#[test]
fn a_leader_stops_within_seconds_alone_and_among_three() {
    for nodes in [&[1][..], &[1, 2, 3]] {
        with_nodes(0, &[], move |mut cluster| async move {
            cluster.voters = nodes.len() as _;
            cluster.start(nodes.iter().copied()).await.unwrap();
            cluster.create(nodes).await;

            let began = cluster.world.now();
            cluster.stop(1).await;
            assert_seconds(cluster.world.now().since(began), 0.0..8.0);
        });
    }
}
