//! One coordinator: its machine behind a lock, and the partition for its records.
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use env::{Clock, Instant};
use machine::Now;
use parking_lot::Mutex;
use record::{BatchView, LeaderEpoch, Offset, Record};
use replication::Partition;

use super::partition_writer::PartitionLog;
use super::state_machine::{Coordinator, Responses};

pub struct Shard<C: Coordinator> {
    partition: Arc<Partition>,
    /// The only leader epoch in which it coordinates.
    epoch: LeaderEpoch,
    /// `None` once the coordinator has resigned.
    machine: Mutex<Option<C>>,
    /// Whether the high watermark has moved since the machine was last told.
    committed: AtomicBool,
}

impl<C: Coordinator> Shard<C> {
    pub(super) fn new(partition: Arc<Partition>, machine: C) -> Arc<Self> {
        Arc::new(Self {
            epoch: partition.leader_epoch(),
            partition,
            machine: Mutex::new(Some(machine)),
            committed: AtomicBool::new(false),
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

    /// Whether this shard coordinates for this replica in its present epoch.
    pub(super) fn leads(&self, partition: &Arc<Partition>) -> bool {
        Arc::ptr_eq(&self.partition, partition) && self.epoch == partition.leader_epoch() && !self.is_lost()
    }

    pub(super) fn mark_committed(&self) {
        self.committed.store(true, Ordering::Release);
    }

    /// Tells the machine what has been committed since the last look, and what is due. Returns false if there was
    /// nothing.
    pub(super) fn catch_up(&self, clock: &dyn Clock) -> bool {
        let has_committed = self.committed.swap(false, Ordering::AcqRel);
        if has_committed {
            let high_watermark = self.high_watermark();
            self.with(clock, |machine, _, _| ((), machine.committed(high_watermark)));
        }
        let is_due = self.next_deadline().is_some_and(|deadline| deadline <= clock.now());
        if is_due {
            self.with(clock, |machine, log, now| ((), machine.tick(log, now)));
        }
        has_committed || is_due
    }

    /// Does nothing if the coordinator has resigned.
    pub(super) fn replay(&self, batch: &BatchView<'_>, record: &Record<'_>) -> Result<(), String> {
        self.machine.lock().as_mut().map_or(Ok(()), |machine| machine.replay(batch, record))
    }

    pub(super) fn loaded(&self, clock: &dyn Clock, log_end: Offset) {
        let high_watermark = self.high_watermark();
        self.with(clock, |machine, log, now| ((), machine.loaded(log, log_end, high_watermark, now)));
        // What was committed in between was told to a machine that was still loading, so it is told again.
        self.mark_committed();
    }

    pub fn next_deadline(&self) -> Option<Instant> {
        self.read(Coordinator::next_deadline)?
    }

    pub fn is_lost(&self) -> bool {
        self.read(Coordinator::is_lost).unwrap_or(true)
    }

    /// Reads from the machine, whose requests wait meanwhile.
    pub fn read<T>(&self, read: impl FnOnce(&C) -> T) -> Option<T> {
        self.machine.lock().as_ref().map(read)
    }

    pub(super) fn resign(&self) {
        let machine = self.machine.lock().take();
        if let Some(machine) = machine {
            send::<C>(machine.resign());
        }
    }

    fn high_watermark(&self) -> Offset {
        self.partition.ends(None).map_or(Offset::ZERO, |ends| ends.high_watermark)
    }

    /// `None` if the coordinator has resigned. A ticket in `work` is then dropped, which tells the client.
    pub fn with<T>(
        &self,
        clock: &dyn Clock,
        work: impl FnOnce(&mut C, &mut PartitionLog, Now) -> (T, Responses<C>),
    ) -> Option<T> {
        let now = Now::of(clock);
        let mut log = PartitionLog::new(self.partition.clone(), self.epoch, now.wall_ms);
        let mut machine = self.machine.lock();
        let (done, answers) = work(machine.as_mut()?, &mut log, now);
        drop(machine);
        send::<C>(answers);
        Some(done)
    }
}

/// Sends the answers. Clients that have gone away get none.
fn send<C: Coordinator>(answers: Responses<C>) {
    for (ticket, answer) in answers {
        let _ = ticket.send(answer);
    }
}
