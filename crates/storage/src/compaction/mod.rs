//! Keeps the last value of each key: Kafka's `Cleaner`, and the part of its `LogCleanerManager` that tells what is due.
//!
//! A run reads the dirty part of a log for the newest offset of each key, then writes what is left of the log into new
//! segments, group by group. It goes step by step, each with at most one write or sync, and changes nothing but its own
//! new files: the compactor puts them in the place of the old ones. Offsets never change.
//!
//! Records of aborted transactions go, and supersede nothing; those of committed ones are like all others. An end
//! marker goes when nothing else is left of its transaction: no batch, and no entry in the log's list of aborted
//! transactions, nor in an older list that a start may bring back.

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

pub use cleanable_range::{CleanableRange, CleanableRules, LogToClean, by_dirty_ratio, find_cleanable};
pub use cleaner_run::{CleanedSegment, CleanerInput, CleanerProgress, CleanerRun, CompactionError, SegmentFactory};
pub use offset_map::OffsetMap;
use record::{Offset, ProducerEpoch, ProducerId};
pub use transactions::TransactionFindings;

/// What the configuration says of a compaction.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct CompactionRules {
    /// `delete.retention.ms`: how long a reader from the beginning may take before tombstones vanish under it.
    pub delete_retention_ms: i64,
    /// `log.cleaner.dedupe.buffer.size`: memory for keys and their offsets.
    pub key_bytes_max: usize,
    /// `segment.bytes`: old segments that together have no more become one.
    pub segment_bytes_max: u32,
}

/// The last batch of each producer that is still known: it stays, if only as a header, so that the sequence is not
/// forgotten (`UnifiedLog.lastRecordsOfActiveProducers`). Without an offset, only the epoch is known that a marker has begun,
/// and that marker stays.
pub type LastBatches = BTreeMap<ProducerId, (Option<Offset>, ProducerEpoch)>;
