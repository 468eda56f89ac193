//! Moves a replica to another log directory (AlterReplicaLogDirs) by copying its log to a future replica, as Kafka's
//! `ReplicaAlterLogDirsThread` does. At the end appends pause briefly, and one metadata record promotes the copy. Only
//! that record decides which log counts, so a crash leaves exactly one replica. An interrupted move resumes after a
//! restart.
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::Clock;
use protocol::Uuid;
use record::{Batches, Offset, Timestamp};
use storage::{CreateError, Log, LogDir, LogListener, ReadError, Slice};
use tokio::sync::Notify;

use crate::directory_moves::{MovePace, Moves};
use crate::partition::{Location, Partition};
use crate::throttle::Throttle;

/// The interval for polling whether a write has become durable, such as the creation of the future log.
const POLL_INTERVAL: Duration = Duration::from_millis(1);
/// The maximum size of one read from the source log.
const COPY_BYTES_MAX: usize = 1 << 20;
/// One read uses at most 1/16 of the destination directory's write buffer. A larger reservation could starve, since
/// producers take freed memory in small amounts.
const COPY_MEMORY_SHARE: usize = 16;

/// A future replica: the copy of a log that is being moved to another log directory.
pub(crate) struct FutureLog {
    pub location: Arc<Location>,
    /// Notified when the future log's durable end offset advances.
    arrival: Arc<DurabilityNotifier>,
    /// How often the source log had been truncated or compacted when the copy began. If that changes, the copy
    /// restarts, since it could keep truncated records or miss a tombstone.
    replacements: u64,
    /// Whether the log is marked on disk as a future log, so that the broker recognizes it after a restart.
    is_marked: bool,
    /// The previous future log. It is deleted only once this one is marked on disk, so that a restart never forgets the
    /// move.
    replaces: Option<Arc<Log>>,
    /// The new directory is being reported to the controller, so the move can no longer be cancelled.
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

/// The reason why a replica cannot be moved to another log directory.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MoveError {
    /// The previous move of this replica is being committed.
    Busy,
    /// A log directory is offline. No move starts even if it is an unrelated one
    /// (`Partition.maybeCreateFutureReplica`).
    Offline,
}

/// The reason why a future replica was not promoted.
#[derive(Debug)]
enum MoveAborted {
    Cancelled,
    Failed(String),
}

impl Partition {
    /// Returns the offset lag of `log` if it is this partition's future log.
    pub fn future_lag(&self, log: &Log) -> Option<i64> {
        let future = self.future.lock();
        let copy = future.as_ref().filter(|future| std::ptr::eq(&*future.location.log, log))?;
        let end = self.log().ends().log_end;
        Some((end.0 - copy.location.log.ends().log_end.0).max(0))
    }

    /// Starts a move to this directory, and cancels any move to another one. Returns whether a new future log must be
    /// filled.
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

    /// Resumes a move whose future log was found at startup, or restarts it if that log is unusable. Returns whether a
    /// future log must be filled.
    pub(crate) fn resume_move(&self, found: Location) -> Result<bool, MoveError> {
        let mut future = self.future.lock();
        let source = self.log();
        let arrival = Arc::new(DurabilityNotifier::default());
        // If the directory has two future logs, the older one merely shows that a move was in progress; use the newer
        // one.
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

    /// Creates a new future log to replace an unusable one that is marked on disk.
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

    /// Deletes the future log and resumes appends to the source log.
    fn abandon(&self, future: Option<FutureLog>) {
        let Some(copy) = future else { return };
        self.log().end_copy();
        for log in copy.replaces.iter().chain([&copy.location.log]) {
            drop(copy.location.directory.delete_log(log));
        }
        self.resume();
    }

    /// Cancels a move at any stage, because the topic was deleted or a log directory has failed.
    pub fn abandon_move(&self) {
        let future = self.future.lock().take();
        self.abandon(future);
    }

    /// Copies the log until the future log is complete and durable, with appends paused. Returns the directory to
    /// report to the controller, after which the move cannot be cancelled, or `None` if it was cancelled or has failed.
    pub async fn copy(self: &Arc<Self>, moves: &Moves, clock: &dyn Clock) -> Option<Uuid> {
        match self.fill(MovePace::new(moves), clock).await {
            Ok(directory) => Some(directory),
            Err(MoveAborted::Cancelled) => None,
            Err(MoveAborted::Failed(reason)) => {
                tracing::error!(partition = %self.name(), reason, "the replica stays in its log directory");
                self.abandon_move();
                None
            }
        }
    }

    async fn fill(self: &Arc<Self>, mut pace: MovePace<'_>, clock: &dyn Clock) -> Result<Uuid, MoveAborted> {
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
                // The future log's creation is not durable yet, so it is too early to mark it.
                clock.sleep_until(clock.now() + POLL_INTERVAL).await;
                continue;
            }
            if !is_marked {
                // Before the promotion, the source log loses any on-disk future log mark and the copy gets one, so that
                // a restarted broker never takes the old log for a future log.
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
            // Only durable records are copied: after a power loss the source could reuse the offsets of unsynced ones.
            if end < ends.durable_end {
                if pace.admits(self, ends.durable_end - end, clock).await {
                    self.copy_some(&source, &copy, end..ends.durable_end, replacements, pace.throttle, clock).await?;
                }
                continue;
            }
            if !self.is_paused() {
                // Appends are paused under the future log's lock, so that a concurrent cancellation cannot leave them
                // paused.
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
            copy.log.inherit_producers_of(&source.log);
            while !copy.log.has_durable_producers() {
                if copy.directory.is_offline() {
                    return Err(offline());
                }
                self.with_copy(&copy, |_| ())?; // Stop waiting if the move was cancelled.
                clock.sleep_until(clock.now() + POLL_INTERVAL).await;
            }
            if source.log.rewrites() != replacements {
                continue;
            }
            self.with_copy(&copy, |future| future.is_committing = true)?;
            return Ok(Uuid(copy.directory.id().0));
        }
    }

    /// Applies `change` to the future log, unless the move was cancelled or restarted.
    fn with_copy<T>(&self, copy: &Arc<Location>, change: impl FnOnce(&mut FutureLog) -> T) -> Result<T, MoveAborted> {
        let mut future = self.future.lock();
        let future = future.as_mut().filter(|future| Arc::ptr_eq(&future.location, copy));
        future.map(change).ok_or(MoveAborted::Cancelled)
    }

    /// Restarts the copy at offset `start`, because the future log no longer matches the source.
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
        throttle: &Throttle,
        clock: &dyn Clock,
    ) -> Result<(), MoveAborted> {
        let mut room = pin!(copy.directory.capacity_changed().notified());
        room.as_mut().enable();
        let bytes_max = COPY_BYTES_MAX.min(copy.directory.memory_bytes_max() / COPY_MEMORY_SHARE);
        let bytes_max = if self.is_paused() { bytes_max } else { bytes_max.min(throttle.read_bytes_max()) };
        if !copy.directory.admits(bytes_max) && !copy.directory.is_offline() {
            room.await;
            return Ok(());
        }
        let read = source.directory.read_cold(&source.log, from, bytes_max, up_to, true).await;
        let read = match read.unwrap_or(Err(ReadError::Offline)) {
            Err(ReadError::OutOfRange { .. }) => return Ok(()), // Retention has deleted the records.
            read => read.map_err(|error| MoveAborted::Failed(error.to_string()))?,
        };
        if read.slices.is_empty() {
            return Err(MoveAborted::Failed(format!("nothing can be read at offset {from}")));
        }
        throttle.record(read.size_bytes as u64, clock.now());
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

    /// Promotes the future log if the metadata assigns the replica to its directory, and deletes the old log. Returns
    /// whether it was promoted.
    pub(crate) fn take_over(self: &Arc<Self>, assigned: Uuid) -> bool {
        let mut future = self.future.lock();
        if future.as_ref().is_none_or(|copy| copy.location.directory.id().0 != assigned.0) {
            return false;
        }
        let copy = future.take().expect("checked above");
        drop(future);
        // The removal of the future log's mark is not awaited: the directory in the metadata decides which log is the
        // replica.
        drop(copy.location.directory.unmark_copy(&copy.location.log));
        let before = self.switch(copy.location);
        tracing::info!(partition = %self.name(), to = %self.directory().path().display(), "the replica has moved");
        assert!(!Arc::ptr_eq(&before.log, &self.log()), "the log that is deleted is not the replica's");
        if !self.is_offline() {
            // The deletion is not awaited: after a crash, startup finds the old log and deletes it.
            drop(before.directory.delete_log(&before.log));
        }
        true
    }
}
