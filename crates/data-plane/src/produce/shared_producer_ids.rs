//! Tells a retry from the batch of another producer with the same id and sequence numbers, which would be acknowledged and
//! lost. A producer that has come from the source of a cluster link may have the id of an older local one.
use bytes::Bytes;
use metadata::Image;
use protocol::ErrorCode;
use record::{BatchView, Decompressor, Record, Records};
use replication::partition::Partition;
use storage::AppendedBatch;

/// A batch that decompresses to more is not compared.
const BODY_BYTES_MAX: usize = 64 << 20;

/// Fails if `records` differ from what is left of `original`, or if that cannot be read for now. A refusal ends a producer of
/// librdkafka, so an original that has left the disk or was compacted away counts as equal.
pub async fn check_retry(
    image: &Image,
    partition: &Partition,
    records: &Bytes,
    original: &AppendedBatch,
) -> Result<(), ErrorCode> {
    let Ok(batch) = BatchView::parse(records) else { return Ok(()) };
    let promotion = image.operations.linked_topic(partition.topic_id()).and_then(|linked| linked.promotion);
    let of_cluster = image.operations.shared_producer_ids_end().map(|end| end.0);
    let shared_end = of_cluster.max(promotion.map(|it| it.local_producer_ids_end));

    let log = partition.log();
    if shared_end.is_none_or(|end| end <= batch.producer_id().0) || original.base_offset < log.ends().log_start {
        return Ok(());
    }

    let chunk = log.read_chunk(original.base_offset..original.end).await.ok().and_then(Result::ok);
    let batches = chunk.ok_or(ErrorCode::RequestTimedOut)?.batches;
    let stored = BatchView::parse(&batches).ok().filter(|stored| stored.base_offset() == original.base_offset);
    match stored.and_then(|stored| has_records_of(&batch, &stored)) {
        Some(false) => Err(ErrorCode::OutOfOrderSequenceNumber),
        Some(true) | None => Ok(()),
    }
}

/// Whether `batch` has each record of `stored` in its place. A broker may have changed their compression and timestamps.
fn has_records_of(batch: &BatchView<'_>, stored: &BatchView<'_>) -> Option<bool> {
    let (mut of_batch, mut of_stored) = (Decompressor::default(), Decompressor::default());
    let mut sent = Records::new(batch, of_batch.body(batch, BODY_BYTES_MAX).ok()?).ok()?.map_while(Result::ok);
    let mut kept = Records::new(stored, of_stored.body(stored, BODY_BYTES_MAX).ok()?).ok()?.map_while(Result::ok);

    let is_same = |one: &Record<'_>, other: &Record<'_>| {
        (one.key, one.value) == (other.key, other.value) && one.headers.iter().eq(other.headers.iter())
    };
    Some(kept.all(|kept| sent.find(|it| it.offset_delta == kept.offset_delta).is_some_and(|it| is_same(&it, &kept))))
}
