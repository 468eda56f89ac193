//! Tells the batches that stand in for given-up records from the empty ones that compaction leaves. Their base timestamps
//! are negative, so that nobody takes them for a time. Earlier builds have written -1 for both.
use std::ops::Range;

use record::{BatchBuilder, BatchMut, BatchView, LeaderEpoch, Offset, Timestamp};

/// The base timestamp of a batch that compaction has left without a max timestamp.
pub(crate) const LEFT_BY_COMPACTION: Timestamp = Timestamp(-2);
/// The base timestamp of an empty batch for given-up offsets.
pub(crate) const GIVEN_UP: Timestamp = Timestamp(-3);

/// Whether the batch may stand in for records or a transaction marker that were given up.
#[inline]
pub(crate) fn is_given_up(batch: &BatchView<'_>) -> bool {
    let is_empty = || batch.record_count() == 0 && batch.base_timestamp() != LEFT_BY_COMPACTION;
    batch.max_timestamp().is_none() && (is_empty() || batch.is_control())
}

/// Like [`is_given_up`], but false for what the compaction of an earlier release may have left.
pub(crate) fn is_certainly_given_up(batch: &BatchView<'_>) -> bool {
    is_given_up(batch) && (batch.record_count() > 0 || batch.base_timestamp() == GIVEN_UP)
}

/// Builds the empty batch without a producer for these given-up offsets.
pub(crate) fn empty_batch(offsets: &Range<Offset>, epoch: LeaderEpoch) -> Vec<u8> {
    let mut builder = BatchBuilder::default();
    builder.base_offset = offsets.start;
    builder.partition_leader_epoch = epoch;
    builder.skip_to((offsets.end - offsets.start) as i32);
    build_empty(builder)
}

/// Builds the empty batch without a producer for offsets that never had a record in this log.
pub(crate) fn skipped_offsets_batch(offsets: &Range<Offset>, epoch: LeaderEpoch) -> Vec<u8> {
    let mut bytes = empty_batch(offsets, epoch);
    BatchMut::parse(&mut bytes).expect("a batch that was just built").set_base_timestamp(LEFT_BY_COMPACTION);
    bytes
}

/// Builds a batch that has no records, and marks it as given up.
pub(crate) fn build_empty(builder: BatchBuilder) -> Vec<u8> {
    let mut bytes = builder.build();
    BatchMut::parse(&mut bytes).expect("a batch that was just built").set_base_timestamp(GIVEN_UP);
    bytes
}
