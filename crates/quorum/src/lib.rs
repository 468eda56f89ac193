//! The log of the cluster's metadata: [`kraft`] is the one that all nodes agree on, `format1` the one of the first
//! builds, which a start reads and replaces. Entries are bytes here: `metadata` knows what they mean, and `controller`
//! decides on them.

mod format1;
pub mod kraft;

pub use format1::{Entry, Inspected, LogId, OpenError, Payload, Snapshot, inspect};

/// The subdirectory of a log directory that holds the metadata log.
pub const DIRECTORY: &str = "metadata";
