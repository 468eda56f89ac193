//! The KRaft controller, like Apache Kafka's `QuorumController`. Every node replays the committed metadata log and
//! publishes its image. The quorum leader handles requests with pure functions over an image that includes uncommitted
//! records, and responds once the records are committed and published.
//!
//! Networking, wire versions and authorization are handled by the caller.

mod absences;
mod acls;
mod active_controller;
mod address_reports;
mod admin_refusals;
mod admin_requests;
mod api_error;
mod balancing;
mod balancing_keys;
mod bootstrap;
pub mod broker_loads;
mod broker_sessions;
mod brokers;
mod bucket_requests;
mod bucket_state;
mod client_quotas;
mod configs;
mod controller_handle;
mod controller_result;
mod controller_state;
mod controllers;
mod delegation_tokens;
mod disk_health;
mod durability_changes;
mod event_loop;
mod exclusions;
mod features;
mod kafka_compatibility;
mod links;
mod lost_racks;
mod maintenance;
mod metadata_loader;
pub mod metadata_log_interface;
pub mod move_metrics;
mod mutation_quota;
mod new_brokers;
mod owned_moves;
mod partition_keys;
mod partition_limits;
mod partitions;
mod pending_request;
mod periodic_tasks;
mod pinned_partitions;
mod planner_thread;
mod planted_bugs;
mod producer_ids;
mod registry_topic;
mod release_gate;
mod replica_placement;
mod requested_moves;
mod schema_registry;
mod scram;
mod scram_decoy_secret;
mod startup_config;
mod takeover;
#[cfg(test)]
mod tests;
mod tiered_topics;
mod topics;

#[cfg(feature = "mutants")]
pub use crate::planted_bugs::{Mutant, plant};
pub use balancing::records_after_recovery;
pub use brokers::OldProcess;
pub use bucket_state::{BucketAdmin, BucketView};
pub use configs::RequestOrigin;
pub use configs::broker_validation::BrokerValidator;
pub use controller_handle::{ControllerHandle, ControllerMetrics};
pub use event_loop::start;
pub use metadata_loader::OnUpdate;
pub use mutation_quota::MutationQuota;
pub use partitions::{attempt, set_attempt};
pub use producer_ids::first_free_id as first_free_producer_id;
pub use startup_config::{
    CheckBroker, ControllerOptions, ControllerTimeouts, Placement, SnapshotPolicy, TokenOptions, TopicDefaults,
};
pub use topics::{
    DeletionStep, StoredRecords, TopicRestore, delete_by_name, original_replicas, topics_with_lost_partitions,
};
