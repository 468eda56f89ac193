//! Transaction verification (KIP-890). The request to the transaction coordinator is sent without the log's lock, so a
//! marker may arrive before the response and make it stale. Each verification therefore gets a guard, and the first
//! batch of a transaction is appended only if its guard is still valid. The lowest sequence number that is noted
//! meanwhile also keeps the batches of an idempotent producer in order after its first one was refused.
use std::collections::BTreeMap;
use std::time::Duration;

use env::Instant;
use record::{ProducerEpoch, ProducerId, Sequence};

use super::Log;
use crate::producer_memory::{FEW, Level, ProducerMemory};
use crate::producer_state::{ProducerBatch, ProducerError, Verification};

/// Identifies one verification, like Kafka's `VerificationGuard`. A log never issues the same guard twice.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub struct VerificationGuard(pub u64);

impl VerificationGuard {
    /// The guard for a batch whose transaction was already open, and so needed no verification.
    pub const NONE: VerificationGuard = VerificationGuard(0);
}

#[derive(Debug, Default)]
pub(crate) struct Verifications {
    entries: BTreeMap<ProducerId, VerificationEntry>,
    last: u64,
}

#[derive(Clone, Copy, Debug)]
struct VerificationEntry {
    guard: VerificationGuard,
    epoch: ProducerEpoch,
    lowest_sequence: Sequence,
    supports_epoch_bump: bool,
    is_transactional: bool,
    /// When a pass over the entries first found this one unused.
    idle_since: Option<Instant>,
}

/// The limit on pending verifications. The oldest are evicted, and their producers must retry.
const ENTRIES_MAX: usize = 10_000;
/// The memory for one entry in a map whose nodes are half full.
const ENTRY_BYTES: usize = 80;

impl Verifications {
    fn begin(
        &mut self,
        batch: &ProducerBatch,
        supports_epoch_bump: bool,
        memory: &ProducerMemory,
    ) -> VerificationGuard {
        let entries_max = if memory.has_reached(Level::Full) { FEW } else { ENTRIES_MAX };
        if self.entries.len() >= entries_max && !self.entries.contains_key(&batch.id) {
            let oldest = self.entries.iter().min_by_key(|(_, entry)| entry.guard).map(|(id, _)| *id);
            oldest.map(|id| self.entries.remove(&id));
        }
        let last = &mut self.last;
        let entry = self.entries.entry(batch.id).or_insert_with(|| {
            *last += 1;
            let (epoch, lowest_sequence) = (batch.epoch, batch.first_sequence);
            let (guard, is_transactional) = (VerificationGuard(*last), batch.transactional);
            VerificationEntry { guard, epoch, lowest_sequence, supports_epoch_bump, is_transactional, idle_since: None }
        });
        entry.idle_since = None;
        if batch.epoch > entry.epoch {
            (entry.epoch, entry.lowest_sequence) = (batch.epoch, batch.first_sequence);
        } else if batch.epoch == entry.epoch {
            entry.lowest_sequence = entry.lowest_sequence.min(batch.first_sequence);
        }
        entry.guard
    }

    pub fn size_bytes(&self) -> usize {
        self.entries.len() * ENTRY_BYTES
    }

    /// Discards the entries of producers that have not come back for `idle`.
    pub fn remove_idle(&mut self, now: Instant, idle: Duration) {
        self.entries.retain(|_, entry| now.since(*entry.idle_since.get_or_insert(now)) < idle);
    }

    pub fn holds(&self, id: ProducerId, guard: VerificationGuard) -> bool {
        self.entries.get(&id).is_some_and(|entry| entry.guard == guard)
    }

    pub fn of(&self, id: ProducerId) -> Option<Verification> {
        let VerificationEntry { lowest_sequence, supports_epoch_bump, .. } = *self.entries.get(&id)?;
        Some(Verification { lowest_sequence, supports_epoch_bump })
    }

    /// Discards the producer's entry, because the log has appended the batch that it was kept for.
    pub fn appended(&mut self, batch: &ProducerBatch) {
        if self.entries.get(&batch.id).is_some_and(|entry| batch.transactional || !entry.is_transactional) {
            self.entries.remove(&batch.id);
        }
    }

    /// Discards the producer's verification, because its transaction has ended.
    pub fn end(&mut self, id: ProducerId) {
        self.entries.remove(&id);
    }

    /// Discards the producer's verification after a marker has bumped its epoch to `epoch`. A verification with that
    /// epoch belongs to the next transaction, and is kept.
    pub fn end_before(&mut self, id: ProducerId, epoch: ProducerEpoch) {
        if self.entries.get(&id).is_some_and(|entry| entry.epoch != epoch) {
            self.entries.remove(&id);
        }
    }

    /// Discards all verifications, because this replica now follows another leader.
    pub fn clear(&mut self) {
        self.entries.clear();
    }
}

impl Log {
    /// Notes a batch that was refused with a retriable error. A producer that the log does not know may begin at any
    /// sequence number, so its next batch could otherwise be appended before the retry of this one.
    /// At the limit of the memory for producers nothing is noted, and the producer's connection must keep the order.
    pub fn note_refused(&self, batch: &ProducerBatch) {
        if self.shared.producer_memory.has_reached(Level::Limit) {
            return;
        }

        let mut state = self.state();
        // A promotion may make the log forget any producer.
        let may_be_new = state.is_new_producer(batch.id) || state.link_rules().is_mirror;
        if !batch.transactional && !batch.first_sequence.is_none() && may_be_new {
            state.verifications.begin(batch, false, &self.shared.producer_memory);
        }
    }

    /// Takes over the verifications of the log whose place this copy takes, so that their guards stay valid.
    pub fn inherit_verifications_of(&self, source: &Log) {
        let verifications = std::mem::take(&mut source.state().verifications);
        self.state().verifications = verifications;
    }

    /// Returns the guard for a verification request to the transaction coordinator, or `None` if the transaction is
    /// already open on this partition and needs no verification.
    pub fn begin_verification(
        &self,
        batch: &ProducerBatch,
        supports_epoch_bump: bool,
    ) -> Result<Option<VerificationGuard>, ProducerError> {
        let mut state = self.state();
        state.forget_foreign_producer(batch);
        state.producers.check_epoch(batch, state.ends().log_end)?;
        if state.producers.has_open_transaction(batch.id, batch.epoch) {
            return Ok(None);
        }
        Ok(Some(state.verifications.begin(batch, supports_epoch_bump, &self.shared.producer_memory)))
    }
}
