//! Ends transactions: on EndTxn, when a new producer fences the old one, and on a timeout.
use crate::runtime::{Now, Step};
use protocol::ErrorCode;

use super::request_handlers::ProducerDecision;
use super::state_machine::Transactions;
use super::transaction_metadata::{EPOCH_PER_TRANSACTION, is_exhausted};
use super::{Producer, Transaction, TransactionState};

impl<T> Transactions<T> {
    pub(super) fn end_transaction(
        &mut self,
        transactional_id: &str,
        producer: Producer,
        commits: bool,
        version: i16,
        now: Now,
        step: &mut Step<Self>,
    ) -> ProducerDecision {
        let Some(entry) = self.find(transactional_id).cloned() else {
            return ProducerDecision::Error(ErrorCode::InvalidProducerIdMapping);
        };
        let begins = match version >= EPOCH_PER_TRANSACTION {
            true => check_with_epochs(&entry, producer, commits),
            false => check_without_epochs(&entry, producer, commits),
        };
        match begins {
            Err(error) => ProducerDecision::Error(error),
            Ok(EndTxnAction::Retry) => ProducerDecision::Producer(entry.producer),
            Ok(EndTxnAction::Prepare) => {
                let is_last = version >= EPOCH_PER_TRANSACTION && entry.is_exhausted();
                let next = if is_last { self.take_producer_id() } else { None };
                if is_last && next.is_none() {
                    return ProducerDecision::NeedsProducerId;
                }
                let prepared = entry.prepared(commits, version, next, now.wall_ms);
                let producer = prepared.producer_afterwards();
                self.write(transactional_id, Some(prepared), step);
                ProducerDecision::Producer(producer)
            }
        }
    }

    /// Aborts the ongoing transaction and fences its producer. Returns false if that needs a new producer id first.
    pub(super) fn fence(
        &mut self,
        transactional_id: &str,
        entry: &Transaction,
        now_ms: i64,
        step: &mut Step<Self>,
    ) -> bool {
        let is_last = self.version >= EPOCH_PER_TRANSACTION && entry.is_exhausted();
        let next = if is_last { self.take_producer_id() } else { None };
        if is_last && next.is_none() {
            return false;
        }
        self.write(transactional_id, Some(entry.fenced(self.version, next, now_ms)), step);
        true
    }

    /// Completes a transaction whose markers are all written, if it is still prepared for this producer. The additions
    /// that have waited for it begin the next transaction in the same batch.
    pub fn complete(&mut self, transactional_id: &str, producer: Producer, now: Now, step: &mut Step<Self>) {
        let is_meant = |entry: &&Transaction| entry.state.is_prepared() && entry.producer == producer;
        let Some(entry) = self.find(transactional_id).filter(is_meant) else { return };

        let completed = entry.completed(now.wall_ms);
        self.write(transactional_id, Some(completed.clone()), step);
        self.add_held(transactional_id, completed, now, step);
    }
}

enum EndTxnAction {
    Prepare,
    /// The transaction has already ended with this result, and the producer missed the response.
    Retry,
}

/// Validates EndTxn for transaction versions 0 and 1, where a retry looks like a request for the next transaction.
fn check_without_epochs(entry: &Transaction, producer: Producer, commits: bool) -> Result<EndTxnAction, ErrorCode> {
    if entry.producer.id != producer.id {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    if entry.producer.epoch != producer.epoch {
        return Err(ErrorCode::ProducerFenced);
    }
    match entry.state {
        TransactionState::Ongoing => Ok(EndTxnAction::Prepare),
        TransactionState::PrepareCommit | TransactionState::PrepareAbort => Err(ErrorCode::ConcurrentTransactions),
        TransactionState::CompleteCommit if commits => Ok(EndTxnAction::Retry),
        TransactionState::CompleteAbort if !commits => Ok(EndTxnAction::Retry),
        _ => Err(ErrorCode::InvalidTxnState),
    }
}

/// Validates EndTxn for transaction version 2, where the epoch shows whether the request is for the current transaction
/// or a retry for the previous one.
fn check_with_epochs(entry: &Transaction, producer: Producer, commits: bool) -> Result<EndTxnAction, ErrorCode> {
    if entry.state.is_prepared() {
        return Err(ErrorCode::ConcurrentTransactions);
    }
    let has_rotated =
        producer.id == entry.previous_producer_id && is_exhausted(producer.epoch) && entry.producer.epoch.0 == 0;
    if producer.id != entry.producer.id && !has_rotated {
        return Err(ErrorCode::InvalidProducerIdMapping);
    }
    let is_present = producer == entry.producer;
    let is_before = has_rotated && !is_present || producer.epoch.0 == entry.producer.epoch.0 - 1;
    match entry.state {
        TransactionState::Ongoing if is_present => Ok(EndTxnAction::Prepare),
        TransactionState::CompleteCommit | TransactionState::CompleteAbort if is_before => {
            match entry.state.is_commit() == commits {
                true if entry.client_version >= EPOCH_PER_TRANSACTION => Ok(EndTxnAction::Retry),
                // The last transaction did not bump the epoch, so it belonged to a newer producer that fenced the
                // sender. Kafka returns the current epoch here, which lets the fenced producer write again.
                true => Err(ErrorCode::ProducerFenced),
                false => Err(ErrorCode::InvalidTxnState),
            }
        }
        // No transaction is ongoing: a commit is invalid, and an abort only bumps the epoch.
        TransactionState::Empty | TransactionState::CompleteCommit | TransactionState::CompleteAbort if is_present => {
            if commits {
                Err(ErrorCode::InvalidTxnState)
            } else {
                Ok(EndTxnAction::Prepare)
            }
        }
        _ => Err(ErrorCode::ProducerFenced),
    }
}
