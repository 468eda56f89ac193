//! The metadata of one transactional id and its state transitions, like Kafka's `TransactionMetadata`. Each transition
//! returns a new value, which takes effect once it is in the log.
use std::collections::{BTreeMap, BTreeSet};

use record::{ProducerEpoch, ProducerId};

/// Partition indexes by topic name. No set is empty.
pub type Partitions = BTreeMap<String, BTreeSet<i32>>;

/// The producer id and epoch of a transactional id.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Producer {
    pub id: ProducerId,
    pub epoch: ProducerEpoch,
}

/// The state of a transaction, with Kafka's numbers and names.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum TransactionState {
    Empty,
    Ongoing,
    PrepareCommit,
    PrepareAbort,
    CompleteCommit,
    CompleteAbort,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Transaction {
    pub producer: Producer,
    /// The epoch before the last bump, by which a retried request is recognized. It is not persisted.
    pub last_epoch: ProducerEpoch,
    /// The producer id before the last transition. It differs from the current one only after the epoch was exhausted.
    pub previous_producer_id: ProducerId,
    /// The producer id that takes over when the transaction is complete.
    pub next_producer_id: ProducerId,
    pub timeout_ms: i32,
    pub state: TransactionState,
    pub partitions: Partitions,
    /// When the first partition was added; -1 while there is no transaction.
    pub started_ms: i64,
    pub updated_ms: i64,
    /// The `transaction.version` of the client's last request.
    pub client_version: i16,
}

/// The highest epoch that a producer gets. `i16::MAX` is reserved for fencing it.
const LAST_GIVEN_EPOCH: i16 = i16::MAX - 1;
/// From this transaction version on, every transaction bumps the producer epoch (KIP-890).
pub(super) const EPOCH_PER_TRANSACTION: i16 = 2;

impl TransactionState {
    pub const ALL: [TransactionState; 6] = [
        TransactionState::Empty,
        TransactionState::Ongoing,
        TransactionState::PrepareCommit,
        TransactionState::PrepareAbort,
        TransactionState::CompleteCommit,
        TransactionState::CompleteAbort,
    ];

    pub fn id(self) -> i8 {
        self as i8
    }

    pub fn from_id(id: i8) -> Option<TransactionState> {
        TransactionState::ALL.into_iter().find(|state| state.id() == id)
    }

    pub fn name(self) -> &'static str {
        match self {
            TransactionState::Empty => "Empty",
            TransactionState::Ongoing => "Ongoing",
            TransactionState::PrepareCommit => "PrepareCommit",
            TransactionState::PrepareAbort => "PrepareAbort",
            TransactionState::CompleteCommit => "CompleteCommit",
            TransactionState::CompleteAbort => "CompleteAbort",
        }
    }

    /// Whether the state is PrepareCommit or PrepareAbort, in which markers may still be missing.
    pub fn is_prepared(self) -> bool {
        matches!(self, TransactionState::PrepareCommit | TransactionState::PrepareAbort)
    }

    /// Whether a prepared or complete transaction commits.
    pub fn is_commit(self) -> bool {
        matches!(self, TransactionState::PrepareCommit | TransactionState::CompleteCommit)
    }
}

impl Transaction {
    /// The metadata of a new transactional id.
    pub fn new(id: ProducerId, timeout_ms: i32, now_ms: i64) -> Transaction {
        Transaction {
            producer: Producer { id, epoch: ProducerEpoch(0) },
            last_epoch: ProducerEpoch::NONE,
            previous_producer_id: ProducerId::NONE,
            next_producer_id: ProducerId::NONE,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: Partitions::new(),
            started_ms: -1,
            updated_ms: now_ms,
            client_version: 0,
        }
    }

    pub fn is_exhausted(&self) -> bool {
        is_exhausted(self.producer.epoch)
    }

    /// Bumps the epoch for InitProducerId. `last_epoch` is the epoch in the request, if it has one.
    pub fn with_bumped_epoch(&self, last_epoch: Option<ProducerEpoch>, timeout_ms: i32, now_ms: i64) -> Transaction {
        let epoch = ProducerEpoch(self.producer.epoch.0 + 1);
        Transaction {
            producer: Producer { epoch, ..self.producer },
            last_epoch: last_epoch.unwrap_or(ProducerEpoch::NONE),
            ..self.emptied(timeout_ms, now_ms)
        }
    }

    /// Rotates to a new producer id, because the epoch of the current one is exhausted.
    pub fn rotated(
        &self,
        next: ProducerId,
        last_epoch: Option<ProducerEpoch>,
        timeout_ms: i32,
        now_ms: i64,
    ) -> Transaction {
        Transaction {
            producer: Producer { id: next, epoch: ProducerEpoch(0) },
            last_epoch: last_epoch.unwrap_or(ProducerEpoch::NONE),
            ..self.emptied(timeout_ms, now_ms)
        }
    }

    fn emptied(&self, timeout_ms: i32, now_ms: i64) -> Transaction {
        Transaction {
            producer: self.producer,
            last_epoch: self.last_epoch,
            previous_producer_id: self.producer.id,
            next_producer_id: ProducerId::NONE,
            timeout_ms,
            state: TransactionState::Empty,
            partitions: Partitions::new(),
            started_ms: -1,
            updated_ms: now_ms,
            client_version: self.client_version,
        }
    }

    pub fn with_partitions(&self, added: &Partitions, version: i16, now_ms: i64) -> Transaction {
        let mut next = self.clone();
        for (topic, indexes) in added {
            next.partitions.entry(topic.clone()).or_default().extend(indexes);
        }
        if next.state != TransactionState::Ongoing {
            next.started_ms = now_ms;
        }
        next.previous_producer_id = self.producer.id;
        (next.state, next.updated_ms, next.client_version) = (TransactionState::Ongoing, now_ms, version);
        next
    }

    /// Moves to PrepareCommit or PrepareAbort. `next_producer_id` is required if that exhausts the epoch.
    pub fn prepared(
        &self,
        commits: bool,
        version: i16,
        next_producer_id: Option<ProducerId>,
        now_ms: i64,
    ) -> Transaction {
        let raises_epoch = version >= EPOCH_PER_TRANSACTION;
        let state = if commits { TransactionState::PrepareCommit } else { TransactionState::PrepareAbort };
        let epoch = ProducerEpoch(self.producer.epoch.0.saturating_add(raises_epoch.into()));
        Transaction {
            producer: Producer { epoch, ..self.producer },
            last_epoch: if raises_epoch { self.producer.epoch } else { self.last_epoch },
            previous_producer_id: self.producer.id,
            next_producer_id: next_producer_id.unwrap_or(ProducerId::NONE),
            state,
            // An empty transaction that is aborted has no start time yet, but the record needs one.
            started_ms: if self.partitions.is_empty() { now_ms } else { self.started_ms },
            updated_ms: now_ms,
            client_version: version,
            ..self.clone()
        }
    }

    /// Aborts the transaction with a bumped epoch, which fences the current producer. A producer that caused this with
    /// its own InitProducerId gets the new epoch when it retries.
    pub fn fenced(&self, version: i16, next_producer_id: Option<ProducerId>, now_ms: i64) -> Transaction {
        let epoch = ProducerEpoch(self.producer.epoch.0.saturating_add(1));
        let aborted = self.prepared(false, 0, next_producer_id, now_ms);
        let producer = Producer { epoch, ..self.producer };
        let last_epoch = if version >= EPOCH_PER_TRANSACTION { self.producer.epoch } else { ProducerEpoch::NONE };
        Transaction { producer, last_epoch, client_version: version, ..aborted }
    }

    /// Moves to CompleteCommit or CompleteAbort, after all markers are written.
    pub fn completed(&self, now_ms: i64) -> Transaction {
        let state = match self.state.is_commit() {
            true => TransactionState::CompleteCommit,
            false => TransactionState::CompleteAbort,
        };
        Transaction {
            producer: self.producer_afterwards(),
            previous_producer_id: self.producer.id,
            next_producer_id: ProducerId::NONE,
            state,
            partitions: Partitions::new(),
            updated_ms: now_ms,
            ..self.clone()
        }
    }

    /// The producer id and epoch that apply once the prepared transaction is complete.
    pub fn producer_afterwards(&self) -> Producer {
        match self.next_producer_id {
            ProducerId::NONE => self.producer,
            next => Producer { id: next, epoch: ProducerEpoch(0) },
        }
    }
}

pub(super) fn is_exhausted(epoch: ProducerEpoch) -> bool {
    epoch.0 >= LAST_GIVEN_EPOCH
}
