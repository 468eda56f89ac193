//! Tests that retention frees the full disks of followers whose leader has records that they could not store.
use record::{BatchBuilder, Decompressor, Offset, Timestamp};
use replication::partition::Acks;
use storage::batch_validation::Origin;

use super::cluster::{TOPIC, with_nodes};
use super::damaged_replicas::log;
use super::seconds;
use super::throttles::OF_TOPIC;

const KEYS: [&str; 4] = [
    "metadata.log.dir=/metadata",
    "min.insync.replicas=2",
    "log.retention.ms=-1",
    "log.retention.check.interval.ms=10000",
];

#[test]
fn retention_frees_full_followers_that_lack_the_leader_s_last_records() {
    for restarts in [false, true] {
        with_nodes(3, &KEYS, move |mut cluster| async move {
            sim_cluster::fault_errors::FULL_DISK.expect();
            cluster.create(&[1, 2, 3]).await;
            cluster.fill(0, 20, 100_000).await;
            for id in [2, 3] {
                cluster.machines[&id].disk().mount("/data", 1 << 30, 1 << 30);
            }
            cluster.world.sleep(seconds(15.0)).await;

            let (now, mut batch) = (Timestamp(cluster.client.wall_ms()), BatchBuilder::default());
            batch.append(now, None, Some(&[0; 100_000]));
            let leader = cluster.running[&1].broker().replicas.partition(TOPIC, 0).unwrap();
            let origin = Origin::Client { produce_version: 12 };
            leader.append(&batch.build().into(), origin, Acks::Leader, now, &mut Decompressor::default()).unwrap();
            drop(leader);
            cluster.until(|it| it.partition().isr.len() == 1).await;
            if restarts {
                for id in [2, 3, 1] {
                    cluster.kill_process(id).await;
                }
                cluster.start([1, 2, 3]).await.unwrap();
            }
            cluster.world.sleep(seconds(30.0)).await;
            assert_eq!([1, 2, 3].map(|id| log(&cluster, id).ends().log_end.0), [21, 20, 20]);
            assert_eq!(log(&cluster, 1).ends().log_start, Offset::ZERO);

            cluster.set(OF_TOPIC, TOPIC, "retention.ms", "1000").await;
            cluster.until(|it| [2, 3].iter().all(|id| log(it, *id).size_bytes() < 200_000)).await;
        });
    }
}
