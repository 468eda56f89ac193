//! Tests that retention frees the full disks of followers whose leader has records that they could not store.
use client::Session;
use client::admin::{delete_records, topics};
use client::consumer::fetcher::{Fetcher, Flow, Position};
use client::consumer::{RecordSink, positions};
use client::offset_lookup::{OffsetRange, OffsetSpec, Offsets};
use connections::{Address, ConnectionOptions};
use record::{BatchBuilder, Decompressor, Offset, Record, Timestamp, TopicPartition};
use replication::partition::Acks;
use storage::batch_validation::Origin;

use super::cluster::{BROKER_PORT, Cluster, TOPIC, with_nodes};
use super::damaged_replicas::{create_filled, damage, log};
use super::seconds;
use super::throttles::OF_TOPIC;
use crate::test_client::records::produce_request;

const KEYS: [&str; 4] = [
    "metadata.log.dir=/metadata",
    "min.insync.replicas=2",
    "log.retention.ms=-1",
    "log.retention.check.interval.ms=10000",
];

pub fn append_on_leader(cluster: &Cluster) {
    let now = Timestamp(cluster.client.wall_ms());
    let mut batch = BatchBuilder::default();
    batch.append(now, None, Some(&[0; 100_000]));

    let leader_id = cluster.partition().leader.expect("the partition has a leader").0;
    let leader = cluster.running[&leader_id].broker().replicas.partition(TOPIC, 0).unwrap();
    let origin = Origin::Client { produce_version: 12 };
    leader.append(&batch.build().into(), origin, Acks::Leader, now, &mut Decompressor::default()).unwrap();
}

fn session(cluster: &Cluster) -> Session {
    let address = Address::new(cluster.machines[&1].ip().to_string(), BROKER_PORT);
    Session::new(cluster.client.env(), vec![address], ConnectionOptions::default())
}

struct NoRecords;

impl RecordSink for NoRecords {
    fn write(&mut self, _: &TopicPartition, _: &Record<'_>) -> std::io::Result<Flow> {
        panic!("the response has a record");
    }

    fn flush(&mut self) -> std::io::Result<()> {
        Ok(())
    }

    fn warn(&mut self, _: &str) {}
}

/// Does what `ottla topic trim --to end` does.
pub fn begin_trim(cluster: &Cluster) {
    let session = session(cluster);
    let command = async move {
        let partitions = topics::select_partitions(&session, &[TOPIC.to_owned()], &[]).await.unwrap();
        let plan = delete_records::plan(&session, &partitions, OffsetSpec::End).await.unwrap();
        assert!(delete_records::execute(&session, &plan).await.unwrap().is_empty());
    };
    cluster.client.env().spawn.task("trim", Box::pin(command));
}

#[test]
fn retention_or_a_trim_frees_a_full_follower_after_a_restart_while_the_third_replica_is_away() {
    for trims in [false, true] {
        with_nodes(3, &KEYS, move |mut cluster| async move {
            sim_cluster::fault_errors::FULL_DISK.expect();
            cluster.create(&[1, 2, 3]).await;
            cluster.stop(3).await;
            cluster.fill(0, 20, 100_000).await;
            cluster.machines[&2].disk().mount("/data", 1 << 30, 1 << 30);
            cluster.world.sleep(seconds(15.0)).await;
            append_on_leader(&cluster);
            cluster.until(|it| it.partition().isr.len() == 1).await;

            cluster.kill_process(2).await;
            cluster.kill_process(1).await;
            cluster.start([1, 2]).await.unwrap();
            cluster.until(|it| it.partition().leader.is_some()).await;
            match trims {
                true => begin_trim(&cluster),
                false => cluster.set(OF_TOPIC, TOPIC, "retention.ms", "1000").await,
            }
            cluster.until(|it| log(it, 2).size_bytes() < 200_000).await;
        });
    }
}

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

            append_on_leader(&cluster);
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

#[test]
fn retention_frees_the_second_full_follower_although_writes_resume_with_the_first() {
    with_nodes(3, &KEYS[..3], |cluster| async move {
        sim_cluster::fault_errors::FULL_DISK.expect();
        cluster.create(&[1, 2, 3]).await;
        (0..20).for_each(|_| append_on_leader(&cluster));
        cluster.world.sleep(seconds(2.0)).await;

        // The high watermark stays at the end of the first follower.
        cluster.set(OF_TOPIC, TOPIC, "min.insync.replicas", "3").await;
        for id in [2, 3] {
            cluster.machines[&id].disk().mount("/data", 1 << 30, 1 << 30);
            cluster.world.sleep(seconds(15.0)).await;
            append_on_leader(&cluster);
            cluster.world.sleep(seconds(1.0)).await;
        }
        cluster.until(|it| it.partition().isr.len() == 1).await;
        assert_eq!([1, 2, 3].map(|id| log(&cluster, id).ends().log_end.0), [22, 20, 21]);

        cluster.set(OF_TOPIC, TOPIC, "retention.ms", "60000").await;
        let is_freed = |id| log(&cluster, id).size_bytes() < 200_000;
        for _ in 0..300 {
            if !is_freed(2) {
                cluster.world.sleep(seconds(1.0)).await;
            }
        }
        assert!(is_freed(2));

        cluster.machines[&2].disk().mount("/data", 1 << 30, 0);
        for _ in 0..12 {
            append_on_leader(&cluster);
            cluster.world.sleep(seconds(5.0)).await;
        }
        assert!(is_freed(3));
    });
}

#[test]
fn acknowledged_records_are_read_after_a_kill_although_one_full_follower_lacks_them() {
    with_nodes(3, &KEYS, |mut cluster| async move {
        sim_cluster::fault_errors::FULL_DISK.expect();
        cluster.create(&[1, 2, 3]).await;
        for id in [3, 2] {
            (0..10).for_each(|_| append_on_leader(&cluster));
            cluster.until(|it| it.partition().isr.len() == id as usize).await;
            cluster.world.sleep(seconds(1.0)).await;
            cluster.machines[&id].disk().mount("/data", 1 << 30, 1 << 30);
            cluster.world.sleep(seconds(15.0)).await;
        }
        append_on_leader(&cluster);
        cluster.until(|it| it.partition().isr.len() == 1).await;

        for id in [2, 3, 1] {
            cluster.kill_process(id).await;
        }
        cluster.start([1, 2, 3]).await.unwrap();
        cluster.world.sleep(seconds(60.0)).await;
        assert_eq!([1, 2, 3].map(|id| log(&cluster, id).ends().log_end.0), [21, 20, 10]);
        assert_eq!(cluster.connect(1).await.fetch(TOPIC, 0, 19).await.unwrap().len(), 1);

        let session = session(&cluster);
        let partitions = topics::select_partitions(&session, &[TOPIC.to_owned()], &[]).await.unwrap();
        for end in [None, Some(OffsetSpec::End)] {
            let range = OffsetRange { start: OffsetSpec::Start, end };
            let found = positions(&session, range, &partitions, &Offsets::new(), false).await;
            assert_eq!(found.is_ok(), end.is_none(), "only the end offset is unknown");
        }

        // A consumer whose next records are deleted goes on without the end offset too.
        let plan = delete_records::plan(&session, &partitions, OffsetSpec::End).await.unwrap();
        let deletion = delete_records::RecordDeletion { new_start: 5, ..plan.into_iter().next().unwrap() };
        assert!(delete_records::execute(&session, &[deletion]).await.unwrap().is_empty());

        let mut fetcher = Fetcher::new([(partitions[0].clone(), Position { next: 0, end: None })].into());
        fetcher.dispatch(&session, cluster.world.now());
        let completion = fetcher.completion().await;
        fetcher.complete(&session, completion, &mut NoRecords).await.unwrap();
        assert_eq!(fetcher.positions()[&partitions[0]].next, 5);
    });
}

#[test]
fn a_new_leader_with_uncommitted_records_is_trimmed_although_its_first_batch_is_damaged() {
    with_nodes(3, &KEYS, |mut cluster| async move {
        create_filled(&cluster, &[1, 2]).await;
        cluster.stop(2).await;
        append_on_leader(&cluster);
        cluster.stop(1).await;
        cluster.start([1]).await.unwrap();
        cluster.until(|it| it.partition().leader.is_some()).await;
        damage(&cluster, 1, 0..1);

        begin_trim(&cluster);
        cluster.until(|it| log(it, 1).ends().log_start == Offset(6)).await;
    });
}

#[test]
fn a_trim_of_many_partitions_waits_once_for_their_followers() {
    with_nodes(3, &KEYS, |cluster| async move {
        let names: Vec<String> = (0..24).map(|number| format!("topic-{number}")).collect();
        for (name, replicas) in names.iter().zip([[1, 2], [2, 3], [3, 1]].iter().cycle()) {
            cluster.create_named(name, replicas).await;
            let mut batch = BatchBuilder::default();
            batch.append(Timestamp(cluster.client.wall_ms()), None, None);
            cluster.connect(replicas[0]).await.produce(&produce_request(name, 0, batch)).await.unwrap();
        }

        let session = session(&cluster);
        let partitions = topics::select_partitions(&session, &names, &[]).await.unwrap();
        let plan = delete_records::plan(&session, &partitions, OffsetSpec::End).await.unwrap();
        assert!(plan.iter().all(|it| it.deleted_offsets == 1));

        let began = cluster.world.now();
        assert!(delete_records::execute(&session, &plan).await.unwrap().is_empty());
        assert!(cluster.world.now().since(began) < seconds(2.0));
    });
}
