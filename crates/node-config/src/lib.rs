//! The static configuration of a node. It is read from Kafka's `server.properties`, `KAFKA_` environment variables,
//! `--override` flags and the defaults, validated as a whole, and converted into a typed [`Config`].
mod authorizer;
mod catalog_requests;
mod class_name_configs;
mod config;
mod config_docs_page;
mod config_value_sources;
mod console_listener;
mod console_sign_on;
mod default_value_overrides;
mod docker_secrets;
pub mod dynamic_listeners;
mod env_vars;
mod errors;
mod http_access;
mod http_listener;
mod jaas_file;
pub mod listener_reconfiguration;
mod listener_security;
pub mod listener_warnings;
mod listeners;
mod loader;
mod older_kafka_values;
mod per_ip_overrides;
mod raw_config_values;
mod registry_and_proxy;
mod review;
mod roles_and_quorum;
pub mod strimzi;
mod tier;
mod validation;
mod voters;

#[cfg(test)]
mod tests;

pub use authorizer::AuthorizerConfig;
pub use config::{
    Config, FetchConfig, LogConfig, NetworkConfig, OffsetsConfig, QuotaConfig, ReplicationConfig, TopicDefaults,
};
pub use config_docs_page::configuration_page;
pub use config_value_sources::Sources;
pub use console_listener::ConsoleConfig;
pub use default_value_overrides::{DEVIATIONS, Deviation, Profile};
pub use errors::{ConfigErrors, Problem};
pub use http_access::HttpAccess;
pub use http_listener::HttpListener;
pub use listener_security::{
    KerberosConfig, ListenerSecurity, OutboundCredentials, OutboundSecurity, SaslConfig, TokenConfig,
};
pub use listeners::{Endpoint, Listener, SecurityProtocol};
pub use per_ip_overrides::per_ip_overrides;
pub use raw_config_values::{Setting, Settings, Source};
pub use registry_and_proxy::{RegistryConfig, RestProxyConfig};
pub use review::{ProblemKind, Review};
pub use roles_and_quorum::{ClusterConfig, QuorumConfig};
pub use tier::{CatalogConfig, TierConfig};
pub use validation::{RACK_AWARE_SELECTOR, SHARE_GROUP_BOUNDS};
pub use voters::Voter;
