//! The group, transaction and share coordinators, and share partitions. Each coordinator is a state machine whose
//! persistent state is a partition of an internal topic. The crate does no I/O: the server provides requests, the log
//! and the time, and sends the responses.

pub mod group;
mod planted_bugs;
pub mod runtime;
mod shard_lifecycle;
pub mod share_partition;
pub mod share_state;
pub mod transaction;

#[cfg(feature = "mutants")]
pub use crate::planted_bugs::{Mutant, plant};
pub use group::{
    Caller, DeletedTopic, GroupConfig, GroupRecord, GroupRequest, GroupResponse, GroupShard, ReplayError, Responses,
    TransactionalProducer, partition_for,
};
