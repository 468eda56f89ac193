//! The log of the cluster's metadata, which all nodes agree on ([`kraft`]). Entries are bytes here: `metadata` knows
//! what they mean, and `controller` decides on them.

pub mod kraft;

/// The subdirectory of a log directory that holds the metadata log.
pub const DIRECTORY: &str = "metadata";
