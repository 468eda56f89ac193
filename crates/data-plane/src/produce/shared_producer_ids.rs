//! Tells a retry from the batch of another producer with the same id and sequence numbers, which would be acknowledged and
//! lost. A producer that has come over a cluster link may have the id of one from another cluster.
use bytes::Bytes;
use metadata::Image;
use protocol::ErrorCode;
use record::{BatchView, Decompressor, Record, Records, Sequence, TimestampType, TopicPartition};
use replication::partition::Partition;
use storage::AppendedBatch;
use storage::producer_state::ProducerBatch;

use crate::request_context::Call;

/// A batch that decompresses to more is not compared.
const BODY_BYTES_MAX: usize = 64 << 20;

/// Fails for a shared producer id, unless the log still has `original` whole and `records` are the same.
pub async fn check_retry(
    image: &Image,
    partition: &Partition,
    records: &Bytes,
    original: &AppendedBatch,
) -> Result<(), ErrorCode> {
    let batch = BatchView::parse(records).map_err(|_| ErrorCode::CorruptMessage)?;
    if batch.producer_id() >= image.operations.shared_producer_ids_end() {
        return Ok(());
    }

    let log = partition.log();
    if original.base_offset < log.ends().log_start {
        return Err(ErrorCode::OutOfOrderSequenceNumber);
    }

    let chunk = log.read_chunk(original.base_offset..original.end).await.ok().and_then(Result::ok);
    let batches = chunk.ok_or(ErrorCode::RequestTimedOut)?.batches;
    let stored = BatchView::parse(&batches).ok().filter(|stored| stored.base_offset() == original.base_offset);
    match stored.and_then(|stored| is_same_batch(&batch, &stored)) {
        Some(true) => Ok(()),
        Some(false) | None => Err(ErrorCode::OutOfOrderSequenceNumber),
    }
}

/// Reports the refusals that a producer gets from the state of another with its id, and hardly ever from its own.
#[cold]
pub fn note_refusal(call: &Call, (topic, index): (&str, i32), records: &[u8], error_code: i16) {
    let is_fenced = error_code == ErrorCode::InvalidProducerEpoch.code();
    if !is_fenced && error_code != ErrorCode::OutOfOrderSequenceNumber.code() {
        return;
    }

    let Some(batch) = BatchView::parse(records).ok().and_then(|batch| ProducerBatch::of(&batch)) else { return };
    let operations = &call.broker.image().operations;
    let shared_end = match is_fenced || batch.first_sequence == Sequence(0) {
        true => operations.shared_producer_ids_end(),
        // Any producer may cause a gap by itself, so only the ids count that the operator has accepted as shared.
        false => operations.retired_producer_ids_end(),
    };
    if !batch.transactional
        && batch.id < shared_end
        && let Some(links) = call.broker.links()
    {
        links.note_shared_producer_id(&TopicPartition::new(topic, index), describe_client(call));
    }
}

/// Reports a producer that must restart before those of a link's source come here.
#[inline]
pub fn note_append(call: &Call, topic: &str, records: &[u8]) {
    let watched = call.broker.producer_ids.watched();
    if !watched.is_empty()
        && let Ok(batch) = BatchView::parse(records)
        && watched.contains(&batch.producer_id())
        && let Some(links) = call.broker.links()
    {
        links.note_watched_producer_id(batch.producer_id(), topic, &|| describe_client(call));
    }
}

fn describe_client(call: &Call) -> String {
    format!("the client {:.100} at {}", call.client_id().escape_debug().to_string(), call.peer.host())
}

/// A broker may have changed the compression of `stored`. With LogAppendTime, only its header shows a time of its producer.
fn is_same_batch(batch: &BatchView<'_>, stored: &BatchView<'_>) -> Option<bool> {
    let has_create_times = stored.timestamp_type() == TimestampType::CreateTime;
    let has_same_time = has_create_times || batch.base_timestamp() == stored.base_timestamp();
    if batch.record_count() != stored.record_count() || !has_same_time {
        return Some(false);
    }

    let (mut of_batch, mut of_stored) = (Decompressor::default(), Decompressor::default());
    let sent = Records::new(batch, of_batch.body(batch, BODY_BYTES_MAX).ok()?).ok()?;
    let kept = Records::new(stored, of_stored.body(stored, BODY_BYTES_MAX).ok()?).ok()?;

    let is_same = |one: Record<'_>, other: Record<'_>| {
        (one.key, one.value) == (other.key, other.value)
            && one.headers.iter().eq(other.headers.iter())
            && (!has_create_times || one.timestamp == other.timestamp)
    };
    Some(sent.zip(kept).all(|pair| matches!(pair, (Ok(sent), Ok(kept)) if is_same(sent, kept))))
}
