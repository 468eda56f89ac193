//! A Kafka client library on top of the crate `connections`. A [`Client`] has a cluster's metadata. The [`producer`], the
//! [`consumer`] and the [`admin`] operations run in a [`Session`], and fail with an [`Error`].

pub mod admin;
pub mod consumer;
pub mod epoch_lookup;
mod error;
pub mod inspect;
mod metadata_cache;
pub mod offset_lookup;
pub mod producer;
pub mod record_text;
pub mod registry;
mod request_routing;
pub mod search;
pub mod shell_words;

pub use connections::{
    Address, BadAddress, CallError, ConnectFailure, Connection, ConnectionOptions, Credentials, Pending, Response,
    SecuritySettings, TokenSupplier, Versions,
};
pub use error::{Error, ErrorKind, Hint};
pub use metadata_cache::{Broker, Client, Cluster, Partition, Purpose, Topic, Topics};
pub use request_routing::{Session, partition_name};

#[cfg(test)]
mod tests;
