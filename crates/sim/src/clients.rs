//! The simulated Kafka clients. They report every request and response to a checker.
pub mod admin;
pub mod batches;
pub mod connection;
pub mod connection_pool;
pub mod consumer;
pub mod consumer_groups;
pub mod leader_cache;
pub mod log_dirs;
pub mod offset_committer;
pub mod producer;
pub mod registry;
pub mod retrying_client;
pub mod share_groups;
pub mod shared_client_state;
pub mod streams_groups;
pub mod transactions;
