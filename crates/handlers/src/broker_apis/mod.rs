//! The handlers of broker listeners, like Kafka's `KafkaApis`.
mod api_versions;
mod authorization;
mod auto_topic_creation;
mod call;
pub(crate) mod cluster;
mod current_leader;
mod dispatch;
mod find_coordinator;
mod forwarding;
mod groups;
mod partitions;
pub(crate) mod security;
mod share;
mod transactions;

pub use self::call::ServedApi;
pub use self::dispatch::{BrokerConnection, FETCH_FOLLOWER, SERVED};
