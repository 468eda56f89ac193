//! The handlers for cluster metadata, configs, client quotas and client telemetry.
pub(crate) mod broker_loggers;
pub(crate) mod client_quotas;
pub(crate) mod client_telemetry;
pub(crate) mod config_resources;
pub(crate) mod configs;
pub(crate) mod describe_cluster;
pub(crate) mod describe_topic_partitions;
pub(crate) mod metadata;
