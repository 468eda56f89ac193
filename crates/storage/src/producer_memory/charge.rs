//! One log's part of the memory for producers. It is brought up to date whenever the log's lock is released, so no
//! change of the producer state can escape the budget.
use std::sync::Arc;
use std::sync::atomic::Ordering;

use env::Instant;
use record::Offset;

use super::{FEW, ProducerMemory, StateRefusal};
use crate::log::{Log, LogState};
use crate::producer_state::ABORTED_BYTES;

#[derive(Default)]
pub(crate) struct ProducerCharge {
    /// It is `None` until the state belongs to a log.
    memory: Option<Arc<ProducerMemory>>,
    size_bytes: usize,
    aborted_bytes: usize,
    /// The replica has recovered the batches below this offset, or has fetched them after they were committed.
    pub history_end: Offset,
    /// Whether the replica has begun a leader epoch of its own, and has fetched nothing since.
    pub is_leader: bool,
    /// What an in-sync follower has no memory for, and until when that holds.
    pub follower_shortage: Option<(StateRefusal, Instant)>,
}

impl ProducerCharge {
    #[cold]
    fn set(&mut self, size_bytes: usize, aborted_bytes: usize) {
        let Some(memory) = &self.memory else { return };
        // The additions wrap, so they subtract if the state has shrunk.
        memory.used_bytes.fetch_add(size_bytes.wrapping_sub(self.size_bytes), Ordering::Relaxed);
        memory.aborted_bytes.fetch_add(aborted_bytes.wrapping_sub(self.aborted_bytes), Ordering::Relaxed);
        self.size_bytes = size_bytes;
        self.aborted_bytes = aborted_bytes;
    }

    /// Notes that this replica appends the batches from `start` on itself.
    pub fn lead_from(&mut self, start: Offset) {
        self.is_leader = true;
        self.history_end = self.history_end.min(start);
    }
}

impl Drop for ProducerCharge {
    fn drop(&mut self) {
        self.set(0, 0);
    }
}

impl LogState {
    pub fn producer_bytes(&self) -> usize {
        self.producers.size_bytes() + self.verifications.size_bytes()
    }

    /// How many aborted transactions must go for an early compaction to be worth it, which rewrites the whole log.
    pub fn aborts_worth_compaction(&self) -> usize {
        const REWRITTEN_BYTES_PER_ABORT_MAX: usize = 1 << 20;
        let size_bytes: usize = self.files().segments.iter().map(|it| it.summary().size_bytes as usize).sum();
        FEW.max(size_bytes / REWRITTEN_BYTES_PER_ABORT_MAX)
    }

    pub fn charge_producers_to(&mut self, memory: Arc<ProducerMemory>) {
        self.producer_charge.memory = Some(memory);
        self.producer_charge.history_end = self.ends().log_end;
        self.update_producer_charge();
    }

    #[inline]
    pub fn update_producer_charge(&mut self) {
        let size_bytes = self.producer_bytes();
        if size_bytes != self.producer_charge.size_bytes {
            self.producer_charge.set(size_bytes, self.producers.aborted().len() * ABORTED_BYTES);
        }
    }
}

impl Log {
    /// Notes that the batches below `end` were committed before this replica got them, so that their arrival says
    /// nothing about when their producers were last active.
    pub fn note_catch_up_to(&self, end: Offset) {
        self.state().producer_charge.history_end = end;
    }
}
