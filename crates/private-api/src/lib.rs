//! What a broker knows beyond Kafka's protocol, as queries and their results. The commands and the HTTP API both use
//! them. A broker checks the caller's ACLs for each query, as for a Kafka request.
//! [`admin_messages`] are the private requests to the active controller.
pub mod access;
pub mod admin_messages;
pub mod advertised_addresses;
pub mod base64_bytes;
pub mod bucket_status;
pub mod catalog_endpoint;
pub mod cleanup_holds;
pub mod clients;
pub mod confirmation;
pub mod console_logins;
pub mod deleted_topics;
pub mod discards;
pub mod follower_starts;
pub mod groups;
pub mod health;
pub mod health_codes;
pub mod history;
mod int64;
pub mod late_transactions;
pub mod links;
pub mod moves;
pub mod node_setup;
mod query;
pub mod rebalances;
pub mod registry;
pub mod repair;
pub mod tables;
pub mod takeover;
pub mod tier;
pub mod traffic;
pub mod unstable_partitions;
pub mod verification;

pub use int64::Int64;
pub use query::{Query, QueryError, REQUEST_BYTES_MAX, Request};
