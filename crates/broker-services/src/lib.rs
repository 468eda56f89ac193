//! The running parts of a broker that request handlers use: the group, transaction and share coordinators, share
//! partitions, fetch sessions, the schema registry, the authorizer, and the channels to the controller and to other brokers.
pub mod activity;
pub mod authorizer;
pub mod auto_topic_creation;
mod broker;
pub mod channels;
pub mod client_state;
pub mod client_telemetry;
mod committed_read;
mod coordinator_host;
pub mod error_codes;
pub mod features;
pub mod fetch_session;
pub mod future_combinators;
pub mod group_coordinator;
pub mod group_lag;
pub mod health_queries;
pub mod link_queries;
pub mod logging_rate_limit;
pub mod metadata_barrier;
mod planted_bugs;
pub mod producer_ids;
pub mod recent_denials;
pub mod record_search;
pub mod registry;
pub mod request_sender;
pub mod required_acl_permissions;
pub mod runtime_log_levels;
pub mod schema_validation;
pub mod share;
pub mod state_creators;
pub mod suspected_dead_brokers;
pub mod table_flush;
pub mod table_host;
pub mod transaction_marker;
pub mod transactions;

pub use self::broker::{Broker, NodeAddress, ReplicaSelector, Settings};
pub use self::coordinator_host::CoordinatorLimits;
#[cfg(feature = "mutants")]
pub use crate::planted_bugs::{Mutant, plant};
