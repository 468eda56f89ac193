//! A record as a search returns it, and the JSON object as which commands and exports write a record.
use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use private_api::base64_bytes;
use record::{BatchBuilder, BatchView, Offset, Record, Records, Timestamp};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};

/// Headers are cut to no fewer bytes than this. Those that then exceed the limit are left out.
const CUT_HEADER_BYTES_MIN: usize = 64;
/// What a payload takes in a response beside its bytes.
const PAYLOAD_OVERHEAD_BYTES: usize = 32;

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct FoundRecord {
    pub offset: i64,
    pub timestamp_ms: i64,
    pub producer_id: Option<i64>,
    pub transaction: Option<Transaction>,
    pub key: Option<Payload>,
    pub value: Option<Payload>,
    pub headers: Vec<(Payload, Option<Payload>)>,
    pub header_count: usize,
}

/// The part that a record has in a transaction. A pending record is at or after the last stable offset: its
/// transaction or an earlier one is still open.
#[derive(Clone, Copy, Debug, Deserialize, Eq, JsonSchema, PartialEq, Serialize)]
#[serde(rename_all = "snake_case")]
#[schemars(rename = "RecordTransaction")]
pub enum Transaction {
    AbortMarker,
    Aborted,
    CommitMarker,
    Committed,
    Pending,
}

/// A key, a value, or a part of a header. `bytes` may be only its beginning.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Payload {
    #[serde(with = "base64_bytes")]
    pub bytes: Vec<u8>,
    pub size_bytes: usize,
}

impl FoundRecord {
    pub(crate) fn new(
        batch: &BatchView<'_>,
        record: &Record<'_>,
        transaction: Option<Transaction>,
        payload_bytes_max: Option<usize>,
    ) -> FoundRecord {
        let payload = |bytes: &[u8], share: usize| {
            let length = payload_bytes_max.map_or(bytes.len(), |max| bytes.len().min(max / share));
            Payload { bytes: bytes[..length].to_vec(), size_bytes: bytes.len() }
        };
        // The headers share the limit, so that a record with many of them is not much larger.
        let shown = record.headers.len().min(payload_bytes_max.map_or(usize::MAX, |max| max / CUT_HEADER_BYTES_MIN));
        let headers = record.headers.iter().take(shown);
        FoundRecord {
            offset: record.offset.0,
            timestamp_ms: record.timestamp.0,
            producer_id: batch.has_producer_id().then(|| batch.producer_id().0),
            transaction,
            key: record.key.map(|key| payload(key, 1)),
            value: record.value.map(|value| payload(value, 1)),
            headers: headers.map(|(name, value)| (payload(name, shown), value.map(|it| payload(it, shown)))).collect(),
            header_count: record.headers.len(),
        }
    }

    pub fn is_marker(&self) -> bool {
        matches!(self.transaction, Some(Transaction::AbortMarker | Transaction::CommitMarker))
    }

    /// About how many bytes this record adds to a response.
    pub fn response_bytes(&self) -> usize {
        let of_headers = self.headers.iter().flat_map(|(name, value)| [Some(name), value.as_ref()]);
        let payloads = [self.key.as_ref(), self.value.as_ref(), None, None].into_iter().chain(of_headers);
        payloads.map(|payload| PAYLOAD_OVERHEAD_BYTES + payload.map_or(0, |payload| payload.bytes.len())).sum()
    }

    /// Calls `visit` with this record in the form that a consumer gets.
    pub fn with_record<T>(&self, visit: impl FnOnce(&Record<'_>) -> T) -> T {
        let batch = self.to_batch();
        let batch = BatchView::parse(&batch).expect("the builder writes a whole batch");
        let record = Records::new(&batch, batch.body()).ok().and_then(|mut records| records.next()?.ok());
        visit(&Record { offset: Offset(self.offset), ..record.expect("the batch has the record") })
    }

    /// Like [`json_object`]. What a `read_committed` consumer does not get is marked by the key `transaction`.
    pub fn to_json(&self, topic: &str, partition: i32) -> Value {
        let mut object = self.with_record(|record| json_object(topic, partition, record));
        if let Some(transaction) = self.transaction.filter(|it| *it != Transaction::Committed) {
            object["transaction"] = json!(transaction);
        }
        object
    }

    fn to_batch(&self) -> Vec<u8> {
        fn bytes(payload: &Option<Payload>) -> Option<&[u8]> {
            payload.as_ref().map(|payload| &*payload.bytes)
        }
        let headers: Vec<_> = self.headers.iter().map(|(name, value)| (&*name.bytes, bytes(value))).collect();
        let mut builder = BatchBuilder::default();
        builder.append_with_headers(Timestamp(self.timestamp_ms), bytes(&self.key), bytes(&self.value), &headers);
        builder.build()
    }
}

/// Converts a record to the JSON that `ottla produce --format json` reads. A key or value that is not UTF-8 goes into
/// `key_base64` or `value_base64`.
pub fn json_object(topic: &str, partition: i32, record: &Record<'_>) -> Value {
    let mut object = json!({
        "topic": topic,
        "partition": partition,
        "offset": record.offset.0,
        "timestamp": record.timestamp.0,
    });
    put_bytes(&mut object, "key", record.key);
    put_bytes(&mut object, "value", record.value);
    if !record.headers.is_empty() {
        let header = |(name, value): (&[u8], Option<&[u8]>)| {
            let mut header = json!({ "name": String::from_utf8_lossy(name) });
            put_bytes(&mut header, "value", value);
            header
        };
        object["headers"] = record.headers.iter().map(header).collect();
    }
    object
}

fn put_bytes(object: &mut Value, name: &str, bytes: Option<&[u8]>) {
    match bytes.map(|bytes| (str::from_utf8(bytes), bytes)) {
        None => object[name] = Value::Null,
        Some((Ok(text), _)) => object[name] = json!(text),
        Some((Err(_), bytes)) => object[format!("{name}_base64")] = json!(BASE64_STANDARD.encode(bytes)),
    }
}
