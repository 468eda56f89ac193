//! The Prometheus metrics of a node (`/metrics`), under the names that existing Kafka dashboards use. Values are read
//! during each scrape. Only quantiles and rates also need readings from a few minutes earlier.
mod broker_metrics;
mod catalog;
mod certificates;
mod cluster;
mod consumer_groups;
mod controller_metrics;
mod docs_page;
mod lag_time;
mod metric_family;
mod partitions;
mod recent_readings;
mod requests;
mod selection;
mod share_groups;
mod source;
mod storage_metrics;
mod transactions;
mod writer;

pub use broker_metrics::BrokerMetrics;
pub use controller_metrics::ControllerMetrics;
pub use docs_page::monitoring_page;
pub use selection::{Detail, Selection, Vocabulary};
pub use source::{DiskSample, MetricsSource, NodeProbe};
