//! HTTP/1.1 on the sockets of `env`, within limits, and the read-only port for operators: `/metrics` and the routes under
//! `/health`, which get all values from the node through the `Status` trait.
mod buffers;
mod connection_state;
pub mod http;
pub mod prometheus_format;
mod query_string;
mod scrape_body;
pub mod server;

pub use buffers::{Buffers, Charge, ChargeMemory};
pub use http::{AskRestartable, Health, Status, serve};
pub use scrape_body::WriteMetrics;
