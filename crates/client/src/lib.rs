//! A Kafka client library, in two layers. The lower one, which nodes also use among themselves, has connections that
//! negotiate API versions and pipeline requests ([`Connection`]), and a cluster's metadata ([`Client`]). The upper one has
//! the [`producer`], the [`consumer`] and the [`admin`] operations, which run in a [`Session`] and fail with an [`Error`].

mod address;
pub mod admin;
mod call_error;
mod cluster;
mod connection;
pub mod consumer;
mod error;
pub mod known_voters;
mod links;
mod negotiate;
pub mod offsets;
pub mod producer;
mod race;
mod reach;
pub mod remedy;
mod secured;
mod session;
mod socket;
mod stream;

pub use address::{Address, BadAddress};
pub use call_error::{CallError, ConnectFailure};
pub use cluster::{Broker, Client, Cluster, Partition, Purpose, Topic, Topics};
pub use connection::{Connection, Pending, Response};
pub use error::{Error, ErrorKind, Hint};
pub use links::{Attempt, LASTING_AFTER, Links, SetupTimeout};
pub use negotiate::Versions;
pub use reach::reach;
pub use secured::{Credentials, Login, TokenOf};
pub use session::{Session, partition_name};
pub use socket::ConnectionOptions;

#[cfg(test)]
mod link_tests;
#[cfg(test)]
mod tests;
