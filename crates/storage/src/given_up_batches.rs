//! Tells the batches that stand in for given-up records from the empty ones that compaction leaves.
use record::{BatchView, Timestamp};

/// The base timestamp of a batch that compaction has left without a max timestamp. It is negative, so that nobody takes it
/// for a time. Earlier releases have left -1.
pub(crate) const LEFT_BY_COMPACTION: Timestamp = Timestamp(-2);

/// Whether the batch stands in for records or a transaction marker that were given up.
#[inline]
pub(crate) fn is_given_up(batch: &BatchView<'_>) -> bool {
    let is_empty = || batch.record_count() == 0 && batch.base_timestamp() != LEFT_BY_COMPACTION;
    batch.max_timestamp().is_none() && (is_empty() || batch.is_control())
}
