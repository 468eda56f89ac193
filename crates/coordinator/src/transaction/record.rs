//! Encodes and decodes the records of `__transaction_state`, exactly as Kafka 4.4 writes them (`TransactionLog`).
use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::transaction_log_key::{TransactionLogKey, TransactionLogKeyView};
use protocol::transaction_log_value::{PartitionsSchema, TransactionLogValue, TransactionLogValueView};
use protocol::{DecodeError, Message, View, encode_with_version};
use record::{ProducerEpoch, ProducerId};

use super::{Producer, Transaction, TransactionState};

/// The only version of the record key.
const KEY_VERSION: i16 = 0;
/// From this `transaction.version` on, record values have tagged fields.
const TAGGED_SINCE: i16 = 1;

/// The whole metadata of a transactional id. A record without a value is a tombstone.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct TransactionRecord {
    pub transactional_id: Arc<str>,
    pub value: Option<Transaction>,
    /// The finalized `transaction.version`, which selects the version of the record value. It is not persisted.
    pub cluster_version: i16,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ReplayError {
    BadKey(DecodeError),
    BadValue(DecodeError),
    NoKey,
    UnknownState { id: i8 },
}

impl TransactionRecord {
    pub fn key(&self) -> Vec<u8> {
        let key = TransactionLogKey { transactional_id: self.transactional_id.to_string(), ..Default::default() };
        encode_with_version(&key, KEY_VERSION).expect("the id came in a request, so it fits in a key")
    }

    pub fn value(&self) -> Option<Vec<u8>> {
        let transaction = self.value.as_ref()?;
        let is_empty = transaction.state == TransactionState::Empty;
        let partitions = transaction.partitions.iter().map(|(topic, indexes)| PartitionsSchema {
            topic: topic.clone(),
            partition_ids: indexes.iter().copied().collect(),
            ..Default::default()
        });
        let value = TransactionLogValue {
            producer_id: transaction.producer.id.0,
            previous_producer_id: transaction.previous_producer_id.0,
            next_producer_id: transaction.next_producer_id.0,
            producer_epoch: transaction.producer.epoch.0,
            transaction_timeout_ms: transaction.timeout_ms,
            transaction_status: transaction.state.id(),
            transaction_partitions: (!is_empty).then(|| partitions.collect()),
            transaction_last_update_timestamp_ms: transaction.updated_ms,
            transaction_start_timestamp_ms: transaction.started_ms,
            client_transaction_version: transaction.client_version,
            ..Default::default()
        };
        let (value, version) = match self.cluster_version >= TAGGED_SINCE {
            true => (value, 1),
            false => (without_tags(value), 0),
        };
        Some(encode_with_version(&value, version).expect("every field came in a request, so it fits in a record"))
    }

    /// Decodes a record. Returns `None` for an unknown version, which is skipped as in Kafka.
    pub fn replay(key: Option<&[u8]>, value: Option<&[u8]>) -> Result<Option<TransactionRecord>, ReplayError> {
        let Some((version, key)) = key.ok_or(ReplayError::NoKey)?.split_first_chunk() else {
            return Err(ReplayError::NoKey);
        };
        if i16::from_be_bytes(*version) != KEY_VERSION {
            return Ok(None);
        }
        let key = TransactionLogKeyView::decode(KEY_VERSION, key).map_err(ReplayError::BadKey)?;
        let transactional_id = Arc::from(key.transactional_id);
        let Some(value) = value else {
            return Ok(Some(TransactionRecord { transactional_id, value: None, cluster_version: 0 }));
        };
        let Some((version, value)) = value.split_first_chunk() else {
            return Err(ReplayError::BadValue(DecodeError { kind: protocol::DecodeErrorKind::Truncated, at: 0 }));
        };
        let version = i16::from_be_bytes(*version);
        if !TransactionLogValue::VERSIONS.contains(&version) {
            return Ok(None);
        }
        let value = TransactionLogValueView::decode(version, value).map_err(ReplayError::BadValue)?.to_message();
        let state = TransactionState::from_id(value.transaction_status)
            .ok_or(ReplayError::UnknownState { id: value.transaction_status })?;
        let mut partitions = BTreeMap::new();
        for of_topic in value.transaction_partitions.unwrap_or_default() {
            if !of_topic.partition_ids.is_empty() {
                partitions.insert(of_topic.topic, of_topic.partition_ids.into_iter().collect());
            }
        }
        let transaction = Transaction {
            producer: Producer { id: ProducerId(value.producer_id), epoch: ProducerEpoch(value.producer_epoch) },
            last_epoch: ProducerEpoch::NONE,
            previous_producer_id: ProducerId(value.previous_producer_id),
            next_producer_id: ProducerId(value.next_producer_id),
            timeout_ms: value.transaction_timeout_ms,
            state,
            partitions,
            started_ms: value.transaction_start_timestamp_ms,
            updated_ms: value.transaction_last_update_timestamp_ms,
            client_version: value.client_transaction_version,
        };
        Ok(Some(TransactionRecord { transactional_id, value: Some(transaction), cluster_version: version }))
    }
}

/// Removes the tagged fields, which version 0 refuses to encode.
fn without_tags(value: TransactionLogValue) -> TransactionLogValue {
    let TransactionLogValue { previous_producer_id, next_producer_id, client_transaction_version, .. } =
        TransactionLogValue::default();
    TransactionLogValue { previous_producer_id, next_producer_id, client_transaction_version, ..value }
}
