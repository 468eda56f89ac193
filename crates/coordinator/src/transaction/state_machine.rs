//! The state machine for all transactional ids of one shard. Requests are handled in `request_handlers` and `end_txn`,
//! timers in `expiration`.
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use crate::runtime::{Now, StateMachine, Step, Timers, WriteFailure};
use env::Instant;
use record::ProducerId;

use super::expiration::Timer;
use super::held_additions::Hold;
use super::{Transaction, TransactionConfig, TransactionRecord, TransactionResponse};

pub(crate) struct Transactions<T> {
    pub(super) config: Arc<TransactionConfig>,
    /// The finalized `transaction.version` of the cluster.
    pub version: i16,
    /// The source of a cluster link may use the producer ids below this one too. A transactional id that has one is expired,
    /// since the source's producer could otherwise commit the rest of a transaction that a failover has aborted.
    pub(super) retired_ids_end: ProducerId,
    pub(super) entries: BTreeMap<Arc<str>, Transaction>,
    pub(super) timers: Timers<Timer>,
    /// The transactional id after which an interrupted expiration scan continues.
    pub(super) expired_up_to: Option<Arc<str>>,
    /// The longer expiration time of transactional ids that applies in place of the configured one.
    pub(super) held_expiration: Option<Duration>,
    /// The monotonic time at which a scan first saw each ongoing transaction, keyed by id and start time. With it, a
    /// transaction also times out while the nodes' wall clocks disagree, or if its start time is in the future.
    pub(super) first_seen: BTreeMap<(Arc<str>, i64), Instant>,
    /// The transactional ids that were just prepared. Their markers are sent once the records are committed.
    prepared: Vec<Arc<str>>,
    /// Unused producer ids, which later requests take.
    spare_producer_ids: Vec<ProducerId>,
    /// Whether a producer could not be fenced because no new producer id was available.
    pub(super) lacks_producer_id: bool,
    /// The additions that wait for a completion. Each of these transactional ids has a prepared transaction.
    pub(super) holds: BTreeMap<Arc<str>, Hold<T>>,
}

impl<T> StateMachine for Transactions<T> {
    type Record = TransactionRecord;
    type RequestHandle = T;
    type Response = TransactionResponse;

    fn apply(&mut self, record: &TransactionRecord) {
        match &record.value {
            None => drop(self.entries.remove(&record.transactional_id)),
            Some(transaction) => {
                if transaction.state.is_prepared() {
                    self.prepared.push(record.transactional_id.clone());
                } else {
                    self.remove_hold(&record.transactional_id);
                }
                self.entries.insert(record.transactional_id.clone(), transaction.clone());
            }
        }
    }

    /// Reschedules the periodic scans. Nothing needs undoing, since only records change the state.
    fn append_failed(
        &mut self,
        _records: &[TransactionRecord],
        _failure: WriteFailure,
        now: Now,
        _step: &mut Step<Self>,
    ) {
        self.timers.set(Timer::Timeouts, now.at + self.config.timeout_check_interval);
        self.timers.set(Timer::Expiration, now.at + self.config.expiration_check_interval);
    }

    fn drain(&mut self) -> Vec<(T, TransactionResponse)> {
        self.drain_held()
    }
}

impl<T> Transactions<T> {
    /// Creates an empty state machine, into which the log must then be replayed.
    pub fn new(config: Arc<TransactionConfig>, version: i16) -> Transactions<T> {
        Transactions {
            config,
            version,
            retired_ids_end: ProducerId(0),
            entries: BTreeMap::new(),
            timers: Timers::default(),
            expired_up_to: None,
            held_expiration: None,
            first_seen: BTreeMap::new(),
            prepared: Vec::new(),
            spare_producer_ids: Vec::new(),
            lacks_producer_id: false,
            holds: BTreeMap::new(),
        }
    }

    /// Finishes the load: the markers of all prepared transactions are sent again.
    pub fn loaded(&mut self, now: Now) {
        let prepared = self.entries.iter().filter(|(_, transaction)| transaction.state.is_prepared());
        self.prepared = prepared.map(|(id, _)| id.clone()).collect();
        self.timers.set(Timer::Timeouts, now.at + self.config.timeout_check_interval);
        self.timers.set(Timer::Expiration, now.at + self.config.expiration_check_interval);
    }

    pub fn find(&self, transactional_id: &str) -> Option<&Transaction> {
        self.entries.get(transactional_id)
    }

    pub fn all(&self) -> impl Iterator<Item = (&Arc<str>, &Transaction)> {
        self.entries.iter()
    }

    pub fn take_prepared(&mut self) -> Vec<Arc<str>> {
        std::mem::take(&mut self.prepared)
    }

    /// Keeps a producer id for the next request that needs one.
    pub fn give_producer_id(&mut self, id: ProducerId) {
        self.spare_producer_ids.push(id);
    }

    /// Whether aborting a timed-out transaction needs a new producer id. Reading the flag clears it.
    pub fn take_lacks_producer_id(&mut self) -> bool {
        std::mem::take(&mut self.lacks_producer_id)
    }

    pub(super) fn take_producer_id(&mut self) -> Option<ProducerId> {
        self.spare_producer_ids.retain(|id| *id >= self.retired_ids_end);
        self.spare_producer_ids.pop()
    }

    pub(super) fn write(&self, transactional_id: &str, value: Option<Transaction>, step: &mut Step<Self>) {
        let transactional_id = Arc::from(transactional_id);
        step.record(TransactionRecord { transactional_id, value, cluster_version: self.version });
    }
}
