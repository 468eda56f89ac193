//! The state of a replica's move to another log directory (AlterReplicaLogDirs). `future_replica/copier` fills a future
//! log. At the end appends pause briefly, and the copy is promoted when this broker's own metadata names its directory.
//! Both logs are equal meanwhile, so either may count after a crash. An interrupted move resumes after a restart.
mod copier;

use std::sync::Arc;

use protocol::Uuid;
use record::Offset;
use storage::{CreateError, Log, LogDir, LogListener};
use tokio::sync::Semaphore;

use crate::directory_moves::Moves;
use crate::log_dir_placement::Placement;
use crate::partition::{Location, Partition};

/// Where a replica should be. Its lock is taken before the partition's role lock, and is held during each change of the
/// move, so that a request, the metadata and the copier never see half of one.
#[derive(Default)]
pub(crate) struct DirectoryState {
    /// The replica's directory in the metadata. `None` once the replica has been stopped.
    assigned: Option<Uuid>,
    running: Option<Box<Move>>,
}

struct Move {
    future: FutureLog,
    /// The controller may have been told the new directory, so the source must not change until the move has ended.
    is_committing: bool,
    /// Closed when the move has ended, in whatever way. It also tells this move from a later one.
    ended: Arc<Semaphore>,
    moves: Arc<Moves>,
}

/// A future replica: the copy of a log that is being moved to another log directory.
#[derive(Clone)]
struct FutureLog {
    location: Arc<Location>,
    /// How often the source log had been truncated or compacted when the copy began. If that changes, the copy
    /// restarts, since it could keep truncated records or miss a tombstone.
    rewrites: u64,
    /// Whether the log is marked on disk as a future log, so that the broker recognizes it after a restart.
    is_marked: bool,
    /// The previous future log. It is abandoned only once this one is marked on disk, so that a restart never forgets
    /// the move.
    replaces: Option<Location>,
}

/// The reason why a replica cannot be moved to another log directory.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MoveError {
    /// The previous move of this replica is being committed, or the metadata has yet to name its current directory.
    Busy,
    /// A log directory is offline, or the replica has been removed. No move starts even if the directory is an
    /// unrelated one (`Partition.maybeCreateFutureReplica`).
    Offline,
}

impl Drop for Move {
    fn drop(&mut self) {
        self.ended.close();
    }
}

/// A future log has no listener, since its copier polls.
struct NoListener;

impl LogListener for NoListener {
    fn acknowledged_end_advanced(&self, _acknowledged_end: Offset) {}

    fn went_offline(&self) {}
}

impl Partition {
    /// Returns the offset lag of `log` if it is this partition's future log.
    pub fn future_lag(&self, log: &Log) -> Option<i64> {
        let state = self.directory_state.lock();
        state.running.as_ref().filter(|running| std::ptr::eq(&*running.future.location.log, log))?;
        Some((self.log().ends().log_end.0 - log.ends().log_end.0).max(0))
    }

    /// Whether `log` is the previous future log, which stays until the present one is marked on disk.
    pub(crate) fn replaces_future_log(&self, log: &Arc<Log>) -> bool {
        let state = self.directory_state.lock();
        let before = state.running.as_ref().and_then(|running| running.future.replaces.as_ref());
        before.is_some_and(|before| Arc::ptr_eq(&before.log, log))
    }

    /// Starts a move to this directory, and cancels any move to another one.
    pub(crate) fn move_to(
        self: &Arc<Self>,
        wanted: &LogDir,
        has_offline: bool,
        moves: &Arc<Moves>,
    ) -> Result<(), MoveError> {
        let mut state = self.directory_state.lock();
        match &state.running {
            Some(running) if running.future.location.directory.id() == wanted.id() => return Ok(()),
            Some(running) if running.is_committing => return Err(MoveError::Busy),
            _ => self.abandon(&mut state),
        }
        match state.assigned {
            _ if self.directory().id() == wanted.id() => return Ok(()),
            // After a crash, the new and empty log in the assigned directory would be taken for the replica.
            Some(assigned) if assigned == id_of(wanted) => return Err(MoveError::Busy),
            Some(_) if !has_offline => {}
            _ => return Err(MoveError::Offline),
        }
        let future = self.begin_copy(wanted, self.log().ends().log_start).map_err(|_| MoveError::Offline)?;
        self.start_move(&mut state, future, moves);
        Ok(())
    }

    /// Resumes a move whose future log was found at startup, or restarts it if that log is unusable.
    pub(crate) fn resume_move(self: &Arc<Self>, found: Location, moves: &Arc<Moves>) -> Result<(), CreateError> {
        let mut state = self.directory_state.lock();
        let (source, Location { directory, log }) = (self.log(), &found);
        if state.running.is_some() || self.directory().id() == directory.id() {
            self.discard(&found, moves);
            return Ok(());
        }
        // If the directory has two future logs, the older one merely shows that a move was in progress.
        let is_newest = directory.log(log.topic_id(), log.name().partition).is_some_and(|it| Arc::ptr_eq(&it, log));
        let future = if is_newest && directory.adopt_copy(log, &source, Arc::new(NoListener)) {
            FutureLog { location: Arc::new(found), rewrites: source.begin_copy(), is_marked: true, replaces: None }
        } else {
            self.begin_copy_instead(&found, source.ends().log_start).inspect_err(|_| self.discard(&found, moves))?
        };
        self.start_move(&mut state, future, moves);
        Ok(())
    }

    fn start_move(self: &Arc<Self>, state: &mut DirectoryState, future: FutureLog, moves: &Arc<Moves>) {
        let ended = Arc::new(Semaphore::new(0));
        state.running =
            Some(Box::new(Move { future, is_committing: false, ended: ended.clone(), moves: moves.clone() }));
        copier::start(self.clone(), ended, moves.clone());
    }

    /// Creates a new future log to replace an unusable one that is marked on disk.
    fn begin_copy_instead(&self, before: &Location, start: Offset) -> Result<FutureLog, CreateError> {
        before.directory.keep_stray(&before.log);
        Ok(FutureLog { replaces: Some(before.clone()), ..self.begin_copy(&before.directory, start)? })
    }

    fn begin_copy(&self, wanted: &LogDir, start: Offset) -> Result<FutureLog, CreateError> {
        let source = self.log();
        let rewrites = source.begin_copy();
        let log = wanted.create_copy(&source, start, Arc::new(NoListener)).inspect_err(|_| source.end_copy())?;
        let location = Arc::new(Location { directory: wanted.clone(), log });
        Ok(FutureLog { location, rewrites, is_marked: false, replaces: None })
    }

    /// Discards the future log, if there is one, and resumes appends to the source log.
    fn abandon(&self, state: &mut DirectoryState) {
        let Some(running) = state.running.take() else { return };
        let FutureLog { location, replaces, is_marked, .. } = &running.future;
        self.log().end_copy();
        if let Some(before) = replaces {
            self.discard(before, &running.moves);
        }
        if *is_marked {
            self.discard(location, &running.moves);
        } else {
            // A restart could take this log for the replica. It has at most what one read of the source has just returned.
            drop(location.directory.delete_log(&location.log));
        }
        self.resume();
    }

    /// Makes a marked future log a stray. It may have records that the source has lost since they were copied.
    fn discard(&self, copy: &Location, moves: &Moves) {
        moves.strays.add_duplicate(copy.clone(), self.matched_epoch());
    }

    /// Cancels a move at any stage and refuses later ones, because the replica is removed from this broker.
    pub(crate) fn stop_moves(&self) {
        let mut state = self.directory_state.lock();
        state.assigned = None;
        self.abandon(&mut state);
    }

    /// Takes note of the replica's directory in the metadata. If a move has waited for that, it promotes the future log,
    /// lets the old one go, and returns true. If the directory is wrong, the real one is reported to the controller.
    pub(crate) fn note_assigned_directory(self: &Arc<Self>, assigned: Uuid, placement: &Placement) -> bool {
        let mut state = self.directory_state.lock();
        state.assigned = Some(assigned);
        let Some(running) = state.running.as_ref().filter(|running| running.is_committing) else {
            placement.correct((self.topic_id(), self.name().partition), assigned, &self.directory());
            return false;
        };
        let copy = running.future.location.clone();
        // If the copy's directory has failed, the copier takes the assignment back, and the source stays the replica.
        if id_of(&copy.directory) != assigned || copy.directory.is_offline() {
            return false;
        }
        let moves = running.moves.clone();
        state.running = None;
        // The removal of the mark is not awaited: a marked log in the assigned directory is the replica all the same.
        drop(copy.directory.unmark_copy(&copy.log));
        let before = self.switch(copy);
        tracing::info!(partition = %self.name(), to = %self.directory().path().display(), "the replica has moved");
        assert!(!Arc::ptr_eq(&before.log, &self.log()), "the log that is deleted is not the replica's");
        if !self.is_offline() {
            // After a crash, startup finds the old log and deletes it.
            moves.strays.add_source_of_move((*before).clone(), &self.log(), self.matched_epoch());
        }
        true
    }
}

fn id_of(directory: &LogDir) -> Uuid {
    Uuid(directory.id().0)
}
