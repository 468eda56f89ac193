//! The client side of Kafka's protocol: connections that negotiate versions and pipeline requests, and a view of a cluster with
//! one connection per broker and purpose. Brokers use it among themselves, and so do the commands. Knows no records and no
//! groups: only the caller knows what a request means.

mod address;
mod cluster;
mod connection;
mod error;
pub mod known_voters;
mod links;
mod negotiate;
mod race;
mod reach;
pub mod remedy;
mod secured;
mod socket;
mod stream;

pub use address::{Address, BadAddress};
pub use cluster::{Broker, Client, Cluster, Partition, Purpose, Topic, Topics};
pub use connection::{Connection, Pending, Response};
pub use error::{CallError, ConnectFailure};
pub use links::{Attempt, LASTING_AFTER, Links, SetupTimeout};
pub use negotiate::Versions;
pub use reach::reach;
pub use secured::{Credentials, Login, TokenOf};
pub use socket::ConnectionOptions;

#[cfg(test)]
mod link_tests;
#[cfg(test)]
mod tests;
