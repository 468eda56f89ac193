//! Tells a retry from the batch of another producer with the same id and sequence numbers, which would be acknowledged and
//! lost. A producer that has come from the source of a cluster link may have the id of an older local one.
use bytes::Bytes;
use metadata::Image;
use record::{BatchView, Decompressor, Record, Records};
use replication::partition::Partition;
use storage::AppendedBatch;

/// A larger batch is not compared, and so counts as another producer's.
const BODY_BYTES_MAX: usize = 64 << 20;

/// Whether `records` may be acknowledged as the duplicate of `original`. If that cannot be read any more, they may not: the
/// producer then sends them again in a new epoch.
pub async fn is_retry(image: &Image, partition: &Partition, records: &Bytes, original: &AppendedBatch) -> bool {
    let Ok(batch) = BatchView::parse(records) else { return true };
    let promotion = image.operations.linked_topic(partition.topic_id()).and_then(|linked| linked.promotion);
    let of_cluster = image.operations.shared_producer_ids_end().map(|end| end.0);
    if Some(batch.producer_id().0) >= of_cluster.max(promotion.map(|it| it.local_producer_ids_end)) {
        return true;
    }

    let Ok(Ok(chunk)) = partition.log().read_chunk(original.base_offset..original.end).await else { return false };
    let stored = BatchView::parse(&chunk.batches).ok().filter(|stored| stored.base_offset() == original.base_offset);
    stored.and_then(|stored| has_same_records(&batch, &stored)).unwrap_or(false)
}

/// A broker may have changed the compression and the timestamps.
fn has_same_records(one: &BatchView<'_>, other: &BatchView<'_>) -> Option<bool> {
    let (mut of_one, mut of_other) = (Decompressor::default(), Decompressor::default());
    let ones = Records::new(one, of_one.body(one, BODY_BYTES_MAX).ok()?).ok()?;
    let others = Records::new(other, of_other.body(other, BODY_BYTES_MAX).ok()?).ok()?;

    let is_same = |one: Record<'_>, other: Record<'_>| {
        (one.key, one.value) == (other.key, other.value) && one.headers.iter().eq(other.headers.iter())
    };
    let mut pairs = ones.zip(others);
    Some(
        one.record_count() == other.record_count() && pairs.all(|pair| matches!(pair, (Ok(a), Ok(b)) if is_same(a, b))),
    )
}
