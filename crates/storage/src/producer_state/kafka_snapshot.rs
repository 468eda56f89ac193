//! Encodes and decodes Kafka's producer snapshots (`ProducerSnapshot`, version 1). They hold each producer's last batch
//! and open transaction, and no transaction that has ended.

use record::{Offset, ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::ProducerState;
use super::entry::{BatchMetadata, ProducerEntry};
use crate::journal::record::Fields;

const VERSION: u16 = 1;

impl ProducerState {
    /// Decodes the snapshot whose file is named after `end`. Returns `None` if it is damaged or of another format.
    pub(crate) fn from_kafka_snapshot(bytes: &[u8], end: Offset) -> Option<ProducerState> {
        let mut fields = Fields(bytes);
        if fields.u16()? != VERSION || fields.u32()? != record::crc32c(fields.0) {
            return None;
        }
        let mut state = ProducerState::new(end);
        for _ in 0..fields.u32()? {
            let id = ProducerId(fields.i64()?);
            let mut entry = ProducerEntry::in_epoch(ProducerEpoch(i16::from_be_bytes(fields.take()?)));
            let batch = BatchMetadata {
                last_sequence: Sequence(fields.i32()?),
                last_offset: fields.offset()?,
                offset_delta: fields.i32()?,
                timestamp: Timestamp(fields.i64()?),
            };
            if batch.last_offset >= Offset::ZERO {
                entry.add(entry.epoch, batch);
            }
            entry.last_timestamp = batch.timestamp;
            entry.coordinator_epoch = fields.i32()?;
            entry.txn_first_offset = Some(fields.offset()?).filter(|first| *first >= Offset::ZERO);
            if let Some(first) = entry.txn_first_offset {
                state.transactions.begin(id, first);
            }
            if state.producers.insert(id, Box::new(entry)).is_some() {
                return None;
            }
        }
        fields.0.is_empty().then_some(state)
    }

    pub(crate) fn to_kafka_snapshot(&self) -> Vec<u8> {
        let mut entries = (self.len() as u32).to_be_bytes().to_vec();
        for (id, entry) in self.producers() {
            let last = entry.batches().last();
            entries.extend(id.0.to_be_bytes());
            entries.extend(entry.epoch.0.to_be_bytes());
            entries.extend(entry.last_sequence().0.to_be_bytes());
            entries.extend(last.map_or(Offset::NONE, |batch| batch.last_offset).0.to_be_bytes());
            entries.extend(last.map_or(0, |batch| batch.offset_delta).to_be_bytes());
            entries.extend(entry.last_timestamp.0.to_be_bytes());
            entries.extend(entry.coordinator_epoch.to_be_bytes());
            entries.extend(entry.txn_first_offset.unwrap_or(Offset::NONE).0.to_be_bytes());
        }
        [&VERSION.to_be_bytes()[..], &record::crc32c(&entries).to_be_bytes(), &entries].concat()
    }
}
