//! Holds the requests that add partitions to a producer's next transaction while the markers of its previous one are
//! written. Kafka responds with CONCURRENT_TRANSACTIONS instead, and the sender polls. The completion then writes one
//! batch with its own record and one Ongoing record for all held requests, so that they share a round of replication.
//!
//! This is safe for three reasons:
//!
//! - A held request has no effect until the completion, and is then decided as if it had arrived just afterwards. The
//!   network could have delayed it in the same way. Before transaction version 2 that includes a late duplicate from the
//!   previous transaction, which begins a new one, as it does in Kafka if it arrives after the completion.
//! - The batch has records that Kafka would write, in the same order. Its Ongoing record is the last of those that the
//!   requests would have written one by one, and each record replaces its predecessor.
//! - No response leaves before the batch is committed. So no partition takes a record of the next transaction while a new
//!   coordinator could still find the previous one prepared, and send its markers again.
use std::sync::Arc;

use protocol::ErrorCode;

use super::expiration::Timer;
use super::memory::partitions_bytes;
use super::state_machine::Transactions;
use super::{Partitions, Producer, Transaction, TransactionResponse};
use crate::runtime::{Now, Step};

/// The requests that wait for the completion of one prepared transaction.
pub(super) enum Hold<T> {
    Open(Vec<HeldAddition<T>>),
    /// The transaction is slow to complete, so no further request waits for it. A broker sends the additions of many
    /// producers in one request, and this transaction must not delay the others again and again.
    Closed,
}

pub(super) struct HeldAddition<T> {
    pub handle: T,
    pub partitions: Partitions,
    pub version: i16,
}

/// How many requests may wait for one transaction. A producer causes one for each leader that it writes to.
const HELD_MAX: usize = 128;
/// The limit on the estimated memory of their partitions, which keeps the completion's batch small.
const HELD_BYTES_MAX: usize = 64 << 10;

impl<T> Transactions<T> {
    /// Whether an addition by this producer can wait for the completion of the transactional id's prepared transaction.
    pub(super) fn can_hold(&self, transactional_id: &str, producer: Producer, partitions: &Partitions) -> bool {
        let is_next = |entry: &Transaction| entry.state.is_prepared() && entry.producer_afterwards() == producer;
        let has_room = match self.holds.get(transactional_id) {
            None => !self.config.hold_max.is_zero(),
            Some(Hold::Open(held)) => held.len() < HELD_MAX,
            Some(Hold::Closed) => false,
        };
        has_room
            && self.find(transactional_id).is_some_and(is_next)
            && self.held_bytes(transactional_id) + partitions_bytes(partitions) <= HELD_BYTES_MAX
    }

    /// Estimates the memory of the transaction that the held requests will begin.
    pub(super) fn held_bytes(&self, transactional_id: &str) -> usize {
        let Some(Hold::Open(held)) = self.holds.get(transactional_id) else { return 0 };

        let mut all = Partitions::new();
        for (topic, indexes) in held.iter().flat_map(|addition| &addition.partitions) {
            all.entry(topic.clone()).or_default().extend(indexes);
        }
        partitions_bytes(&all)
    }

    pub(super) fn hold(&mut self, transactional_id: &str, addition: HeldAddition<T>, now: Now) {
        match self.holds.get_mut(transactional_id) {
            Some(Hold::Open(held)) => held.push(addition),
            Some(Hold::Closed) => unreachable!("the caller has asked `can_hold`"),
            None => {
                let transactional_id: Arc<str> = Arc::from(transactional_id);
                self.timers.set(Timer::Hold(transactional_id.clone()), now.at + self.config.hold_max);
                self.holds.insert(transactional_id, Hold::Open(vec![addition]));
            }
        }
    }

    /// Begins the transaction after `completed` with the partitions of the held requests, if there are any.
    pub(super) fn add_held(&mut self, transactional_id: &str, completed: Transaction, now: Now, step: &mut Step<Self>) {
        assert!(!completed.state.is_prepared(), "a transaction begins only after the previous one is complete");
        let held = self.close_hold(transactional_id);
        if held.is_empty() {
            return;
        }

        let mut next = completed;
        for HeldAddition { handle, partitions, version } in held {
            next = next.with_partitions(&partitions, version, now.wall_ms);
            step.respond(handle, TransactionResponse::Added(Ok(())));
        }
        self.write(transactional_id, Some(next), step);
    }

    /// Gives the held requests the response that Kafka would have given them at once.
    pub(super) fn refuse_held(&mut self, transactional_id: &str, step: &mut Step<Self>) {
        for addition in self.close_hold(transactional_id) {
            step.respond(addition.handle, TransactionResponse::Added(Err(ErrorCode::ConcurrentTransactions)));
        }
    }

    /// Removes the hold of a transaction whose completion is in the log.
    pub(super) fn remove_hold(&mut self, transactional_id: &Arc<str>) {
        if let Some(hold) = self.holds.remove(transactional_id) {
            assert!(matches!(hold, Hold::Closed), "the completion has responded to all held requests");
            self.timers.cancel(&Timer::Hold(transactional_id.clone()));
        }
    }

    /// Removes all held requests, because the shard is unloaded.
    pub(super) fn drain_held(&mut self) -> Vec<(T, TransactionResponse)> {
        let held = std::mem::take(&mut self.holds).into_values().flat_map(Hold::into_additions);
        held.map(|addition| (addition.handle, TransactionResponse::Added(Err(ErrorCode::NotCoordinator)))).collect()
    }

    fn close_hold(&mut self, transactional_id: &str) -> Vec<HeldAddition<T>> {
        let Some(hold) = self.holds.get_mut(transactional_id) else { return Vec::new() };
        std::mem::replace(hold, Hold::Closed).into_additions()
    }
}

impl<T> Hold<T> {
    fn into_additions(self) -> Vec<HeldAddition<T>> {
        match self {
            Hold::Open(held) => held,
            Hold::Closed => Vec::new(),
        }
    }
}
