//! The running parts of a broker that request handlers use: the group, transaction and share coordinators, share
//! partitions, fetch sessions, the authorizer, and the channels to the controller and to other brokers.
pub mod authorizer;
pub mod auto_topic_creation;
mod broker;
pub mod channels;
pub mod client_telemetry;
mod coordinator_host;
pub mod error_codes;
pub mod features;
pub mod fetch_session;
pub mod futures;
pub mod group_coordinator;
pub mod loggers;
pub mod logging_rate_limit;
pub mod peer;
pub mod permissions;
pub mod producer_ids;
pub mod share;
pub mod suspected_brokers;
pub mod transaction_marker;
pub mod transactions;

pub use self::broker::{Broker, NodeAddress, Settings};
