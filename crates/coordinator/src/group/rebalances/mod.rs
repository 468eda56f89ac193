//! Records the rebalances of all groups of a shard, with their causes. Nothing here is written to the log or affects a
//! group, and all of it is lost when another broker becomes the coordinator.
//!
//! A classic group reports its causes as they happen. Those of the other types are derived from the group's records.

mod causes;
mod log;
mod records;

pub use causes::topic_changes;

pub(crate) use causes::{member_cause, other_cause};
pub(crate) use log::RebalanceLog;
pub(crate) use records::Operation;
