//! The KRaft controller, like Apache Kafka's `QuorumController`. Every node replays the committed metadata log and
//! publishes its image. The quorum leader handles requests with pure functions over an image that includes uncommitted
//! records, and responds once the records are committed and published.
//!
//! Networking, wire versions and authorization are handled by the caller.

mod acls;
mod active_controller;
mod api_error;
mod bootstrap;
mod broker_sessions;
mod brokers;
mod client_quotas;
mod configs;
mod controller_state;
mod controllers;
mod decision;
mod delegation_tokens;
mod disk_health;
mod event_loop;
mod features;
mod handle;
pub mod log;
mod metadata_loader;
mod mutant;
mod mutation_quota;
mod options;
mod partitions;
mod pending_request;
mod periodic_tasks;
mod placement;
mod producer_ids;
mod scram;
mod scram_decoy_secret;
#[cfg(test)]
mod tests;
mod topics;

pub use brokers::OldProcess;
pub use configs::RequestOrigin;
pub use configs::broker_validation::BrokerValidator;
pub use delegation_tokens::{TokenOptions, token_hmac};
pub use event_loop::start;
pub use handle::{ControllerHandle, ControllerMetrics};
pub use metadata_loader::OnUpdate;
#[cfg(feature = "mutants")]
pub use mutant::{Mutant, plant};
pub use mutation_quota::MutationQuota;
pub use options::{CheckBroker, ControllerOptions, ControllerTimeouts, Placement, SnapshotPolicy, TopicDefaults};
pub use partitions::{attempt, set_attempt};
pub use topics::delete_by_name;
