//! One share partition on its leader: its state machine, its fetch lock, and the fetches that wait for it. The caller
//! persists the state changes that the state machine returns, and reports the outcome back.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering};

use coordinator::share_partition::{
    AcknowledgeError, Acknowledgement, AcquireRequest, AcquiredRecords, FetchedBatches, SharePartition,
    SharePartitionConfig, StateWrite,
};
use env::Instant;
use env::counters::Counter;
use env::sync::Mutex;
use protocol::ErrorCode;
use record::{LeaderEpoch, Offset, TopicId};
use replication::Partition;
use replication::purgatory::{DelayedRequest, Purgatory, Registration, WaitCondition};

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct SharePartitionKey {
    pub group_id: Arc<str>,
    pub topic: TopicId,
    pub partition: i32,
}

pub struct LeaderSharePartition {
    pub key: SharePartitionKey,
    pub partition: Arc<Partition>,
    /// The leader epoch in which the state was read. A leader that reads it in a later epoch fences this one.
    pub leader_epoch: LeaderEpoch,
    /// The latest leader epoch in which the metadata has shown this broker as the leader.
    seen_epoch: AtomicI32,
    /// The number of records whose acquisition lock has timed out.
    pub expired: Counter,
    phase: Mutex<Phase>,
    /// The fetch lock. Without it, two concurrent fetches would find the same records available.
    is_being_read: AtomicBool,
    /// Incremented whenever records are released, a state write completes, or the state is loaded.
    changes_count: AtomicU64,
    /// Wakes the fetches that found no records to acquire.
    changes: Arc<Purgatory>,
    /// Wakes the fetches that are waiting for the fetch lock.
    fetch_locks: Arc<Purgatory>,
}

enum Phase {
    /// The state is being read from the share coordinator.
    Loading,
    Active {
        machine: Box<SharePartition>,
        /// Whether a timer task is running to expire the acquisition locks.
        is_timed: bool,
    },
    Failed(ErrorCode),
    /// This instance is obsolete, because leadership has moved or the state was reset. Waiting fetches get nothing.
    Fenced,
}

/// The outcome of a fetch's attempt to take the fetch lock of a share partition.
pub enum ReadAttempt {
    Read(FetchLock),
    /// Another fetch holds the fetch lock.
    Busy,
    /// The state is not loaded yet, or the limit of in-flight records is reached.
    Nothing,
    Failed(ErrorCode),
}

/// The exclusive permission to read a share partition's log. Dropping it releases the fetch lock.
pub struct FetchLock {
    led: Arc<LeaderSharePartition>,
    pub from: Offset,
}

impl Drop for FetchLock {
    fn drop(&mut self) {
        self.led.is_being_read.store(false, Ordering::Release);
        self.led.fetch_locks.abandon();
    }
}

impl LeaderSharePartition {
    pub fn new(key: SharePartitionKey, partition: Arc<Partition>) -> Arc<Self> {
        let leader_epoch = partition.leader_epoch();
        Arc::new(Self {
            key,
            partition,
            leader_epoch,
            seen_epoch: AtomicI32::new(leader_epoch.0),
            expired: Counter::new(),
            phase: Mutex::new(Phase::Loading),
            is_being_read: AtomicBool::new(false),
            changes_count: AtomicU64::new(0),
            changes: Arc::default(),
            fetch_locks: Arc::default(),
        })
    }

    pub fn loaded(&self, loaded: Result<SharePartition, ErrorCode>) {
        let mut phase = self.phase.lock();
        if matches!(*phase, Phase::Loading) {
            *phase = match loaded {
                Ok(machine) => Phase::Active { machine: Box::new(machine), is_timed: false },
                Err(error) => Phase::Failed(error),
            };
        }
        drop(phase);
        self.changed();
    }

    pub fn fence(&self) {
        *self.phase.lock() = Phase::Fenced;
        self.changed();
    }

    /// Whether this broker has been the leader without interruption up to `epoch`. If it has skipped an epoch, another
    /// broker may have led meanwhile and accepted acknowledgements that are unknown here.
    pub fn has_led_until(&self, epoch: LeaderEpoch) -> bool {
        epoch.0 <= self.seen_epoch.swap(epoch.0, Ordering::Relaxed).saturating_add(1)
    }

    /// Runs `work` on the state machine, or returns `None` if the share partition is not active.
    pub fn with<T>(&self, work: impl FnOnce(&mut SharePartition) -> T) -> Option<T> {
        match &mut *self.phase.lock() {
            Phase::Active { machine, .. } => Some(work(machine)),
            _ => None,
        }
    }

    pub fn try_to_read(self: &Arc<Self>, rules: &SharePartitionConfig) -> ReadAttempt {
        let phase = self.phase.lock();
        let machine = match &*phase {
            Phase::Active { machine, .. } => machine,
            Phase::Failed(error) => return ReadAttempt::Failed(*error),
            Phase::Loading | Phase::Fenced => return ReadAttempt::Nothing,
        };
        if !machine.can_acquire(rules) {
            return ReadAttempt::Nothing;
        }
        let from = machine.next_fetch_offset();
        match self.is_being_read.swap(true, Ordering::AcqRel) {
            true => ReadAttempt::Busy,
            false => ReadAttempt::Read(FetchLock { led: self.clone(), from }),
        }
    }

    /// Wakes `waiting` at the next state change. The caller must then recheck [`Self::changes`] to avoid a race.
    pub fn register_for_change(&self, waiting: &Arc<DelayedRequest>) -> Registration {
        self.changes.register(WaitCondition::Committed(Offset::default()), waiting)
    }

    /// Wakes `waiting` when the fetch lock is released. The caller must then recheck [`Self::is_being_read`].
    pub fn register_for_unlock(&self, waiting: &Arc<DelayedRequest>) -> Registration {
        self.fetch_locks.register(WaitCondition::Committed(Offset::default()), waiting)
    }

    pub fn changes(&self) -> u64 {
        self.changes_count.load(Ordering::Acquire)
    }

    /// Wakes the waiting fetches after records were released, a state write completed, or the state was loaded.
    pub fn changed(&self) {
        self.changes_count.fetch_add(1, Ordering::AcqRel);
        self.changes.abandon();
    }

    pub fn is_being_read(&self) -> bool {
        self.is_being_read.load(Ordering::Acquire)
    }

    /// Acquires records for a member from the batches that were read under the fetch lock.
    pub fn acquire(
        &self,
        wanted: &AcquireRequest<'_>,
        fetched: &FetchedBatches<'_>,
        rules: &SharePartitionConfig,
        now: Instant,
    ) -> Vec<AcquiredRecords> {
        self.with(|machine| machine.acquire(wanted, fetched, rules, now)).unwrap_or_default()
    }

    pub fn acknowledge(
        &self,
        member: &str,
        acknowledgements: &[Acknowledgement],
        rules: &SharePartitionConfig,
        now: Instant,
    ) -> Result<Option<StateWrite>, ErrorCode> {
        let done = self.with(|machine| machine.acknowledge(member, acknowledgements, rules, now));
        done.unwrap_or(Err(AcknowledgeError::NotAcquired)).map_err(|error| match error {
            AcknowledgeError::BeyondAcquired => ErrorCode::InvalidRequest,
            AcknowledgeError::NotAcquired | AcknowledgeError::NotOwner | AcknowledgeError::RenewalDisabled => {
                ErrorCode::InvalidRecordState
            }
        })
    }

    /// Returns true if there are acquisition locks but no timer task yet. The caller must then start that task.
    pub fn begin_timing(&self) -> bool {
        match &mut *self.phase.lock() {
            Phase::Active { machine, is_timed } if machine.next_deadline().is_some() => {
                !std::mem::replace(is_timed, true)
            }
            _ => false,
        }
    }

    /// Returns when the next acquisition lock expires. After `None` there are no locks, and the timer task must end.
    pub fn next_deadline(&self) -> Option<Instant> {
        let Phase::Active { machine, is_timed } = &mut *self.phase.lock() else { return None };
        let deadline = machine.next_deadline();
        *is_timed = deadline.is_some();
        deadline
    }
}
