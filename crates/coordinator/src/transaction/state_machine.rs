//! All transactional ids of one partition as one machine. What a request does stands in `decide` and `ending`, what time
//! does in `expiring`.
use std::collections::BTreeMap;
use std::marker::PhantomData;
use std::sync::Arc;

use env::Instant;
use machine::{Now, StateMachine, Step, Timers, WriteFailure};
use record::ProducerId;

use super::expiration::Timer;
use super::{Transaction, TransactionConfig, TransactionRecord, TransactionResponse};

pub(crate) struct Transactions<T> {
    pub(super) config: Arc<TransactionConfig>,
    /// `transaction.version` as the cluster has finalized it.
    pub version: i16,
    pub(super) entries: BTreeMap<Arc<str>, Transaction>,
    pub(super) timers: Timers<Timer>,
    /// The sweep for ids that nobody uses any more goes on behind this one.
    pub(super) expired_up_to: Option<Arc<str>>,
    /// When a sweep first saw each ongoing transaction, by its id and start time. By this a transaction also times out
    /// while the cluster time is in doubt, or if a clock that was ahead has stamped its start.
    pub(super) first_seen: BTreeMap<(Arc<str>, i64), Instant>,
    /// Ids whose outcome the last records decide. Their partitions are told once these records are committed.
    prepared: Vec<Arc<str>>,
    /// Producer ids that were given for requests that did not use them. The next requests take them.
    spare_producer_ids: Vec<ProducerId>,
    /// A transaction could not be fenced for want of a producer id.
    pub(super) lacks_producer_id: bool,
    handles: PhantomData<T>,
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
                }
                self.entries.insert(record.transactional_id.clone(), transaction.clone());
            }
        }
    }

    /// Only records change an entry, and clients ask again. A sweep that writes nothing goes on later.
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
        Vec::new()
    }
}

impl<T> Transactions<T> {
    /// The machine must still be loaded.
    pub fn new(config: Arc<TransactionConfig>, version: i16) -> Transactions<T> {
        Transactions {
            config,
            version,
            entries: BTreeMap::new(),
            timers: Timers::default(),
            expired_up_to: None,
            first_seen: BTreeMap::new(),
            prepared: Vec::new(),
            spare_producer_ids: Vec::new(),
            lacks_producer_id: false,
            handles: PhantomData,
        }
    }

    /// The log has been read: outcomes that are not complete are told to the partitions once more.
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

    /// Whether a transaction could not be aborted for want of a producer id. Each sweep that meets one says so once.
    pub fn take_lacks_producer_id(&mut self) -> bool {
        std::mem::take(&mut self.lacks_producer_id)
    }

    pub(super) fn take_producer_id(&mut self) -> Option<ProducerId> {
        self.spare_producer_ids.pop()
    }

    pub(super) fn write(&self, transactional_id: &str, value: Option<Transaction>, step: &mut Step<Self>) {
        let transactional_id = Arc::from(transactional_id);
        step.record(TransactionRecord { transactional_id, value, cluster_version: self.version });
    }
}
