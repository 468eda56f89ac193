//! Log compaction: Kafka's `Cleaner`, and the part of `LogCleanerManager` that decides what is due.
//!
//! A cleaner run builds an offset map from the dirty part of a log, then copies the retained records into new segments,
//! one group of segments at a time. Each step does at most one write or sync. A run changes only its own new files; the
//! cleaner thread swaps them in. Offsets never change.
//!
//! Records of aborted transactions are removed and supersede nothing. A transaction marker is removed when nothing else
//! remains of its transaction: no batch, and no entry in the log's list of aborted transactions or in an older list
//! that recovery could restore.

mod batch_filter;
mod cleanable_range;
mod cleaner_run;
mod offset_map;
mod segment_groups;
#[cfg(test)]
mod tests;
mod transaction_markers;
mod transactions;

use std::collections::BTreeMap;

pub(crate) use batch_filter::{RetainRules, clear, rewrite};
pub use cleanable_range::{CleanableRange, CleanableRules, LogToClean, by_dirty_ratio, find_cleanable};
pub(crate) use cleaner_run::body;
pub use cleaner_run::{CleanedSegment, CleanerInput, CleanerProgress, CleanerRun, CompactionError, SegmentFactory};
pub use offset_map::OffsetMap;
use record::{Offset, ProducerEpoch, ProducerId};
pub use transactions::TransactionFindings;

/// The configuration of one cleaner run.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct CompactionRules {
    /// `delete.retention.ms`: how long tombstones are retained for consumers that read from the beginning.
    pub delete_retention_ms: i64,
    /// Tombstones and transaction markers stay even after that time, because a replica has yet to copy them.
    pub keeps_expired: bool,
    /// No empty batch is retained, since Kafka 3.9.0 and 3.9.1 may load this log as `__transaction_state`. They read a
    /// segment that ends in an empty batch again and again (KAFKA-17941), and a follower's segment may end anywhere.
    pub avoids_empty_batches: bool,
    /// `log.cleaner.dedupe.buffer.size`: memory for the offset map.
    pub key_bytes_max: usize,
    /// `segment.bytes`: old segments are merged up to this size.
    pub segment_bytes_max: u32,
}

/// The last offset and epoch of each active producer (`UnifiedLog.lastRecordsOfActiveProducers`). At least the header
/// of that batch is retained, to preserve the sequence number. A producer without an offset has only a marker in its
/// current epoch, and that marker is retained.
pub type LastBatches = BTreeMap<ProducerId, (Option<Offset>, ProducerEpoch)>;
