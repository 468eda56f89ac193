//! Writes the metrics of share groups: share sessions, and the in-flight records of the partitions led here.
use broker_services::Broker;
use broker_services::share::partitions::SharePartitionMetrics;
use http_server::prometheus_format::ScraperGone;

use crate::sample_writer::{Column, MetricsWriter, Samples};

pub async fn write(report: &mut MetricsWriter, broker: &Broker) -> Result<(), ScraperGone> {
    let (sessions, partitions) = broker.share_sessions.counts();
    report.one("kafka_server_sharesessioncache_sharesessionscount", sessions).await?;
    report.one("kafka_server_sharesessioncache_sharepartitionscount", partitions).await?;
    let acknowledged = broker.share_partitions.acknowledged();
    report
        .family("kafka_server_sharegroupmetrics_recordacknowledgements_total", |samples| {
            for (kind, records) in acknowledged {
                samples.add(&[("ackType", kind)], records);
            }
        })
        .await?;
    let standings = broker.share_partitions.metrics();
    if !report.selection.shows_partitions(standings.len()) {
        return Ok(());
    }
    let add = |samples: &mut Samples<'_>, standing: &SharePartitionMetrics, value: u64| {
        let (topic, partition) = (&standing.partition.topic, standing.partition.partition.to_string());
        samples.add(&[("group", &standing.group_id), ("topic", topic), ("partition", &partition)], value);
    };
    let columns: &[Column<SharePartitionMetrics, u64>] = &[
        ("kafka_server_sharepartitionmetrics_inflightmessagecount", |row| row.in_flight),
        ("kafka_server_sharepartitionmetrics_inflightbatchcount", |row| row.batches),
        ("kafka_server_sharepartitionmetrics_acquisitionlocktimeout_total", |row| row.expired),
    ];
    for (name, value) in columns {
        report.rows(name, &standings, |samples, row| add(samples, row, value(row))).await?;
    }
    Ok(())
}
