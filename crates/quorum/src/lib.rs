//! The replicated metadata log, by Kafka's KRaft protocol ([`kraft`]). Records are opaque bytes here: `metadata`
//! interprets them, and `controller` generates them.

pub mod kraft;
mod planted_bugs;

/// The subdirectory of a log directory that holds the metadata log.
pub const DIRECTORY: &str = "metadata";
