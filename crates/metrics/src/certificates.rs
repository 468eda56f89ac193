//! Writes the expiry times of the listeners' certificates.
use http_server::prometheus_format::ScraperGone;

use crate::metric_sources::NodeProbe;
use crate::sample_writer::MetricsWriter;

pub async fn write(report: &mut MetricsWriter, node: &dyn NodeProbe) -> Result<(), ScraperGone> {
    report
        .rows("ottla_certificate_expiry_timestamp_seconds", &node.certificates(), |samples, (listener, lifetimes)| {
            for it in lifetimes {
                let labels = [("listener", listener.as_str()), ("store", it.store), ("subject", it.subject.as_str())];
                samples.add(&labels, it.expires_ms / 1000);
            }
        })
        .await
}
