//! Writes the metrics of healing, draining and balancing. Only the active controller knows what is left to move and
//! what is blocked, so other nodes write zeros.
use controller::ControllerHandle;
use controller::move_metrics::MoveSummary;
use http_server::prometheus_format::ScraperGone;
use metadata::Image;
use private_api::moves::{Cause, Reason};

use crate::sample_writer::MetricsWriter;

const REASONS: [Reason; 7] = [
    Reason::Heal,
    Reason::Drain,
    Reason::RelieveDisk,
    Reason::RepairRacks,
    Reason::BalanceLeaders,
    Reason::Balance,
    Reason::Requested,
];

pub async fn write(report: &mut MetricsWriter, controller: &ControllerHandle) -> Result<(), ScraperGone> {
    type ByReason = (&'static str, fn(&MoveSummary, Reason) -> u64);
    const BY_REASON: [ByReason; 4] = [
        ("ottla_moves_remaining", |summary, reason| {
            summary.remaining.iter().filter(|left| left.reason == reason).map(|left| left.moves).sum()
        }),
        ("ottla_moves_remaining_bytes", |summary, reason| {
            summary.remaining.iter().filter(|left| left.reason == reason).map(|left| left.bytes).sum()
        }),
        ("ottla_moves_finished_total", |summary, reason| summary.finished.get(&reason).copied().unwrap_or(0)),
        ("ottla_moves_cancelled_total", |summary, reason| summary.cancelled.get(&reason).copied().unwrap_or(0)),
    ];
    let mut summary = controller.moves();
    let reasons = REASONS.map(|reason| (reason, label(reason)));
    for (name, value) in BY_REASON {
        report
            .rows(name, &reasons, |samples, (reason, text)| samples.add(&[("reason", text)], value(&summary, *reason)))
            .await?;
    }
    // Of the hundred possible series, these two are always there, so that dashboards and alerts find the metric.
    for cause in [Cause::NoTarget, Cause::NoSpace] {
        summary.blocked.entry((Reason::Heal, cause)).or_default();
    }
    let blocked: Vec<_> = summary.blocked.into_iter().collect();
    report
        .rows("ottla_moves_blocked_partitions", &blocked, |samples, ((reason, cause), partitions)| {
            samples.add(&[("reason", &label(reason)), ("cause", &label(cause))], *partitions);
        })
        .await?;
    write_brokers(report, &controller.image()).await
}

async fn write_brokers(report: &mut MetricsWriter, image: &Image) -> Result<(), ScraperGone> {
    let brokers: Vec<_> = image.brokers.iter().map(|broker| (broker.id, broker.id.to_string())).collect();
    report
        .rows("ottla_broker_draining", &brokers, |samples, (id, text)| {
            samples.add(&[("id", text)], u64::from(image.operations.drain_of(*id).is_some()));
        })
        .await?;
    let in_maintenance = image.operations.maintenance().map(|lease| lease.broker);
    report
        .rows("ottla_broker_in_maintenance", &brokers, |samples, (id, text)| {
            samples.add(&[("id", text)], u64::from(in_maintenance == Some(*id)));
        })
        .await
}

/// The name that a reason or a cause has in the JSON output of commands.
fn label(value: impl serde::Serialize) -> String {
    serde_json::to_value(value).ok().and_then(|name| name.as_str().map(str::to_owned)).unwrap_or_default()
}
