//! A node's HTTP server for operators: `/metrics` and the routes under `/health`, on a port of its own. It is
//! read-only, and gets all values from the node through the `Status` trait.
pub mod http;
pub mod prometheus_format;
mod query_string;
mod scrape_body;

pub use http::{AskRestartable, Health, Status, serve};
pub use scrape_body::WriteMetrics;
