//! Decides on the cluster's metadata, as Apache Kafka's `QuorumController` does. Every node follows the committed log
//! and publishes its image. The node that leads the quorum decides: with pure functions, on the image as it will be
//! when all proposed records are committed. An answer leaves once its records are committed and published.
//!
//! The controller knows no socket, no version of the wire and no authorization: `server` has dealt with them before it calls.

mod acls;
mod active;
mod allowance;
mod answer;
mod bootstrap;
mod brokers;
mod client_quotas;
mod configs;
mod controllers;
mod decision;
mod decoy_secret;
mod delegation_tokens;
mod disks;
mod features;
mod follower;
mod handle;
pub mod log;
mod machine;
mod message;
mod mutant;
mod options;
mod partitions;
mod periodic;
mod placement;
mod producer_ids;
mod run;
mod scram;
mod sessions;
#[cfg(test)]
mod tests;
mod topics;

pub use allowance::Allowance;
pub use brokers::OldProcess;
pub use configs::Sender;
pub use configs::at_broker::AskedBroker;
pub use delegation_tokens::{TokenOptions, token_hmac};
pub use follower::OnUpdate;
pub use handle::{Counts, Handle};
#[cfg(feature = "mutants")]
pub use mutant::{Mutant, plant};
pub use options::{CheckBroker, Options, Placement, Snapshots, Times, TopicDefaults};
pub use partitions::{attempt, set_attempt};
pub use run::start;
pub use topics::delete_by_name;
