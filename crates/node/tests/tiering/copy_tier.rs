//! Tests `ottla takeover copy-tier` when it is throttled and interrupted. An Ottla node stands in for Kafka, since the copy
//! uses only Kafka's protocol, and the target is another prefix of the same store.
use client::{Address, Client, ConnectionOptions};
use record::{BatchBuilder, Timestamp};
use takeover::tiered::{CopyOptions, CopyReport, copy_tier};
use tier::format::Head;
use tokio::sync::oneshot;

use super::fixture::*;
use crate::network_configs::cluster::BROKER_PORT;

/// Starts the command on the host of node 2, which does not run.
fn start_copy(cluster: &mut BucketCluster, bytes_per_second_max: u64) -> oneshot::Receiver<CopyReport> {
    cluster.keys.push("ottla.tier.url=s3://logs/target".to_owned());
    let config = cluster.config(2);
    let env = cluster.launch(2).env();
    let (sender, report) = oneshot::channel();
    let (source, spawn) = (Address::new(cluster.machines[&1].ip().to_string(), BROKER_PORT), env.spawn.clone());
    let command = async move {
        let connect = || Client::new(env.clone(), vec![source.clone()], ConnectionOptions::default());
        let options = CopyOptions { bytes_per_second_max, concurrent_partitions: 2 };
        drop(sender.send(Box::pin(copy_tier(&env, &connect, &config, options, &mut |_| {})).await.unwrap()));
    };
    spawn.task("copy-tier", Box::pin(command));
    report
}

/// The head of a topic in the target, and the batches of its objects.
fn copied(cluster: &BucketCluster, topic: &str) -> (Head, Vec<u8>) {
    let (key, names) = (cluster.key(topic), cluster.store.keys());
    let object =
        |name: String| cluster.store.object(names.iter().find(|it| it.starts_with("target/") && it.ends_with(&name))?);
    let head = object(key.head()).map(|bytes| Head::decode(key, &bytes).unwrap()).unwrap_or_default();
    let mut batches = Vec::new();
    for entry in &head.entries {
        batches.extend_from_slice(&object(key.object(&entry.id)).unwrap()[..entry.size_bytes as usize]);
    }
    (head, batches)
}

#[test]
fn the_rate_of_a_copy_limits_all_its_partitions_together() {
    // Each topic has 30 remote records of 10 kB. The last read, of three records, needs no wait after it.
    for (rate, expected) in [(30_000, 18.0..24.0), (1 << 30, 0.0..4.0)] {
        with_bucket(1, "", move |mut cluster| async move {
            for topic in [TOPIC, "other"] {
                cluster.create(topic, &[1], TIERED).await;
                cluster.write(topic, 31).await;
                cluster.until_it_is(30, |it| it.head(topic).tiered_end.0).await;
            }
            let began = cluster.world.now();
            let report = start_copy(&mut cluster, rate).await.unwrap();
            assert_seconds(cluster.world.now().since(began), expected);
            assert_eq!(Vec::from_iter(report.partitions.iter().map(|it| it.tiered_end)), [Some(30); 2]);
            assert_eq!(report.copied_bytes, cluster.head(TOPIC).size_bytes() + cluster.head("other").size_bytes());
        });
    }
}

#[test]
fn a_copy_that_was_killed_continues_at_its_head() {
    with_bucket(1, "", |mut cluster| async move {
        cluster.create(TOPIC, &[1], TIERED).await;
        cluster.configure("internal.segment.bytes=1100000").await;
        for value in 0..21 {
            let mut batch = BatchBuilder::default();
            batch.append(Timestamp(cluster.now_ms()), None, Some(&vec![value; 1_000_000]));
            cluster.produce(TOPIC, batch).await;
        }
        cluster.until_it_is(20, BucketCluster::tiered_end).await;
        let killed = start_copy(&mut cluster, 1_000_000);
        // An object takes 16 of these batches.
        cluster.until_it_is(16, |it| copied(it, TOPIC).0.tiered_end.0).await;
        cluster.sleep(1.0).await;
        cluster.kill_process(2).await;
        assert!(killed.await.is_err());

        let before = copied(&cluster, TOPIC).0;
        let report = start_copy(&mut cluster, 1 << 30).await.unwrap();
        let (head, batches) = copied(&cluster, TOPIC);
        assert_eq!((report.partitions[0].tiered_end, head.entries[0]), (Some(20), before.entries[0]));
        assert_eq!(report.copied_bytes, head.size_bytes() - before.size_bytes());
        let summary = |batch: record::BatchView<'_>| (batch.base_offset().0, batch.body()[100], batch.crc_is_valid());
        let found = Vec::from_iter(record::Batches::new(&batches).map(|batch| summary(batch.unwrap())));
        assert_eq!(found, Vec::from_iter((0..20).map(|offset| (offset, offset as u8, true))));
        assert_eq!(start_copy(&mut cluster, 1 << 30).await.unwrap().copied_bytes, 0);
    });
}
