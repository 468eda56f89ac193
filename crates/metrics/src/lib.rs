//! The Prometheus metrics of a node (`/metrics`), under the names that existing Kafka dashboards use. Values are read
//! during each scrape. Only quantiles and rates also need readings from a few minutes earlier.
mod broker_metrics;
mod catch_up;
mod certificates;
mod cluster;
mod consumer_groups;
mod controller_metrics;
mod counter_sliding_window;
mod lag_rows;
mod lag_totals;
mod link_definitions;
mod link_metrics;
mod metric_definitions;
mod metric_family;
mod metric_sources;
mod monitoring_docs_page;
mod moves;
mod partitions;
mod quorum_metrics;
mod requests;
mod sample_writer;
mod schema_registry;
mod scrape_filter;
mod share_groups;
mod storage_metrics;
mod table_definitions;
mod table_metrics;
mod tier_definitions;
mod tier_metrics;
mod transactions;

pub use broker_metrics::BrokerMetrics;
pub use controller_metrics::ControllerMetrics;
pub use metric_sources::{DiskSample, MetricsSource, NodeProbe, TierSample};
pub use monitoring_docs_page::monitoring_page;
pub use quorum_metrics::QuorumMetrics;
pub use scrape_filter::{Detail, Selection, Vocabulary};
