//! Builds record batches of random size. Each record ends in a serial number, its mark, by which the simulated disk
//! tracks whether it is durable.
use std::ops::Range;
use std::sync::LazyLock;

use bytes::Bytes;
use env::sim::SeededRng;
use record::{BatchBuilder, BatchView, Compression, ProducerEpoch, ProducerId, Sequence, Timestamp};

use crate::invariant_checks::compaction::KeyedRecord;
use crate::invariant_checks::record_invariants::{BatchKey, MARK_PREFIX, UNTRACKED_PREFIX};

pub struct BuiltBatch {
    pub bytes: Bytes,
    pub key: BatchKey,
    pub records: i32,
    /// The serial number of the first record. The other records are numbered consecutively.
    pub first_mark: u64,
    /// The serial number of the last record, or `None` if the batch is compressed.
    pub mark: Option<u64>,
    /// The individual records, if the batch is for a compacted topic.
    pub keyed: Vec<KeyedRecord>,
}

impl BuiltBatch {
    pub fn view(&self) -> BatchView<'_> {
        BatchView::parse(&self.bytes).expect("a batch of ours")
    }
}

const CODECS: [Compression; 4] = [Compression::Gzip, Compression::Snappy, Compression::Lz4, Compression::Zstd];
/// The text that pads record values. It never contains the first byte of a serial number's prefix.
static FILLER: LazyLock<Vec<u8>> = LazyLock::new(|| {
    let words = b"the quick brown fox jumps over the lazy dog, and so on and on...";
    words.iter().copied().cycle().take(VALUE_BYTES_MAX + words.len()).collect()
});
const VALUE_BYTES_MAX: usize = 120_000;

/// Builds one batch. `marks` returns the serial number for each record.
pub fn make(chance: &mut SeededRng, key: BatchKey, now_ms: i64, mut marks: impl FnMut() -> u64) -> BuiltBatch {
    let (mut batch, compression) = begin(chance, key);
    // Most batches are small. Some are so large, alone or together, that the broker bypasses its write-ahead journal.
    let (records, value_bytes) = match chance.in_range(0..100) {
        0..80 => (1 + chance.index(4), 20 + chance.index(400)),
        80..96 => (1 + chance.index(20), 20 + chance.index(1500)),
        96..99 => (1 + chance.index(3), 10_000 + chance.index(30_000)),
        _ => (1, 60_000 + chance.index(60_000)),
    };
    let mut value = Vec::with_capacity(value_bytes + 16);
    let (mut first_mark, mut mark) = (None, 0);
    for left in (0..records).rev() {
        mark = marks();
        first_mark.get_or_insert(mark);
        value.clear();
        let start = chance.index(64);
        value.extend_from_slice(&FILLER[start..start + value_bytes]);
        value.extend_from_slice(prefix(left, compression));
        value.extend_from_slice(&mark.to_be_bytes());
        let record_key = (mark % 7 != 0).then(|| mark.to_be_bytes());
        let timestamp = Timestamp(now_ms - i64::from(chance.happens(0.2)) * chance.in_range(0..50) as i64);
        batch.append(timestamp, record_key.as_ref().map(|key| &key[..]), Some(&value));
    }
    let first_mark = first_mark.expect("a batch has records");
    let mark = (compression == Compression::None).then_some(mark);
    BuiltBatch { bytes: batch.build().into(), key, records: records as i32, first_mark, mark, keyed: Vec::new() }
}

/// Builds one batch for a compacted topic: values and some tombstones, with keys that only this producer writes.
pub fn make_keyed(
    chance: &mut SeededRng,
    key: BatchKey,
    now_ms: i64,
    keys: Range<u64>,
    mut marks: impl FnMut() -> u64,
) -> BuiltBatch {
    let (mut batch, compression) = begin(chance, key);
    let records = 1 + chance.index(8);
    let mut keyed = Vec::with_capacity(records);
    for left in (0..records).rev() {
        let (mark, record_key) = (marks(), chance.in_range(keys.clone()));
        let mut value = Vec::new();
        if !chance.happens(0.2) {
            let filler_bytes = if chance.happens(0.02) { 20_000 } else { chance.index(600) };
            value.extend_from_slice(&FILLER[..filler_bytes]);
        }
        let is_tombstone = value.is_empty();
        value.extend_from_slice(prefix(left, compression));
        value.extend_from_slice(&mark.to_be_bytes());
        let key_bytes = record_key.to_be_bytes();
        let header: [(&[u8], Option<&[u8]>); 1] = [(b"mark", Some(&value))];
        let (value_bytes, headers) = if is_tombstone { (None, &header[..]) } else { (Some(&value[..]), &[][..]) };
        batch.append_with_headers(Timestamp(now_ms), Some(&key_bytes), value_bytes, headers);
        keyed.push(KeyedRecord { mark, key: record_key, value_bytes: value_bytes.map(<[u8]>::len) });
    }
    let (first_mark, last_mark) = (keyed[0].mark, keyed[records - 1].mark);
    let mark = (compression == Compression::None).then_some(last_mark);
    BuiltBatch { bytes: batch.build().into(), key, records: records as i32, first_mark, mark, keyed }
}

/// The prefix of a record's serial number. Only the last record of an uncompressed batch is tracked on disk.
fn prefix(left: usize, compression: Compression) -> &'static [u8; 8] {
    if left == 0 && compression == Compression::None { &MARK_PREFIX } else { &UNTRACKED_PREFIX }
}

fn begin(chance: &mut SeededRng, key: BatchKey) -> (BatchBuilder, Compression) {
    let compression = if chance.happens(0.06) { *chance.pick(&CODECS) } else { Compression::None };
    let batch = BatchBuilder::new(compression).with_producer(
        ProducerId(key.producer_id),
        ProducerEpoch(key.producer_epoch),
        Sequence(key.sequence),
        false,
    );
    (batch, compression)
}
