//! Tells when a snapshot of a log's producers is to be written beside its segments: each time that `interval_bytes`
//! were appended.
use record::{LeaderEpoch, Offset};

use crate::producer_snapshots::last_epoch;
use crate::producer_state::{ProducerState, SnapshotInfo};

use super::LogState;

#[derive(Debug)]
pub(crate) struct SnapshotSchedule {
    /// How much was appended since this process opened the log.
    appended_bytes: u64,
    /// The next snapshot is due when more than this was appended.
    due_at_bytes: u64,
    /// A copy of the producers, to be written once everything that they have appended is durable.
    taken: Option<PendingSnapshot>,
    /// The newest offset at which no producer was known. A search for producers need not go back further.
    empty_at: Option<Offset>,
}

#[derive(Debug)]
struct PendingSnapshot {
    producers: ProducerState,
    last_leader_epoch: LeaderEpoch,
}

/// With each further 8,192 producers the next snapshot comes one interval later, so that snapshots cost at most a
/// twentieth of what is appended.
const PRODUCERS_MANY: u64 = 8 << 10;

impl SnapshotSchedule {
    pub(super) fn new(producers: &ProducerState) -> Self {
        let empty_at = producers.is_empty().then_some(producers.end());
        Self { appended_bytes: 0, due_at_bytes: 0, taken: None, empty_at }
    }

    pub(super) fn appended(&mut self, size_bytes: usize) {
        self.appended_bytes += size_bytes as u64;
    }

    /// The log was cut at `end`.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.taken.take_if(|taken| taken.producers.end() > end);
        self.empty_at = self.empty_at.map(|at| at.min(end));
    }
}

impl LogState {
    /// Whether the flusher is to copy the log's producers, or to write the copy.
    pub fn has_snapshot_due(&self) -> bool {
        match &self.snapshots.taken {
            Some(taken) => taken.producers.end() <= self.ends.durable_end,
            None => self.snapshots.appended_bytes > self.snapshots.due_at_bytes && !self.producers.is_empty(),
        }
    }

    /// The producers to be written, once everything that they have appended is durable; until then a copy of them is kept.
    pub fn take_snapshot(&mut self, log_id: u64, interval_bytes: u64) -> Option<(ProducerState, SnapshotInfo)> {
        if self.producers.is_empty() {
            self.snapshots.empty_at = Some(self.ends.log_end);
        }
        if !self.has_snapshot_due() {
            return None;
        }
        if self.snapshots.taken.is_none() {
            let producers = self.producers.clone();
            let pause_bytes = interval_bytes.saturating_mul(1 + producers.len() as u64 / PRODUCERS_MANY);
            self.snapshots.due_at_bytes = self.snapshots.appended_bytes.saturating_add(pause_bytes);
            let last_leader_epoch = last_epoch(&self.epochs, producers.end());
            self.snapshots.taken = Some(PendingSnapshot { producers, last_leader_epoch });
        }
        let durable_end = self.ends.durable_end;
        let PendingSnapshot { producers, last_leader_epoch } =
            self.snapshots.taken.take_if(|taken| taken.producers.end() <= durable_end)?;
        Some((producers, SnapshotInfo { log_id, lsn: self.lsn, last_leader_epoch }))
    }

    /// The header of a snapshot of the producers that is written now.
    pub fn snapshot_info(&self, log_id: u64) -> SnapshotInfo {
        let last_leader_epoch = last_epoch(&self.epochs, self.producers.end());
        SnapshotInfo { log_id, lsn: self.lsn, last_leader_epoch }
    }

    /// The newest state of the producers, at `end` or before, that is known without a look at the disk.
    pub fn known_producers_at(&self, end: Offset) -> Option<ProducerState> {
        let taken = self.snapshots.taken.as_ref().map(|taken| &taken.producers).filter(|state| state.end() <= end);
        let empty = self.snapshots.empty_at.filter(|at| *at <= end).map(ProducerState::new);
        taken.cloned().into_iter().chain(empty).max_by_key(ProducerState::end)
    }
}
