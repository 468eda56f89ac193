//! Decides whether records that the leader lacks may have been acknowledged, and so must be saved before a truncation.
//! The replica's own high watermark lags too much to tell, so the decision uses the history of leader elections.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, Ordering};

use record::{BrokerId, LeaderEpoch, Offset};
use storage::{AppendError, Log};

use super::{FetchPosition, FollowerError, Partition, Role};
use crate::leader::Leader;

pub(super) struct Elections {
    /// The last leader epoch whose election may have lost records: see [`metadata::Partition::lossy_epoch`].
    lossy_epoch: AtomicI32,
    /// The last leader epoch in which this replica's log was seen to be a prefix of the leader's.
    matched_epoch: AtomicI32,
    /// Whether the log may have leader epochs that the metadata has forgotten, and has used again for other elections.
    may_be_forgotten: AtomicBool,
    is_electable: AtomicBool,
}

impl Default for Elections {
    fn default() -> Self {
        Self {
            lossy_epoch: LeaderEpoch::NONE.0.into(),
            matched_epoch: LeaderEpoch::NONE.0.into(),
            may_be_forgotten: false.into(),
            is_electable: false.into(),
        }
    }
}

impl Partition {
    /// Records the last election that may have lost records. Must be called before following in the assignment's epoch.
    pub(crate) fn note_elections(&self, assignment: &metadata::Partition, node: BrokerId) {
        let is_electable = assignment.isr.contains(&node) || assignment.elr.contains(&node);
        self.elections.is_electable.store(is_electable, Ordering::Release);
        self.elections.lossy_epoch.store(assignment.lossy_epoch.0, Ordering::Release);

        let log = self.log();
        if is_elected_unfinished(&log, assignment, node) {
            // It may have none, and a new leader's removal horizon no longer shows that it is unfinished.
            log.begin_copy_epoch(LeaderEpoch(0));
        } else if is_electable && assignment.leader.is_some() {
            log.end_copy_epoch();
        }
    }

    /// Has the older replicas copied again, since this leader is a copy that can never be finished, and lacks values that
    /// they have. The caller has the lock of the role.
    pub(super) fn begin_to_abandon_copy(&self, leader: &mut Leader) {
        tracing::warn!(
            partition = %self.name,
            "this replica was elected before it had caught up with a compacted log, so keys whose last records are lost \
             also lack their older values"
        );
        leader.join_offset_min = None;
        self.try_to_abandon_copy(leader);
    }

    /// No follower joins the ISR until this has succeeded. It fails while the log takes no appends.
    pub(super) fn try_to_abandon_copy(&self, leader: &mut Leader) {
        let log = self.log();
        if !self.is_paused() && log.abandon_copy(leader.epoch()).is_ok() {
            leader.join_offset_min = Some(log.ends().log_end);
        }
    }

    /// Whether this log has records, and all of them are from before this leader epoch.
    pub(crate) fn predates(&self, epoch: LeaderEpoch) -> bool {
        last_record_epoch(&self.log()).is_some_and(|last| last < epoch)
    }

    /// Whether this log was catching up through compacted records before an election that may have lost records, or
    /// before the metadata went back.
    pub(crate) fn has_interrupted_copy(&self, leader_epoch: LeaderEpoch) -> bool {
        let lossless = LeaderEpoch(self.elections.lossy_epoch.load(Ordering::Acquire))..=leader_epoch;
        let log = self.log();
        let is_interrupted = log.copy_epoch().is_some_and(|epoch| !lossless.contains(&epoch))
            || has_lost_skipped_offset(&log) && self.predates(*lossless.start());
        is_interrupted && !self.is_electable()
    }

    /// Whether this replica has the records that any other can have used in its compaction, which has reached at least
    /// `compacted_end`. Those are committed.
    pub(crate) fn has_superseding_records(&self, compacted_end: Offset) -> bool {
        let leader_high_watermark = match &*self.role.lock() {
            Role::Follower(follower) => follower.leader_high_watermark,
            Role::Leader(_) => return true,
        };
        let log_end = self.log().ends().log_end;
        self.is_electable() || leader_high_watermark.is_some_and(|end| end.max(compacted_end) <= log_end)
    }

    /// Whether this replica is in the ISR or the ELR, so that it must keep its log. An unclean election clears both.
    pub(crate) fn is_electable(&self) -> bool {
        self.elections.is_electable.load(Ordering::Acquire)
    }

    /// Makes truncations save their records until this replica has matched a leader.
    pub(crate) fn distrust_leader_epochs(&self) {
        self.elections.may_be_forgotten.store(true, Ordering::Release);
    }

    pub(super) fn distrusts_leader_epochs(&self) -> bool {
        self.elections.may_be_forgotten.load(Ordering::Acquire)
    }

    /// A leader sees no divergence within a leader epoch that was used twice, but its batches may not continue this log.
    /// Returns the diverging epoch and its end offset if `error` shows that, and makes the truncation save its records.
    pub(crate) fn note_hidden_divergence(
        &self,
        asked: &FetchPosition,
        error: &FollowerError,
    ) -> Option<(LeaderEpoch, Offset)> {
        let last_epoch = asked.last_epoch.filter(|_| self.distrusts_leader_epochs())?;
        let diverging = match *error {
            FollowerError::Append(AppendError::OldEpoch { found, .. }) if !found.is_none() && found < last_epoch => {
                (found, asked.from)
            }
            // The two histories may differ from the epoch's first record on, also where their batches end alike.
            FollowerError::Append(AppendError::NotContiguous { expected, found }) if expected == asked.from => {
                let log = self.log();
                let overlapped = log.epochs().iter().take_while(|it| it.start <= found).last();
                let epoch_start = overlapped.map_or(found, |it| it.start);
                (last_epoch, epoch_start.max(log.ends().log_start).min(found))
            }
            _ => return None,
        };

        self.note_match(LeaderEpoch::NONE);
        Some(diverging)
    }

    /// Records that this replica's log is a prefix of the leader's log in this epoch.
    pub(crate) fn note_match(&self, leader_epoch: LeaderEpoch) {
        self.elections.matched_epoch.store(leader_epoch.0, Ordering::Release);
    }

    pub(crate) fn matched_epoch(&self) -> LeaderEpoch {
        LeaderEpoch(self.elections.matched_epoch.load(Ordering::Acquire))
    }

    /// Whether the records from offset `from` on, which the leader of `leader_epoch` lacks, may have been acknowledged.
    /// They were not if every later leader was elected from the ISR of a leader that was still running.
    pub(super) fn may_be_acknowledged(&self, log: &Log, from: Offset, leader_epoch: LeaderEpoch) -> bool {
        let Some(last) = last_record_epoch(log) else { return false };
        if self.distrusts_leader_epochs() && self.matched_epoch().is_none() {
            return true;
        }

        let first = log.epoch_at(from).unwrap_or(LeaderEpoch::NONE);
        // If the leader lacks records of its own leader epoch or a later one, its disk or its metadata was rolled back.
        first.0 < self.elections.lossy_epoch.load(Ordering::Acquire) || last >= leader_epoch
    }
}

/// Whether this node leads alone, with a log that was catching up through compacted records.
pub(super) fn is_elected_unfinished(log: &Log, assignment: &metadata::Partition, node: BrokerId) -> bool {
    assignment.leader == Some(node)
        && assignment.isr.len() == 1
        && (log.copy_epoch().is_some_and(|epoch| epoch < assignment.lossy_epoch) || has_lost_skipped_offset(log))
        && last_record_epoch(log).is_some()
}

/// A crash may lose the empty batch of [`Log::abandon_copy`], and keep the removal horizon above it.
fn has_lost_skipped_offset(log: &Log) -> bool {
    log.lacks_values_since().is_some() && log.is_unfinished_copy()
}

/// Whether the log may lack values below `end` that records from `end` on have superseded in the log that it was copied from:
/// its leader's, or its own in another log directory. A copy has such records in its active segment too. They are committed,
/// so the high watermark usually protects them. After a crash it is too low. The log's copied end then shows that, or a missing
/// offset above the high watermark if an earlier release has made the copy.
pub(super) async fn has_copied_compaction(log: &Arc<Log>, end: Offset) -> bool {
    if end < log.removal_horizon().end.max(log.copied_end()) {
        return true;
    }

    let mut from = log.high_watermark_learned().max(log.ends().log_start).max(log.compacted_end());
    while from < end {
        // Damage is no sign of compaction, and a repair may need the rest of this log.
        let Ok(Ok(chunk)) = log.read_chunk(from..end).await else { return false };
        if chunk.last_gap_end() > from {
            return true;
        }
        from = chunk.offsets.end;
    }
    false
}

/// The leader epoch of the last record, or `None` for an empty log. [`Log::latest_epoch`] also counts epochs without
/// records.
pub(crate) fn last_record_epoch(log: &Log) -> Option<LeaderEpoch> {
    let ends = log.ends();
    (ends.log_start < ends.log_end).then(|| log.epoch_at(Offset(ends.log_end.0 - 1)).unwrap_or(LeaderEpoch::NONE))
}
