//! Writes the metrics of tiered storage and backups. A node without a store writes none.
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use broker_services::Broker;
use http_server::prometheus_format::ScraperGone;
use private_api::tier::{DescribeTier, TierState};
use replication::tiering::{Tiering, TopicFigures};
use tier::{Ownership, RequestCounters};

use crate::metric_sources::{NodeProbe, Reading, TierSample};
use crate::sample_writer::{Column, MetricsWriter, ROWS_AT_ONCE};

const STATES: [(TierState, &str); 6] = [
    (TierState::Unknown, "unknown"),
    (TierState::UpToDate, "up-to-date"),
    (TierState::Waiting, "waiting"),
    (TierState::Uploading, "uploading"),
    (TierState::Blocked, "blocked"),
    (TierState::Conflict, "conflict"),
];
const RETENTION_PERCENTS: [&str; 2] = [
    "kafka_log_remote_remotelogmanager_retentionsizeinpercent",
    "kafka_log_remote_remotelogmanager_localretentionsizeinpercent",
];
const OF_PARTITIONS: [&str; 4] = [
    "ottla_tier_partition_remote_bytes",
    "ottla_tier_partition_lag_bytes",
    "ottla_tier_partition_lag_seconds",
    "ottla_tier_partition_blocked",
];

/// Writes what brokers and controllers both have.
pub async fn write_store(report: &mut MetricsWriter, node: &dyn NodeProbe) -> Result<(), ScraperGone> {
    const COLUMNS: [Column<RequestCounters, u64>; 3] = [
        ("ottla_tier_store_requests_total", |it| it.requests.load(Relaxed)),
        ("ottla_tier_store_errors_total", |it| it.errors.load(Relaxed)),
        ("ottla_tier_store_bytes_total", |it| it.bytes.load(Relaxed)),
    ];
    let Some(TierSample { bucket, backup_age }) = node.tier() else { return Ok(()) };
    let all = bucket.counters();
    let operations = [("get", &all.get), ("put", &all.put), ("list", &all.list), ("delete", &all.delete)];
    for (name, value) in COLUMNS {
        let values = operations.map(|(operation, counters)| (operation, value(counters)));
        write_labelled(report, name, "operation", &values).await?;
    }
    report.one("ottla_tier_store_throttled_total", all.throttled.load(Relaxed)).await?;
    report.one("ottla_tier_store_failing", bucket.problem().is_some()).await?;
    report.one("ottla_tier_backup_age_seconds", backup_age.as_secs()).await
}

pub async fn write_broker(
    report: &mut MetricsWriter,
    broker: &Broker,
    now: &Reading,
    before: &Reading,
) -> Result<(), ScraperGone> {
    let Some(tiering) = &broker.tiering else { return Ok(()) };
    let (tier, image) = (tiering.tier(), broker.image());
    let (topics, partitions) = (image.topics.len(), image.topics.partitions_count());
    drop(image);
    let ownership = match tier.permit.ownership() {
        Ownership::Owner { .. } => "owner",
        Ownership::NotOwner(_) => "not-owner",
        Ownership::Unknown(_) => "unknown",
    };
    let states = ["owner", "not-owner", "unknown"].map(|state| (state, u64::from(state == ownership)));
    write_labelled(report, "ottla_tier_ownership", "state", &states).await?;
    report.one("ottla_tier_repaired_objects_total", tier.counters.repaired_objects.load(Relaxed)).await?;
    let (queued, idle) = (tier.reader.queued_chunks(), tiering.upload_idle_ratio());
    report.one("kafka_log_remote_remotestoragethreadpool_remotelogreadertaskqueuesize", queued).await?;
    report.one("kafka_log_remote_remotelogmanager_remotelogmanagertasksavgidlepercent", idle).await?;
    let name = "kafka_log_remote_remotelogmanager_remotelogreaderfetchrateandtimems";
    report
        .family(name, |samples| samples.summary_ms(&[], &now.downloads, &now.downloads.since(&before.downloads)))
        .await?;
    report.one("ottla_tier_lag_limit_seconds", tier.settings().lag_max.as_secs_f64()).await?;
    let throttle_ms = tier.counters.copy_throttle_ms.load(Relaxed);
    report.one("ottla_tier_copy_throttle_seconds_total", throttle_ms as f64 / 1000.0).await?;
    write_topics(report, tiering, topics).await?;
    write_partitions(report, tiering, partitions).await
}

async fn write_topics(report: &mut MetricsWriter, tiering: &Tiering, count: usize) -> Result<(), ScraperGone> {
    const COLUMNS: [Column<TopicFigures, u64>; 16] = [
        ("kafka_server_brokertopicmetrics_remotecopybytes_total", |it| it.counts.copy_bytes),
        ("kafka_server_brokertopicmetrics_remotecopyrequests_total", |it| it.counts.copy_requests),
        ("kafka_server_brokertopicmetrics_remotecopyerrors_total", |it| it.counts.copy_errors),
        ("kafka_server_brokertopicmetrics_remotedeleterequests_total", |it| it.counts.delete_requests),
        ("kafka_server_brokertopicmetrics_remotedeleteerrors_total", |it| it.counts.delete_errors),
        ("kafka_server_brokertopicmetrics_remotelogsizebytes", |it| it.remote_bytes),
        ("kafka_server_brokertopicmetrics_remotecopylagbytes", |it| it.copy_lag_bytes),
        ("kafka_server_brokertopicmetrics_remotecopylagsegments", |it| it.copy_lag_segments),
        ("kafka_server_brokertopicmetrics_remotedeletelagsegments", |it| it.delete_lag_segments),
        ("kafka_server_brokertopicmetrics_remotedeletelagbytes", |it| it.delete_lag_bytes),
        ("kafka_server_brokertopicmetrics_remotelogmetadatacount", |it| it.remote_objects),
        ("kafka_server_brokertopicmetrics_remotefetchbytes_total", |it| it.reads.fetch_bytes),
        ("kafka_server_brokertopicmetrics_remotefetchrequests_total", |it| it.reads.fetch_requests),
        ("kafka_server_brokertopicmetrics_remotefetcherrors_total", |it| it.reads.fetch_errors),
        ("kafka_server_brokertopicmetrics_buildremotelogauxstaterequests_total", |it| it.reads.start_requests),
        ("kafka_server_brokertopicmetrics_buildremotelogauxstateerrors_total", |it| it.reads.start_errors),
    ];
    let (topics, mut all) = (tiering.figures(), TopicFigures::default());
    topics.values().for_each(|figures| all.add(figures));
    // A sum over the topics would fall when one of them is deleted, which a counter must not.
    (all.counts, all.reads) = (tiering.request_totals(), tiering.tier().reader.counters.total());
    let mut rows: Vec<(Option<Arc<str>>, TopicFigures)> = vec![(None, all)];
    if report.selection.shows_topics(count) {
        rows.extend(topics.into_iter().map(|(topic, figures)| (Some(topic), figures)));
    }
    for (name, value) in COLUMNS {
        report
            .rows(name, &rows, |samples, (topic, figures)| match topic {
                Some(topic) => samples.add(&[("topic", topic)], value(figures)),
                None => samples.add(&[], value(figures)),
            })
            .await?;
    }
    Ok(())
}

async fn write_partitions(report: &mut MetricsWriter, tiering: &Tiering, count: usize) -> Result<(), ScraperGone> {
    let is_shown = report.selection.shows_partitions(count);
    let mut query = DescribeTier { limit: Some(ROWS_AT_ONCE), ..DescribeTier::default() };
    let (mut states, mut rows) = (STATES.map(|(_, name)| (name, 0_u64)), Vec::new());
    let (mut missing, mut lag_bytes, mut lag_ms) = (0_u64, 0_i64, 0_i64);
    loop {
        let page = tiering.describe(&query, &|_| true);
        for it in page.partitions {
            states.iter_mut().zip(STATES).for_each(|((_, sum), (state, _))| *sum += u64::from(state == it.state));
            missing += u64::from(it.missing_objects);
            (lag_bytes, lag_ms) = (lag_bytes + it.lag_bytes.0, lag_ms.max(it.lag_ms.0));
            if is_shown && it.is_leader {
                let is_blocked = matches!(it.state, TierState::Blocked | TierState::Conflict);
                let values = [it.remote_bytes.0, it.lag_bytes.0, it.lag_ms.0 / 1000, i64::from(is_blocked)];
                rows.push((it.topic, it.partition.to_string(), values));
            }
        }
        query.after = page.next;
        if query.after.is_none() {
            break;
        }
        env::yield_now().await;
    }
    write_labelled(report, "ottla_tier_partitions", "state", &states).await?;
    report.one("ottla_tier_missing_ranges", missing).await?;
    report.one("ottla_tier_lag_bytes", lag_bytes).await?;
    report.one("ottla_tier_lag_seconds", lag_ms / 1000).await?;
    for (index, name) in OF_PARTITIONS.into_iter().enumerate() {
        report
            .rows(name, &rows, |samples, (topic, partition, values)| {
                samples.add(&[("topic", topic), ("partition", partition)], values[index]);
            })
            .await?;
    }
    let rows = if is_shown { tiering.retention_percents() } else { Vec::new() };
    for (index, name) in RETENTION_PERCENTS.into_iter().enumerate() {
        report
            .rows(name, &rows, |samples, (it, percents)| {
                samples.add(&[("topic", &it.topic), ("partition", &it.partition.to_string())], percents[index]);
            })
            .await?;
    }
    Ok(())
}

async fn write_labelled(
    report: &mut MetricsWriter,
    name: &str,
    label: &str,
    values: &[(&str, u64)],
) -> Result<(), ScraperGone> {
    report.family(name, |samples| values.iter().for_each(|&(text, value)| samples.add(&[(label, text)], value))).await
}
