//! The journal: a write-ahead log shared by all logs of a log directory. It is a checksum-chained sequence of commit
//! batches (one write and sync each) in preallocated, reused files named `lane/lane-<number>`. This module handles the
//! format; what a record means for a log is decided by the committer and by recovery.
pub(crate) mod commit_batch_builder;
mod damaged_record_salvage;
pub(crate) mod header;
pub(crate) mod record;
pub(crate) mod restoration;
pub(crate) mod scan;
pub(crate) mod writer;

pub(crate) use commit_batch_builder::CommitBatchBuilder;
pub(crate) use header::{CommitBatchKind, JournalPosition, NextLocation};
pub(crate) use writer::{JournalCursor, JournalFiles, JournalWriter, Placement};

/// Each group commit begins on a new block of this size.
pub(crate) const BLOCK: usize = env::buffer::BLOCK;
