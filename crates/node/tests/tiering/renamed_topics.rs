//! Tests the producers of a topic that is restored under a new name. They number their batches for that name from 0.
use node::cluster_restore::RestoreOptions;
use record::{BatchBuilder, ProducerEpoch, ProducerId, Sequence};

use super::deleted_topics::{delete, restore_of, run, until_in_sync};
use super::fixture::*;
use super::restores::restore;

const NEW_NAME: &str = "mail";
const COMPACTED: &str = "cleanup.policy=compact min.compaction.lag.ms=86400000";

async fn produce(cluster: &BucketCluster, topic: &str, sequence: i32) -> i64 {
    let batch = BatchBuilder::default().with_producer(ProducerId(7), ProducerEpoch(0), Sequence(sequence), false);
    cluster.produce(topic, cluster.with_record(topic, batch, cluster.now_ms())).await
}

async fn restore_with_two_batches(cluster: &BucketCluster, replicas: &[i32], configs: &str, name: &str) {
    cluster.create(TOPIC, replicas, configs).await;
    assert_eq!([produce(cluster, TOPIC, 0).await, produce(cluster, TOPIC, 1).await], [0, 1]);

    let id = delete(cluster).await;
    run(cluster, restore_of(id, name, false)).await.unwrap();
    until_in_sync(cluster, id, replicas.len()).await;
}

#[test]
fn a_batch_is_a_duplicate_only_of_one_that_was_produced_under_the_same_name() {
    for configs in [TIERED, COMPACTED] {
        for (name, first) in [(TOPIC, 0), (NEW_NAME, 2)] {
            with_bucket(3, "", move |mut cluster| async move {
                restore_with_two_batches(&cluster, &[2, 3], configs, name).await;
                assert_eq!(produce(&cluster, name, 0).await, first);

                let leader = cluster.leader(name);
                cluster.stop(leader).await;
                cluster.sleep(5.0).await;
                for sequence in [0, 1, 1] {
                    assert_eq!(produce(&cluster, name, sequence).await, first + i64::from(sequence));
                }
            });
        }
    }
}

#[test]
fn a_restored_cluster_knows_that_a_topic_was_renamed() {
    with_bucket(1, "", |mut cluster| async move {
        restore_with_two_batches(&cluster, &[1], TIERED, NEW_NAME).await;
        let id = cluster.key(NEW_NAME).topic;
        cluster.sleep(120.0).await;

        cluster.lose_disk(1).await;
        restore(&cluster, 1, RestoreOptions::default()).await;
        cluster.start([1]).await.unwrap();
        until_in_sync(&cluster, id, 1).await;
        assert_eq!([produce(&cluster, NEW_NAME, 0).await, produce(&cluster, NEW_NAME, 0).await], [2, 2]);
    });
}
