//! Handles InitProducerId and AddPartitionsToTxn, and dispatches EndTxn. The checks and their order are those of
//! Kafka's `TransactionCoordinator`.
use crate::runtime::{Now, Step};
use protocol::ErrorCode;
use record::ProducerEpoch;

use super::held_additions::HeldAddition;
use super::state_machine::Transactions;
use super::transaction_metadata::is_exhausted;
use super::{Partitions, Producer, Transaction, TransactionRequest, TransactionResponse, TransactionState};

/// The result of InitProducerId or EndTxn: the producer id and epoch to use from now on, or why there is none.
pub(super) enum ProducerDecision {
    Error(ErrorCode),
    NeedsProducerId,
    Producer(Producer),
}

impl ProducerDecision {
    pub fn into_response(self) -> TransactionResponse {
        match self {
            ProducerDecision::Error(error) => TransactionResponse::Producer(Err(error)),
            ProducerDecision::NeedsProducerId => TransactionResponse::NeedsProducerId,
            ProducerDecision::Producer(producer) => TransactionResponse::Producer(Ok(producer)),
        }
    }
}

impl<T> Transactions<T> {
    pub fn decide(&mut self, request: TransactionRequest, handle: T, now: Now, step: &mut Step<Self>) {
        if let Some(error) = self.refusal_of_retired_id(&request) {
            return step.respond(handle, request.refused(error));
        }

        let answer = match request {
            TransactionRequest::AddPartitions { transactional_id, producer, partitions, version } => {
                if self.can_hold(&transactional_id, producer, &partitions) {
                    return self.hold(&transactional_id, HeldAddition { handle, partitions, version }, now);
                }
                TransactionResponse::Added(self.add_partitions(
                    &transactional_id,
                    producer,
                    &partitions,
                    version,
                    now,
                    step,
                ))
            }
            TransactionRequest::EndTransaction { transactional_id, producer, commits, version } => {
                self.end_transaction(&transactional_id, producer, commits, version, now, step).into_response()
            }
            TransactionRequest::InitProducerId { transactional_id, timeout_ms, known } => {
                self.init_producer_id(&transactional_id, timeout_ms, known, now, step).into_response()
            }
            TransactionRequest::VerifyPartitions { transactional_id, producer, partitions } => {
                TransactionResponse::Verified(self.verify_partitions(&transactional_id, producer, partitions))
            }
        };
        step.respond(handle, answer);
    }

    fn refusal_of_retired_id(&self, request: &TransactionRequest) -> Option<ErrorCode> {
        let is_retired = |entry: &Transaction| entry.producer.id < self.retired_ids_end;
        if self.retired_ids_end.0 == 0 || !self.find(request.transactional_id()).is_some_and(is_retired) {
            return None;
        }

        match request {
            TransactionRequest::InitProducerId { .. } => None,
            // The transaction may have been committed, so the error must not let its producer abort it and go on.
            TransactionRequest::EndTransaction { commits: true, .. } => Some(ErrorCode::InvalidTxnState),
            _ => Some(ErrorCode::InvalidProducerIdMapping),
        }
    }

    fn init_producer_id(
        &mut self,
        transactional_id: &str,
        timeout_ms: i32,
        known: Option<Producer>,
        now: Now,
        step: &mut Step<Self>,
    ) -> ProducerDecision {
        let now_ms = now.wall_ms;
        let Some(entry) = self.find(transactional_id).cloned() else {
            let Some(id) = self.take_producer_id() else { return ProducerDecision::NeedsProducerId };
            return self.begin(transactional_id, Transaction::new(id, timeout_ms, now_ms), step);
        };
        // The producer id may change when the transaction completes, so none is returned before that.
        if entry.state.is_prepared() {
            return ProducerDecision::Error(ErrorCode::ConcurrentTransactions);
        }
        if known.is_some_and(|known| !is_valid_producer(known, &entry)) {
            return ProducerDecision::Error(ErrorCode::ProducerFenced);
        }
        let known_epoch = known.map(|known| known.epoch);
        match entry.state {
            // The client retries, and then gets the epoch after the fencing epoch.
            TransactionState::Ongoing => match self.fence(transactional_id, &entry, now_ms, step) {
                true => ProducerDecision::Error(ErrorCode::ConcurrentTransactions),
                false => ProducerDecision::NeedsProducerId,
            },
            _ if entry.producer.id < self.retired_ids_end => {
                let Some(id) = self.take_producer_id() else { return ProducerDecision::NeedsProducerId };
                self.begin(transactional_id, Transaction::new(id, timeout_ms, now_ms), step)
            }
            _ if entry.is_exhausted() => {
                if known_epoch.is_some_and(|epoch| epoch != entry.producer.epoch) {
                    return ProducerDecision::Error(ErrorCode::UnknownServerError); // Kafka throws an exception here.
                }
                let Some(id) = self.take_producer_id() else { return ProducerDecision::NeedsProducerId };
                self.begin(transactional_id, entry.rotated(id, known_epoch, timeout_ms, now_ms), step)
            }
            _ => match known_epoch {
                Some(epoch) if epoch != entry.producer.epoch && epoch == entry.last_epoch => {
                    // This is a retry: the client did not receive the previous response.
                    let again = Transaction { timeout_ms, updated_ms: now_ms, ..entry };
                    self.begin(transactional_id, again, step)
                }
                Some(epoch) if epoch != entry.producer.epoch => ProducerDecision::Error(ErrorCode::ProducerFenced),
                _ => self.begin(transactional_id, entry.with_bumped_epoch(known_epoch, timeout_ms, now_ms), step),
            },
        }
    }

    fn begin(&mut self, transactional_id: &str, next: Transaction, step: &mut Step<Self>) -> ProducerDecision {
        let producer = next.producer;
        let next = Transaction { state: TransactionState::Empty, started_ms: -1, ..next };
        self.write(transactional_id, Some(next), step);
        ProducerDecision::Producer(producer)
    }

    fn add_partitions(
        &mut self,
        transactional_id: &str,
        producer: Producer,
        partitions: &Partitions,
        version: i16,
        now: Now,
        step: &mut Step<Self>,
    ) -> Result<(), ErrorCode> {
        if self.find(transactional_id).is_some_and(|entry| entry.state.is_prepared()) {
            return Err(ErrorCode::ConcurrentTransactions);
        }
        let entry = self.entry_of(transactional_id, producer)?;
        let has_all = missing(partitions.clone(), entry).is_empty();
        if entry.state != TransactionState::Ongoing || !has_all {
            let next = entry.with_partitions(partitions, version, now.wall_ms);
            self.write(transactional_id, Some(next), step);
        }
        Ok(())
    }

    fn verify_partitions(
        &self,
        transactional_id: &str,
        producer: Producer,
        partitions: Partitions,
    ) -> Result<Partitions, ErrorCode> {
        Ok(missing(partitions, self.entry_of(transactional_id, producer)?))
    }

    /// Finds the metadata of a transactional id, if the producer matches and no transaction is being completed.
    fn entry_of(&self, transactional_id: &str, producer: Producer) -> Result<&Transaction, ErrorCode> {
        let entry = self.find(transactional_id).ok_or(ErrorCode::InvalidProducerIdMapping)?;
        if entry.producer.id != producer.id {
            Err(ErrorCode::InvalidProducerIdMapping)
        } else if entry.producer.epoch != producer.epoch {
            Err(ErrorCode::ProducerFenced)
        } else if entry.state.is_prepared() {
            Err(ErrorCode::ConcurrentTransactions)
        } else {
            Ok(entry)
        }
    }
}

/// Whether InitProducerId accepts this producer. The previous producer id is valid only if its epoch was exhausted,
/// since the client may not know the new id.
fn is_valid_producer(known: Producer, entry: &Transaction) -> bool {
    entry.producer.epoch == ProducerEpoch::NONE
        || known.id == entry.producer.id
        || known.id == entry.previous_producer_id && is_exhausted(known.epoch)
}

/// Returns those of `partitions` that are not in the transaction.
fn missing(mut partitions: Partitions, entry: &Transaction) -> Partitions {
    partitions.retain(|topic, indexes| {
        if let Some(known) = entry.partitions.get(topic) {
            indexes.retain(|index| !known.contains(index));
        }
        !indexes.is_empty()
    });
    partitions
}
