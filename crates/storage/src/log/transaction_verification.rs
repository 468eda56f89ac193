//! Producers whose transaction is being verified with its coordinator (KIP-890). The question is asked without the log's
//! lock, and a marker may come in before the answer: then the answer says nothing of the transaction that begins now. So a
//! guard is given out with the question, and a transaction's first batch is appended only with the guard that still holds.
use std::collections::BTreeMap;

use record::{ProducerEpoch, ProducerId, Sequence};

use super::Log;
use crate::producer_state::{ProducerBatch, ProducerError, Verification};

/// Never given out twice by one log.
#[derive(Clone, Copy, Debug, Default, Eq, Ord, PartialEq, PartialOrd)]
pub struct VerificationGuard(pub u64);

impl VerificationGuard {
    /// For a batch whose transaction was open already, so that its coordinator was not asked.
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
}

/// Most verifications that are remembered. The oldest go first; their producers must ask again.
const ENTRIES_MAX: usize = 10_000;

impl Verifications {
    fn begin(&mut self, batch: &ProducerBatch, supports_epoch_bump: bool) -> VerificationGuard {
        if self.entries.len() >= ENTRIES_MAX && !self.entries.contains_key(&batch.id) {
            let oldest = self.entries.iter().min_by_key(|(_, entry)| entry.guard).map(|(id, _)| *id);
            oldest.map(|id| self.entries.remove(&id));
        }
        let last = &mut self.last;
        let entry = self.entries.entry(batch.id).or_insert_with(|| {
            *last += 1;
            let (epoch, lowest_sequence) = (batch.epoch, batch.first_sequence);
            VerificationEntry { guard: VerificationGuard(*last), epoch, lowest_sequence, supports_epoch_bump }
        });
        if batch.epoch > entry.epoch {
            (entry.epoch, entry.lowest_sequence) = (batch.epoch, batch.first_sequence);
        } else if batch.epoch == entry.epoch {
            entry.lowest_sequence = entry.lowest_sequence.min(batch.first_sequence);
        }
        entry.guard
    }

    pub fn holds(&self, id: ProducerId, guard: VerificationGuard) -> bool {
        self.entries.get(&id).is_some_and(|entry| entry.guard == guard)
    }

    pub fn of(&self, id: ProducerId) -> Option<Verification> {
        let VerificationEntry { lowest_sequence, supports_epoch_bump, .. } = *self.entries.get(&id)?;
        Some(Verification { lowest_sequence, supports_epoch_bump })
    }

    /// The producer's transaction is open or has ended: its verification is done with.
    pub fn end(&mut self, id: ProducerId) {
        self.entries.remove(&id);
    }

    /// A marker has ended a transaction and raised the producer's epoch to this one. A verification with this epoch is
    /// for the next transaction, and stays.
    pub fn end_before(&mut self, id: ProducerId, epoch: ProducerEpoch) {
        if self.entries.get(&id).is_some_and(|entry| entry.epoch != epoch) {
            self.entries.remove(&id);
        }
    }

    /// Another leader has appended: no verification counts any more.
    pub fn clear(&mut self) {
        self.entries.clear();
    }
}

impl Log {
    /// To be called before the coordinator of a transaction is asked whether this partition belongs to it. `None` if
    /// the transaction is open here already: there is nothing to ask.
    pub fn begin_verification(
        &self,
        batch: &ProducerBatch,
        supports_epoch_bump: bool,
    ) -> Result<Option<VerificationGuard>, ProducerError> {
        let mut state = self.state();
        state.producers.check_epoch(batch, state.ends().log_end)?;
        if state.producers.has_open_transaction(batch.id, batch.epoch) {
            return Ok(None);
        }
        Ok(Some(state.verifications.begin(batch, supports_epoch_bump)))
    }
}
