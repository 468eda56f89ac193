//! The journal: one sequence of groups for all logs of a directory, in files that are written before they are used, and
//! used again. The files are called `lane/lane-<number>`, which is why names in the code say `lane`. Only bytes, places
//! and the chain from group to group are known here, not what a record means for a log.
pub(crate) mod builder;
pub(crate) mod header;
pub(crate) mod record;
mod salvage;
pub(crate) mod scan;
pub(crate) mod writer;

pub(crate) use builder::CommitBatchBuilder;
pub(crate) use header::{CommitBatchKind, JournalPosition, NextLocation};
pub(crate) use writer::{JournalCursor, JournalFiles, JournalWriter, Placement};

/// A group begins on a fresh block of this size.
pub(crate) const BLOCK: usize = env::buffer::BLOCK;
