//! HTTP for the operators of a broker: `/metrics`, `/health/live`, `/health/ready`, on a port of its own. Asks the broker and
//! changes nothing; knows no partition and no file.
pub mod http;
pub mod prometheus_format;
mod query_string;
mod scrape_body;

pub use http::{Health, Status, serve};
pub use scrape_body::WriteMetrics;
