//! One coordinator shard: a state machine behind a lock, and the partition that stores its records.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use coordinator::runtime::Now;
use env::sync::Mutex;
use env::{Clock, Instant};
use metadata::restored_ends::RestoredEnds;
use record::{BatchView, LeaderEpoch, Offset, Record};
use replication::Partition;

use super::memory::ShardCharge;
use super::partition_writer::PartitionLog;
use super::state_machine::{Coordinator, Responses};

pub struct Shard<C: Coordinator> {
    partition: Arc<Partition>,
    /// The leader epoch in which the shard was loaded. It serves in no other epoch.
    epoch: LeaderEpoch,
    /// The state machine, or `None` once the coordinator has resigned.
    machine: Mutex<Option<C>>,
    /// Whether the high watermark has advanced since it was last passed to the state machine.
    committed: AtomicBool,
    /// The high watermark that was last passed to the state machine, or that from before the load.
    delivered: AtomicI64,
    /// The offset that the load reads next, or [`LOADED`].
    loading_at: AtomicI64,
    pub charge: ShardCharge,
}

const LOADED: i64 = -1;

/// What a shard waits for. The offset changes when it makes progress.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum Wait {
    Commit { high_watermark: Offset },
    Load { at: Offset },
}

impl<C: Coordinator> Shard<C> {
    pub(super) fn new(partition: Arc<Partition>, epoch: LeaderEpoch, machine: C, charge: ShardCharge) -> Arc<Self> {
        let high_watermark = partition.ends(Some(epoch)).map_or(Offset::ZERO, |ends| ends.high_watermark);
        Arc::new(Self {
            epoch,
            partition,
            machine: Mutex::new(Some(machine)),
            committed: AtomicBool::new(false),
            delivered: AtomicI64::new(high_watermark.0),
            loading_at: AtomicI64::new(0),
            charge,
        })
    }

    pub fn partition(&self) -> &Arc<Partition> {
        &self.partition
    }

    pub fn index(&self) -> i32 {
        self.partition.name().partition
    }

    pub fn epoch(&self) -> LeaderEpoch {
        self.epoch
    }

    /// Whether this shard is the valid coordinator for the replica in its current leader epoch.
    pub(super) fn leads(&self, partition: &Arc<Partition>) -> bool {
        Arc::ptr_eq(&self.partition, partition) && partition.led_epoch() == Some(self.epoch) && !self.is_unloaded()
    }

    pub(super) fn set_loading_at(&self, offset: Offset) {
        self.loading_at.store(offset.0, Ordering::Relaxed);
    }

    pub(super) fn wait(&self) -> Option<Wait> {
        let ends = self.partition.ends(Some(self.epoch)).ok()?;
        match self.loading_at.load(Ordering::Relaxed) {
            LOADED if ends.high_watermark >= ends.log_end => None,
            LOADED => Some(Wait::Commit { high_watermark: ends.high_watermark }),
            at => Some(Wait::Load { at: Offset(at) }),
        }
    }

    /// Whether the state machine has yet to learn of a commit, or to run an expired timer.
    pub(super) fn is_behind(&self, now: Instant) -> bool {
        self.delivered.load(Ordering::Relaxed) < self.high_watermark().0
            || self.next_deadline().is_some_and(|deadline| deadline <= now)
    }

    pub(super) fn mark_committed(&self) {
        self.committed.store(true, Ordering::Release);
    }

    pub(super) fn has_committed(&self) -> bool {
        self.committed.load(Ordering::Acquire)
    }

    /// Passes a new high watermark to the state machine and runs its expired timers. Returns false if neither was due.
    pub(super) fn catch_up(&self, clock: &dyn Clock) -> bool {
        let has_committed = self.committed.swap(false, Ordering::AcqRel);
        if has_committed {
            let high_watermark = self.high_watermark();
            self.resign_if_faulty_below(high_watermark);
            self.with(clock, |machine, _, _| ((), machine.committed(high_watermark)));
            self.delivered.store(high_watermark.0, Ordering::Relaxed);
        }
        let is_due = self.next_deadline().is_some_and(|deadline| deadline <= clock.now());
        if is_due {
            self.with(clock, |machine, log, now| ((), machine.tick(log, now)));
        }
        has_committed || is_due
    }

    /// Replays one record of the log. It does nothing if the coordinator has resigned.
    pub(super) fn replay(&self, batch: &BatchView<'_>, record: &Record<'_>) -> Result<(), String> {
        self.machine.lock().as_mut().map_or(Ok(()), |machine| machine.replay(batch, record))
    }

    /// Frees what a failed load has replayed. The `empty` machine goes on telling clients that the load is in progress.
    pub(super) fn discard_loaded(&self, empty: C) {
        let mut machine = self.machine.lock();
        let Some(partly_loaded) = machine.as_mut().map(|machine| std::mem::replace(machine, empty)) else { return };
        self.charge.set_measured(0);
        drop(machine);
        send::<C>(partly_loaded.resign());
    }

    pub(super) fn replay_restore(&self, ends: RestoredEnds<'_>) {
        if let Some(machine) = &mut *self.machine.lock() {
            machine.replay_restore(ends);
        }
    }

    pub(super) fn loaded(&self, clock: &dyn Clock, log_end: Offset) {
        let high_watermark = self.high_watermark();
        self.resign_if_faulty_below(high_watermark);
        self.with(clock, |machine, log, now| ((), machine.loaded(log, log_end, high_watermark, now)));
        self.measure();
        self.loading_at.store(LOADED, Ordering::Relaxed);
        // A high watermark update during loading has had no effect, so it is delivered again.
        self.mark_committed();
    }

    pub(super) fn measure(&self) {
        self.read(|machine| self.charge.set_measured(machine.size_bytes()));
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.read(Coordinator::next_deadline)?
    }

    pub fn is_unloaded(&self) -> bool {
        self.read(Coordinator::is_unloaded).unwrap_or(true)
    }

    /// Reads from the state machine under its lock, which blocks the shard's requests meanwhile.
    pub fn read<T>(&self, read: impl FnOnce(&C) -> T) -> Option<T> {
        self.machine.lock().as_ref().map(read)
    }

    pub(super) fn resign(&self) {
        let machine = self.machine.lock().take();
        if let Some(machine) = machine {
            self.charge.set_measured(0);
            send::<C>(machine.resign());
        }
    }

    /// Followers pass a faulty range without getting its records, so the high watermark does not commit those. The state
    /// machine has applied them already, and must be loaded again.
    fn resign_if_faulty_below(&self, high_watermark: Offset) {
        let delivered = Offset(self.delivered.load(Ordering::Relaxed));
        let faulty = self.partition.log().faulty_ranges();
        if faulty.iter().any(|range| range.start.max(delivered) < range.end.min(high_watermark)) {
            self.resign();
        }
    }

    /// The high watermark of a later leader epoch does not count, since other records may have replaced this shard's.
    fn high_watermark(&self) -> Offset {
        self.partition.ends(Some(self.epoch)).map_or(Offset::ZERO, |ends| ends.high_watermark)
    }

    /// Runs `work` on the state machine, or returns `None` if the coordinator has resigned. In that case a response
    /// sender in `work` is dropped, which fails its request.
    pub fn with<T>(
        &self,
        clock: &dyn Clock,
        work: impl FnOnce(&mut C, &mut PartitionLog, Now) -> (T, Responses<C>),
    ) -> Option<T> {
        let mut machine = self.machine.lock();
        // The clock is read under the lock, because a state machine relies on a time that never goes back.
        let now = Now::of(clock);
        let mut log = PartitionLog::new(self.partition.clone(), self.epoch, now.wall_ms);
        let (done, answers) = work(machine.as_mut()?, &mut log, now);
        drop(machine);
        send::<C>(answers);
        Some(done)
    }
}

/// Sends the responses to their handlers. A response is dropped if its client has disconnected.
fn send<C: Coordinator>(answers: Responses<C>) {
    for (ticket, answer) in answers {
        let _ = ticket.send(answer);
    }
}
