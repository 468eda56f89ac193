//! What a leader tells a follower about the records that its log lacks: the removal horizon below which compaction has
//! removed tombstones and transaction markers, and the placeholder for a faulty range.
use std::ops::Range;

use bytes::Bytes;
use record::{BrokerId, LeaderEpoch, Offset};
use storage::{Log, RemovalHorizon};

use super::{Partition, ReplicaEnds};

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct LeaderHorizon {
    pub horizon: RemovalHorizon,
    /// See [`Log::lacks_values_since`].
    pub lacks_values_since: Option<LeaderEpoch>,
    /// The leader's faulty ranges below the fetch offset, of which the follower may have the only intact copy. `None` if
    /// the leader has no faulty range at all.
    pub faulty_ranges: Option<Vec<Range<Offset>>>,
}

/// The batch that a follower appends in place of a faulty range, once it has checked the horizon.
pub struct Placeholder {
    pub batch: Bytes,
    pub removal_horizon: Option<LeaderHorizon>,
    pub log_start: Offset,
    pub high_watermark: Offset,
}

/// The last of these ranges covers all further ones.
const FAULTY_RANGES_MAX: usize = 64;

impl Partition {
    /// Returns the removal horizon if it concerns this follower, which then empties its log unless it is a fresh copy.
    pub(super) fn horizon_for(
        &self,
        follower: BrokerId,
        from: Offset,
        log: &Log,
        ends: &ReplicaEnds,
    ) -> Option<LeaderHorizon> {
        let horizon = Some(log.removal_horizon()).filter(|horizon| from < horizon.end)?;
        if from >= ends.high_watermark && self.has_in_sync(|member| member == follower) {
            return None;
        }

        let all = log.faulty_ranges();
        let faulty_ranges = (!all.is_empty()).then(|| ranges_below(&all, from));
        Some(LeaderHorizon { horizon, lacks_values_since: log.lacks_values_since(), faulty_ranges })
    }

    /// The placeholder for a follower whose Fetch in this leader epoch has met a faulty range.
    pub fn placeholder_for(&self, follower: BrokerId, from: Offset, leader_epoch: LeaderEpoch) -> Option<Placeholder> {
        let log = self.log();
        let batch = log.placeholder_at(from)?;

        // A leader's log is not truncated, so it is still the one that has passed the divergence check.
        let ends = self.ends(Some(leader_epoch)).ok().filter(|ends| ends.epoch == leader_epoch)?;
        let removal_horizon = self.horizon_for(follower, from, &log, &ends);
        Some(Placeholder { batch, removal_horizon, log_start: ends.log_start, high_watermark: ends.high_watermark })
    }
}

fn ranges_below(all: &[Range<Offset>], end: Offset) -> Vec<Range<Offset>> {
    let below = all.iter().take_while(|range| range.start < end);
    let mut ranges: Vec<_> = below.map(|range| range.start..range.end.min(end)).collect();
    if ranges.len() > FAULTY_RANGES_MAX {
        ranges.truncate(FAULTY_RANGES_MAX);
        ranges[FAULTY_RANGES_MAX - 1].end = end;
    }
    ranges
}
