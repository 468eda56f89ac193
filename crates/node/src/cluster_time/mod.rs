//! The cluster time: each node compares its wall clock with those of the others, so that one wrong clock deletes nothing.
//! `sync` collects the other clocks, `rule` decides on them, and `clock` is the `env::Clock` that the whole node then uses.
//! No node decides for another, so it does not matter which one is the active controller.
mod clock;
mod rule;
mod sync;

use std::time::Duration;

pub(crate) use clock::ClusterClock;
use env::{Clock, ClusterTime};
pub(crate) use sync::ClockSync;

/// Clocks that differ by no more than this agree.
const TOLERANCE_MS: u64 = 2000;
/// The time is unknown at every start. That is only reported if it lasts this long.
const UNKNOWN_NOTICE_AFTER: Duration = Duration::from_secs(10);

/// How far the machine's clock is ahead of the time that this node uses, or 0 if the two agree.
pub(crate) fn skew_ms(clock: &dyn Clock) -> i64 {
    let skew_ms = clock.machine_ms().saturating_sub(clock.wall_ms());
    if skew_ms.unsigned_abs() > TOLERANCE_MS { skew_ms } else { 0 }
}

/// What an operator should know about this node's clock, if anything.
pub(crate) fn notice(clock: &dyn Clock) -> Option<String> {
    match clock.cluster_time() {
        ClusterTime::Confirmed { .. } => {
            let skew_ms = Some(skew_ms(clock)).filter(|skew_ms| *skew_ms != 0)?;
            let (seconds, side) = (rounded_seconds(skew_ms), if skew_ms > 0 { "ahead of" } else { "behind" });
            Some(format!(
                "the clock of this machine is {seconds} s {side} the cluster time, which this node uses instead; set the clock"
            ))
        }
        ClusterTime::Disputed { earliest_ms, latest_ms, .. } => Some(match rounded_seconds(latest_ms.saturating_sub(earliest_ms)) {
            0 => "no majority of the nodes' clocks agrees, so this node uses their median; set the clocks".to_owned(),
            seconds => format!(
                "the clocks of the nodes differ by {seconds} s and no majority agrees, so timestamps use the later clock and \
                 expiry the earlier one; set the clocks"
            ),
        }),
        ClusterTime::Unknown { since } if clock.now() - since >= UNKNOWN_NOTICE_AFTER => Some(
            "no other node has confirmed the time, so nothing is compacted or deleted for its age; start another node, or \
             unregister the brokers that are gone for good (kafka-cluster.sh unregister)"
                .to_owned(),
        ),
        ClusterTime::Unchecked | ClusterTime::Unknown { .. } => None,
    }
}

fn rounded_seconds(ms: i64) -> u64 {
    (ms.unsigned_abs() + 500) / 1000
}
