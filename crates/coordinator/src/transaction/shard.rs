//! One partition of `__transaction_state`, from loading to the loss of leadership. This is all that the server calls.
use std::collections::VecDeque;
use std::sync::Arc;

use env::Instant;
use machine::{CoordinatorRuntime, Now, PartitionWriter, RuntimeLimits, StateMachine, TooManyRequests};
use protocol::ErrorCode;
use record::{Offset, ProducerId};

use super::state_machine::Transactions;
use super::{
    Partitions, Producer, ReplayError, Transaction, TransactionConfig, TransactionRecord, TransactionRequest,
    TransactionResponse,
};
use crate::shard_state::ShardState;

/// Answers that are to be sent now, in this order.
pub type Responses<T> = Vec<(T, TransactionResponse)>;

/// The transactional ids of one partition. A ticket `T` stands for whoever waits, and comes back exactly once.
pub struct TransactionShard<T> {
    config: Arc<TransactionConfig>,
    state: ShardState<Transactions<T>, Transactions<T>>,
    /// Transactions whose outcome is decided, each with the log's end behind its record. Nobody may hear of the outcome
    /// before that is committed.
    decided: VecDeque<(Offset, Arc<str>)>,
}

/// The end of a transaction, to be written to each of its partitions. When all of them have it, call
/// [`TransactionShard::complete`], again and again until that returns true.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct TxnMarkers {
    pub transactional_id: Arc<str>,
    pub producer: Producer,
    pub commits: bool,
    /// `transaction.version`, by whose rules the partitions judge the marker.
    pub version: i16,
    pub partitions: Partitions,
}

impl<T> TransactionShard<T> {
    /// The partition must still be loaded, and refuses every request until then. `version` is the finalized
    /// `transaction.version`.
    pub fn new(config: Arc<TransactionConfig>, version: i16) -> TransactionShard<T> {
        let transactions = Transactions::new(config.clone(), version);
        TransactionShard { config, state: ShardState::Loading(transactions), decided: VecDeque::new() }
    }

    /// Takes one record of the partition, in the order of the log, control records left out.
    pub fn replay(&mut self, offset: Offset, key: Option<&[u8]>, value: Option<&[u8]>) -> Result<(), ReplayError> {
        let transactions = self.state.loading();
        let replayed = TransactionRecord::replay(key, value);
        match replayed.inspect_err(|error| tracing::error!(%offset, ?error, "a transaction's record cannot be read"))? {
            Some(record) => transactions.apply(&record),
            None => tracing::warn!(%offset, "ignored a record of a version that this broker does not know"),
        }
        Ok(())
    }

    /// The whole log has been replayed.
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

    /// The cluster has finalized this `transaction.version`.
    pub fn set_version(&mut self, version: i16) {
        let transactions = match &mut self.state {
            ShardState::Loading(transactions) => transactions,
            ShardState::Active(runtime) => runtime.machine_mut(),
            ShardState::Unloaded => return,
        };
        transactions.version = version;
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
        let ShardState::Active(runtime) = &mut self.state else {
            panic!("a partition that loads refuses every request")
        };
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

    /// Refuses requests without a look at their transactional id. Errors of the request itself come first, as in Kafka.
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

    /// Gives the partition a producer id, after [`TransactionResponse::NeedsProducerId`] or if
    /// [`Self::take_lacks_producer_id`] says so.
    pub fn give_producer_id(&mut self, id: ProducerId) {
        if let Some(transactions) = self.state.machine_mut() {
            transactions.give_producer_id(id);
        }
    }

    /// Whether a transaction can be aborted only with another producer id. Each sweep that meets one says so once.
    pub fn take_lacks_producer_id(&mut self) -> bool {
        self.state.machine_mut().is_some_and(Transactions::take_lacks_producer_id)
    }

    /// The ends of transactions that are to be written now.
    pub fn take_markers(&mut self) -> Vec<TxnMarkers> {
        let ShardState::Active(runtime) = &self.state else { return Vec::new() };
        let mut markers = Vec::new();
        while let Some((_, transactional_id)) = self.decided.pop_front_if(|(end, _)| *end <= runtime.high_watermark()) {
            // After a load an id may be twice in the queue. Its entry tells what is left to do.
            let Some(entry) = runtime.machine().find(&transactional_id).filter(|entry| entry.state.is_prepared())
            else {
                continue;
            };
            markers.push(TxnMarkers {
                producer: entry.producer,
                commits: entry.state.is_commit(),
                version: entry.client_version,
                partitions: entry.partitions.clone(),
                transactional_id,
            });
        }
        markers
    }

    /// Completes a transaction whose partitions all have the marker. False if the log did not take that: then call this
    /// again.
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

    /// The high watermark of the partition has moved.
    pub fn committed(&mut self, high_watermark: Offset) -> Responses<T> {
        self.state.committed(high_watermark)
    }

    /// When [`TransactionShard::tick`] is due. Every other call may change it.
    pub fn next_deadline(&self) -> Option<Instant> {
        self.state.next_deadline(|transactions| transactions.timers.next_deadline())
    }

    /// Fires the timers that are due, and fails answers that have waited too long.
    pub fn tick(&mut self, log: &mut dyn PartitionWriter<TransactionRecord>, now: Now) -> Responses<T> {
        let pop_due = |transactions: &mut Transactions<T>| transactions.timers.pop_due(now.at);
        let answers =
            self.state.tick(log, now, pop_due, |transactions, timer, step| transactions.timer(timer, now, step));
        self.note_prepared();
        answers
    }

    pub fn is_loading(&self) -> bool {
        matches!(self.state, ShardState::Loading(_))
    }

    /// All tickets have been answered, and the partition must be loaded anew.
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

    /// This broker leads the partition no longer.
    pub fn resign(mut self) -> Responses<T> {
        self.state.resign()
    }

    /// Call this after each step that writes: its outcomes wait until the records are committed.
    fn note_prepared(&mut self) {
        let Some(runtime) = self.state.active() else { return };
        let (prepared, end) = (runtime.machine_mut().take_prepared(), runtime.written());
        self.decided.extend(prepared.into_iter().map(|transactional_id| (end, transactional_id)));
    }
}
