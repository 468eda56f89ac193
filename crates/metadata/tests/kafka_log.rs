//! Replays a metadata log that Apache Kafka 4.4 wrote. The image has the same records as the snapshot that Kafka took
//! of this log, byte for byte, but for Ottla's own tagged fields.
//!
//! `kafka/metadata.log` is the log of a controller with two brokers: topics made, altered, reassigned and deleted, configs of
//! every kind of resource, quotas, SCRAM users, access control entries, producer ids, a broker killed and one unregistered.

use std::collections::BTreeSet;

use bytes::Bytes;
use metadata::{Image, Loader, MetadataVersion};
use protocol::MetadataRecord;
use record::{Batches, Decompressor, Offset, OffsetAndEpoch, RecordError, Records};

const LOG: &[u8] = include_bytes!("kafka/metadata.log");
const SNAPSHOT: &[u8] = include_bytes!("kafka/00000000000000000323-0000000001.checkpoint");
/// The snapshot holds every record below this offset.
const SNAPSHOT_END: Offset = Offset(323);

/// The end of each batch in `bytes`, with its record values. Control batches have no values.
fn values(bytes: &[u8]) -> Vec<(OffsetAndEpoch, Vec<Bytes>)> {
    let mut batches = Vec::new();
    for batch in Batches::new(bytes) {
        let batch = batch.expect("Kafka wrote whole batches");
        let end = OffsetAndEpoch { epoch: batch.partition_leader_epoch(), offset: batch.next_offset() };
        let mut decompressor = Decompressor::default();
        let body = decompressor.body(&batch, 1 << 20).expect("it is not compressed");
        let records = Records::new(&batch, body).expect("whole records");
        let value = |record: Result<record::Record<'_>, RecordError>| {
            Bytes::copy_from_slice(record.expect("a whole record").value.expect("it has a value"))
        };
        let values = if batch.is_control() { Vec::new() } else { records.map(value).collect() };
        batches.push((end, values));
    }
    batches
}

fn replay(up_to: Offset) -> Loader {
    let mut loader = Loader::default();
    for (end, values) in values(LOG).into_iter().filter(|(end, _)| end.offset <= up_to) {
        values.iter().for_each(|value| loader.load(value).expect("Kafka's records fit"));
        loader.advance(end);
    }
    loader
}

fn snapshot_of(image: &Image) -> Vec<Bytes> {
    let without_own_fields = |value: Bytes| {
        let mut record = MetadataRecord::decode(&value).expect("it can be read");
        match &mut record {
            MetadataRecord::FeatureLevel(feature) => feature.unknown_tagged_fields.clear(),
            MetadataRecord::Partition(partition) => partition.unknown_tagged_fields.clear(),
            _ => return value,
        }
        record.encode(image.metadata_version().version_of(&record)).expect("it has been written before").into()
    };
    metadata::batches(image.clone()).flatten().map(without_own_fields).collect()
}

/// Decodes a record and sorts its broker features, which Kafka writes in hash map order.
fn in_order(value: &Bytes) -> MetadataRecord {
    let mut record = MetadataRecord::decode(value).expect("it can be read");
    if let MetadataRecord::RegisterBroker(broker) = &mut record {
        broker.features.sort_by(|one, other| one.name.cmp(&other.name));
    }
    record
}

#[test]
fn our_image_of_kafkas_log_is_kafkas_snapshot() {
    let loader = replay(SNAPSHOT_END);
    let ours: BTreeSet<Bytes> = snapshot_of(loader.image()).into_iter().collect();
    let theirs: BTreeSet<Bytes> = values(SNAPSHOT).into_iter().flat_map(|(_, values)| values).collect();
    let readable = |records: &BTreeSet<Bytes>, others: &BTreeSet<Bytes>| -> Vec<MetadataRecord> {
        records.difference(others).map(in_order).collect()
    };
    assert_eq!(readable(&ours, &theirs), readable(&theirs, &ours), "ours alone, and Kafka's alone");
    assert!(theirs.len() > 30, "{} records", theirs.len());
}

#[test]
fn every_record_of_kafkas_is_written_back_byte_for_byte() {
    let mut types = BTreeSet::new();
    for value in values(LOG).into_iter().chain(values(SNAPSHOT)).flat_map(|(_, values)| values) {
        let record = MetadataRecord::decode(&value).expect("it can be read");
        assert_eq!(record.encode(MetadataVersion::NEWEST.version_of(&record)).as_deref(), Ok(&value[..]), "{record:?}");
        types.insert(record.type_code());
    }
    assert!(types.len() >= 18, "the log shows only the types {types:?}");
}

#[test]
fn a_snapshot_of_kafkas_is_an_image_that_is_written_the_same() {
    let mut loader = Loader::default();
    loader.begin_snapshot();
    for value in values(SNAPSHOT).into_iter().flat_map(|(_, values)| values) {
        loader.load(&value).expect("Kafka's records fit");
    }
    assert_eq!(loader.image().topics.len(), 3, "{:?}", loader.image().topics);
    assert_eq!(snapshot_of(loader.image()), snapshot_of(replay(SNAPSHOT_END).image()));
}

#[test]
fn nothing_is_given_out_while_a_transaction_of_metadata_is_open() {
    let mut loader = Loader::default();
    let mut seen_open = false;
    for (end, values) in values(LOG).into_iter().filter(|(end, _)| end.offset <= SNAPSHOT_END) {
        for value in values {
            loader.load(&value).expect("Kafka's records fit");
            seen_open |= loader.is_in_transaction();
            assert_eq!(loader.take_update().is_none(), loader.is_in_transaction());
        }
        loader.advance(end);
    }
    assert!(seen_open, "a new cluster begins with a transaction");
}
