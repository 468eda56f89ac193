//! One share partition of this node: its machine, who is reading for it, and who waits for a change. Writes nothing
//! itself: the caller writes what the machine returns, and reports the outcome.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI32, AtomicU64, Ordering};

use coordinator::share_partition::{
    AcknowledgeError, Acknowledgement, Acquired, Fetched, Rules, SharePartition, Wanted, Write,
};
use env::Instant;
use parking_lot::Mutex;
use protocol::ErrorCode;
use record::{LeaderEpoch, Offset, TopicId};
use replication::Partition;
use replication::watch::{Registration, Until, Waiting, Watch};
use tally::Counter;

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct SharePartitionKey {
    pub group_id: Arc<str>,
    pub topic: TopicId,
    pub partition: i32,
}

pub struct LeaderSharePartition {
    pub key: SharePartitionKey,
    pub partition: Arc<Partition>,
    /// The leader epoch in which the state was read. A leader that reads it later has taken over.
    pub leader_epoch: LeaderEpoch,
    /// The last leader epoch that this node has heard of. It leads in this epoch.
    seen_epoch: AtomicI32,
    /// How many locks of records have run out.
    pub expired: Counter,
    phase: Mutex<Phase>,
    /// Whether a fetch is reading. Two that read at once would find the same records free.
    is_being_read: AtomicBool,
    /// How often something was released or written, or the state was loaded.
    changes_count: AtomicU64,
    /// Wakes fetches that found nothing to acquire.
    changes: Arc<Watch>,
    /// Wakes fetches that found another one reading.
    fetch_locks: Arc<Watch>,
}

enum Phase {
    /// The state is on its way from the share coordinator.
    Loading,
    Active {
        machine: Box<SharePartition>,
        /// Whether a task looks after the locks.
        is_timed: bool,
    },
    Failed(ErrorCode),
    /// Another node leads, or the state was taken away. Whoever waits will find nothing.
    Fenced,
}

/// What a fetch finds.
pub enum ReadAttempt {
    Read(FetchLock),
    /// Another fetch is reading.
    Busy,
    /// The state is not loaded, or as many records are in flight as may be.
    Nothing,
    Failed(ErrorCode),
}

/// The right to read, which ends when this is dropped.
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

    /// Whether this node, which leads in this epoch, has led all the time. A node that was behind hears of several
    /// changes at once: another node may have led between two of them, and what was acknowledged there is not known
    /// here.
    pub fn has_led_until(&self, epoch: LeaderEpoch) -> bool {
        epoch.0 <= self.seen_epoch.swap(epoch.0, Ordering::Relaxed).saturating_add(1)
    }

    /// Lets the machine do something, if the state is loaded.
    pub fn with<T>(&self, work: impl FnOnce(&mut SharePartition) -> T) -> Option<T> {
        match &mut *self.phase.lock() {
            Phase::Active { machine, .. } => Some(work(machine)),
            _ => None,
        }
    }

    pub fn try_to_read(self: &Arc<Self>, rules: &Rules) -> ReadAttempt {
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

    /// Wakes `waiting` at the next change. The caller must compare [`LeaderSharePartition::changes`] after this.
    pub fn register_for_change(&self, waiting: &Arc<Waiting>) -> Registration {
        self.changes.register(Until::Committed(Offset::default()), waiting)
    }

    /// Wakes `waiting` at the end of the present turn. The caller must check [`LeaderSharePartition::is_being_read`] after
    /// this.
    pub fn register_for_unlock(&self, waiting: &Arc<Waiting>) -> Registration {
        self.fetch_locks.register(Until::Committed(Offset::default()), waiting)
    }

    pub fn changes(&self) -> u64 {
        self.changes_count.load(Ordering::Acquire)
    }

    /// Notes that something was released or written, or that the state was loaded.
    pub fn changed(&self) {
        self.changes_count.fetch_add(1, Ordering::AcqRel);
        self.changes.abandon();
    }

    pub fn is_being_read(&self) -> bool {
        self.is_being_read.load(Ordering::Acquire)
    }

    /// Acquires records for a member, out of those that its turn has read.
    pub fn acquire(&self, wanted: &Wanted<'_>, fetched: &Fetched<'_>, rules: &Rules, now: Instant) -> Vec<Acquired> {
        self.with(|machine| machine.acquire(wanted, fetched, rules, now)).unwrap_or_default()
    }

    pub fn acknowledge(
        &self,
        member: &str,
        acknowledgements: &[Acknowledgement],
        rules: &Rules,
        now: Instant,
    ) -> Result<Option<Write>, ErrorCode> {
        let done = self.with(|machine| machine.acknowledge(member, acknowledgements, rules, now));
        done.unwrap_or(Err(AcknowledgeError::NotAcquired)).map_err(|error| match error {
            AcknowledgeError::BeyondAcquired => ErrorCode::InvalidRequest,
            AcknowledgeError::NotAcquired | AcknowledgeError::NotOwner | AcknowledgeError::RenewalDisabled => {
                ErrorCode::InvalidRecordState
            }
        })
    }

    /// Whether the caller has to look after the locks from now on: there are some, and nobody else does.
    pub fn begin_timing(&self) -> bool {
        match &mut *self.phase.lock() {
            Phase::Active { machine, is_timed } if machine.next_deadline().is_some() => {
                !std::mem::replace(is_timed, true)
            }
            _ => false,
        }
    }

    /// When the next lock may end. After `None`, there are no locks, and the caller looks after them no longer.
    pub fn next_deadline(&self) -> Option<Instant> {
        let Phase::Active { machine, is_timed } = &mut *self.phase.lock() else { return None };
        let deadline = machine.next_deadline();
        *is_timed = deadline.is_some();
        deadline
    }
}
