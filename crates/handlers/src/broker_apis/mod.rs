//! The handlers of broker listeners, like Kafka's `KafkaApis`.
mod api_versions;
mod auto_topic_creation;
pub(crate) mod cluster;
mod dispatch;
mod find_coordinator;
mod forwarding;
mod groups;
pub mod impersonation;
mod inspection;
mod partitions;
mod rebootstrap;
pub(crate) mod security;
mod share;
mod topic_deletion;
mod transactions;

pub use data_plane::request_context::ServedApi;

pub use self::dispatch::{BrokerConnection, FETCH_FOLLOWER, SERVED};
