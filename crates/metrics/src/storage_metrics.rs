//! Writes the metrics of the storage engine: log directories, commits, checkpoints, compaction and memory.
use http_server::prometheus_format::ScraperGone;
use protocol::disk_health::DiskState;
use storage::{Counters, LogDir};

use crate::metric_sources::{MetricsSource, NodeProbe, Reading};
use crate::sample_writer::{Column, MetricsWriter};

/// A log directory, with a snapshot of its counters.
struct DirectoryRow {
    path: String,
    directory: LogDir,
    counters: Counters,
}

pub async fn write(
    report: &mut MetricsWriter,
    source: &MetricsSource,
    now: &Reading,
    before: &Reading,
) -> Result<(), ScraperGone> {
    let row = |directory: LogDir| DirectoryRow {
        path: directory.path().display().to_string(),
        counters: directory.counters(),
        directory,
    };
    let rows: Vec<DirectoryRow> = source.directories().into_iter().map(row).collect();
    let configured = source.broker.replicas.directories();
    report.one("kafka_log_logmanager_offlinelogdirectorycount", configured.offline_count()).await?;
    report
        .rows("kafka_log_logmanager_logdirectoryoffline", configured.all(), |samples, directory| {
            let path = directory.path().display().to_string();
            samples.add(&[("logDirectory", &path)], directory.online().is_none());
        })
        .await?;
    report
        .rows("kafka_log_logcleanermanager_uncleanable_partitions_count", &rows, |samples, row| {
            samples.add(&[("logDirectory", &row.path)], row.directory.uncleanable_count());
        })
        .await?;
    let recent = now.syncs.since(&before.syncs);
    report
        .family("kafka_log_logflushstats_logflushrateandtimems", |samples| {
            samples.summary_ms(&[], &now.syncs, &recent);
        })
        .await?;
    report
        .rows("ottla_commit_seconds", &rows, |samples, row| {
            samples.histogram(&[("directory", &row.path)], &row.directory.commit_times().both);
        })
        .await?;
    report
        .rows("ottla_commit_phase_seconds", &rows, |samples, row| {
            let times = row.directory.commit_times();
            for (phase, distribution) in [("write", &times.write), ("sync", &times.sync)] {
                samples.histogram(&[("directory", &row.path), ("phase", phase)], distribution);
            }
        })
        .await?;
    write_counters(report, &rows).await?;
    write_state(report, source, &rows).await
}

async fn write_counters(report: &mut MetricsWriter, rows: &[DirectoryRow]) -> Result<(), ScraperGone> {
    let counters: &[Column<Counters, u64>] = &[
        ("ottla_log_appended_batches_total", |counters| counters.appended_batches),
        ("ottla_log_appended_bytes_total", |counters| counters.appended_bytes),
        ("ottla_log_groups_total", |counters| counters.commits),
        ("ottla_log_lane_bytes_total", |counters| counters.journal_bytes),
        ("ottla_log_pieces_total", |counters| counters.segment_writes),
        ("ottla_log_piece_bytes_total", |counters| counters.segment_write_bytes),
        ("ottla_log_direct_pieces_total", |counters| counters.direct_writes),
        ("ottla_log_segment_syncs_total", |counters| counters.segment_syncs),
        ("ottla_log_checkpoints_total", |counters| counters.checkpoints),
        ("ottla_log_recycled_files_total", |counters| counters.recycled_files),
        ("ottla_log_compactions_total", |counters| counters.compactions),
        ("ottla_log_compaction_read_bytes_total", |counters| counters.compacted_bytes_before),
        ("ottla_log_compaction_kept_bytes_total", |counters| counters.compacted_bytes_after),
        ("ottla_log_scrubbed_bytes_total", |counters| counters.scrubbed_bytes),
        ("ottla_log_scrub_passes_total", |counters| counters.scrub_passes),
        ("ottla_log_tails_bytes", |counters| counters.tail_bytes),
    ];
    for (name, value) in counters {
        report.rows(name, rows, |samples, row| samples.add(&[("directory", &row.path)], value(&row.counters))).await?;
    }
    Ok(())
}

pub async fn write_disks(report: &mut MetricsWriter, node: &dyn NodeProbe) -> Result<(), ScraperGone> {
    report.one("ottla_metadata_log_damaged", u64::from(node.is_metadata_log_damaged())).await?;

    let disks = node.disks();
    report
        .rows("ottla_disk_failing", &disks, |samples, disk| {
            for state in DiskState::FAILING {
                samples.add(&[("directory", &disk.path), ("problem", state.name())], disk.state == state);
            }
        })
        .await?;
    report
        .rows("ottla_disk_demoted", &disks, |samples, disk| samples.add(&[("directory", &disk.path)], disk.is_demoted))
        .await
}

async fn write_state(
    report: &mut MetricsWriter,
    source: &MetricsSource,
    rows: &[DirectoryRow],
) -> Result<(), ScraperGone> {
    let state: &[Column<LogDir, u64>] = &[
        ("ottla_log_tails_max_bytes", |directory| directory.memory_bytes_max() as u64),
        ("ottla_log_faulty_ranges", |directory| directory.faulty_ranges() as u64),
        ("ottla_log_set_aside_directories", |directory| directory.set_aside_count() as u64),
        ("ottla_log_strays", |directory| directory.strays_count() as u64),
        ("ottla_log_unreadable_replicas", |directory| directory.unreadable_logs().len() as u64),
        ("ottla_log_scrub_behind", |directory| directory.is_scrubber_behind().into()),
        ("ottla_log_directory_full", |directory| directory.refuses_produce().into()),
    ];
    for (name, value) in state {
        report.rows(name, rows, |samples, row| samples.add(&[("directory", &row.path)], value(&row.directory))).await?;
    }
    let lost_remote = source.broker.tiering.as_ref().map_or(0, |tiering| tiering.lost_ranges_count());
    report.one("ottla_log_lost_ranges", (source.broker.replicas.repairs().lost_ranges() + lost_remote) as u64).await?;
    write_disks(report, &*source.node).await?;
    let space = |row: &DirectoryRow| row.directory.space();
    let rows: Vec<_> = rows.iter().filter_map(|row| Some((&row.path, space(row)?))).collect();
    report
        .rows("ottla_log_directory_free_bytes", &rows, |samples, (path, space)| {
            samples.add(&[("directory", path)], space.free_bytes);
        })
        .await?;
    report
        .rows("ottla_log_directory_size_bytes", &rows, |samples, (path, space)| {
            samples.add(&[("directory", path)], space.total_bytes);
        })
        .await
}
