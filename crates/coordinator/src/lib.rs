//! The coordinators of a broker: machines whose hard state is a partition of an internal topic. Here are groups, transactions,
//! and what share groups have done with their records. Knows no socket, no log, no task and no clock: the server brings
//! requests, the log and the time, and sends the answers.

pub mod group;
mod planted_bugs;
mod shard_state;
pub mod share_partition;
pub mod share_state;
pub mod transaction;

pub use group::{
    Caller, DeletedTopic, GroupConfig, GroupRecord, GroupRequest, GroupResponse, GroupShard, ReplayError, Responses,
    TransactionalProducer, partition_for,
};
#[cfg(feature = "mutants")]
pub use planted_bugs::{Mutant, plant};
