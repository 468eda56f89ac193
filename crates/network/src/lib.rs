//! The transport layer of a node: listeners, connections, request frames, TLS and SASL authentication, connection
//! limits, client quotas, and memory budgets. A `Service` from a higher crate handles the requests.
pub mod acceptor;
pub mod audit_events;
pub mod authentication;
pub mod connection;
pub mod connection_quotas;
pub mod error_counts;
pub mod frame;
pub mod handler_memory;
pub mod quotas;
pub mod request_memory;
pub mod request_times;
pub mod response_memory;
pub mod response_sender;
