//! Writes the metrics of the cluster as this node sees it, of the controller and quorum, and of the process.
use controller::ControllerHandle;
use env::{Clock, ClusterTime};
use http_server::prometheus_format::ScraperGone;
use quorum::kraft::Quorum;

use crate::metric_sources::{MetricsSource, NodeProbe, Reading};
use crate::moves;
use crate::sample_writer::MetricsWriter;

/// The values of Kafka's `BrokerState` enum.
const RUNNING: i32 = 3;
const PENDING_CONTROLLED_SHUTDOWN: i32 = 6;

pub async fn write(
    report: &mut MetricsWriter,
    source: &MetricsSource,
    now: &Reading,
    before: &Reading,
) -> Result<(), ScraperGone> {
    let broker = &source.broker;
    let image = broker.image();
    let version = env!("CARGO_PKG_VERSION");
    report.family("ottla_build_info", |samples| samples.add(&[("version", version)], 1)).await?;
    let node_id = broker.node_id.0.to_string();
    let labels = &[("cluster_id", &*broker.cluster_id), ("node_id", &node_id)];
    report.family("ottla_node_info", |samples| samples.add(labels, 1)).await?;
    report.one("kafka_brokers", image.brokers.len()).await?;
    let brokers: Vec<(String, String)> = image
        .brokers
        .iter()
        .map(|broker| {
            let endpoint = broker.endpoints.first();
            let address = endpoint.map(|endpoint| format!("{}:{}", endpoint.host, endpoint.port)).unwrap_or_default();
            (broker.id.0.to_string(), address)
        })
        .collect();
    report
        .rows("kafka_broker_info", &brokers, |samples, (id, address)| {
            samples.add(&[("id", id), ("address", address)], 1);
        })
        .await?;
    let build = &[("branch", ""), ("goversion", ""), ("revision", ""), ("version", version)];
    report.family("kafka_exporter_build_info", |samples| samples.add(build, 1)).await?;
    let state = if source.closing.is_closed() { PENDING_CONTROLLED_SHUTDOWN } else { RUNNING };
    report.one("kafka_server_kafkaserver_brokerstate", state).await?;
    write_controller(report, &broker.controller, &broker.quorum).await?;
    write_commits(report, source, now, before).await?;
    write_clock(report, &*broker.env.clock, &*source.node).await?;
    write_process(report, source.started_ms).await
}

/// Writes the controller's counts of brokers, topics and partitions, and this node's state in the KRaft quorum.
pub async fn write_controller(
    report: &mut MetricsWriter,
    controller: &ControllerHandle,
    quorum: &Quorum,
) -> Result<(), ScraperGone> {
    let (image, role) = (controller.image(), quorum.role());
    report.one("kafka_controller_kafkacontroller_activecontrollercount", u64::from(role.leads)).await?;
    let active = image.brokers.unfenced().count();
    report.one("kafka_controller_kafkacontroller_activebrokercount", active).await?;
    report.one("kafka_controller_kafkacontroller_fencedbrokercount", image.brokers.len() - active).await?;
    report.one("kafka_controller_kafkacontroller_globaltopiccount", image.topics.len()).await?;
    report.one("kafka_controller_kafkacontroller_globalpartitioncount", image.topics.partitions_count()).await?;
    // Kafka's metrics have the offset of the last applied record, and not of the next one.
    let applied = image.position.offset.0 - 1;
    report.one("kafka_controller_kafkacontroller_lastappliedrecordoffset", applied).await?;
    report.one("kafka_server_brokermetadatametrics_last_applied_record_offset", applied).await?;
    moves::write(report, controller).await?;
    let unclean = controller.counts().unclean_elections.value();
    report.one("kafka_controller_controllerstats_uncleanleaderelections_total", unclean).await?;
    report
        .family("kafka_server_raftmetrics_current_state", |samples| samples.add(&[("current_state", role.state)], 1))
        .await?;
    report.one("kafka_server_raftmetrics_current_leader", role.leader_id.map_or(-1, |id| id.0)).await?;
    report.one("kafka_server_raftmetrics_current_vote", role.voted_id.map_or(-1, |id| id.0)).await?;
    report.one("kafka_server_raftmetrics_current_epoch", role.epoch.0).await?;
    report.one("kafka_server_raftmetrics_high_watermark", role.committed.0).await?;
    report.one("kafka_server_raftmetrics_log_end_offset", role.log_end.0).await
}

async fn write_commits(
    report: &mut MetricsWriter,
    source: &MetricsSource,
    now: &Reading,
    before: &Reading,
) -> Result<(), ScraperGone> {
    let recent = now.commits.since(&before.commits);
    let average = recent.sum().as_secs_f64() * 1000.0 / recent.count().max(1) as f64;
    report.one("kafka_server_raftmetrics_commit_latency_avg", average).await?;
    let passed = (now.at - before.at).as_secs_f64();
    let rate = |records: f64| if passed > 0.0 { records / passed } else { 0.0 };
    let appended = (now.records - before.records) as f64;
    report.one("kafka_server_raftmetrics_append_records_rate", rate(appended)).await?;
    let fetched = if source.broker.quorum.role().leads { 0.0 } else { (now.log_end - before.log_end) as f64 };
    report.one("kafka_server_raftmetrics_fetch_records_rate", rate(fetched)).await?;
    report.family("ottla_metadata_commit_seconds", |samples| samples.histogram(&[], &now.commits)).await
}

pub async fn write_clock(
    report: &mut MetricsWriter,
    clock: &dyn Clock,
    node: &dyn NodeProbe,
) -> Result<(), ScraperGone> {
    report.one("ottla_clock_skew_seconds", node.clock_skew_ms() as f64 / 1000.0).await?;
    let is_in_doubt = matches!(clock.cluster_time(), ClusterTime::Disputed { .. } | ClusterTime::Unknown { .. });
    report.one("ottla_clock_in_doubt", u64::from(is_in_doubt)).await
}

pub async fn write_process(report: &mut MetricsWriter, started_ms: i64) -> Result<(), ScraperGone> {
    let Ok(usage) = env::process::usage() else { return Ok(()) };
    report.one("process_cpu_seconds_total", usage.cpu.as_secs_f64()).await?;
    report.one("process_resident_memory_bytes", usage.resident_bytes).await?;
    report.one("process_virtual_memory_bytes", usage.virtual_bytes).await?;
    report.one("process_open_fds", usage.open_files).await?;
    report.one("process_max_fds", usage.open_files_max).await?;
    report.one("process_threads", usage.threads).await?;
    report.one("process_start_time_seconds", started_ms as f64 / 1000.0).await?;
    if let (Some(read), Some(written)) = (usage.disk_read_bytes, usage.disk_written_bytes) {
        report.one("kafka_server_kafkaserver_linux_disk_read_bytes", read).await?;
        report.one("kafka_server_kafkaserver_linux_disk_write_bytes", written).await?;
    }
    Ok(())
}
