//! Writes the metrics of the schema registry.
use broker_services::Broker;
use http_server::prometheus_format::ScraperGone;

use crate::sample_writer::MetricsWriter;

pub async fn write(report: &mut MetricsWriter, broker: &Broker) -> Result<(), ScraperGone> {
    let metrics = broker.registry.metrics();
    for (name, value) in [
        ("ottla_registry_schemas", metrics.counts.schemas as u64),
        ("ottla_registry_subjects", metrics.counts.subjects as u64),
        ("ottla_registry_requests_total", metrics.requests),
        ("ottla_registry_failed_writes_total", metrics.failed_writes),
    ] {
        report.one(name, value).await?;
    }
    Ok(())
}
