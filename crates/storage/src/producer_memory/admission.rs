//! Decides whether a leader takes a batch that adds producer state while memory is short. Markers and the batches of an
//! open transaction are always taken, and so are those of a known idempotent producer. A coordinator's batch cannot be
//! refused either, so a TxnOffsetCommit request is checked before it reaches the group coordinator.
use std::fmt;
use std::sync::atomic::Ordering;

use env::Instant;
use record::{ProducerEpoch, ProducerId, Sequence, Timestamp};

use super::{FEW, IDLE_MIN, Level};
use crate::batch_validation::Validated;
use crate::log::{Log, LogState};
use crate::producer_state::ProducerBatch;

/// Why a batch is refused for now. The client may retry it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum StateRefusal {
    AbortedTransactions,
    /// The log may have the batch already, and has evicted the state that would tell.
    EvictedProducer,
    Producers,
}

impl Log {
    /// Returns whether the batch, which is no marker, adds a producer or is likely to add an aborted transaction. While
    /// little memory is in use, the result is always false.
    #[inline]
    pub(crate) fn admit_state(&self, state: &LogState, batch: &ProducerBatch) -> Result<bool, StateRefusal> {
        let is_watched = self.shared.producer_memory.has_reached(Level::Watched);
        if is_watched || state.producer_charge.follower_shortage.is_some() {
            self.check_state(state, batch)
        } else {
            Ok(false)
        }
    }

    /// Like the check of an append, for a batch that a request will lead to.
    pub fn admit_later_batch(&self, batch: &ProducerBatch) -> Result<bool, StateRefusal> {
        self.admit_state(&self.state(), batch)
    }

    #[cold]
    fn check_state(&self, state: &LogState, batch: &ProducerBatch) -> Result<bool, StateRefusal> {
        let memory = &self.shared.producer_memory;
        let aborted = state.producers.aborted();
        let entry = state.producers.producer(batch.id);
        let begins_transaction = batch.transactional && entry.is_none_or(|entry| entry.txn_first_offset.is_none());
        let has_aborted = || aborted.iter().rev().take(FEW).any(|aborted| aborted.producer_id == batch.id);
        let adds_state = state.is_new_producer(batch.id) || begins_transaction && has_aborted();

        // Consumers need every aborted transaction, and an abort cannot be refused, so the transaction must be.
        if begins_transaction && aborted.len() >= FEW {
            let refusal = StateRefusal::AbortedTransactions;
            let is_at_limit =
                memory.aborted_have_reached(Level::Limit) || self.follower_shortage(state) == Some(refusal);
            if memory.aborted_have_reached(Level::Closed) || adds_state && is_at_limit {
                return Err(refusal);
            }
        }

        // A producer that was forgotten while it was idle goes on with a later sequence number or epoch.
        let is_new = batch.first_sequence == Sequence(0) && batch.epoch == ProducerEpoch(0);
        if entry.is_none() && (memory.has_reached(Level::Closed) || is_new && self.is_crowded(state)) {
            return Err(StateRefusal::Producers);
        }
        Ok(adds_state)
    }

    /// Refuses what may be the retry of an evicted producer, until that has given the batch up. The retry is out of order
    /// if a later batch has made the producer known again, and that error would make it resend under a new epoch.
    #[cold]
    pub(crate) fn check_evicted(
        &self,
        state: &mut LogState,
        batch: &Validated,
        is_out_of_order: bool,
    ) -> Result<(), StateRefusal> {
        let now = self.shared.env.clock.now();
        state.producers.expire_eviction_bound(now, IDLE_MIN);

        // A transactional batch is retried only while its transaction is open, and then its producer is not evicted.
        let Some(producer) = batch.producer.filter(|producer| !producer.transactional) else { return Ok(()) };
        if !is_out_of_order && state.producers.producer(producer.id).is_some() {
            return Ok(());
        }

        // A retry gets a later LogAppendTime, and compaction may have removed the original's newest records.
        let may_be_later = batch.log_append_time.is_some() || state.config().compacts;
        let margin_ms = if may_be_later { IDLE_MIN.as_millis() as i64 } else { 0 };
        if !state.producers.may_have_evicted(producer.id, Timestamp(batch.max_timestamp.0.saturating_sub(margin_ms))) {
            return Ok(());
        }

        self.shared.producer_memory.refused_evicted_at.store(now.0, Ordering::Relaxed);
        Err(StateRefusal::EvictedProducer)
    }

    /// Whether the log has evicted producers that may still retry.
    pub fn has_evicted_producers(&self) -> bool {
        let mut state = self.state();
        state.producers.expire_eviction_bound(self.shared.env.clock.now(), IDLE_MIN);
        state.producers.has_eviction_bound()
    }

    /// Whether memory is short on an in-sync replica, and this log has enough producers to be a cause.
    fn is_crowded(&self, state: &LogState) -> bool {
        let is_short = self.shared.producer_memory.has_reached(Level::Limit) || self.follower_shortage(state).is_some();
        is_short && state.producers.len() >= FEW
    }

    fn follower_shortage(&self, state: &LogState) -> Option<StateRefusal> {
        let (shortage, until) = state.producer_charge.follower_shortage?;
        (self.shared.env.clock.now() < until).then_some(shortage)
    }

    /// Makes the log refuse, until this time, what it would at the limit of its own memory.
    pub fn note_follower_shortage(&self, shortage: StateRefusal, until: Instant) {
        self.state().producer_charge.follower_shortage = Some((shortage, until));
    }

    pub fn refuses_new_producers(&self) -> bool {
        self.shared.producer_memory.has_reached(Level::Closed)
            || self.has_evicted_producers()
            || self.is_crowded(&self.state())
    }

    pub fn has_producer(&self, id: ProducerId) -> bool {
        self.state().producers.producer(id).is_some()
    }
}

impl fmt::Display for StateRefusal {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            StateRefusal::AbortedTransactions => {
                "A replica has no memory for more aborted transactions (ottla.client.state.bytes), so no transaction \
                 can begin on this partition until retention or compaction has removed some."
            }
            StateRefusal::EvictedProducer => {
                "The partition had more producers than it could keep (ottla.client.state.bytes), so it cannot tell \
                 whether it has this batch already. It refuses such batches for 10 minutes."
            }
            StateRefusal::Producers => {
                "A replica has no memory for more producers (ottla.client.state.bytes) until some have been idle for \
                 10 minutes. Reuse producers instead of creating one for each task."
            }
        })
    }
}
