//! Tests who leads and is in sync while replicas are damaged, and that no copy or move destroys the last intact records.
use std::ops::Range;
use std::path::Path;
use std::sync::Arc;

use env::Disk;
use env::sim::disk::{Call, Fault};
use private_api::Query;
use private_api::health::DescribeHealth;
use private_api::repair::{ReadReplica, RepairTopic};
use private_api::verification::VerifyReplica;
use protocol::ErrorCode;
use protocol::create_acls_request::{AclCreation, CreateAclsRequest};
use record::{BrokerId, Timestamp};
use storage::{Log, LogDir};

use super::cluster::{Cluster, TOPIC, with_nodes};
use super::maintenance::lease;
use super::schema_registry::{allow, ask};
use super::seconds;
use crate::sasl_authentication::{authenticate, handshake};
use crate::test_client::TestConnection;
use crate::test_client::records::produce_request;

/// Each record gets a segment of its own.
pub const KEYS: [&str; 2] = ["log.roll.ms=100", "min.insync.replicas=2"];
/// The log directory is small, and can go back in time without the metadata log.
pub const RESTORABLE: [&str; 2] = ["metadata.log.dir=/metadata", "ottla.journal.file.bytes=1048576"];
const RECORDS: i64 = 6;

pub async fn create_filled(cluster: &Cluster, replicas: &[i32]) {
    sim_cluster::fault_errors::CORRUPTION.expect();
    cluster.create(replicas).await;
    for _ in 0..RECORDS {
        write(cluster).await;
    }
    cluster.world.sleep(seconds(3.0)).await;
}

async fn write(cluster: &Cluster) {
    cluster.world.sleep(seconds(0.5)).await;
    let mut batch = record::BatchBuilder::default();
    let now_ms = cluster.client.wall_ms();
    batch.append(Timestamp(now_ms), Some(&now_ms.to_be_bytes()), Some(b"value"));
    cluster.connect(leader(cluster)).await.produce(&produce_request(TOPIC, 0, batch)).await.unwrap();
}

fn leader(cluster: &Cluster) -> i32 {
    cluster.partition().leader.expect("it has a leader").0
}

fn is_in_isr(cluster: &Cluster, broker: i32) -> bool {
    cluster.partition().isr.contains(&BrokerId(broker))
}

pub fn log(cluster: &Cluster, broker: i32) -> Arc<Log> {
    cluster.running[&broker].broker().replicas.partition(TOPIC, 0).expect("it has a replica").log()
}

fn faulty(cluster: &Cluster, broker: i32) -> Vec<i64> {
    log(cluster, broker).faulty_ranges().iter().flat_map(|range| range.start.0..range.end.0).collect()
}

pub fn strays(cluster: &Cluster, broker: i32) -> usize {
    cluster.running[&broker].broker().replicas.directories().online().map(LogDir::strays_count).sum()
}

/// Flips a bit in each of these records, and lets the broker find that.
pub fn damage(cluster: &Cluster, broker: i32, offsets: Range<i64>) {
    let log = log(cluster, broker);
    let disk = cluster.machines[&broker].disk();
    for offset in offsets {
        let path = log.directory().join(format!("{offset:020}.log"));
        // A later sync would write the page again.
        disk.open(&path, env::OpenOptions::WRITE).unwrap().sync_data().unwrap();
        disk.rot(&path, 68, 1);
        disk.evict(&path);
        let read = log.read_blocking(record::Offset(offset), 1000, log.ends().log_end, true);
        if let Some(storage::Slice::File(slice)) = read.iter().flat_map(|read| &read.slices).next() {
            slice.read_checked().unwrap_err();
        }
        assert!(log.is_faulty_at(record::Offset(offset)));
    }
}

/// Stops the broker, and deletes the files of its log whose paths are wanted.
async fn delete_files(cluster: &mut Cluster, broker: i32, is_wanted: fn(&str) -> bool) {
    cluster.stop(broker).await;
    cluster.kill_process(broker).await;
    let disk = cluster.machines[&broker].disk();
    for (path, _) in disk.files().into_iter().filter(|(path, _)| path.contains(TOPIC) && is_wanted(path)) {
        disk.remove_file(Path::new(&path)).unwrap();
    }
}

/// Copies the broker's disk during a restart.
pub async fn back_up(cluster: &mut Cluster, broker: i32) -> env::sim::disk::Disk {
    cluster.stop(broker).await;
    let backup = cluster.machines[&broker].disk().fork();
    cluster.start([broker]).await.unwrap();
    backup
}

/// Stops the broker, and puts the older files of its log directory back. Only `last-commit` shows that there was more.
pub async fn restore(cluster: &mut Cluster, broker: i32, backup: &env::sim::disk::Disk) {
    sim_cluster::fault_errors::CORRUPTION.expect();
    cluster.world.sleep(seconds(1.0)).await;
    cluster.stop(broker).await;
    cluster.kill_process(broker).await;

    let disk = cluster.machines[&broker].disk();
    let is_restored = |(path, _): &(String, u64)| path.starts_with("/data/") && !path.ends_with("last-commit");
    for (path, _) in disk.files().into_iter().filter(is_restored) {
        disk.remove_file(Path::new(&path)).unwrap();
    }
    for (path, _) in backup.files().into_iter().filter(is_restored) {
        env::disk::replace_file(&disk, Path::new(&path), &backup.visible(&path).unwrap()).unwrap();
    }
}

pub async fn accept_loss(cluster: &mut Cluster, broker: i32) {
    env::disk::replace_file(&cluster.machines[&broker].disk(), Path::new("/data/accept-loss"), b"").unwrap();
    cluster.stop(broker).await;
    cluster.start([broker]).await.unwrap();
}

/// Renews the consent until the broker has no faulty range left.
pub async fn give_up(cluster: &Cluster, broker: i32, query: &RepairTopic) {
    let is_settled = |cluster: &Cluster| {
        let replicas = &cluster.running[&broker].broker().replicas;
        replicas.allow_give_up(query);
        replicas.describe_repairs(query).is_empty()
    };
    cluster.until(is_settled).await;
}

async fn refusal_of<Q: Query>(wire: &mut TestConnection, query: &Q) -> Option<ErrorCode> {
    let response = wire.ask(&client::inspect::request(query).unwrap(), 1).await.unwrap();
    client::inspect::result::<Q>(0, response).err().map(|failure| failure.code.unwrap())
}

pub async fn assert_reads(cluster: &Cluster, lost: Range<i64>) {
    cluster.world.sleep(seconds(3.0)).await;
    let mut wire = cluster.connect(leader(cluster)).await;
    for offset in 0..RECORDS {
        let expected = if lost.contains(&offset) { Err(ErrorCode::CorruptMessage) } else { Ok(offset) };
        assert_eq!(wire.fetch(TOPIC, 0, offset).await.map(|records| records[0].0), expected);
    }
}

#[test]
fn a_replica_without_its_files_joins_the_isr_only_once_it_has_the_records() {
    with_nodes(3, &KEYS, |mut cluster| async move {
        create_filled(&cluster, &[1, 2, 3]).await;
        for broker in [3, 2, 1] {
            delete_files(&mut cluster, broker, |_| true).await;
            cluster.start([broker]).await.unwrap();
            cluster.until(|it| is_in_isr(it, broker)).await;
            assert!(faulty(&cluster, broker).is_empty());
        }
        assert_reads(&cluster, 0..0).await;
    });
}

#[test]
fn a_repair_keeps_no_batch_of_another_partition_s_file_with_the_same_timestamps() {
    with_nodes(3, &["log.retention.ms=-1"], |mut cluster| async move {
        sim_cluster::fault_errors::CORRUPTION.expect();
        cluster.create(&[1, 2]).await;
        cluster.fill(0, 3, 100).await;
        let path = log(&cluster, 2).directory().join(format!("{:020}.log", 0));
        cluster.stop(2).await;
        cluster.kill_process(2).await;

        let foreign = crate::test_client::records::batch_of("foreign").build();
        env::disk::replace_file(&cluster.machines[&2].disk(), &path, &foreign).unwrap();
        cluster.start([2]).await.unwrap();
        cluster.until(|it| faulty(it, 2).is_empty() && is_in_isr(it, 2)).await;
        assert_eq!(log(&cluster, 2).size_bytes(), log(&cluster, 1).size_bytes());
    });
}

#[test]
fn the_intact_replica_leads_and_the_isr_keeps_its_minimum() {
    with_nodes(3, &KEYS, |mut cluster| async move {
        cluster.add_machine(4);
        cluster.start([4]).await.unwrap();
        create_filled(&cluster, &[2, 3, 4]).await;
        for broker in [2, 3] {
            // This prevents the repair.
            cluster.disconnect(broker, 4);
            damage(&cluster, broker, 1..2);
        }
        cluster.world.sleep(seconds(6.0)).await;
        assert_eq!((leader(&cluster), cluster.partition().isr.len()), (4, 2));
        for broker in [2, 3] {
            assert!(cluster.running[&broker].broker().replicas.damaged_replica_notice().is_some());
        }
    });
}

#[test]
fn a_damaged_member_of_the_isr_stores_new_records_and_its_election_loses_no_old_one() {
    with_nodes(3, &KEYS, |mut cluster| async move {
        create_filled(&cluster, &[2, 3]).await;
        // The first attempts at a repair cannot read the new segment back.
        let fault = Fault::input_output(Call::Read).on_path(TOPIC).on_path(".2.log");
        cluster.machines[&3].disk().inject(fault.times(3));
        damage(&cluster, 3, 1..2);
        cluster.world.sleep(seconds(3.0)).await;
        write(&cluster).await;

        cluster.stop(2).await;
        assert_reads(&cluster, 1..2).await;
        assert_eq!(log(&cluster, 3).ends().durable_end.0, RECORDS + 1);
        assert!(cluster.running[&3].broker().replicas.damaged_replica_notice().is_some());

        let lossy_epoch = cluster.partition().lossy_epoch;
        cluster.start([2]).await.unwrap();
        cluster.until(|it| leader(it) == 2 && faulty(it, 3).is_empty()).await;
        assert_eq!(cluster.partition().lossy_epoch, lossy_epoch, "the handover raises no alarm");
        assert_reads(&cluster, 0..0).await;
    });
}

#[test]
fn a_damaged_replica_whose_repair_is_stuck_joins_only_an_isr_that_is_below_its_minimum() {
    with_nodes(3, &KEYS, |mut cluster| async move {
        cluster.add_machine(4);
        cluster.start([4]).await.unwrap();
        create_filled(&cluster, &[2, 3, 4]).await;
        let is_full = Fault::no_space(Call::Write).on_path(TOPIC).on_path(".2.log");
        cluster.machines[&3].disk().inject(is_full.times(u64::MAX));
        damage(&cluster, 3, 1..2);
        cluster.world.sleep(seconds(90.0)).await;
        assert!(!is_in_isr(&cluster, 3) && faulty(&cluster, 3) == [1]);

        cluster.stop(4).await;
        cluster.until(|it| is_in_isr(it, 3)).await;
        write(&cluster).await;
        assert_eq!(leader(&cluster), 2);

        cluster.start([4]).await.unwrap();
        cluster.until(|it| is_in_isr(it, 4) && !is_in_isr(it, 3)).await;
        assert_reads(&cluster, 0..0).await;
    });
}

#[test]
fn a_member_of_the_isr_that_lacks_more_than_another_does_not_let_that_one_stop() {
    with_nodes(3, &KEYS[..1], |mut cluster| async move {
        create_filled(&cluster, &[2, 3]).await;
        damage(&cluster, 2, 0..1);
        damage(&cluster, 3, 0..1);
        cluster.world.sleep(seconds(5.0)).await;
        cluster.until(|it| it.partition().isr.len() == 2).await;

        cluster.disconnect(2, 3);
        damage(&cluster, 3, 1..RECORDS);
        cluster.world.sleep(seconds(3.0)).await;
        assert!(is_in_isr(&cluster, 3));
        assert!(lease(&cluster, 1, 2).await.unwrap_err().contains("letters-0"));

        // A range that nobody has is no obstacle.
        cluster.world.heal();
        cluster.until(|it| faulty(it, 3) == [0]).await;
        cluster.world.sleep(seconds(3.0)).await;
        assert_eq!(lease(&cluster, 1, 2).await, Ok(()));

        delete_files(&mut cluster, 2, |_| true).await;
        cluster.start([2]).await.unwrap();
        cluster.until(|it| is_in_isr(it, 2) || it.image().operations.maintenance().is_none()).await;
        assert_eq!(faulty(&cluster, 2), [0]);
    });
}

#[test]
fn if_all_replicas_have_an_unknown_end_writes_wait_for_accept_loss_on_the_leader() {
    with_nodes(3, &RESTORABLE, |mut cluster| async move {
        create_filled(&cluster, &[2, 3]).await;
        let mut backups = Vec::new();
        for broker in [2, 3] {
            backups.push((broker, back_up(&mut cluster, broker).await));
            cluster.until(|it| is_in_isr(it, broker)).await;
        }
        write(&cluster).await;
        for (broker, backup) in &backups {
            restore(&mut cluster, *broker, backup).await;
        }
        cluster.start([2, 3]).await.unwrap();

        // Not even a new replica, whose copy has no damage, takes over.
        cluster.until(|it| it.partition().leader.is_some()).await;
        cluster.reassign(1, &[2, 3, 1]).await;
        cluster.world.sleep(seconds(40.0)).await;
        let leader = leader(&cluster);
        assert!(log(&cluster, leader).has_unknown_end() && cluster.partition().isr.len() == 1);
        for broker in 1..=3 {
            let problems = ask(&cluster, broker, &DescribeHealth {}).await.problems.join("\n");
            assert_eq!(problems.contains("in /data, create the file accept-loss"), broker == leader, "{problems}");
        }

        accept_loss(&mut cluster, leader).await;
        cluster.until(|it| it.partition().isr.len() == 3 && strays(it, 2) + strays(it, 3) == 0).await;
        write(&cluster).await;
        assert_reads(&cluster, 0..0).await;
    });
}

#[test]
fn cluster_action_suffices_for_a_repair_and_a_user_of_the_topic_is_refused() {
    let keys = [
        KEYS[0],
        "listeners=PLAINTEXT://{ip}:9092,SASL_PLAINTEXT://{ip}:9094",
        "listener.security.protocol.map=PLAINTEXT:PLAINTEXT,SASL_PLAINTEXT:SASL_PLAINTEXT,CONTROLLER:PLAINTEXT",
        "security.inter.broker.protocol=SASL_PLAINTEXT",
        "sasl.enabled.mechanisms=PLAIN",
        "sasl.mechanism.inter.broker.protocol=PLAIN",
        "listener.name.sasl_plaintext.plain.sasl.jaas.config=org.apache.kafka.common.security.plain.PlainLoginModule \
         required username=\"broker\" password=\"b-secret\" user_broker=\"b-secret\" user_alice=\"a-secret\";",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
    ];
    with_nodes(2, &keys, |cluster| async move {
        let creations = vec![AclCreation {
            resource_type: 4,
            resource_name: "kafka-cluster".to_owned(),
            resource_pattern_type: 3,
            principal: "User:broker".to_owned(),
            host: "*".to_owned(),
            operation: metadata::Operation::ClusterAction.code(),
            permission_type: 3,
            ..Default::default()
        }];
        cluster.connect(1).await.ask(&CreateAclsRequest { creations, ..Default::default() }, 3).await.unwrap();
        allow(&cluster, "alice", metadata::Operation::Read, TOPIC).await;
        allow(&cluster, "alice", metadata::Operation::Write, TOPIC).await;

        create_filled(&cluster, &[1, 2]).await;
        damage(&cluster, 1, 1..2);
        damage(&cluster, 2, 3..4);
        cluster.until(|it| faulty(it, 1).is_empty() && faulty(it, 2).is_empty()).await;
        assert_reads(&cluster, 0..0).await;

        let mut wire = TestConnection::open(&cluster.client, cluster.address(1, 9094)).await;
        handshake(&mut wire, "PLAIN").await;
        assert_eq!(authenticate(&mut wire, "\0alice\0a-secret").await.error_code, 0);

        let topic_id = log(&cluster, 1).topic_id().0;
        let read = ReadReplica { topic_id, partition: 0, offset: 0, earliest_epoch: None, skips_bad_blocks: false };
        assert_eq!(refusal_of(&mut wire, &read).await, Some(ErrorCode::ClusterAuthorizationFailed));
        let verify =
            VerifyReplica { topic: TOPIC.to_owned(), topic_id, partition: 0, offsets: 0..1, differences: None };
        assert_eq!(refusal_of(&mut wire, &verify).await, Some(ErrorCode::ClusterAuthorizationFailed));

        let list = RepairTopic { topic: TOPIC.to_owned(), ..RepairTopic::default() };
        assert_eq!(refusal_of(&mut wire, &list).await, None);
        let give_up = RepairTopic { give_up: vec![(0, 0..RECORDS)], ..list };
        assert_eq!(refusal_of(&mut wire, &give_up).await, Some(ErrorCode::TopicAuthorizationFailed));
    });
}

#[test]
fn without_the_oldest_segments_on_all_brokers_the_isr_becomes_full() {
    with_nodes(3, &KEYS, |mut cluster| async move {
        create_filled(&cluster, &[1, 2, 3]).await;
        for broker in [3, 2, 1] {
            delete_files(&mut cluster, broker, |path| path.ends_with("0.log") || path.ends_with("1.log")).await;
        }
        cluster.start(1..=3).await.unwrap();
        cluster.until(|it| it.partition().isr.len() == 3).await;
        write(&cluster).await;
        assert_reads(&cluster, 0..2).await;
        assert_eq!(cluster.running[&2].broker().replicas.damaged_replica_notice(), None);
    });
}

#[test]
fn a_range_that_nobody_has_blocks_no_move_and_stays_faulty() {
    with_nodes(3, &[KEYS[0], "log.dirs=/a,/b"], |mut cluster| async move {
        create_filled(&cluster, &[1]).await;
        damage(&cluster, 1, 4..RECORDS);
        for path in ["/a", "/b", "/a"] {
            cluster.move_to(path).await;
            cluster.until_in(path).await;
        }
        assert_eq!(faulty(&cluster, 1), [4, 5]);

        cluster.reassign(1, &[2, 3]).await;
        cluster.until(|it| it.partition().replicas.len() == 2 && strays(it, 1) == 0).await;
        write(&cluster).await;
        cluster.cut_power(3).await;
        cluster.start([3]).await.unwrap();
        cluster.until(|it| is_in_isr(it, 3)).await;
        assert_eq!(faulty(&cluster, 3), [4, 5]);
        assert_reads(&cluster, 4..RECORDS).await;
    });
}

#[test]
fn a_reassignment_waits_until_the_remaining_replica_has_the_records_of_the_removed_one() {
    with_nodes(3, &KEYS, |cluster| async move {
        create_filled(&cluster, &[2, 3]).await;
        cluster.disconnect(2, 3);
        damage(&cluster, 2, 1..2);
        damage(&cluster, 3, 3..4);
        cluster.world.sleep(seconds(3.0)).await;
        cluster.reassign(1, &[2]).await;
        cluster.world.sleep(seconds(5.0)).await;
        assert_eq!(cluster.partition().replicas.len(), 2);

        cluster.world.heal();
        cluster.until(|it| it.partition().replicas.len() == 1).await;
        assert_reads(&cluster, 0..0).await;
    });
}

#[test]
fn a_stray_with_the_last_intact_copy_stays_until_it_has_repaired_the_replicas() {
    with_nodes(3, &KEYS, |mut cluster| async move {
        create_filled(&cluster, &[2, 3]).await;
        cluster.stop(3).await;
        damage(&cluster, 2, 1..2);
        cluster.world.sleep(seconds(3.0)).await;
        cluster.reassign(1, &[2]).await;
        cluster.disconnect(2, 3);
        cluster.start([3]).await.unwrap();
        cluster.world.sleep(seconds(10.0)).await;
        assert_eq!(strays(&cluster, 3), 1);
        assert!(cluster.running[&3].broker().replicas.copy_notices()[0].contains("do not delete it"));

        cluster.world.heal();
        cluster.until(|it| strays(it, 3) == 0).await;
        assert_reads(&cluster, 0..0).await;
    });
}

#[test]
fn a_range_that_a_copy_has_passed_is_repaired_when_its_records_come_back() {
    with_nodes(3, &KEYS, |mut cluster| async move {
        create_filled(&cluster, &[2, 3]).await;
        cluster.stop(3).await;
        damage(&cluster, 2, 0..2);
        cluster.reassign(1, &[1]).await;
        cluster.until(|it| it.partition().replicas.len() == 1).await;
        assert_reads(&cluster, 0..2).await;

        cluster.start([3]).await.unwrap();
        cluster.until(|it| strays(it, 3) == 0).await;
        assert_reads(&cluster, 0..0).await;
    });
}

#[test]
fn a_log_that_is_copied_again_stays_across_a_restart_until_the_copy_is_in_sync() {
    with_nodes(3, &KEYS, |mut cluster| async move {
        create_filled(&cluster, &[3, 2, 1]).await;
        // No file of this directory can be read, not even a new one, so there is no repair in place.
        let directory = format!("{}/", log(&cluster, 3).directory().display());
        let fault = Fault::input_output(Call::Read).on_path(&directory).on_path(".log");
        cluster.machines[&3].disk().inject(fault.times(u64::MAX));
        cluster.connect(3).await.fetch(TOPIC, 0, 0).await.unwrap_err();

        cluster.until(|it| strays(it, 3) == 1).await;
        cluster.disconnect(2, 3);
        cluster.stop(3).await;
        cluster.start([3]).await.unwrap();
        cluster.world.sleep(seconds(10.0)).await;
        assert_eq!((strays(&cluster, 3), is_in_isr(&cluster, 3)), (1, false));

        cluster.world.heal();
        cluster.until(|it| is_in_isr(it, 3) && strays(it, 3) == 0).await;
    });
}

#[test]
fn a_log_that_is_copied_again_is_kept_for_a_record_that_the_leader_has_given_up_before_a_restart() {
    with_nodes(3, &KEYS, |mut cluster| async move {
        sim_cluster::expect_errors(&["a stray log is kept and not served"]);
        create_filled(&cluster, &[2, 1, 3]).await;
        let disk = |cluster: &Cluster| cluster.machines[&3].disk();
        let directory = log(&cluster, 3).directory().to_owned();
        let path = directory.join(format!("{:020}.log", 2));
        let backup = disk(&cluster).visible(&path).unwrap();
        (1..=3).for_each(|broker| damage(&cluster, broker, 2..3));

        let query = RepairTopic { topic: TOPIC.to_owned(), give_up: vec![(0, 2..3)], ..RepairTopic::default() };
        // Broker 1 would not give the record up once broker 3 is down, or has it again. Broker 3 must not copy that yet, so
        // this waits until its attempts have become rare.
        cluster.world.sleep(seconds(20.0)).await;
        tokio::join!(give_up(&cluster, 2, &query), give_up(&cluster, 1, &query));
        assert!(!faulty(&cluster, 3).is_empty());
        cluster.kill(3).await;
        env::disk::replace_file(&disk(&cluster), &path, &backup).unwrap();
        cluster.start([3]).await.unwrap();
        cluster.until(|it| faulty(it, 3).is_empty() && is_in_isr(it, 3)).await;
        assert_eq!(disk(&cluster).visible(&path), Some(backup.clone()));

        let fault = Fault::input_output(Call::Read).on_path(&format!("{}/", directory.display())).on_path(".log");
        disk(&cluster).inject(fault.times(u64::MAX));
        disk(&cluster).evict(directory.join(format!("{:020}.log", 0)));
        assert!(log(&cluster, 3).read_chunk(record::Offset(0)..record::Offset(1)).await.unwrap().is_err());
        cluster.until(|it| strays(it, 3) == 1 && is_in_isr(it, 3)).await;

        cluster.stop(3).await;
        disk(&cluster).clear_faults();
        cluster.start([3]).await.unwrap();
        cluster.until(|it| is_in_isr(it, 3)).await;
        cluster.world.sleep(seconds(60.0)).await;
        assert_eq!((strays(&cluster, 3), disk(&cluster).visible(&path)), (1, Some(backup)));
    });
}
