//! The periodic tasks that abort timed-out transactions and expire unused transactional ids.
use std::ops::Bound;
use std::sync::Arc;
use std::time::Duration;

use crate::runtime::{Now, Step};

use super::state_machine::Transactions;
use super::{Transaction, TransactionState};

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub(crate) enum Timer {
    Expiration,
    /// The end of the time for which additions wait for this transactional id's prepared transaction.
    Hold(Arc<str>),
    Timeouts,
}

/// A scan yields after this many records, so that requests are served in between.
const RECORDS_MAX: usize = 1000;
const CONTINUE_DELAY: Duration = Duration::from_millis(1);
/// The timeout value that marks a two-phase commit transaction (KIP-939), which never times out.
const WITHOUT_TIMEOUT: i32 = i32::MAX;

impl<T> Transactions<T> {
    pub fn timer(&mut self, timer: Timer, now: Now, step: &mut Step<Self>) {
        step.set_non_atomic();
        match timer {
            Timer::Expiration => self.expire_transactional_ids(now, step),
            Timer::Hold(transactional_id) => self.refuse_held(&transactional_id, step),
            Timer::Timeouts => self.abort_timed_out(now, step),
        }
    }

    fn abort_timed_out(&mut self, now: Now, step: &mut Step<Self>) {
        let seen_before = std::mem::take(&mut self.first_seen);
        let mut late: Vec<(Arc<str>, Transaction)> = Vec::new();
        for (transactional_id, transaction) in &self.entries {
            if transaction.state != TransactionState::Ongoing || transaction.timeout_ms == WITHOUT_TIMEOUT {
                continue;
            }
            let key = (transactional_id.clone(), transaction.started_ms);
            let first_seen = seen_before.get(&key).copied().unwrap_or(now.at);
            self.first_seen.insert(key, first_seen);
            let seen_ms = (now.at - first_seen).as_millis() as i64;
            let age_ms = now.expiry_ms.saturating_sub(transaction.started_ms).max(seen_ms);
            if age_ms > transaction.timeout_ms.into() && late.len() < RECORDS_MAX {
                late.push((transactional_id.clone(), transaction.clone()));
            }
        }
        let has_more = late.len() == RECORDS_MAX;
        for (transactional_id, transaction) in late {
            if self.fence(&transactional_id, &transaction, now.wall_ms, step) {
                tracing::info!(
                    transactional_id = &*transactional_id,
                    timeout_ms = transaction.timeout_ms,
                    "aborting a transaction that has timed out"
                );
            } else {
                self.lacks_producer_id = true; // The next scan aborts the transaction.
            }
        }
        let pause =
            if has_more && !self.lacks_producer_id { CONTINUE_DELAY } else { self.config.timeout_check_interval };
        self.timers.set(Timer::Timeouts, now.at + pause);
    }

    fn expire_transactional_ids(&mut self, now: Now, step: &mut Step<Self>) {
        let from = self.expired_up_to.take().map_or(Bound::Unbounded, Bound::Excluded);
        let expiration = self.held_expiration.unwrap_or(self.config.expiration);
        let unused_since_ms = now.expiry_ms.saturating_sub(expiration.as_millis() as i64);
        for (transactional_id, transaction) in self.entries.range::<Arc<str>, _>((from, Bound::Unbounded)) {
            let is_idle = transaction.state != TransactionState::Ongoing && !transaction.state.is_prepared();
            if is_idle && transaction.updated_ms <= unused_since_ms {
                self.write(transactional_id, None, step);
            }
            if step.records().len() >= RECORDS_MAX {
                self.expired_up_to = Some(transactional_id.clone());
                break;
            }
        }
        let pause = if self.expired_up_to.is_some() { CONTINUE_DELAY } else { self.config.expiration_check_interval };
        self.timers.set(Timer::Expiration, now.at + pause);
    }
}
