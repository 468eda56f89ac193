//! What an adopted broker knows about the elections of Kafka's shutdown. It sets the truncated records of a leader epoch
//! aside only if the partition's `lossy_epoch` is a later one.
use std::path::Path;

use env::sim::World;
use metadata::Loader;
use protocol::partition_change_record::PartitionChangeRecord;
use protocol::partition_record::PartitionRecord;
use protocol::register_broker_record::RegisterBrokerRecord;
use protocol::{MetadataRecord, Uuid};
use quorum::kraft::LogCopy;
use storage::offline_inspection;

use super::kafka_files::{self, Files, SNAPSHOT, feature, id_of, topic};
use super::test_node::{BROKER, TestNode, with_world};

const LOG: &str = "/m/__cluster_metadata-0";

fn partition(leader_epoch: i32, leader: i32, isr: &[i32]) -> MetadataRecord {
    let (topic_id, replicas, isr) = (Uuid(id_of("letters").0), vec![1, 2, 3], isr.to_vec());
    PartitionRecord { topic_id, partition_id: 0, replicas, isr, leader, leader_epoch, ..Default::default() }.into()
}

/// Broker 1 has led epoch 3 with broker 2 in its ISR, and `successor` leads epoch 4. The log ends at offset 8, and there is
/// a snapshot at `snapshot_end` in which broker `stopping` is in a controlled shutdown.
fn after_handover(successor: i32, stopping: i32, snapshot_end: i64) -> Files {
    let (topic_id, isr) = (Uuid(id_of("letters").0), Some(vec![successor]));
    let election = PartitionChangeRecord { topic_id, partition_id: 0, isr, leader: successor, ..Default::default() };
    let mut files = BROKER.kafka_files(&[partition(3, 1, &[1, 2]), election.into()]);
    let broker = RegisterBrokerRecord { broker_id: stopping, in_controlled_shutdown: true, ..Default::default() };
    let state =
        [feature("metadata.version", 21), broker.into(), topic("letters"), partition(4, successor, &[successor])];
    files.insert(format!("{LOG}/{snapshot_end:020}-0000000005.checkpoint"), kafka_files::snapshot(5, &state));
    files
}

/// Adopts the files, and returns the end of the metadata log and the partition's `lossy_epoch`.
fn adopted(world: &World, files: &Files) -> (i64, i32) {
    let node = TestNode::with_files(world, BROKER, files);
    node.adopt().unwrap();
    let (disk, path) = (node.env().disk, Path::new("/m/metadata"));
    let log = LogCopy::read_ottla(&disk, path, &offline_inspection::lock(&*disk, path).unwrap()).unwrap();
    let mut loader = Loader::default();
    log.records.iter().for_each(|value| loader.load(value).unwrap());
    let partition = loader.image().topics.by_name("letters").unwrap().partitions.find(0).unwrap();
    (log.end.offset.0, partition.lossy_epoch.0)
}

#[test]
fn a_snapshot_of_the_shutdown_does_not_hide_whether_the_handover_was_clean() {
    with_world(|world| {
        for (successor, lossy_epoch) in [(2, 3), (3, 4)] {
            let mut files = after_handover(successor, 1, 8);
            assert_eq!(adopted(world, &files), (8, lossy_epoch), "from the older snapshot");
            files.remove(&format!("{LOG}/{SNAPSHOT}"));
            assert_eq!(adopted(world, &files), (8, lossy_epoch), "from offset 0");
        }
    });
}

#[test]
fn without_the_records_before_the_newest_snapshot_the_last_election_may_have_lost_records() {
    with_world(|world| {
        let mut files = after_handover(2, 1, 8);
        files.remove(&format!("{LOG}/00000000000000000000.log"));
        assert_eq!(adopted(world, &files), (8, 4), "the first segment is deleted");
        assert_eq!(adopted(world, &after_handover(2, 1, 9)), (9, 4), "the snapshot is ahead of the log");
        assert_eq!(adopted(world, &after_handover(2, 3, 8)), (8, 4), "the shutdown is another broker's");
    });
}
