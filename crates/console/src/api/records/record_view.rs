//! A record as the API returns it.
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use search::{FoundRecord, Payload, Transaction};
use serde::Serialize;

use super::decoding::DecodedPayload;
use crate::Int64;

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "Record"))]
pub struct RecordView {
    partition: i32,
    offset: Int64,
    timestamp_ms: Int64,
    producer_id: Option<Int64>,
    /// It is null for a record outside of transactions.
    transaction: Option<Transaction>,
    key: Option<PayloadView>,
    value: Option<PayloadView>,
    /// Of very many headers only the first are listed.
    headers: Vec<HeaderView>,
    header_count: usize,
}

#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RecordHeader"))]
struct HeaderView {
    name: PayloadView,
    value: Option<PayloadView>,
}

/// A key, a value, or a part of a header. Lists cut it at 2 KiB, and `/records/one` at 1 MiB.
#[derive(Serialize)]
#[cfg_attr(test, derive(schemars::JsonSchema), schemars(rename = "RecordPayload"))]
struct PayloadView {
    base64: String,
    /// The same bytes as text, or null if they are not UTF-8. JSON stays text, so that its numbers are exact.
    text: Option<String>,
    /// The size before it was cut.
    size_bytes: usize,
    is_truncated: bool,
    /// It is there if the bytes name a schema, belong to an internal topic or a marker, or are a key with `key_type`.
    #[serde(skip_serializing_if = "Option::is_none")]
    decoded: Option<Box<DecodedPayload>>,
}

impl RecordView {
    pub fn new(partition: i32, record: FoundRecord, [key, value]: [Option<DecodedPayload>; 2]) -> RecordView {
        let part = |payload: Option<Payload>, decoded: Option<DecodedPayload>| {
            payload.map(|payload| PayloadView { decoded: decoded.map(Box::new), ..payload.into() })
        };
        let header =
            |(name, value): (Payload, Option<Payload>)| HeaderView { name: name.into(), value: value.map(Into::into) };
        RecordView {
            partition,
            offset: Int64(record.offset),
            timestamp_ms: Int64(record.timestamp_ms),
            producer_id: record.producer_id.map(Int64),
            transaction: record.transaction,
            key: part(record.key, key),
            value: part(record.value, value),
            headers: record.headers.into_iter().map(header).collect(),
            header_count: record.header_count,
        }
    }
}

impl From<Payload> for PayloadView {
    fn from(Payload { bytes, size_bytes }: Payload) -> PayloadView {
        let is_truncated = bytes.len() < size_bytes;
        let text = match str::from_utf8(&bytes) {
            // The cut has split the last character.
            Err(error) if is_truncated && error.error_len().is_none() => str::from_utf8(&bytes[..error.valid_up_to()]),
            text => text,
        };
        PayloadView {
            base64: BASE64_STANDARD.encode(&bytes),
            text: text.ok().map(str::to_owned),
            size_bytes,
            is_truncated,
            decoded: None,
        }
    }
}
