//! Decides whether a follower may continue its log below its leader's removal horizon, where the leader's cleaner has
//! removed tombstones or transaction markers. An older log would keep the deleted keys, and its aborted transactions
//! would stay open or be committed by the producer's next marker. So it is emptied and copied again.
//!
//! A copy that began with an empty log misses nothing while the same leader removes nothing more, and the leader's
//! cleaner waits for it (`Leader::is_copied_below`). Each replica cleans on its own, so a copy that is still below the
//! horizon begins again in a new leader epoch.
use std::sync::atomic::Ordering;

use record::Offset;
use storage::outdated_logs::Verdict;

use super::truncation::{Asked, Repair};
use super::{Fetcher, Fetchers, key_of};
use crate::confirmation::PartitionConfirmations;
use crate::partition::LeaderHorizon;

/// Why the records of a response are not appended.
#[derive(Debug, Eq, PartialEq)]
pub(super) enum Obstacle {
    /// The log must be emptied first.
    Outdated(Repair),
    /// The records are fetched again after a backoff, for this reason.
    Wait(&'static str),
}

impl Fetchers {
    /// The confirmations that outdated logs wait for.
    pub(crate) fn confirmations(&self) -> &PartitionConfirmations {
        &self.common.confirmations
    }
}

impl Fetcher {
    /// Checks a response that has passed the leader's divergence check, and whose fetch offset is below `horizon`.
    pub(super) fn check_horizon(
        &self,
        Asked { partition, position }: &Asked,
        LeaderHorizon { horizon, lacks_values_since, faulty_ranges }: &LeaderHorizon,
        leader_start: Offset,
        high_watermark: Offset,
    ) -> Result<(), Obstacle> {
        let log = partition.log();
        let is_empty = position.log_start == position.from && log.first_unstable_offset().is_none();
        let (standing, is_current) = {
            let mut partitions = self.partitions();
            let followed = partitions.in_epoch(key_of(partition), position.leader_epoch);
            let followed = followed.ok_or(Obstacle::Wait("its leader has changed"))?;
            if is_empty {
                followed.copy_began_after = Some(horizon.removals);
            }
            (followed.standing, followed.copy_began_after == Some(horizon.removals))
        };
        if is_current {
            // This replica may lead one day, and must then know what its log lacks.
            let has_horizon = match is_empty {
                true => log.replace_removal_horizon(horizon.end),
                false => log.inherit_removal_horizon(horizon.end),
            };
            let is_durable = has_horizon & lacks_values_since.is_none_or(|epoch| log.note_lacking_values(epoch));
            return is_durable.then_some(()).ok_or(Obstacle::Wait("the file removal-horizons is being written"));
        }
        if standing.is_in_isr {
            // An ISR member may be elected at any moment. The leader removes this one, since it lacks committed
            // records.
            return Err(Obstacle::Wait("its log is outdated, and is emptied once it has left the ISR"));
        }
        if faulty_ranges.iter().flatten().any(|range| log.first_recoverable(range.start) < range.end) {
            // The leader's repair reads this log only below its high watermark.
            partition.learn_from_leader(position, high_watermark, leader_start);
            return Err(Obstacle::Wait(
                "its log is outdated, and stays while it may have records that are damaged on its leader",
            ));
        }

        if lacks_values_since.is_some_and(|epoch| partition.predates(epoch)) && !log.is_unfinished_copy() {
            tracing::warn!(
                partition = %partition.name(), log_end = position.from.0,
                "this replica is set aside and copied again, since it may have keys that an unclean election has lost"
            );
            return Err(Obstacle::Outdated(Repair::SetAside));
        }

        // A replica that is being added may have its earlier log back, which is no mere copy.
        let is_new_copy = standing.is_adding && partition.is_new_copy.load(Ordering::Relaxed);
        let is_unfinished_copy = is_new_copy || log.is_unfinished_copy();
        let is_full = partition.directory().refuses_produce();
        let now = self.common.env.clock.now();
        let is_confirmed = || {
            self.common.confirmations.poll(key_of(partition), position.leader_epoch, position.from, now)
                == Verdict::Delete
        };
        if is_full && !is_unfinished_copy && (standing.may_be_last_copy || !is_confirmed()) {
            return Err(Obstacle::Wait("its log is outdated, and its log directory has no space for a new copy"));
        }

        // `outdated_logs` deletes the old log once the new one is whole. A full disk has no room for both.
        let sets_aside = !is_unfinished_copy && !is_full;
        tracing::warn!(
            partition = %partition.name(), log_end = position.from.0, removal_horizon = horizon.end.0, sets_aside,
            "this replica is emptied and copied again, since its leader has removed tombstones or transaction markers \
             that it has not fetched"
        );
        Err(Obstacle::Outdated(Repair::CopyAgain { start: leader_start, sets_aside }))
    }
}
