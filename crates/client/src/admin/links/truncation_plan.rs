//! The plan of a repair or a reversal: the change for the controller, and the records that it sets aside.
use std::ops::Range;

use private_api::links::{LinkChange, Truncation};
use serde::Serialize;

pub struct TruncationPlan {
    pub change: LinkChange,
    pub set_aside: Vec<SetAside>,
    pub warnings: Vec<String>,
}

/// The offsets of one partition that its brokers move to `set-aside/`.
#[derive(Clone, Debug, Eq, PartialEq, Serialize)]
pub struct SetAside {
    pub topic: String,
    pub partition: i32,
    pub from: i64,
    pub end: i64,
    /// The number of offsets. Transaction markers and compacted records count too.
    pub records: u64,
}

impl SetAside {
    /// Returns what the truncation removes from a log with these offsets, unless that is nothing.
    pub(super) fn of(topic: &str, partition: i32, log: &Range<i64>, truncation: Truncation) -> Option<SetAside> {
        let from = match truncation {
            Truncation::To(offset) | Truncation::AtCommitFrom(offset) => offset.max(log.start),
            Truncation::RestartAt(_) => log.start,
        };
        let (end, records) = (log.end, log.end.abs_diff(from));
        (from < end).then(|| SetAside { topic: topic.to_owned(), partition, from, end, records })
    }
}
