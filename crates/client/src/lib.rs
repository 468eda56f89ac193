//! A Kafka client library, in two layers. The lower one, which nodes also use among themselves, has connections that
//! negotiate API versions and pipeline requests ([`Connection`]), and a cluster's metadata ([`Client`]). The upper one has
//! the [`producer`], the [`consumer`] and the [`admin`] operations, which run in a [`Session`] and fail with an [`Error`].

mod address;
pub mod admin;
mod api_versions;
mod call_error;
mod connection;
mod connector;
pub mod consumer;
mod error;
mod happy_eyeballs;
pub mod inspect;
mod metadata_cache;
pub mod node_error_messages;
mod node_link_health;
pub mod offset_lookup;
pub mod producer;
pub mod record_text;
pub mod registry;
mod request_queue;
mod request_routing;
pub mod search;
pub mod shell_words;
mod socket;
mod tls_sasl;
pub mod voters_tagged_field;

pub use address::{Address, BadAddress};
pub use api_versions::Versions;
pub use call_error::{CallError, ConnectFailure};
pub use connection::{Connection, Pending, Response};
pub use connector::reach;
pub use error::{Error, ErrorKind, Hint};
pub use metadata_cache::{Broker, Client, Cluster, Partition, Purpose, Topic, Topics};
pub use node_link_health::{Attempt, FailingPeer, LASTING_AFTER, Links, SetupTimeout};
pub use request_routing::{Session, partition_name};
pub use socket::ConnectionOptions;
pub use tls_sasl::{Credentials, SecuritySettings, TokenSupplier, call_during_setup};

#[cfg(test)]
mod connection_setup_tests;
#[cfg(test)]
mod tests;
