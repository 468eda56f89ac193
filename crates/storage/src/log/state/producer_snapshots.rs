//! Decides when a producer state snapshot is due: each time that `interval_bytes` have been appended to the log, and
//! when a large segment is closed.
use record::{LeaderEpoch, Offset};

use crate::producer_snapshots::last_epoch;
use crate::producer_state::{ProducerState, SnapshotInfo};

use super::LogState;

#[derive(Debug)]
pub(crate) struct SnapshotSchedule {
    /// The bytes appended since this process opened the log.
    appended_bytes: u64,
    /// The next snapshot is due when `appended_bytes` exceeds this.
    due_at_bytes: u64,
    /// A copy of the producer state, to be written once the log is durable up to its end offset.
    taken: Option<Box<PendingSnapshot>>,
    /// The latest offset at which the producer state was empty. A rebuild need not start earlier.
    empty_at: Option<Offset>,
}

#[derive(Debug)]
struct PendingSnapshot {
    producers: ProducerState,
    last_leader_epoch: LeaderEpoch,
}

/// For each multiple of this many producers, snapshots are another `interval_bytes` apart, so that they cost at most a
/// twentieth of the appended bytes.
const PRODUCERS_MANY: u64 = 8 << 10;

/// The first append after a start makes a snapshot due, but not in a log that is smaller than this. Reading such a log
/// costs less than a file for each of thousands of logs.
const LOG_BYTES_MIN: u64 = 1 << 20;

impl SnapshotSchedule {
    pub(super) fn new(producers: &ProducerState) -> Self {
        let empty_at = producers.is_empty().then_some(producers.end());
        Self { appended_bytes: 0, due_at_bytes: 0, taken: None, empty_at }
    }

    pub(super) fn appended(&mut self, size_bytes: usize) {
        self.appended_bytes += size_bytes as u64;
    }

    /// Discards pending snapshot state beyond the truncation offset `end`.
    pub(super) fn truncate(&mut self, end: Offset) {
        self.taken.take_if(|taken| taken.producers.end() > end);
        self.empty_at = self.empty_at.map(|at| at.min(end));
    }
}

impl LogState {
    /// Notes a change of the producer state that no replay of the journal repeats.
    pub(in crate::log) fn producers_corrected(&mut self) {
        self.snapshots.taken = None;
        self.compaction.checkpointed.producers_learned();
    }

    /// Copies the producer state before the active segment is closed. Kafka keeps only the snapshots at which a segment
    /// begins, so without this one, giving the log back would have to read the whole segment.
    pub(super) fn snapshot_before_roll(&mut self) {
        if u64::from(self.files.active().summary().size_bytes) >= LOG_BYTES_MIN {
            let last_leader_epoch = last_epoch(&self.epochs, self.producers.end());
            let producers = self.producers.clone();
            self.snapshots.taken = Some(Box::new(PendingSnapshot { producers, last_leader_epoch }));
        }
    }

    /// Whether the flusher should copy the producer state, or write a copy that has become ready.
    pub fn has_snapshot_due(&self) -> bool {
        match &self.snapshots.taken {
            Some(taken) => taken.producers.end() <= self.ends.durable_end,
            None => self.snapshots.appended_bytes > self.snapshots.due_at_bytes && !self.producers.is_empty(),
        }
    }

    /// Returns the producer state to write as a snapshot. The copy is held back until the log is durable up to its end.
    pub fn take_snapshot(&mut self, log_id: u64, interval_bytes: u64) -> Option<(ProducerState, SnapshotInfo)> {
        if self.producers.is_empty() {
            self.snapshots.empty_at = Some(self.ends.log_end);
        }
        if self.snapshots.due_at_bytes == 0 {
            let size_bytes: u64 = self.files.segments.iter().map(|it| u64::from(it.summary().size_bytes)).sum();
            if size_bytes < interval_bytes.min(LOG_BYTES_MIN) {
                self.snapshots.due_at_bytes = self.snapshots.appended_bytes.saturating_add(interval_bytes - size_bytes);
            }
        }
        if !self.has_snapshot_due() {
            return None;
        }
        if self.snapshots.taken.is_none() {
            let producers = self.producers.clone();
            let pause_bytes = interval_bytes.saturating_mul(1 + producers.len() as u64 / PRODUCERS_MANY);
            self.snapshots.due_at_bytes = self.snapshots.appended_bytes.saturating_add(pause_bytes);
            let last_leader_epoch = last_epoch(&self.epochs, producers.end());
            self.snapshots.taken = Some(Box::new(PendingSnapshot { producers, last_leader_epoch }));
        }
        let durable_end = self.ends.durable_end;
        let PendingSnapshot { producers, last_leader_epoch } =
            *self.snapshots.taken.take_if(|taken| taken.producers.end() <= durable_end)?;
        Some((producers, SnapshotInfo { log_id, lsn: self.lsn, last_leader_epoch }))
    }

    /// The header for a snapshot of the current producer state.
    pub fn snapshot_info(&self, log_id: u64) -> SnapshotInfo {
        let last_leader_epoch = last_epoch(&self.epochs, self.producers.end());
        SnapshotInfo { log_id, lsn: self.lsn, last_leader_epoch }
    }

    /// Returns the latest producer state at or before `end` that is available without disk I/O.
    pub fn known_producers_at(&self, end: Offset) -> Option<ProducerState> {
        let taken = self.snapshots.taken.as_ref().map(|taken| &taken.producers).filter(|state| state.end() <= end);
        let empty = self.snapshots.empty_at.filter(|at| *at <= end).map(ProducerState::new);
        taken.cloned().into_iter().chain(empty).max_by_key(ProducerState::end)
    }
}
