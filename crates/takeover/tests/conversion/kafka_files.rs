//! The files of a cleanly stopped Kafka node, built from Kafka's formats and not by the code under test.
use std::collections::BTreeMap;

use protocol::feature_level_record::FeatureLevelRecord;
use protocol::{MetadataRecord, Uuid};
use record::control_records::{ControlKind, EndTxnMarker};
use record::{BatchBuilder, Batches, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, TopicId};

/// The content of each file by its path.
pub type Files = BTreeMap<String, Vec<u8>>;

pub const CLUSTER_ID: &str = "MkU3OEVBNTcwNTJENDM2Qg";
pub const BROKER_EPOCH: i64 = 17;
pub const NOW: Timestamp = Timestamp(1_000_000);
pub const SNAPSHOT: &str = "00000000000000000004-0000000002.checkpoint";
/// Node 1 has voted for node 3 in an epoch without a leader so far.
pub const QUORUM_STATE: &str = r#"{"clusterId":"","leaderId":-1,"leaderEpoch":7,"votedId":3,"appliedOffset":0,"currentVoters":[{"voterId":1},{"voterId":2},{"voterId":3}],"data_version":0}"#;

/// The id of a directory or a topic, made from its name.
pub fn id_of(name: &str) -> TopicId {
    let mut id = [0x40; 16];
    id[..name.len()].copy_from_slice(name.as_bytes());
    TopicId(id)
}

pub fn meta_properties(directory: &str) -> String {
    format!(
        "#\n#Thu Jan 01 00:00:00 UTC 1970\ncluster.id={CLUSTER_ID}\ndirectory.id={}\nnode.id=1\nversion=1\n",
        id_of(directory)
    )
}

pub fn feature(name: &str, feature_level: i16) -> MetadataRecord {
    MetadataRecord::FeatureLevel(FeatureLevelRecord { name: name.to_owned(), feature_level, ..Default::default() })
}

pub fn topic(name: &str) -> MetadataRecord {
    let (name, topic_id) = (name.to_owned(), Uuid(id_of(name).0));
    MetadataRecord::Topic(protocol::topic_record::TopicRecord { name, topic_id, ..Default::default() })
}

pub fn metadata_batch(base: i64, epoch: i32, records: &[MetadataRecord]) -> Vec<u8> {
    let mut builder = BatchBuilder::default();
    (builder.base_offset, builder.partition_leader_epoch) = (Offset(base), LeaderEpoch(epoch));
    for record in records {
        // Version 1 of a registration has the flag of a controlled shutdown.
        let version = i16::from(matches!(record, MetadataRecord::RegisterBroker(_)));
        builder.append(NOW, None, Some(&record.encode(version).unwrap()));
    }
    builder.build()
}

pub fn snapshot(epoch: i32, records: &[MetadataRecord]) -> Vec<u8> {
    let control = |base, kind, value: &[u8]| {
        record::builder::control_batch(Offset(base), LeaderEpoch(epoch), NOW, &[(kind, value.to_vec())])
    };
    let footer = control(1 + records.len() as i64, ControlKind::SnapshotFooter, &[0; 3]);
    [control(0, ControlKind::SnapshotHeader, &[0; 11]), metadata_batch(1, epoch, records), footer].concat()
}

/// The batches behind the snapshot. `last` are the records at the log's end.
pub fn metadata_tail(last: &[MetadataRecord]) -> Vec<u8> {
    let last = [&[topic("uncommitted")], last].concat();
    [metadata_batch(4, 2, &[topic("numbers")]), metadata_batch(5, 5, &last)].concat()
}

/// A metadata log of two segments with a snapshot at offset 4, in the middle of the first.
pub fn add_metadata_log(files: &mut Files, directory: &str, last: &[MetadataRecord]) {
    let state = [feature("metadata.version", 20), feature("metadata.version", 21), topic("letters"), topic("empty")];
    let snapshot = snapshot(2, &state[1..]);
    let tail = metadata_tail(last);
    let (fourth, rest) = tail.split_at(Batches::new(&tail).next().unwrap().unwrap().size_bytes());
    let mut add = |name: &str, bytes: &[u8]| {
        files.insert(format!("{directory}/__cluster_metadata-0/{name}"), bytes.to_vec());
    };
    add(SNAPSHOT, &snapshot);
    add("00000000000000000000.log", &[&metadata_batch(0, 2, &state), fourth].concat());
    add("00000000000000000005.log", rest);
    add("00000000000000000005.index", &[]);
    add("quorum-state", QUORUM_STATE.as_bytes());
    files.insert(format!("{directory}/bootstrap.checkpoint"), snapshot);
}

/// The two segments of a partition. Producer 7 has aborted a transaction at 1 and 2, and has one open at 3.
pub fn segments() -> [Vec<u8>; 2] {
    let at = |offset: i64, epoch: i32, mut batch: Vec<u8>| {
        batch[..8].copy_from_slice(&offset.to_be_bytes());
        batch[12..16].copy_from_slice(&epoch.to_be_bytes());
        batch
    };
    let data = |mut builder: BatchBuilder, value: &str| {
        builder.append(NOW, None, Some(value.as_bytes()));
        builder.build()
    };
    let of_producer =
        |sequence| BatchBuilder::default().with_producer(ProducerId(7), ProducerEpoch(0), Sequence(sequence), true);
    let abort = EndTxnMarker { committed: false, coordinator_epoch: 0 };
    let marker = record::builder::end_txn_marker(NOW, ProducerId(7), ProducerEpoch(0), abort);
    [
        [at(0, 0, data(BatchBuilder::default(), "plain")), at(1, 0, data(of_producer(0), "aborted"))].concat(),
        [at(2, 3, marker), at(3, 3, data(of_producer(1), "open"))].concat(),
    ]
}

/// The entry of the aborted transaction in `.txnindex`.
pub fn aborted_transaction() -> Vec<u8> {
    [&[0, 0][..], &[7, 1, 2, 3].map(i64::to_be_bytes).concat()].concat()
}

fn producer_snapshot(sequence: i32, offset: i64, coordinator_epoch: i32) -> Vec<u8> {
    let fields: [&[u8]; 9] = [
        &1i32.to_be_bytes(),
        &7i64.to_be_bytes(),
        &0i16.to_be_bytes(),
        &sequence.to_be_bytes(),
        &offset.to_be_bytes(),
        &0i32.to_be_bytes(),
        &NOW.0.to_be_bytes(),
        &coordinator_epoch.to_be_bytes(),
        &offset.to_be_bytes(),
    ];
    let body = fields.concat();
    [&1i16.to_be_bytes()[..], &record::crc32c(&body).to_be_bytes(), &body].concat()
}

/// A log directory with partition 0 of `topic`, whose first record is deleted.
pub fn add_partition(files: &mut Files, directory: &str, topic: &str) {
    let mut add = |name: &str, bytes: &[u8]| drop(files.insert(format!("{directory}/{name}"), bytes.to_vec()));
    for (base, segment) in [0, 2].into_iter().zip(segments()) {
        add(&format!("{topic}-0/{base:020}.log"), &segment);
        add(&format!("{topic}-0/{base:020}.index"), &[]);
        add(&format!("{topic}-0/{base:020}.timeindex"), &[&NOW.0.to_be_bytes()[..], &[0; 4]].concat());
    }
    add(&format!("{topic}-0/{:020}.txnindex", 2), &aborted_transaction());
    add(&format!("{topic}-0/{:020}.snapshot", 2), &producer_snapshot(0, 1, -1));
    add(&format!("{topic}-0/{:020}.snapshot", 4), &producer_snapshot(1, 3, 0));
    add(&format!("{topic}-0/leader-epoch-checkpoint"), b"0\n2\n0 1\n3 2\n");
    add(&format!("{topic}-0/partition.metadata"), format!("version: 0\ntopic_id: {}", id_of(topic)).as_bytes());
    for (name, offset) in [("log-start-offset", 1), ("recovery-point-offset", 4), ("replication-offset", 4)] {
        add(&format!("{name}-checkpoint"), format!("0\n1\n{topic} 0 {offset}\n").as_bytes());
    }
    add("cleaner-offset-checkpoint", b"");
    add(".kafka_cleanshutdown", format!(r#"{{"version":0,"brokerEpoch":{BROKER_EPOCH}}}"#).as_bytes());
}
