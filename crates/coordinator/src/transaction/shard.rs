//! The transaction coordinator for one partition of `__transaction_state`, from loading until the leadership is lost.
//! It is the server's only entry point.
use std::collections::VecDeque;
use std::sync::Arc;
use std::time::Duration;

use crate::runtime::{CoordinatorRuntime, Growth, Now, PartitionWriter, RuntimeLimits, StateMachine, TooManyRequests};
use env::Instant;
use protocol::ErrorCode;
use record::{Offset, ProducerId};

use super::state_machine::Transactions;
use super::{
    Partitions, Producer, ReplayError, Transaction, TransactionConfig, TransactionRecord, TransactionRequest,
    TransactionResponse,
};
use crate::shard_lifecycle::ShardState;

/// Responses that the caller must send now, in this order.
pub type Responses<T> = Vec<(T, TransactionResponse)>;

/// The transactional ids of one partition. `T` is the caller's handle for a request, and comes back with the response.
pub struct TransactionShard<T> {
    config: Arc<TransactionConfig>,
    state: ShardState<Transactions<T>, Transactions<T>>,
    /// Prepared transactions, each with the log end offset that must be committed before its markers may be sent.
    decided: VecDeque<(Offset, Arc<str>)>,
}

/// The markers to write for a transaction. Afterwards, call [`TransactionShard::complete`] until it returns true.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct TxnMarkers {
    pub transactional_id: Arc<str>,
    pub producer: Producer,
    pub commits: bool,
    /// The `transaction.version`, which determines how the partitions validate the marker.
    pub version: i16,
    pub partitions: Partitions,
    pub started_ms: i64,
}

impl<T> TransactionShard<T> {
    /// Creates a shard that rejects every request until it is loaded. `version` is the finalized `transaction.version`.
    pub fn new(config: Arc<TransactionConfig>, version: i16) -> TransactionShard<T> {
        let transactions = Transactions::new(config.clone(), version);
        TransactionShard { config, state: ShardState::Loading(transactions), decided: VecDeque::new() }
    }

    /// Replays one record, in log order. The caller skips control records.
    pub fn replay(&mut self, offset: Offset, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<(), ReplayError> {
        let transactions = self.state.loading();
        let replayed = TransactionRecord::replay(key, value);
        match replayed.inspect_err(|error| tracing::error!(%offset, ?error, "a transaction's record cannot be read"))? {
            Some(record) => transactions.apply(&record),
            None => tracing::warn!(%offset, "skipped a record of an unknown version"),
        }
        // The end of the load finds the prepared transactions, so the list need not grow with the log.
        transactions.take_prepared();
        Ok(())
    }

    /// Activates the shard after the whole log has been replayed.
    pub fn loaded(&mut self, log_end: Offset, high_watermark: Offset, now: Now) {
        let limits = RuntimeLimits {
            pending_requests_max: self.config.pending_requests_max,
            commit_timeout: self.config.commit_timeout,
        };
        let mut transactions = self.state.end_loading();
        transactions.loaded(now);
        let prepared = transactions.take_prepared().into_iter();
        self.decided = prepared.map(|transactional_id| (log_end, transactional_id)).collect();
        self.state = ShardState::Active(CoordinatorRuntime::new(transactions, log_end, high_watermark, limits));
    }

    /// Updates the finalized `transaction.version`.
    pub fn set_version(&mut self, version: i16) {
        self.configure(|transactions| transactions.version = version);
    }

    /// Keeps transactional ids for this time instead of `transactional.id.expiration.ms`. `None` ends that.
    pub fn hold_expiry(&mut self, expiration: Option<Duration>) {
        self.configure(|transactions| transactions.held_expiration = expiration);
    }

    /// Expires the transactional ids whose producer id lies below `end`.
    pub fn retire_producer_ids(&mut self, end: ProducerId) {
        self.configure(|transactions| transactions.retired_ids_end = end);
    }

    fn configure(&mut self, change: impl FnOnce(&mut Transactions<T>)) {
        match &mut self.state {
            ShardState::Loading(transactions) => change(transactions),
            ShardState::Active(runtime) => change(runtime.machine_mut()),
            ShardState::Unloaded => {}
        }
    }

    pub fn request(
        &mut self,
        log: &mut dyn PartitionWriter<TransactionRecord>,
        request: TransactionRequest,
        handle: T,
        now: Now,
    ) -> Responses<T> {
        if let Some(error) = self.refused(&request) {
            return vec![(handle, request.refused(error))];
        }
        let ShardState::Active(runtime) = &mut self.state else { panic!("only an active shard gets this far") };
        let full = request.refused(ErrorCode::CoordinatorNotAvailable);
        let decided = runtime.request(log, now, handle, |transactions, handle, step| {
            transactions.decide(request, handle, now, step);
        });
        let answers = match decided {
            Ok(answers) => answers,
            Err(TooManyRequests(handle)) => vec![(handle, full)],
        };
        self.state.check_unloaded();
        self.note_prepared();
        answers
    }

    /// Rejects a request for reasons independent of the transaction's state. As in Kafka, validation comes first.
    fn refused(&self, request: &TransactionRequest) -> Option<ErrorCode> {
        if request.transactional_id().is_empty() {
            return Some(ErrorCode::InvalidRequest);
        }
        if let TransactionRequest::InitProducerId { timeout_ms, .. } = request
            && !(1..=self.config.timeout_ms_max).contains(timeout_ms)
        {
            return Some(ErrorCode::InvalidTransactionTimeout);
        }
        match &self.state {
            ShardState::Active(_) => None,
            ShardState::Loading(_) => Some(ErrorCode::CoordinatorLoadInProgress),
            ShardState::Unloaded => Some(ErrorCode::NotCoordinator),
        }
    }

    /// Gives the shard a new producer id, after [`TransactionResponse::NeedsProducerId`] or when
    /// [`Self::take_lacks_producer_id`] returns true.
    pub fn give_producer_id(&mut self, id: ProducerId) {
        if let Some(transactions) = self.state.machine_mut() {
            transactions.give_producer_id(id);
        }
    }

    /// Whether aborting a timed-out transaction needs a new producer id. Reading the flag clears it.
    pub fn take_lacks_producer_id(&mut self) -> bool {
        self.state.machine_mut().is_some_and(Transactions::take_lacks_producer_id)
    }

    /// Returns the transaction markers that the caller must write now.
    pub fn take_markers(&mut self) -> Vec<TxnMarkers> {
        let ShardState::Active(runtime) = &self.state else { return Vec::new() };
        let mut markers = Vec::new();
        while let Some((_, transactional_id)) = self.decided.pop_front_if(|(end, _)| *end <= runtime.high_watermark()) {
            // After a load, an id may be queued twice, so check that its transaction is still prepared.
            let Some(entry) = runtime.machine().find(&transactional_id).filter(|entry| entry.state.is_prepared())
            else {
                continue;
            };
            markers.push(TxnMarkers {
                producer: entry.producer,
                commits: entry.state.is_commit(),
                version: entry.client_version,
                partitions: entry.partitions.clone(),
                started_ms: entry.started_ms,
                transactional_id,
            });
        }
        markers
    }

    /// Completes a transaction whose markers are all written. Returns false if the append failed and must be retried.
    pub fn complete(
        &mut self,
        log: &mut dyn PartitionWriter<TransactionRecord>,
        markers: &TxnMarkers,
        now: Now,
    ) -> (bool, Responses<T>) {
        let answers = self.state.step(log, now, |transactions, step| {
            transactions.complete(&markers.transactional_id, markers.producer, now, step);
        });
        self.note_prepared();
        let is_open = |entry: &Transaction| entry.state.is_prepared() && entry.producer == markers.producer;
        (!self.find(&markers.transactional_id).is_some_and(is_open), answers)
    }

    /// Advances the high watermark, and returns the responses that were waiting for it.
    pub fn committed(&mut self, high_watermark: Offset) -> Responses<T> {
        self.state.committed(high_watermark)
    }

    /// When [`TransactionShard::tick`] must be called next. Any other call may change this time.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.state.next_deadline(|transactions| transactions.timers.next_deadline())
    }

    /// Fires the timers that are due, and fails deferred responses that have timed out.
    pub fn tick(&mut self, log: &mut dyn PartitionWriter<TransactionRecord>, now: Now) -> Responses<T> {
        let pop_due = |transactions: &mut Transactions<T>| transactions.timers.pop_due(now.at);
        let answers =
            self.state.tick(log, now, pop_due, |transactions, timer, step| transactions.timer(timer, now, step));
        self.note_prepared();
        answers
    }

    /// Estimates the memory of the loaded state. It visits all of it.
    pub fn size_bytes(&self) -> usize {
        match &self.state {
            ShardState::Loading(transactions) => transactions.size_bytes(),
            state => state.machine().map_or(0, Transactions::size_bytes),
        }
    }

    /// Estimates what a request would add to [`Self::size_bytes`].
    pub fn growth(&self, request: &TransactionRequest) -> Growth {
        self.state.machine().map(|machine| machine.growth(request)).unwrap_or_default()
    }

    pub fn is_loading(&self) -> bool {
        matches!(self.state, ShardState::Loading(_))
    }

    /// Whether the shard was unloaded: all requests have their responses, and the partition must be loaded again.
    pub fn is_unloaded(&self) -> bool {
        self.state.is_unloaded()
    }

    pub fn find(&self, transactional_id: &str) -> Option<&Transaction> {
        self.state.machine()?.find(transactional_id)
    }

    /// All transactional ids of the partition, in order; none while it loads.
    pub fn all(&self) -> impl Iterator<Item = (&Arc<str>, &Transaction)> {
        self.state.machine().into_iter().flat_map(Transactions::all)
    }

    /// Unloads the shard because this broker no longer leads the partition.
    pub fn resign(mut self) -> Responses<T> {
        self.state.resign()
    }

    /// Queues newly prepared transactions until their records are committed. It must be called after every write.
    fn note_prepared(&mut self) {
        let Some(runtime) = self.state.active() else { return };
        let (prepared, end) = (runtime.machine_mut().take_prepared(), runtime.written());
        self.decided.extend(prepared.into_iter().map(|transactional_id| (end, transactional_id)));
    }
}
