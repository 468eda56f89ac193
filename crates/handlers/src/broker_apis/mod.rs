//! The handlers of broker listeners, like Kafka's `KafkaApis`.
mod api_versions;
mod authorization;
mod auto_topic_creation;
pub(crate) mod cluster;
mod dispatch;
mod find_coordinator;
mod forwarding;
mod groups;
pub mod impersonation;
mod inspection;
mod leader_hints;
mod partitions;
mod request_context;
pub(crate) mod security;
mod share;
mod transactions;

pub use self::dispatch::{BrokerConnection, FETCH_FOLLOWER, SERVED};
pub use self::request_context::ServedApi;
