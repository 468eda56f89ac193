//! The metrics of cluster links.
use http_server::prometheus_format::MetricKind::{Counter, Gauge};

use crate::metric_family::{Family, own};

#[rustfmt::skip]
pub const LINKS: &[Family] = &[
    own(Gauge, "ottla_link_state", &["link", "state"],
        "Always 1; the state is mirroring, paused, failing-over, starting-drill, drill, stopping-drill, promoted or demoted"),
    own(Gauge, "ottla_link_recovery_point_age_seconds", &["link"],
        "How long ago the source had what the last recovery point has; absent without a recovery point")
        .in_unit("seconds"),
    own(Gauge, "ottla_link_lag_records", &["link"], "Offsets of the source that the mirrors lack; absent while unknown"),
    own(Gauge, "ottla_link_topics", &["link", "state"],
        "Topics of the link that are copying, mirror, stopped, truncating, drill, promoted or demoted"),
    own(Gauge, "ottla_link_held_groups", &["link"], "Groups whose offsets the link copies, and that consumers cannot join"),
    own(Counter, "ottla_link_mirrored_bytes_total", &["link"], "Bytes of the batches that this broker has mirrored as a leader")
        .in_unit("bytes"),
];
