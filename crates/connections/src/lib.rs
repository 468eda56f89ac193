//! Connections that speak Kafka's protocol, for nodes among themselves and for the crate `client`. A [`Connection`]
//! negotiates API versions, authenticates and pipelines requests. It knows one address, and nothing about a cluster.
mod address;
mod api_versions;
mod call_error;
mod connection;
mod connector;
mod error_text;
mod happy_eyeballs;
pub mod node_error_messages;
mod node_link_health;
pub mod queries;
mod request_queue;
mod socket;
mod tls_sasl;
pub mod voters_tagged_field;

pub use address::{Address, BadAddress};
pub use api_versions::Versions;
pub use call_error::{CallError, ConnectFailure};
pub use connection::{Connection, Pending, Response};
pub use connector::reach;
pub use error_text::describe_error;
pub use happy_eyeballs::first_success;
pub use node_link_health::{Attempt, FailingPeer, LASTING_AFTER, Links, SetupTimeout};
pub use socket::ConnectionOptions;
pub use tls_sasl::{Credentials, SecuritySettings, TokenSupplier, call_during_setup};

#[cfg(test)]
mod connection_setup_tests;
