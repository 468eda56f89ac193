//! Moves a replica to another log directory (AlterReplicaLogDirs). The log is copied while it is served, as Kafka's
//! `ReplicaAlterLogDirsThread` does. At the end appends pause for a moment, and one record of the metadata log makes
//! the copy the replica. Only that record decides which of the two counts, so a crash leaves exactly one replica. The
//! next start goes on with the copy, as Kafka does with its `-future` logs.
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::Clock;
use parking_lot::Mutex;
use protocol::Uuid;
use record::{Batches, Offset, Timestamp};
use storage::{CreateError, Log, LogDir, LogListener, ReadError, Slice};
use tokio::sync::Notify;

use crate::partition::{Location, Partition};

/// The pause between two looks whether a journal has what it was given: a copy's creation, or the source's last
/// records.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// Most bytes of one read of the source.
const COPY_BYTES_MAX: usize = 1 << 20;
/// A copy uses at most this share of its directory's memory. If it wanted more at once, it would wait for ever beside
/// producers, who take what comes free piece by piece.
const COPY_MEMORY_SHARE: usize = 16;

/// The copy of a replica.
pub(crate) struct FutureLog {
    pub location: Arc<Location>,
    /// Notified when more of the copy is durable.
    arrival: Arc<DurabilityNotifier>,
    /// How often the source had been cut or compacted when the copy began. A copy of two versions could have records
    /// that were cut, or lack a tombstone.
    replacements: u64,
    /// The disk says which log is the copy, so that a start knows.
    is_marked: bool,
    /// The marked copy that this one replaces. It is deleted once this one is marked, so that no start forgets the
    /// move.
    replaces: Option<Arc<Log>>,
    /// The controller is being told of the new directory, so the move can no longer be ended.
    is_committing: bool,
}

impl FutureLog {
    fn new(location: Location, arrival: Arc<DurabilityNotifier>, replacements: u64) -> Self {
        let location = Arc::new(location);
        Self { location, arrival, replacements, is_marked: false, replaces: None, is_committing: false }
    }
}

#[derive(Default)]
struct DurabilityNotifier(Notify);

impl LogListener for DurabilityNotifier {
    fn acknowledged_end_advanced(&self, _acknowledged_end: Offset) {
        self.0.notify_waiters();
    }

    fn went_offline(&self) {
        self.0.notify_waiters();
    }
}

/// Why a replica is not moved.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MoveError {
    /// The move before is just taking effect.
    Busy,
    /// A log directory is offline, be it a third one: then no copy is begun (`Partition.maybeCreateFutureReplica`).
    Offline,
}

/// Why a copy has not become the replica.
#[derive(Debug)]
enum MoveAborted {
    Cancelled,
    Failed(String),
}

/// Partitions whose copies are to be filled, in the order in which they were asked for.
#[derive(Default)]
pub struct Moves {
    waiting: Mutex<std::collections::VecDeque<std::sync::Weak<Partition>>>,
    wake: Notify,
}

impl Moves {
    pub(crate) fn push(&self, partition: &Arc<Partition>) {
        let mut waiting = self.waiting.lock();
        // A partition waits once, however often it is sent to and fro.
        if !waiting.iter().any(|other| other.as_ptr() == Arc::as_ptr(partition)) {
            waiting.push_back(Arc::downgrade(partition));
        }
        drop(waiting);
        self.wake.notify_one();
    }

    pub async fn next(&self) -> Arc<Partition> {
        loop {
            if let Some(partition) = self.waiting.lock().pop_front() {
                match partition.upgrade() {
                    Some(partition) => return partition,
                    None => continue,
                }
            }
            self.wake.notified().await;
        }
    }
}

impl Partition {
    /// How many records the copy lacks, if there is one and this is its log.
    pub fn future_lag(&self, log: &Log) -> Option<i64> {
        let future = self.future.lock();
        let copy = future.as_ref().filter(|future| std::ptr::eq(&*future.location.log, log))?;
        let end = self.log().ends().log_end;
        Some((end.0 - copy.location.log.ends().log_end.0).max(0))
    }

    /// Begins a copy in this directory, and ends one that is on its way to another. Returns whether there is a copy to
    /// fill.
    pub(crate) fn move_to(&self, wanted: &LogDir, has_offline: bool) -> Result<bool, MoveError> {
        let mut future = self.future.lock();
        match &*future {
            Some(copy) if copy.location.directory.id() == wanted.id() => return Ok(false),
            Some(copy) if copy.is_committing => return Err(MoveError::Busy),
            Some(_) => self.abandon(future.take()),
            None => {}
        }
        if self.directory().id() == wanted.id() {
            return Ok(false);
        }
        if has_offline {
            return Err(MoveError::Offline);
        }
        let start = self.log().ends().log_start;
        *future = Some(self.begin_copy(wanted, start).map_err(|_| MoveError::Offline)?);
        Ok(true)
    }

    /// Goes on with a copy that a start has found, or begins anew if that is impossible. Returns whether there is a
    /// copy to fill.
    pub(crate) fn resume_move(&self, found: Location) -> Result<bool, MoveError> {
        let mut future = self.future.lock();
        let source = self.log();
        let arrival = Arc::new(DurabilityNotifier::default());
        // If the directory has two copies, the older one only tells that there is a move.
        let newest = found.directory.log(found.log.topic_id(), found.log.name().partition);
        let is_newest = newest.is_some_and(|newest| Arc::ptr_eq(&newest, &found.log));
        if future.is_none() && is_newest && found.directory.adopt_copy(&found.log, &source, arrival.clone()) {
            let replacements = source.begin_copy();
            *future = Some(FutureLog { is_marked: true, ..FutureLog::new(found, arrival, replacements) });
            return Ok(true);
        }
        if future.is_some() || self.directory().id() == found.directory.id() {
            drop(found.directory.delete_log(&found.log));
            return Ok(false);
        }
        *future = Some(self.begin_copy_instead(&found, source.ends().log_start).map_err(|_| MoveError::Offline)?);
        Ok(true)
    }

    /// Begins a copy in the place of one that is marked and of no use.
    fn begin_copy_instead(&self, before: &Location, start: Offset) -> Result<FutureLog, CreateError> {
        before.directory.keep_stray(&before.log);
        match self.begin_copy(&before.directory, start) {
            Ok(copy) => Ok(FutureLog { replaces: Some(before.log.clone()), ..copy }),
            Err(error) => {
                drop(before.directory.delete_log(&before.log));
                Err(error)
            }
        }
    }

    fn begin_copy(&self, wanted: &LogDir, start: Offset) -> Result<FutureLog, CreateError> {
        let source = self.log();
        let replacements = source.begin_copy();
        let arrival = Arc::new(DurabilityNotifier::default());
        let log = match wanted.create_copy(&source, start, arrival.clone()) {
            Ok(log) => log,
            Err(error) => {
                source.end_copy();
                return Err(error);
            }
        };
        Ok(FutureLog::new(Location { directory: wanted.clone(), log }, arrival, replacements))
    }

    /// Deletes the copy, and lets the source go on as before.
    fn abandon(&self, future: Option<FutureLog>) {
        let Some(copy) = future else { return };
        self.log().end_copy();
        for log in copy.replaces.iter().chain([&copy.location.log]) {
            drop(copy.location.directory.delete_log(log));
        }
        self.resume();
    }

    /// Ends a move, however far it has come: the topic is gone, or a directory.
    pub fn abandon_move(&self) {
        let future = self.future.lock().take();
        self.abandon(future);
    }

    /// Fills the copy until it has everything, durably, and nothing more is appended. Returns the directory that the
    /// controller must now be told of, after which there is no way back. `None` if there is nothing to tell.
    pub async fn copy(self: &Arc<Self>, clock: &dyn Clock) -> Option<Uuid> {
        match self.fill(clock).await {
            Ok(directory) => Some(directory),
            Err(MoveAborted::Cancelled) => None,
            Err(MoveAborted::Failed(reason)) => {
                tracing::error!(partition = %self.name(), reason, "the replica stays in its log directory");
                self.abandon_move();
                None
            }
        }
    }

    async fn fill(self: &Arc<Self>, clock: &dyn Clock) -> Result<Uuid, MoveAborted> {
        let offline = || MoveAborted::Failed("a log directory is offline".to_owned());
        loop {
            let (copy, arrival, replacements, is_marked) = {
                let future = self.future.lock();
                let future = future.as_ref().ok_or(MoveAborted::Cancelled)?;
                (future.location.clone(), future.arrival.clone(), future.replacements, future.is_marked)
            };
            let source = self.location();
            if source.directory.is_offline() || copy.directory.is_offline() {
                return Err(offline());
            }
            if !copy.log.is_recorded() {
                // No start would find the log yet, so a mark would be in vain.
                clock.sleep_until(clock.now() + POLL_INTERVAL).await;
                continue;
            }
            if !is_marked {
                // Both marks come before the copy can become the replica: the log that is then left behind must not
                // count as a copy.
                for marked in [source.directory.unmark_copy(&source.log), copy.directory.mark_copy(&copy.log)] {
                    marked.await.map_err(|_| offline())?.map_err(|_| offline())?;
                }
                self.with_copy(&copy, |future| {
                    future.is_marked = true;
                    if let Some(before) = future.replaces.take() {
                        drop(copy.directory.delete_log(&before));
                    }
                })?;
                continue;
            }
            let (ends, end) = (source.log.ends(), copy.log.ends().log_end);
            if end < ends.log_start || source.log.rewrites() != replacements {
                self.restart_copy(&copy, ends.log_start)?;
                continue;
            }
            // Only durable records are copied: a power loss may take others from the source, and give their offsets to
            // new ones.
            if end < ends.durable_end {
                self.copy_some(&source, &copy, end..ends.durable_end, replacements, clock).await?;
                continue;
            }
            if !self.is_paused() {
                // Under the lock of the copy: whoever ends the move takes the copy away first, and then lets appends go
                // on.
                self.with_copy(&copy, |_| self.pause())?;
                continue;
            }
            if end < ends.log_end {
                clock.sleep_until(clock.now() + POLL_INTERVAL).await;
                continue;
            }
            if copy.log.ends().log_start < ends.log_start {
                let moved = copy.log.advance_log_start(ends.log_start).await;
                moved.map_err(|_| offline())?.map_err(|_| offline())?;
                continue;
            }
            let mut arrived = pin!(arrival.0.notified());
            arrived.as_mut().enable();
            if copy.log.ends().durable_end < end {
                if !copy.directory.is_offline() {
                    arrived.await;
                }
                continue;
            }
            copy.log.remember_producers_of(&source.log);
            while !copy.log.has_durable_producers() {
                if copy.directory.is_offline() {
                    return Err(offline());
                }
                self.with_copy(&copy, |_| ())?; // No checkpoint will ever have a copy that was deleted.
                clock.sleep_until(clock.now() + POLL_INTERVAL).await;
            }
            if source.log.rewrites() != replacements {
                continue;
            }
            self.with_copy(&copy, |future| future.is_committing = true)?;
            return Ok(Uuid(copy.directory.id().0));
        }
    }

    /// Changes the copy, if it still is the one of this partition.
    fn with_copy<T>(&self, copy: &Arc<Location>, change: impl FnOnce(&mut FutureLog) -> T) -> Result<T, MoveAborted> {
        let mut future = self.future.lock();
        let future = future.as_mut().filter(|future| Arc::ptr_eq(&future.location, copy));
        future.map(change).ok_or(MoveAborted::Cancelled)
    }

    /// Begins the copy anew from `start` on, since it no longer matches the source.
    fn restart_copy(&self, copy: &Arc<Location>, start: Offset) -> Result<Arc<Location>, MoveAborted> {
        let mut future = self.future.lock();
        if !future.as_ref().is_some_and(|future| Arc::ptr_eq(&future.location, copy)) {
            return Err(MoveAborted::Cancelled);
        }
        *future = None;
        self.log().end_copy();
        self.resume();
        let anew = self.begin_copy_instead(copy, start).map_err(|error| MoveAborted::Failed(error.to_string()))?;
        let location = anew.location.clone();
        *future = Some(anew);
        Ok(location)
    }

    async fn copy_some(
        &self,
        source: &Location,
        copy: &Arc<Location>,
        Range { start: from, end: up_to }: Range<Offset>,
        replacements: u64,
        clock: &dyn Clock,
    ) -> Result<(), MoveAborted> {
        let mut room = pin!(copy.directory.room().notified());
        room.as_mut().enable();
        let bytes_max = COPY_BYTES_MAX.min(copy.directory.memory_bytes_max() / COPY_MEMORY_SHARE);
        if !copy.directory.admits(bytes_max) && !copy.directory.is_offline() {
            room.await;
            return Ok(());
        }
        let read = source.directory.read_cold(&source.log, from, bytes_max, up_to, true).await;
        let read = match read.unwrap_or(Err(ReadError::Offline)) {
            Err(ReadError::OutOfRange { .. }) => return Ok(()), // Retention has deleted them: the caller sees that.
            read => read.map_err(|error| MoveAborted::Failed(error.to_string()))?,
        };
        if read.slices.is_empty() {
            return Err(MoveAborted::Failed(format!("nothing can be read at offset {from}")));
        }
        let now = Timestamp(clock.wall_ms());
        let memory = |slice| match slice {
            Slice::Memory(bytes) => bytes,
            _ => unreachable!("a cold read is all in memory"),
        };
        let read: Vec<Bytes> = read.slices.into_iter().map(memory).collect();
        let mut copy = copy.clone();
        let first = read.first().and_then(|bytes| Batches::new(bytes).next()?.ok()).map(|batch| batch.base_offset());
        if let Some(first) = first.filter(|first| *first < from && copy.log.ends().log_start == from) {
            // The source begins inside a batch (DeleteRecords), so the copy begins with that batch, as in
            // `Partition.appendRecordsToFollowerOrFutureReplica`.
            copy = self.restart_copy(&copy, first)?;
            if self.with_copy(&copy, |future| future.replacements)? != replacements {
                return Ok(()); // The source has changed since the read, so it is read again.
            }
        }
        for bytes in read {
            copy.log.append_as_follower(&bytes, now).map_err(|error| MoveAborted::Failed(error.to_string()))?;
        }
        Ok(())
    }

    /// Makes the copy the replica, if the metadata names its directory, and deletes the log that is left behind.
    /// Returns whether anything has changed.
    pub(crate) fn take_over(self: &Arc<Self>, assigned: Uuid) -> bool {
        let mut future = self.future.lock();
        if future.as_ref().is_none_or(|copy| copy.location.directory.id().0 != assigned.0) {
            return false;
        }
        let copy = future.take().expect("checked above");
        drop(future);
        // Not awaited: the log in the directory that the metadata names is the replica, marked or not, and the next
        // move takes the mark away.
        drop(copy.location.directory.unmark_copy(&copy.location.log));
        let before = self.switch(copy.location);
        tracing::info!(partition = %self.name(), to = %self.directory().path().display(), "the replica has moved");
        assert!(!Arc::ptr_eq(&before.log, &self.log()), "the log that is deleted is not the replica's");
        if !self.is_offline() {
            // Not awaited: a start finds the log where the metadata has no replica, and deletes it.
            drop(before.directory.delete_log(&before.log));
        }
        true
    }
}
