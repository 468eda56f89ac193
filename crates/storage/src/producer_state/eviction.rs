//! The memory that a partition's producer state takes, and which producers it forgets first. A forgotten producer may
//! go on at any sequence number, so one that may still retry leaves an `eviction_bound`.
use std::time::Duration;

use env::Instant;
use record::{Offset, ProducerId, Timestamp};

use super::{ProducerEntry, ProducerState};

/// The memory for one producer on one partition: its entry, its place in the map, and its encoding in a checkpoint.
pub const PRODUCER_BYTES: usize = 384;
/// The memory for one aborted transaction: its place in a list that grows by doubling, and its encoding in a checkpoint.
pub const ABORTED_BYTES: usize = 96;

/// Identifies idle producers among those whose writes this replica has not seen happen, because it was down or behind.
/// Only their timestamps tell their age.
#[derive(Clone, Copy, Debug)]
pub(crate) struct OldWrites {
    /// The replica has recovered the batches below this offset, or has fetched them after they were committed.
    pub history_end: Offset,
    pub older_than: Timestamp,
}

impl OldWrites {
    /// Without `expiry_ms` the time is unknown, and no write counts as old.
    pub fn new(history_end: Offset, expiry_ms: Option<i64>, age: Duration) -> Self {
        let age_ms = i64::try_from(age.as_millis()).unwrap_or(i64::MAX);
        let older_than = Timestamp(expiry_ms.map_or(i64::MIN, |now_ms| now_ms.saturating_sub(age_ms)));
        Self { history_end, older_than }
    }

    pub fn include_last_of(&self, entry: &ProducerEntry) -> bool {
        entry.last_offset() < self.history_end && entry.last_timestamp < self.older_than
    }
}

impl ProducerState {
    pub fn size_bytes(&self) -> usize {
        self.producers.len() * PRODUCER_BYTES + self.transactions.aborted.len() * ABORTED_BYTES
    }

    /// Removes the producers whose last write is `old`, once this process has seen them idle for `grace`.
    pub(crate) fn remove_old(&mut self, old: &OldWrites, now: Instant, grace: Duration) {
        self.producers.retain(|_, entry| !(old.include_last_of(entry) && entry.is_expired(now, grace)));
    }

    /// Of the producers that `is_candidate` accepts, removes all but the `kept` that have written last. No producer with
    /// an open transaction is a candidate. The eviction bound covers their batches. Returns how many were removed.
    pub(crate) fn keep_newest(&mut self, kept: usize, is_candidate: &dyn Fn(&ProducerEntry) -> bool) -> usize {
        if self.producers.len() <= kept {
            return 0;
        }

        // Offsets give the order, since a running producer may write old timestamps.
        let mut candidates: Vec<(Offset, Timestamp, ProducerId)> = self
            .producers()
            .filter(|(_, entry)| entry.txn_first_offset.is_none() && is_candidate(entry))
            .map(|(id, entry)| (entry.last_offset(), entry.last_timestamp, id))
            .collect();
        candidates.sort_unstable();
        candidates.truncate(candidates.len().saturating_sub(kept));

        for (_, _, id) in &candidates {
            let entry = self.producers.remove(id).expect("each candidate has an entry");
            if let Some(timestamp) = entry.batches().iter().map(|batch| batch.timestamp).max() {
                self.raise_eviction_bound(*id, timestamp);
            }
        }
        candidates.len()
    }
}
