//! Builds record batches as Kafka's `MemoryRecordsBuilder` does, for Ottla's clients, internal topics and markers.
//! Offsets start at 0 unless a base offset is set. The content is not validated.

use crate::batch::{self, HEADER_BYTES, Header};
use crate::compression::Compression;
use crate::control_records::{ControlKind, EndTxnMarker};
use crate::ids::{LeaderEpoch, Offset, ProducerEpoch, ProducerId, Sequence, Timestamp, TimestampType};
use crate::record::Record;
use crate::varint::{len_i32, len_i64, put_i32, put_i64};

/// Collects records and encodes them as one batch.
#[derive(Clone, Debug)]
pub struct BatchBuilder {
    pub base_offset: Offset,
    pub compression: Compression,
    /// `None` means the codec's default level.
    pub compression_level: Option<i32>,
    pub partition_leader_epoch: LeaderEpoch,
    pub producer_id: ProducerId,
    pub producer_epoch: ProducerEpoch,
    pub base_sequence: Sequence,
    pub transactional: bool,
    /// The timestamp of all records, which the broker sets for a LogAppendTime topic.
    pub log_append_time: Option<Timestamp>,
    /// The delete horizon that compaction stores as the base timestamp (KIP-534). Set it before the first record.
    pub delete_horizon: Option<Timestamp>,
    pub(crate) control: bool,
    records: Vec<u8>,
    record_count: i32,
    // The offset delta that the next record gets.
    next_delta: i32,
    base_timestamp: Option<Timestamp>,
    max_timestamp: Timestamp,
    offset_of_max_timestamp: Offset,
}

impl Default for BatchBuilder {
    fn default() -> BatchBuilder {
        BatchBuilder {
            base_offset: Offset::ZERO,
            compression: Compression::None,
            compression_level: None,
            partition_leader_epoch: LeaderEpoch::NONE,
            producer_id: ProducerId::NONE,
            producer_epoch: ProducerEpoch::NONE,
            base_sequence: Sequence::NONE,
            transactional: false,
            log_append_time: None,
            delete_horizon: None,
            control: false,
            records: Vec::new(),
            record_count: 0,
            next_delta: 0,
            base_timestamp: None,
            max_timestamp: Timestamp::NONE,
            offset_of_max_timestamp: Offset::NONE,
        }
    }
}

impl BatchBuilder {
    pub fn new(compression: Compression) -> BatchBuilder {
        BatchBuilder { compression, ..BatchBuilder::default() }
    }

    /// Sets the producer fields, for an idempotent or transactional producer.
    pub fn with_producer(
        mut self,
        producer_id: ProducerId,
        producer_epoch: ProducerEpoch,
        base_sequence: Sequence,
        transactional: bool,
    ) -> BatchBuilder {
        (self.producer_id, self.producer_epoch) = (producer_id, producer_epoch);
        (self.base_sequence, self.transactional) = (base_sequence, transactional);
        self
    }

    pub fn append(&mut self, timestamp: Timestamp, key: Option<&[u8]>, value: Option<&[u8]>) {
        self.append_with_headers(timestamp, key, value, &[]);
    }

    pub fn append_with_headers(
        &mut self,
        timestamp: Timestamp,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        headers: &[(&[u8], Option<&[u8]>)],
    ) {
        let mut bytes = Vec::new();
        for (name, value) in headers {
            put_bytes(&mut bytes, Some(name));
            put_bytes(&mut bytes, *value);
        }
        self.put(timestamp, key, value, headers.len(), &bytes);
    }

    /// Appends a copy of a record from another batch. It keeps its timestamp, but gets the next offset.
    pub fn append_record(&mut self, record: &Record<'_>) {
        self.put(record.timestamp, record.key, record.value, record.headers.len(), record.headers.bytes());
    }

    /// Leaves an offset gap, as compaction does: the next record gets `delta`, which must not move backwards.
    pub fn skip_to(&mut self, delta: i32) {
        assert!(delta >= self.next_delta, "offsets in a batch only grow");
        self.next_delta = delta;
    }

    pub fn record_count(&self) -> i32 {
        self.record_count
    }

    pub fn is_empty(&self) -> bool {
        self.record_count == 0
    }

    /// The size of the batch before compression.
    pub fn size_bytes(&self) -> usize {
        HEADER_BYTES + self.records.len()
    }

    pub fn max_timestamp(&self) -> Timestamp {
        self.log_append_time.unwrap_or(self.max_timestamp)
    }

    /// The offset of the first record with the max timestamp or, with LogAppendTime, of the last record, as in
    /// `MemoryRecordsBuilder.info`.
    pub fn offset_of_max_timestamp(&self) -> Offset {
        match self.log_append_time {
            Some(_) => self.base_offset + i64::from(self.next_delta - 1),
            None => self.offset_of_max_timestamp,
        }
    }

    pub fn build(&self) -> Vec<u8> {
        let mut out = Vec::with_capacity(self.size_bytes());
        self.build_into(&mut out);
        out
    }

    /// Appends the encoded batch to `out`.
    pub fn build_into(&self, out: &mut Vec<u8>) {
        let start = out.len();
        let timestamp_type = match self.log_append_time {
            Some(_) => TimestampType::LogAppendTime,
            None => TimestampType::CreateTime,
        };
        let mut attributes = i16::from(self.compression.id());
        for (flag, set) in [
            (batch::LOG_APPEND_TIME, timestamp_type == TimestampType::LogAppendTime),
            (batch::TRANSACTIONAL, self.transactional),
            (batch::CONTROL, self.control),
            (batch::DELETE_HORIZON, self.delete_horizon.is_some()),
        ] {
            attributes |= if set { flag } else { 0 };
        }
        Header {
            base_offset: self.base_offset,
            partition_leader_epoch: self.partition_leader_epoch,
            attributes,
            last_offset_delta: (self.next_delta - 1).max(0),
            base_timestamp: self.delete_horizon.or(self.base_timestamp).unwrap_or(Timestamp::NONE),
            max_timestamp: self.max_timestamp(),
            producer_id: self.producer_id,
            producer_epoch: self.producer_epoch,
            base_sequence: self.base_sequence,
            record_count: self.record_count,
        }
        .put(out);
        self.compression.compress(self.compression_level, &self.records, out);
        batch::finish(&mut out[start..]);
    }

    fn put(
        &mut self,
        timestamp: Timestamp,
        key: Option<&[u8]>,
        value: Option<&[u8]>,
        header_count: usize,
        headers: &[u8],
    ) {
        let base_timestamp = *self.base_timestamp.get_or_insert(self.delete_horizon.unwrap_or(timestamp));
        if timestamp > self.max_timestamp {
            self.max_timestamp = timestamp;
            self.offset_of_max_timestamp = self.base_offset + i64::from(self.next_delta);
        }
        let timestamp_delta = timestamp.0.wrapping_sub(base_timestamp.0);
        let header_count = header_count as i32;
        let size = 1
            + len_i64(timestamp_delta)
            + len_i32(self.next_delta)
            + bytes_len(key)
            + bytes_len(value)
            + len_i32(header_count)
            + headers.len();
        self.records.reserve(len_i32(i32::MAX) + size);
        put_i32(&mut self.records, i32::try_from(size).expect("a record is smaller than 2 GiB"));
        self.records.push(0); // The record attributes byte is unused.
        put_i64(&mut self.records, timestamp_delta);
        put_i32(&mut self.records, self.next_delta);
        put_bytes(&mut self.records, key);
        put_bytes(&mut self.records, value);
        put_i32(&mut self.records, header_count);
        self.records.extend_from_slice(headers);
        self.record_count += 1;
        self.next_delta += 1;
    }
}

/// Builds the control batch that commits or aborts a transaction on a partition.
pub fn end_txn_marker(
    timestamp: Timestamp,
    producer_id: ProducerId,
    producer_epoch: ProducerEpoch,
    marker: EndTxnMarker,
) -> Vec<u8> {
    end_txn_marker_with_headers(timestamp, producer_id, producer_epoch, marker, &[])
}

/// Like [`end_txn_marker`]. Clients and Kafka's brokers ignore the headers of a control record.
pub fn end_txn_marker_with_headers(
    timestamp: Timestamp,
    producer_id: ProducerId,
    producer_epoch: ProducerEpoch,
    marker: EndTxnMarker,
    headers: &[(&[u8], Option<&[u8]>)],
) -> Vec<u8> {
    let mut builder = BatchBuilder::default().with_producer(producer_id, producer_epoch, Sequence::NONE, true);
    builder.control = true;
    builder.append_with_headers(timestamp, Some(&marker.kind().key()), Some(&marker.value()), headers);
    builder.build()
}

/// Builds a batch of control records for the metadata log or its snapshots. The caller encodes the values.
pub fn control_batch(
    base_offset: Offset,
    epoch: LeaderEpoch,
    timestamp: Timestamp,
    records: &[(ControlKind, Vec<u8>)],
) -> Vec<u8> {
    let mut builder = BatchBuilder { base_offset, partition_leader_epoch: epoch, control: true, ..Default::default() };
    for (kind, value) in records {
        builder.append(timestamp, Some(&kind.key()), Some(value));
    }
    builder.build()
}

/// Builds a batch that takes up all of `offsets` with one control record, which has no timestamp.
pub fn spanning_control_batch(
    offsets: std::ops::Range<Offset>,
    epoch: LeaderEpoch,
    kind: ControlKind,
    value: &[u8],
) -> Vec<u8> {
    let base_offset = offsets.start;
    let mut builder = BatchBuilder { base_offset, partition_leader_epoch: epoch, control: true, ..Default::default() };
    builder.append(Timestamp::NONE, Some(&kind.key()), Some(value));
    builder.skip_to(i32::try_from(offsets.end - offsets.start).expect("the offsets fit into one batch"));
    builder.build()
}

fn put_bytes(out: &mut Vec<u8>, bytes: Option<&[u8]>) {
    match bytes {
        None => put_i32(out, -1),
        Some(bytes) => {
            put_i32(out, i32::try_from(bytes.len()).expect("a field is smaller than 2 GiB"));
            out.extend_from_slice(bytes);
        }
    }
}

fn bytes_len(bytes: Option<&[u8]>) -> usize {
    match bytes {
        None => len_i32(-1),
        Some(bytes) => len_i32(bytes.len() as i32) + bytes.len(),
    }
}
