//! Test helpers that build transactional batches and markers, and read a log as a `read_committed` consumer does.
use std::collections::{BTreeSet, VecDeque};

use bytes::Bytes;
use record::builder::end_txn_marker;
use record::control_records::EndTxnMarker;
use record::{BatchBuilder, Batches, Decompressor, LeaderEpoch, Offset, ProducerEpoch, ProducerId, Records, Sequence};
use storage::batch_validation::{Origin, Rules, validate};
use storage::producer_state::TransactionVersion;
use storage::{AppendError, AppendedBatch, Log, Slice};

use super::harness::NOW;

pub const CLIENT: Origin = Origin::Client { produce_version: 12 };
pub const MARKER: Origin = Origin::Marker(TransactionVersion::V2);

pub fn append(log: &Log, bytes: Vec<u8>, origin: Origin) -> Result<AppendedBatch, AppendError> {
    let bytes = Bytes::from(bytes);
    let batch = validate(&bytes, &Rules::default(), origin, NOW, &mut Decompressor::default()).unwrap();
    log.append(&batch, &bytes, LeaderEpoch(1), NOW)
}

/// Builds a non-transactional batch with one record.
pub fn plain(key: Option<&[u8]>, value: Option<&[u8]>) -> Vec<u8> {
    let mut batch = BatchBuilder::default();
    batch.append(NOW, key, value);
    batch.build()
}

/// Builds a transactional batch with one record.
pub fn transactional(id: i64, epoch: i16, sequence: i32, key: Option<&[u8]>, value: Option<&[u8]>) -> Vec<u8> {
    let (id, epoch, sequence) = (ProducerId(id), ProducerEpoch(epoch), Sequence(sequence));
    let mut batch = BatchBuilder::default().with_producer(id, epoch, sequence, true);
    batch.append(NOW, key, value);
    batch.build()
}

pub fn end(id: i64, epoch: i16, committed: bool) -> Vec<u8> {
    end_txn_marker(NOW, ProducerId(id), ProducerEpoch(epoch), EndTxnMarker { committed, coordinator_epoch: 0 })
}

/// A record as the consumer delivers it to the application.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Delivered {
    pub offset: Offset,
    pub key: Option<Vec<u8>>,
    pub value: Option<Vec<u8>>,
}

/// Fetches once, and adds the delivered records to `seen`. Returns the next fetch offset.
pub fn fetch(log: &Log, from: Offset, bytes_max: usize, seen: &mut Vec<Delivered>) -> Offset {
    let up_to = log.first_unstable_offset().unwrap_or(log.ends().log_end);
    let read = log.read_blocking(from, bytes_max, up_to, true).unwrap();
    let mut aborted = log.aborted_transactions(from..read.end).unwrap();
    aborted.sort_by_key(|aborted| aborted.first_offset);
    let (mut aborted, mut skipped) = (VecDeque::from(aborted), BTreeSet::new());
    let mut next = from;
    for slice in read.slices {
        let bytes = match slice {
            Slice::Memory(bytes) => bytes,
            Slice::File(slice) => slice.read_checked().unwrap(),
        };
        for batch in Batches::new(&bytes) {
            let batch = batch.unwrap();
            assert!(batch.last_offset() < read.end, "{} is beyond the end of the read", batch.last_offset());
            next = batch.next_offset();
            while let Some(first) = aborted.pop_front_if(|first| first.first_offset <= batch.last_offset()) {
                skipped.insert(first.producer_id);
            }
            let records = || Records::new(&batch, batch.body()).unwrap().map(Result::unwrap);
            if batch.is_control() {
                if !EndTxnMarker::parse(&records().next().unwrap()).unwrap().committed {
                    skipped.remove(&batch.producer_id());
                }
            } else if !batch.is_transactional() || !skipped.contains(&batch.producer_id()) {
                seen.extend(records().map(|record| Delivered {
                    offset: record.offset,
                    key: record.key.map(<[u8]>::to_vec),
                    value: record.value.map(<[u8]>::to_vec),
                }));
            }
        }
    }
    next
}
