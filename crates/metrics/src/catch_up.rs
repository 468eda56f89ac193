//! Writes the metrics of the replication throttles and of catch-up.
use http_server::prometheus_format::ScraperGone;
use replication::Replicas;
use replication::catch_up::{CatchUpStatus, Side};

use crate::sample_writer::MetricsWriter;

pub async fn write(report: &mut MetricsWriter, replicas: &Replicas) -> Result<(), ScraperGone> {
    let limits = replicas.limits();
    let status = limits.catch_up_status();
    report.one("kafka_server_leaderreplication_byte_rate", limits.throttled_byte_rate(Side::Leader)).await?;
    report.one("kafka_server_followerreplication_byte_rate", limits.throttled_byte_rate(Side::Follower)).await?;
    report.one("ottla_catch_up_replicas", replicas.catching_up_count()).await?;
    report
        .family("ottla_catch_up_bytes_total", |samples| {
            samples.add(&[("role", "leader")], limits.catch_up_bytes(Side::Leader));
            samples.add(&[("role", "follower")], limits.catch_up_bytes(Side::Follower));
        })
        .await?;
    report
        .family("ottla_catch_up_state", |samples| {
            for state in CatchUpStatus::STATES {
                samples.add(&[("state", state)], u64::from(state == status.state));
            }
        })
        .await?;
    report.one("ottla_catch_up_limit_bytes_per_second", status.rate.unwrap_or(0)).await?;
    report
        .family("ottla_catch_up_producer_delay_seconds", |samples| {
            samples.add(&[("when", "now")], status.delay.as_secs_f64());
            samples.add(&[("when", "baseline")], status.baseline.as_secs_f64());
        })
        .await
}
