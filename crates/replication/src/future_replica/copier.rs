//! The task of one move between log directories, like Kafka's `ReplicaAlterLogDirsThread`. It marks the future log at
//! once, so that a restart finds the move, and copies when its turn comes. While it waits long for a disk or the
//! controller, it holds up neither other moves nor, before the commit, the partition's appends.
use std::convert::Infallible;
use std::ops::Range;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::Backoff;
use env::disk::WRITEBACK_WINDOW_BYTES;
use record::{Batches, Offset, Timestamp};
use storage::{LogDir, ReadError, Slice, VerifyCursor};
use tokio::sync::Semaphore;

use super::{FutureLog, Move, id_of};
use crate::background_work;
use crate::damage_reports::has_any_of;
use crate::directory_moves::{Moves, Obstacle, Turn, UnmarkedMove};
use crate::follower_starts::state_at_split_batch;
use crate::log_dir_placement::Replica;
use crate::partition::{Location, Partition};
use crate::repair::set_damage_aside_for_move;

/// The maximum size of one read from the source log.
const COPY_BYTES_MAX: usize = 1 << 20;
/// One read uses at most 1/16 of the destination directory's write buffer. A larger reservation could starve, since
/// producers take freed memory in small amounts.
const COPY_MEMORY_SHARE: usize = 16;
/// A move that has waited this long for one thing counts as stalled. The timeout doubles each time that it ends or
/// prevents a pause of appends, so that a move to a slow disk still ends.
const STALL_TIMEOUT: Backoff = Backoff::new(Duration::from_secs(2), Duration::from_secs(64));

struct Copier<'a> {
    partition: &'a Partition,
    source: Arc<Location>,
    ended: &'a Arc<Semaphore>,
    moves: &'a Moves,
    unmarked: Option<UnmarkedMove>,
    turn: Option<Turn<'a>>,
    stall_timeout: Duration,
    window: WritebackWindow,
    /// Whether the present future log has been verified on its disk, as far as it went when it first caught up.
    is_read_back: bool,
}

/// What the copier has appended since it last waited for the new disk.
#[derive(Default)]
struct WritebackWindow {
    size_bytes: u64,
    /// How many offsets the copy lacked at that time.
    lag: Option<i64>,
}

/// The reason why a copier stops.
enum Stop {
    /// The move was cancelled or has completed, or the node shuts down.
    Ended,
    Failed(String),
}

/// Starts the task, which ends when `ended` is closed.
pub(super) fn start(partition: Arc<Partition>, ended: Arc<Semaphore>, moves: Arc<Moves>) {
    let (spawn, source, unmarked) = (moves.env.spawn.clone(), partition.location(), Some(moves.accept()));
    let task = async move {
        let (partition, ended, moves, stall_timeout) = (&*partition, &ended, &*moves, STALL_TIMEOUT.first());
        let window = WritebackWindow::default();
        let mut copier = Copier {
            partition,
            source,
            ended,
            moves,
            unmarked,
            turn: None,
            stall_timeout,
            window,
            is_read_back: false,
        };
        let Err(stop) = tokio::select! { biased;
            _ = ended.acquire() => return,
            stopped = copier.run() => stopped,
        };
        if let Stop::Failed(reason) = stop {
            copier.give_up(&reason);
        }
    };
    spawn.task("move", Box::pin(task));
}

impl Copier<'_> {
    async fn run(&mut self) -> Result<Infallible, Stop> {
        loop {
            let (future, is_assigned) = self.with_move(|running, is_assigned| (running.future.clone(), is_assigned))?;
            let (source, copy) = (self.source.clone(), &future.location);
            if !is_in_service(&source.directory) || !is_in_service(&copy.directory) {
                return Err(offline());
            }
            if source.log.is_faulty_at(Offset(i64::MAX - 1)) {
                // The copy would take appends at offsets that may have been acknowledged before.
                return Err(Stop::Failed("records may be lost after the end of its log".to_owned()));
            }
            if !future.is_marked {
                self.mark(copy).await?;
                continue;
            }
            self.unmarked = None;
            let (ends, end) = (source.log.ends(), copy.log.ends().log_end);
            if !is_assigned {
                // A restart could not tell the two logs apart, unless the metadata names one of them.
                let (partition, here) = (self.partition, Some(id_of(&source.directory)));
                self.until(Obstacle::Controller, copy, || partition.directory_state.lock().assigned == here).await?;
            } else if self.turn.is_none() {
                self.turn = Some(self.moves.take_turn([&source.directory, &copy.directory]).await);
            } else if end < ends.log_start || source.log.rewrites() != future.rewrites || lacks_records(copy, &source) {
                self.restart_copy(ends.log_start)?;
            } else if ends.tiered_start < copy.log.ends().tiered_start {
                self.inherit_tiered_state(copy).await?;
            } else if end < ends.durable_end {
                // Only durable records are copied: after a power loss the source could reuse the offsets of others.
                self.copy_some(&future, end..ends.durable_end).await?;
                self.pace().await?;
            } else if !self.partition.is_paused() && !self.is_read_back && self.is_only_replica() {
                self.read_back(copy).await?;
            } else if !self.partition.is_paused() {
                self.pause(copy).await?;
            } else if end < ends.log_end {
                self.until(Obstacle::disk(&source.directory), copy, || source.log.ends() != ends).await?;
            } else if copy.log.is_tiered() != source.log.is_tiered() {
                let changed = copy.log.set_tiered(source.log.is_tiered());
                let changed = self.wait_for(Obstacle::disk(&copy.directory), changed).await?;
                changed.map_err(|_| offline())?.map_err(|error| Stop::Failed(error.to_string()))?;
            } else if copy.log.ends().tiered_start < ends.tiered_start {
                let advanced = copy.log.advance_log_start(ends.tiered_start);
                let advanced = self.wait_for(Obstacle::disk(&copy.directory), advanced).await?;
                advanced.map_err(|_| offline())?.map_err(|_| offline())?;
            } else if self.seal(&future).await? {
                return self.commit(&copy.directory).await;
            }
        }
    }

    /// Gives the copy its mark on disk. The source loses any that it has kept from an earlier move, so that a restarted
    /// broker never takes the old log for a future log.
    async fn mark(&mut self, copy: &Location) -> Result<(), Stop> {
        if !copy.log.is_recorded() {
            return self.until(Obstacle::disk(&copy.directory), copy, || copy.log.is_recorded()).await;
        }
        let source = self.source.clone();
        let changes =
            [(copy, copy.directory.mark_copy(&copy.log)), (&*source, source.directory.unmark_copy(&source.log))];
        for (location, changed) in changes {
            let changed = self.wait_for(Obstacle::disk(&location.directory), changed).await?;
            changed.map_err(|_| offline())?.map_err(|_| offline())?;
        }
        self.with_move(|running, _| {
            running.future.is_marked = true;
            if let Some(before) = running.future.replaces.take() {
                self.partition.discard(&before, self.moves);
            }
        })
    }

    /// Restarts the copy at offset `start`, because the future log no longer matches the source.
    fn restart_copy(&mut self, start: Offset) -> Result<FutureLog, Stop> {
        self.window = WritebackWindow::default();
        self.is_read_back = false;
        let restarted = self.with_move(|running, _| {
            self.partition.resume();
            running.future = self.partition.begin_copy_instead(&running.future.location, start)?;
            Ok(running.future.clone())
        });
        restarted?.map_err(|error: storage::CreateError| Stop::Failed(error.to_string()))
    }

    /// Gives an empty copy the partition's start, and the leader epochs and producers below the source's local start.
    async fn inherit_tiered_state(&mut self, copy: &Location) -> Result<(), Stop> {
        let (state, ends) = (self.source.log.state_at_local_start(), copy.log.ends());
        if ends.log_start < ends.log_end || state.start == state.end {
            return self.restart_copy(state.end).map(drop);
        }
        self.reset_copy(copy, state).await
    }

    async fn reset_copy(&mut self, copy: &Location, state: storage::TieredState) -> Result<(), Stop> {
        let reset = self.wait_for(Obstacle::disk(&copy.directory), copy.log.reset_to_tiered(state, false)).await?;
        reset.map_err(|_| offline())?.map(drop).map_err(|error| Stop::Failed(error.to_string()))
    }

    async fn copy_some(&mut self, future: &FutureLog, Range { start: from, end }: Range<Offset>) -> Result<(), Stop> {
        let (source, mut copy, throttle) = (self.source.clone(), future.location.clone(), &self.moves.throttle);
        let turn = self.turn.as_mut().expect("a move copies only in its turn");
        if !turn.admits(self.partition, end - from).await {
            return Ok(());
        }
        let bytes_max = COPY_BYTES_MAX.min(copy.directory.memory_bytes_max() / COPY_MEMORY_SHARE);
        let bytes_max = if self.partition.is_paused() { bytes_max } else { bytes_max.min(throttle.read_bytes_max()) };
        if !copy.directory.admits(bytes_max) {
            return self.until(Obstacle::disk(&copy.directory), &copy, || copy.directory.admits(bytes_max)).await;
        }
        let read = source.directory.read_cold(&source.log, from, bytes_max, end, true);
        let read =
            match self.wait_for(Obstacle::disk(&source.directory), read).await?.unwrap_or(Err(ReadError::Offline)) {
                Err(ReadError::OutOfRange { .. }) => return Ok(()), // Retention has deleted the records.
                _ if source.log.rewrites() != future.rewrites => return Ok(()),
                Err(ReadError::Faulty { range, .. }) => {
                    return Box::pin(self.pass_faulty_range(&copy, range.start.max(from))).await;
                }
                read => read.map_err(|error| Stop::Failed(error.to_string()))?,
            };
        if read.slices.is_empty() {
            return Err(Stop::Failed(format!("nothing can be read at offset {from}")));
        }
        let clock = &self.moves.env.clock;
        throttle.record(read.size_bytes as u64, clock.now());
        self.window.size_bytes += read.size_bytes as u64;
        let memory = |slice| match slice {
            Slice::Memory(bytes) => bytes,
            _ => unreachable!("a cold read is all in memory"),
        };
        let read: Vec<Bytes> = read.slices.into_iter().map(memory).collect();
        let first = read.first().and_then(|bytes| Batches::new(bytes).next()?.ok()).map(|batch| batch.base_offset());
        if let Some(first) = first.filter(|first| *first < from && copy.log.ends().tiered_start == from) {
            // The source begins inside a batch (DeleteRecords), so the copy begins with that batch, as in
            // `Partition.appendRecordsToFollowerOrFutureReplica`.
            let restarted = self.restart_copy(first)?;
            if restarted.rewrites != future.rewrites {
                return Ok(()); // The source has changed since the read, so it is read again.
            }
            copy = restarted.location;
        } else if let Some(first) = first.filter(|first| *first < from && copy.log.ends().log_start == from) {
            // The local start stays inside that batch if the trim is undone.
            self.reset_copy(&copy, state_at_split_batch(&copy.log, first)).await?;
        }
        let now = Timestamp(clock.wall_ms());
        copy.log.note_catch_up_to(end);
        for bytes in read {
            copy.log.append_as_follower(&bytes, now).map_err(|error| Stop::Failed(error.to_string()))?;
        }
        Ok(())
    }

    /// Goes on behind records that the source cannot read. They become a faulty range of the copy.
    async fn pass_faulty_range(&mut self, copy: &Location, from: Offset) -> Result<(), Stop> {
        if self.source.log.may_restore(&(from..from.next())) {
            return Err(Stop::Failed("a removed segment has yet to be restored from its open file".to_owned()));
        }

        let (env, source) = (&self.moves.env, self.source.clone());
        let is_lost = self.is_only_replica() || !self.moves.strays.lacked().of(self.replica()).is_empty();
        if is_lost {
            let offsets = from..from.next();
            let saved = set_damage_aside_for_move(env, &source.log, std::slice::from_ref(&offsets));
            self.wait_for(Obstacle::disk(&source.directory), saved).await?;
        }
        if !source.log.is_faulty_at(from) {
            return Ok(()); // It has been repaired or deleted meanwhile.
        }

        let unreadable = || Stop::Failed(format!("nothing can be read at offset {from}"));
        let placeholder = self.source.log.placeholder_at(from).ok_or_else(unreadable)?;
        let now = Timestamp(self.moves.env.clock.wall_ms());
        copy.log.append_as_follower(&placeholder, now).map(drop).map_err(|error| Stop::Failed(error.to_string()))
    }

    /// Waits until a full window is durable, so that the copy fills neither the write buffer nor the group commits of
    /// producers. It waits only if it has gained on the source, so the move of a busy partition still ends.
    async fn pace(&mut self) -> Result<(), Stop> {
        let copy = &*self.with_move(|running, _| running.future.location.clone())?;
        let lag = self.source.log.ends().durable_end - copy.log.ends().log_end;
        if self.window.size_bytes < WRITEBACK_WINDOW_BYTES || self.window.lag.is_some_and(|before| lag >= before) {
            return Ok(());
        }

        self.window = WritebackWindow { size_bytes: 0, lag: Some(lag) };
        let began = self.moves.env.clock.now();
        self.until(Obstacle::disk(&copy.directory), copy, || is_durable(copy)).await?;
        if !self.partition.is_paused() {
            background_work::pace(&*self.moves.env.clock, &copy.directory, WRITEBACK_WINDOW_BYTES, began).await;
        }
        Ok(())
    }

    fn is_only_replica(&self) -> bool {
        self.partition.is_leader() && !self.partition.has_followers()
    }

    /// Verifies the copy on its disk. Damage becomes a faulty range, which restarts the copy.
    async fn read_back(&mut self, copy: &Location) -> Result<(), Stop> {
        let mut cursor = VerifyCursor::at(copy.log.ends().log_start);
        while cursor.offset() < copy.log.ends().log_end {
            let from = cursor.offset();
            let began = self.moves.env.clock.now();
            let step = self.wait_for(Obstacle::disk(&copy.directory), copy.log.verify_later(cursor)).await?;
            let step = step.map_err(|_| offline())?.map_err(|error| Stop::Failed(error.to_string()))?;
            background_work::pace(&*self.moves.env.clock, &copy.directory, step.size_bytes, began).await;

            cursor = step.next;
            if cursor.offset() <= from {
                return Err(Stop::Failed(format!("its copy cannot be read at offset {from}")));
            }
        }
        self.is_read_back = true;
        Ok(())
    }

    /// Pauses appends, once the new disk and the controller have both just shown that they respond.
    async fn pause(&mut self, copy: &Location) -> Result<(), Stop> {
        self.until(Obstacle::disk(&copy.directory), copy, || is_durable(copy)).await?;
        let (assignments, replica) = (&self.moves.assignments, self.replica());
        self.with_move(|_, _| assignments.tell(replica, id_of(&self.source.directory)))?;
        self.until(Obstacle::Controller, copy, || !assignments.is_pending(replica)).await?;
        if self.turn.is_none() {
            self.stall_timeout = STALL_TIMEOUT.after(self.stall_timeout);
            return Ok(());
        }
        self.with_move(|_, _| self.partition.pause())
    }

    /// Makes the complete copy durable, and forbids any change of the source. Returns false if the source has changed.
    async fn seal(&mut self, future: &FutureLog) -> Result<bool, Stop> {
        let (source, copy) = (self.source.clone(), &*future.location);
        self.until(Obstacle::disk(&copy.directory), copy, || is_durable(copy)).await?;
        if self.partition.is_paused() {
            copy.log.inherit_producers_of(&source.log);
            self.until(Obstacle::disk(&copy.directory), copy, || copy.log.has_durable_producers()).await?;

            // The source is deleted after the switch, so the copy's files are looked at first.
            let checked = copy.directory.has_whole_files(&copy.log);
            let is_whole = self.wait_for(Obstacle::disk(&copy.directory), checked).await?.map_err(|_| offline())?;
            if !is_whole.is_ok_and(|is_whole| is_whole || !lacks_records(copy, &source)) {
                return Err(Stop::Failed("files of the copy are missing or damaged".to_owned()));
            }
        }
        let is_sealed = self.with_move(|running, is_assigned| {
            running.is_committing = is_assigned
                && self.partition.is_paused()
                && is_in_service(&copy.directory)
                && is_in_service(&source.directory)
                && !lacks_records(copy, &source)
                && source.log.seal(future.rewrites);
            running.is_committing
        })?;
        if !is_sealed {
            self.until(Obstacle::disk(&source.directory), copy, || !source.log.is_paused()).await?;
            self.with_move(|_, _| self.partition.resume())?;
        }
        Ok(is_sealed)
    }

    /// Reports the new directory until the move has ended. The controller's response decides nothing, since it may come
    /// before the metadata, and a request without one may have been applied all the same. If the new directory fails,
    /// the source is reported instead, and takes no appends until the controller has accepted that.
    async fn commit(&self, directory: &LogDir) -> Result<Infallible, Stop> {
        let (clock, mut stall) = (&self.moves.env.clock, None);
        let (assignments, replica) = (&self.moves.assignments, self.replica());
        while !directory.is_closed() && !self.source.directory.is_closed() {
            let (has_failed, repeat_at) = (directory.is_offline(), clock.now() + STALL_TIMEOUT.first());
            let reported = if has_failed { &self.source.directory } else { directory };
            self.with_move(|_, _| assignments.tell(replica, id_of(reported)))?;
            let is_taken_back = || has_failed && !assignments.is_pending(replica);
            let is_due = || clock.now() >= repeat_at;
            self.moves.until(|| is_taken_back() || directory.is_offline() != has_failed || is_due()).await;
            if is_taken_back() {
                return Err(offline());
            }
            if is_due() {
                stall.get_or_insert_with(|| self.moves.stall(Obstacle::Commit(self.partition.name().to_string())));
            }
        }
        Err(Stop::Ended)
    }

    /// Abandons a move that has failed. At a shutdown the future log stays, and the next start resumes the move.
    fn give_up(&self, reason: &str) {
        let mut state = self.partition.directory_state.lock();
        let Some(running) = state.running.as_ref().filter(|running| Arc::ptr_eq(&running.ended, self.ended)) else {
            return;
        };
        if !self.source.directory.is_closed() && !running.future.location.directory.is_closed() {
            tracing::error!(partition = %self.partition.name(), reason, "the replica stays in its log directory");
            self.partition.abandon(&mut state);
        }
    }

    /// Waits until the condition holds, or one of the two log directories is out of service.
    async fn until(&mut self, obstacle: Obstacle, copy: &Location, holds: impl Fn() -> bool) -> Result<(), Stop> {
        let (moves, source) = (self.moves, self.source.directory.clone());
        let is_over = move || holds() || !is_in_service(&source) || !is_in_service(&copy.directory);
        self.wait_for(obstacle, moves.until(is_over)).await
    }

    /// Awaits `work`. If that stalls, the move resumes the appends and gives up its turn.
    async fn wait_for<T>(&mut self, obstacle: Obstacle, work: impl Future<Output = T>) -> Result<T, Stop> {
        let (clock, mut work) = (&self.moves.env.clock, pin!(work));
        tokio::select! { biased;
            done = &mut work => return Ok(done),
            () = clock.sleep_until(clock.now() + self.stall_timeout) => {}
        }
        if self.partition.is_paused() {
            self.with_move(|_, _| self.partition.resume())?;
            self.stall_timeout = STALL_TIMEOUT.after(self.stall_timeout);
        }
        let _stall = self.moves.stall(obstacle);
        self.turn = None;
        Ok(work.await)
    }

    /// Calls `change` unless the move has ended. It is told whether the metadata names the source's directory.
    fn with_move<T>(&self, change: impl FnOnce(&mut Move, bool) -> T) -> Result<T, Stop> {
        let mut state = self.partition.directory_state.lock();
        let is_assigned = state.assigned == Some(id_of(&self.source.directory));
        let running = state.running.as_mut().filter(|running| Arc::ptr_eq(&running.ended, self.ended));
        running.map(|running| change(running, is_assigned)).ok_or(Stop::Ended)
    }

    fn replica(&self) -> Replica {
        (self.partition.topic_id(), self.partition.name().partition)
    }
}

fn is_in_service(directory: &LogDir) -> bool {
    !directory.is_offline() && !directory.is_closed()
}

/// Whether the copy is damaged where the source is not, or has been repaired since.
fn lacks_records(copy: &Location, source: &Location) -> bool {
    has_any_of(&source.log, &copy.log.faulty_ranges())
}

fn is_durable(copy: &Location) -> bool {
    let ends = copy.log.ends();
    ends.durable_end >= ends.log_end
}

fn offline() -> Stop {
    Stop::Failed("a log directory is offline".to_owned())
}
