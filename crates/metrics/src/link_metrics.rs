//! Writes the metrics of cluster links. A link's coordinator reports what it measures, and each broker the bytes that it
//! has mirrored. A cluster without a link has none of them.
use broker_services::Broker;
use http_server::prometheus_format::ScraperGone;
use metadata::Image;
use private_api::links::{Link, LinkStatus, Phase};

use crate::sample_writer::{Column, MetricsWriter, Number};

/// Each state has a series even without topics, so that a graph falls to zero.
const TOPIC_STATES: [&str; 7] = ["copying", "mirror", "stopped", "truncating", "drill", "promoted", "demoted"];

/// A value that is unknown has no series, since a zero would claim that nothing is missing.
const GAUGES: [Column<LinkStatus, Option<Number>>; 3] = [
    ("ottla_link_recovery_point_age_seconds", |it| it.recovery_point_age_ms.map(|ms| (ms as f64 / 1000.0).into())),
    ("ottla_link_lag_records", |it| it.lag_records.map(Number::from)),
    ("ottla_link_held_groups", |it| Some(it.held_groups.into())),
];

/// The broker that reports the cluster's metadata writes this, so that an alert also sees a link without a coordinator.
pub async fn write_states(report: &mut MetricsWriter, image: &Image) -> Result<(), ScraperGone> {
    let states: Vec<_> = image.operations.links().map(|(name, link)| (name, state_name(&link))).collect();
    report
        .rows("ottla_link_state", &states, |samples, (link, state)| samples.add(&[("link", link), ("state", state)], 1))
        .await
}

pub async fn write(report: &mut MetricsWriter, broker: &Broker, has_session: bool) -> Result<(), ScraperGone> {
    let Some(links) = broker.links().filter(|_| broker.image().operations.has_links()) else { return Ok(()) };

    let mirrored = links.mirrored_bytes();
    report
        .rows("ottla_link_mirrored_bytes_total", &mirrored, |samples, (link, bytes)| {
            samples.add(&[("link", link)], *bytes);
        })
        .await?;

    // Without a session this broker cannot know whether another one coordinates its links by now.
    let coordinated = if has_session { links.coordinated() } else { Vec::new() };
    for (name, value) in GAUGES {
        let known: Vec<_> = coordinated.iter().filter_map(|status| Some((&status.name, value(status)?))).collect();
        report.rows(name, &known, |samples, (link, value)| samples.add(&[("link", link)], *value)).await?;
    }
    report
        .rows("ottla_link_topics", &coordinated, |samples, status| {
            for state in TOPIC_STATES {
                let count = status.topics.iter().filter(|topic| topic.linked.state.name() == state).count();
                samples.add(&[("link", &status.name), ("state", state)], count);
            }
        })
        .await
}

fn state_name(link: &Link) -> &'static str {
    match link.phase {
        Phase::Mirroring if link.is_paused => "paused",
        phase => phase.name(),
    }
}
