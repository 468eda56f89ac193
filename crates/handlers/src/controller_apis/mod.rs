//! The handlers of controller listeners, like Kafka's `ControllerApis`.
mod acls;
mod admin_requests;
mod api_versions;
mod authorization;
mod broker_lifecycle;
mod cluster;
mod configs;
mod connection;
mod describe_requests;
mod dispatch;
pub(crate) mod envelope;
mod node_queries;
mod partitions;
mod quotas_and_credentials;
mod raft;
mod request_context;
mod sasl;
mod topics;

pub use self::connection::ControllerConnection;
pub use self::request_context::ControllerNode;
