//! The log of the cluster's metadata, which all nodes agree on ([`kraft`]). Entries are bytes here: `metadata` knows
//! what they mean, and `controller` decides on them.

pub mod kraft;

/// Where a log directory keeps the metadata log.
pub const DIRECTORY: &str = "metadata";
