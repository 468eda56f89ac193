//! Which records of a replica may have been acknowledged although its leader lacks them. The replica's own high watermark
//! cannot tell: it lags behind the leader's, and after a crash it is older still. How the leaders were elected can.
use std::sync::atomic::{AtomicI32, Ordering};

use record::{LeaderEpoch, Offset};
use storage::Log;

use super::Partition;

pub(super) struct Elections {
    /// [`metadata::Partition::lossy_epoch`]
    lossy_epoch: AtomicI32,
    /// The last leader epoch in which this process has seen that the leader has all records of this replica.
    matched_epoch: AtomicI32,
}

impl Default for Elections {
    fn default() -> Self {
        Self { lossy_epoch: LeaderEpoch::NONE.0.into(), matched_epoch: LeaderEpoch::NONE.0.into() }
    }
}

impl Partition {
    /// To be called before the replica follows in the assignment's epoch.
    pub(crate) fn note_elections(&self, assignment: &metadata::Partition) {
        self.elections.lossy_epoch.store(assignment.lossy_epoch.0, Ordering::Release);
    }

    /// The leader of this epoch has all records of this replica, or is this replica.
    pub(crate) fn note_match(&self, leader_epoch: LeaderEpoch) {
        self.elections.matched_epoch.store(leader_epoch.0, Ordering::Release);
    }

    /// Whether the records from `from` on, which the leader of `leader_epoch` lacks, may have been acknowledged. They were
    /// not if every leader since their epoch came from the ISR of a running leader.
    pub(super) fn may_be_acknowledged(&self, log: &Log, from: Offset, leader_epoch: LeaderEpoch) -> bool {
        let Some(last) = last_record_epoch(log) else { return false };
        let first = log.epoch_at(from).unwrap_or(LeaderEpoch::NONE);
        // A leader that lacks records of its own epoch, or of a later one, was rolled back, or its metadata was.
        first.0 < self.elections.lossy_epoch.load(Ordering::Acquire) || last >= leader_epoch
    }

    /// Whether this replica may have acknowledged records that the leader of this assignment lacks, so that its log must
    /// not be deleted.
    pub(crate) fn may_have_only_copy(&self, assignment: &metadata::Partition) -> bool {
        let Some(last) = last_record_epoch(&self.log()) else { return false };
        let matched = last.max(LeaderEpoch(self.elections.matched_epoch.load(Ordering::Acquire)));
        assignment.leader.is_none() || matched < assignment.lossy_epoch || matched > assignment.leader_epoch
    }
}

/// `None` if the log has no records. [`Log::latest_epoch`] also counts a leader that wrote nothing.
pub(crate) fn last_record_epoch(log: &Log) -> Option<LeaderEpoch> {
    let ends = log.ends();
    (ends.log_start < ends.log_end).then(|| log.epoch_at(Offset(ends.log_end.0 - 1)).unwrap_or(LeaderEpoch::NONE))
}
