//! The static configuration of a node. It is read from Kafka's `server.properties`, `KAFKA_` environment variables,
//! `--override` flags and the defaults, validated as a whole, and converted into a typed [`Config`].
mod authorizer;
mod cluster;
mod config;
mod default_profiles;
mod docker_secrets;
mod docs_page;
pub mod dynamic_listeners;
mod env_vars;
mod errors;
mod http_listener;
mod jaas_file;
mod java_classes;
pub mod listener_reconfiguration;
mod listener_security;
pub mod listener_warnings;
mod listeners;
mod loader;
mod per_ip_overrides;
mod settings;
mod sources;
mod validation;
mod voters;

#[cfg(test)]
mod tests;

pub use authorizer::AuthorizerConfig;
pub use cluster::{ClusterConfig, QuorumConfig};
pub use config::{
    Config, FetchConfig, LogConfig, NetworkConfig, OffsetsConfig, QuotaConfig, ReplicationConfig, TopicDefaults,
};
pub use default_profiles::{DEVIATIONS, Deviation, Profile};
pub use docs_page::configuration_page;
pub use errors::{ConfigErrors, Problem};
pub use http_listener::HttpListener;
pub use listener_security::{ListenerSecurity, OutboundCredentials, OutboundSecurity, SaslConfig, TokenConfig};
pub use listeners::{Endpoint, Listener, SecurityProtocol};
pub use per_ip_overrides::per_ip_overrides;
pub use settings::{Setting, Settings, Source};
pub use sources::Sources;
pub use validation::SHARE_GROUP_BOUNDS;
pub use voters::Voter;
