//! A node's membership in its cluster: the metadata log, registration, heartbeats, and failure detection.
pub(crate) mod bootstrap_metadata;
pub(crate) mod broker_lifecycle;
mod client_listener_check;
pub(crate) mod cluster_metadata;
pub(crate) mod controller_reachability;
pub(crate) mod controller_requests;
pub(crate) mod deleted_topics;
pub(crate) mod failure_detector;
pub(crate) mod former_controller;
pub(crate) mod metadata_log;
pub(crate) mod metadata_subscribers;
pub(crate) mod reached_brokers;
pub(crate) mod registration;
pub(crate) mod replica_log_reports;
pub(crate) mod restart_verdict;
