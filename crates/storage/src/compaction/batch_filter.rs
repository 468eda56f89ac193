//! Filters the records of one batch during compaction: `Cleaner.shouldRetainRecord` and `MemoryRecords.filterTo`.

use std::fmt;

use record::{
    BatchBuilder, BatchMut, BatchView, Compression, Offset, Record, RecordError, Records, Timestamp, TimestampType,
};

use super::{LastBatches, OffsetMap};
use crate::given_up_batches::{LEFT_BY_COMPACTION, empty_batch, is_certainly_given_up, is_given_up};

/// What compaction did to a batch. Unless it was dropped, the batch keeps its last offset.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum FilterResult {
    Dropped,
    /// Only the header is retained, to preserve a producer's sequence, a leader epoch's start, the segment's end,
    /// or offsets that were given up.
    Emptied,
    /// The batch is unchanged.
    Kept,
    /// Some records were removed, or the batch was given a delete horizon.
    Changed,
}

/// The batch cannot be parsed. It was validated when it was appended, so it is corrupt.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct RewriteError {
    pub error: RecordError,
}

/// The inputs that decide which records and batches compaction retains.
pub struct RetainRules<'a> {
    pub keys: &'a OffsetMap,
    pub last_batches: &'a LastBatches,
    /// The start offsets of the log's leader epochs. At least the header of each of these batches is retained:
    /// followers learn epochs from batches, and a missing epoch could make an old leader's records look committed.
    /// Kafka's cleaner drops these batches.
    pub epoch_starts: &'a [Offset],
    /// The offset at which this compaction stops. At least the header of the last batch before it is retained.
    pub end: Offset,
    pub delete_retention_ms: i64,
    /// See [`super::CompactionRules::keeps_expired`].
    pub keeps_expired: bool,
    /// See [`super::CompactionRules::avoids_empty_batches`].
    pub avoids_empty_batches: bool,
    pub now: Timestamp,
}

/// Appends to `out` what compaction retains of `batch`, whose decompressed records are `body`.
pub fn rewrite(
    batch: &BatchView<'_>,
    body: &[u8],
    retain: &RetainRules<'_>,
    out: &mut Vec<u8>,
) -> Result<FilterResult, RewriteError> {
    let mut kept = 0;
    let mut has_tombstone = false;
    for record in records(batch, body)? {
        let record = record.map_err(|error| RewriteError { error })?;
        if retain.keeps(batch, &record) {
            kept += 1;
            has_tombstone |= record.value.is_none();
        }
    }
    // The last batch is needed to reach the end. Only its own tombstones can have emptied it, and they may stay longer.
    if kept == 0 && retain.avoids_empty_batches && batch.next_offset() == retain.end && batch.record_count() > 0 {
        out.extend_from_slice(batch.bytes());
        return Ok(FilterResult::Kept);
    }
    if kept == 0 {
        return Ok(clear(batch, retain, out));
    }
    // A tombstone gets its delete horizon from the first compaction that sees it.
    let horizon = match (batch.delete_horizon(), has_tombstone) {
        (None, true) => Some(retain.horizon()),
        (horizon, _) => horizon,
    };
    if kept == batch.record_count() && horizon == batch.delete_horizon() {
        out.extend_from_slice(batch.bytes());
        return Ok(FilterResult::Kept);
    }
    let mut builder = builder(batch, batch.compression().unwrap_or_default());
    builder.delete_horizon = horizon;
    if batch.timestamp_type() == TimestampType::LogAppendTime {
        builder.log_append_time = Some(batch.max_timestamp());
    }
    for record in records(batch, body)? {
        let record = record.map_err(|error| RewriteError { error })?;
        if retain.keeps(batch, &record) {
            builder.skip_to(record.offset_delta);
            builder.append_record(&record);
        }
    }
    builder.skip_to(batch.last_offset_delta() + 1);
    builder.build_into(out);
    Ok(FilterResult::Changed)
}

/// Handles a batch whose records are all removed: appends its header to `out` if that must be retained.
pub fn clear(batch: &BatchView<'_>, retain: &RetainRules<'_>, out: &mut Vec<u8>) -> FilterResult {
    if retain.avoids_empty_batches || !retain.keeps_empty(batch) {
        return remove(batch, retain, out);
    }

    // Kafka searches only the first segment whose max timestamp is late enough. So a batch that its cleaner would drop
    // must not count for that timestamp.
    let timestamp = if retain.kafka_keeps_empty(batch) { batch.max_timestamp() } else { Timestamp::NONE };
    put_empty(batch, timestamp, out);
    FilterResult::Emptied
}

/// Handles a batch that nothing needs. Given-up offsets keep an empty one, since a gap would hide that another replica may have
/// the only copy. It has no producer, so it holds no transaction marker back.
pub(super) fn remove(batch: &BatchView<'_>, retain: &RetainRules<'_>, out: &mut Vec<u8>) -> FilterResult {
    if retain.avoids_empty_batches || !is_certainly_given_up(batch) {
        return FilterResult::Dropped;
    }

    out.extend(empty_batch(&(batch.base_offset()..batch.next_offset()), batch.partition_leader_epoch()));
    FilterResult::Emptied
}

impl RetainRules<'_> {
    /// The delete horizon for tombstones and markers that do not have one yet.
    pub fn horizon(&self) -> Timestamp {
        Timestamp(self.now.0.saturating_add(self.delete_retention_ms))
    }

    /// Whether the batch's tombstones, or its transaction marker, may be removed.
    pub fn has_expired(&self, batch: &BatchView<'_>) -> bool {
        // Kafka's cleaner leaves empty control batches, which need no delete horizon.
        let is_empty_marker = batch.is_control() && batch.record_count() == 0;
        !self.keeps_expired && (is_empty_marker || batch.delete_horizon().is_some_and(|horizon| horizon <= self.now))
    }

    /// Whether the record is retained. Records without a key are removed, up to where the offset map ends.
    fn keeps(&self, batch: &BatchView<'_>, record: &Record<'_>) -> bool {
        if record.offset >= self.keys.end() {
            return true;
        }
        let Some(key) = record.key else { return false };
        self.keys.is_newest(key, record.offset) && (record.value.is_some() || !self.has_expired(batch))
    }

    pub fn keeps_empty(&self, batch: &BatchView<'_>) -> bool {
        let next_epoch = self.epoch_starts.partition_point(|start| *start < batch.base_offset());
        let begins_epoch = self.epoch_starts.get(next_epoch).is_some_and(|start| *start < batch.next_offset());
        begins_epoch || self.kafka_keeps_empty(batch)
    }

    fn kafka_keeps_empty(&self, batch: &BatchView<'_>) -> bool {
        let last = self.last_batches.get(&batch.producer_id()).filter(|_| batch.has_producer_id());
        let is_last = last.is_some_and(|(offset, epoch)| match offset {
            Some(offset) => *offset == batch.last_offset(),
            // The producer has written nothing but a transaction marker in its current epoch.
            None => batch.is_control() && *epoch == batch.producer_epoch(),
        });
        is_last || batch.next_offset() == self.end
    }
}

fn records<'a>(batch: &BatchView<'_>, body: &'a [u8]) -> Result<Records<'a>, RewriteError> {
    Records::new(batch, body).map_err(|error| RewriteError { error })
}

/// Returns a builder with the batch's header fields and no records.
pub(super) fn builder(batch: &BatchView<'_>, compression: Compression) -> BatchBuilder {
    let mut builder = BatchBuilder::new(compression).with_producer(
        batch.producer_id(),
        batch.producer_epoch(),
        batch.base_sequence(),
        batch.is_transactional(),
    );
    builder.base_offset = batch.base_offset();
    builder.partition_leader_epoch = batch.partition_leader_epoch();
    builder
}

/// Writes an empty batch like `DefaultRecordBatch.writeEmptyHeader`, which is never compressed.
fn put_empty(batch: &BatchView<'_>, max_timestamp: Timestamp, out: &mut Vec<u8>) {
    let mut builder = builder(batch, Compression::None);
    builder.skip_to(batch.last_offset_delta() + 1);
    let start = out.len();
    builder.build_into(out);

    let mut header = BatchMut::parse(&mut out[start..]).expect("a batch that was just built");
    header.set_max_timestamp(batch.timestamp_type(), max_timestamp);
    if is_given_up(batch) {
        header.set_base_timestamp(batch.base_timestamp());
    } else if max_timestamp.is_none() {
        header.set_base_timestamp(LEFT_BY_COMPACTION);
    }
}

impl fmt::Display for RewriteError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a batch cannot be compacted: {}", self.error)
    }
}

impl std::error::Error for RewriteError {}
