//! Returns records, or one key or value, as a file. An export that would lack records breaks off, so that no client
//! takes it for complete.
use std::collections::VecDeque;
use std::time::Duration;

use axum::body::Body;
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use client::record_text::{CSV_HEADER, csv_row};
use client::search::{Found, Search, in_background};
use search::{FoundRecord, Payload};
use serde::Deserialize;
use tokio::sync::OwnedSemaphorePermit;

use super::decoding::{DecodedPayload, Decoder, JSON_BYTES_MAX, PARTS};
use super::reading::{Place, first_record};
use super::selection::Selection;
use crate::json_lines::streamed_body;
use crate::work_memory::holding;
use crate::{ApiError, Caller, Int64};

/// As text a record may be six times as large, and a node serves many exports at once.
const RECORD_BYTES_MAX: usize = 4 << 20;
/// While they are formatted, records take up to this many times their size: as bytes, as values and as text.
const FORMATTING_FACTOR: usize = 16;
/// The rows of one chunk end with the record that brings their decoded JSON to this size.
const CHUNK_JSON_BYTES: usize = 512 << 10;
/// Decoded JSON exists as it is and in its row.
const DECODING_BYTES: usize = 2 * (CHUNK_JSON_BYTES + 2 * JSON_BYTES_MAX);
/// How long an export waits for a scan, which may have to wait its turn to decompress a large batch.
const SCAN_WAIT_MAX: Duration = Duration::from_secs(60);

/// Formats a record of a topic's partition, with its decoded key and value.
type Row = fn(&str, i32, FoundRecord, [Option<DecodedPayload>; 2]) -> String;

pub async fn csv(caller: Caller, selection: Selection) -> Result<Response, ApiError> {
    export(caller, selection, "csv", CSV_HEADER, decoded_csv_row).await
}

pub async fn jsonl(caller: Caller, selection: Selection) -> Result<Response, ApiError> {
    export(caller, selection, "jsonl", "", json_line).await
}

fn decoded_csv_row(topic: &str, partition: i32, mut record: FoundRecord, parts: [Option<DecodedPayload>; 2]) -> String {
    for (payload, decoded) in [&mut record.key, &mut record.value].into_iter().zip(parts) {
        if let Some(json) = decoded.and_then(|decoded| decoded.json) {
            *payload = Some(Payload { size_bytes: json.len(), bytes: json.into_bytes() });
        }
    }
    csv_row(topic, partition, &record)
}

/// The bytes stay, and what was decoded gets the keys that `ottla consume --format json` has for it.
fn json_line(topic: &str, partition: i32, record: FoundRecord, parts: [Option<DecodedPayload>; 2]) -> String {
    let mut line = record.to_json(topic, partition).to_string();
    line.pop();
    for (part, decoded) in ["key", "value"].into_iter().zip(parts) {
        let Some(DecodedPayload { json, error, schema_id, schema_guid, .. }) = decoded else { continue };
        let quoted = |text: String| schemas::json::quoted(&text);
        let id = schema_id.map(|id| id.to_string());
        let members = [
            ("decoded", json),
            ("error", error.map(quoted)),
            ("schema_id", id),
            ("schema_guid", schema_guid.map(quoted)),
        ];
        for (name, json) in members {
            if let Some(json) = json {
                line.extend([",\"", part, "_", name, "\":", json.as_str()]);
            }
        }
    }
    line + "}\n"
}

async fn export(
    caller: Caller,
    selection: Selection,
    extension: &str,
    head: &'static str,
    row: Row,
) -> Result<Response, ApiError> {
    let (search, problem) = selection.open(&caller, None).await?;
    problem.map_or(Ok(()), Err)?;
    let name = format!("{}.{extension}", selection.topic);
    let (decoder, left) = (Decoder::new(&caller, &selection.topic, selection.key_type), selection.limit_or(usize::MAX));
    let (waiting, fetch_permit) = (VecDeque::new(), None);
    let mut export = Box::new(Export { caller, search, decoder, waiting, fetch_permit, left, row });
    // The first scan is awaited here, so that a missing ACL or a wrong condition gets its own status.
    let mut next = Ok(export.next_rows().await?);
    let body = streamed_body(async move |chunks| {
        if !head.is_empty() {
            let _ = chunks.send(Ok(head.into())).await;
        }
        while let Ok(Some(rows)) = next {
            if !rows.is_empty() {
                let _ = chunks.send(Ok(rows)).await;
            }
            next = export.next_rows().await;
        }
        if let Err(error) = next {
            tracing::info!(topic = export.decoder.topic, reason = error.message, "an export of records has broken off");
            let remedy = error.remedy.map(|remedy| format!("; {remedy}")).unwrap_or_default();
            let _ = chunks.send(Err(axum::Error::new(error.message + &remedy))).await;
        }
    });
    Ok(attachment(&name, body))
}

struct Export {
    caller: Caller,
    search: Search,
    decoder: Decoder,
    /// The records of the last scan that are not yet rows, with their partition.
    waiting: VecDeque<(i32, FoundRecord)>,
    /// It is kept for as long as records wait.
    fetch_permit: Option<OwnedSemaphorePermit>,
    left: usize,
    row: Row,
}

impl Export {
    async fn next_scan(&mut self) -> Result<Option<Found>, ApiError> {
        let clock = &self.caller.env.clock;
        let timeout = clock.sleep_until(clock.now() + SCAN_WAIT_MAX);
        tokio::select! { biased;
            found = self.search.next(self.left) => Ok(found?),
            () = timeout => {
                let message = format!("{} could not be read for {} s", self.decoder.topic, SCAN_WAIT_MAX.as_secs());
                let remedy = "try again when fewer large records are being exported, or use `ottla topic search`";
                Err(ApiError::new(StatusCode::SERVICE_UNAVAILABLE, message).remedy(remedy))
            }
        }
    }

    /// Fills `waiting` with the next scan, and returns false after the last one.
    async fn scan(&mut self) -> Result<bool, ApiError> {
        let found = if self.left > 0 { self.next_scan().await? } else { None };
        let fetch_permit = self.search.take_fetch_permit();
        if let Some(failure) = self.search.take_failures().pop() {
            return Err(failure.into());
        }
        if let Some(warning) = self.search.take_warnings().into_iter().next() {
            return Err(ApiError::conflict(warning).remedy("export the offsets before and after these"));
        }
        let Some(Found { partition, mut records }) = found else { return Ok(false) };
        records.truncate(self.left);
        self.left -= records.len();
        if let Some(large) = records.iter().find(|record| record.response_bytes() > RECORD_BYTES_MAX) {
            let (topic, offset, mib) = (&self.decoder.topic, large.offset, RECORD_BYTES_MAX >> 20);
            let error = ApiError::conflict(format!("{topic}/{partition} has more than {mib} MiB at offset {offset}"));
            return Err(error.remedy("`ottla topic search` exports larger records"));
        }
        self.waiting.extend(records.into_iter().map(|record| (partition, record)));
        self.fetch_permit = fetch_permit.filter(|_| !self.waiting.is_empty());
        Ok(true)
    }

    async fn next_rows(&mut self) -> Result<Option<Bytes>, ApiError> {
        if self.waiting.is_empty() && !self.scan().await? {
            return Ok(None);
        }
        if self.waiting.is_empty() {
            return Ok(Some(Bytes::new()));
        }
        let (topic, row) = (self.decoder.topic.clone(), self.row);
        let record_bytes: usize = self.waiting.iter().map(|(_, record)| record.response_bytes()).sum();
        let may_expand = self.waiting.iter().any(|(_, record)| self.decoder.may_expand(record));
        let decoding_bytes = if may_expand { DECODING_BYTES } else { 0 };
        let work = self.caller.memory.take(record_bytes * FORMATTING_FACTOR + decoding_bytes).await?;
        let (mut records, mut json_bytes) = (Vec::new(), 0);
        while json_bytes < CHUNK_JSON_BYTES
            && let Some((partition, record)) = self.waiting.pop_front()
        {
            let mut parts = [None, None];
            for (part, decoded) in PARTS.into_iter().zip(&mut parts).filter(|_| !record.is_marker()) {
                *decoded = self.decoder.decode(&record, part).await;
                json_bytes += decoded.as_ref().and_then(|it| it.json.as_ref()).map_or(0, String::len);
            }
            records.push((partition, record, parts));
        }
        let _fetch_permit = self.fetch_permit.take_if(|_| self.waiting.is_empty());
        // The thread owns the work memory, because it goes on if the client disconnects.
        let rows = move || {
            let rows: String =
                records.into_iter().map(|(partition, record, parts)| row(&topic, partition, record, parts)).collect();
            Ok(work.kept_for(rows.into_bytes()))
        };
        Ok(Some(in_background(&self.caller.env, rows).await?))
    }
}

#[derive(Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(deny_unknown_fields)]
pub struct PayloadPlace {
    topic: String,
    partition: i32,
    offset: Int64,
    part: Part,
}

#[derive(Clone, Copy, Deserialize)]
#[cfg_attr(test, derive(schemars::JsonSchema))]
#[serde(rename_all = "snake_case")]
enum Part {
    Key,
    Value,
}

pub async fn payload(caller: Caller, place: PayloadPlace) -> Result<Response, ApiError> {
    let PayloadPlace { topic, partition, offset, part } = place;
    let (record, fetch_permit) = first_record(
        &caller,
        Place { topic: topic.clone(), partition, offset, uncommitted: true, key_type: None },
        None,
    )
    .await?;
    let missing = |what| ApiError::not_found(format!("{topic}/{partition} has no {what} at offset {offset}"));
    let record = record.filter(|record| record.offset == offset.0).ok_or_else(|| missing("record"))?;
    let (payload, part) = match part {
        Part::Key => (record.key, "key"),
        Part::Value => (record.value, "value"),
    };
    let bytes = payload.ok_or_else(|| missing(part))?.bytes;
    Ok(attachment(&format!("{topic}-{partition}-{offset}-{part}.bin"), holding(bytes, fetch_permit).into()))
}

/// `name` is made of the name of a topic that exists, whose characters need no quoting.
fn attachment(name: &str, body: Body) -> Response {
    let disposition = (header::CONTENT_DISPOSITION, format!("attachment; filename=\"{name}\""));
    ([(header::CONTENT_TYPE, "application/octet-stream".to_owned()), disposition], body).into_response()
}
