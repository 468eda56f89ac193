//! The storage of the metadata log: a log directory that holds only this log, its snapshots and the vote files.
mod bootstrap_checkpoint;
mod initial_snapshot;
mod io_thread;
mod log_copy;
mod offline_log_reader;
mod recovery;
mod snapshots;
mod vote_files;

use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use bytes::Bytes;
use env::Env;
use env::sync::Mutex;
use record::{Offset, OffsetAndEpoch, Timestamp, TopicId, TopicPartition};
use storage::{AppendError, Log, LogConfig, LogDir, LogListener, Offline, Read, ReadError};

pub use self::bootstrap_checkpoint::BootstrapCheckpoint;
pub use self::initial_snapshot::InitialSnapshot;
pub use self::io_thread::IoThread;
pub use self::log_copy::{LogCopy, SavedVote};
pub use self::offline_log_reader::{
    BatchContent, InspectedBatch, InspectedLog, inspect, inspect_for_recovery, is_quorum,
};
pub use self::recovery::{OpenError, OpenedStore, open};
pub use self::snapshots::{
    BATCH_BYTES_MAX, SnapshotFiles, SnapshotPartFile, SnapshotReader, SnapshotRecords, SnapshotWriter, is_damage,
};
use self::vote_files::VoteFiles;
use super::state_machine::ElectionState;

/// The name of Kafka's metadata topic, which has a single partition.
pub const TOPIC: &str = "__cluster_metadata";

pub struct Store {
    pub env: Env,
    dir: LogDir,
    log: Mutex<Arc<Log>>,
    votes: Arc<Mutex<VoteFiles>>,
    /// Whether a removed vote file could not be written again.
    pub lacks_votes: AtomicBool,
    /// A separate I/O thread for the vote files, so that a vote never waits for the sync of a snapshot.
    vote_thread: IoThread,
    pub io_thread: IoThread,
    pub snapshots: SnapshotFiles,
    /// The end of the log at startup.
    pub recovered_end: OffsetAndEpoch,
    /// The CRC of the batch that ends there, unless a snapshot has replaced it.
    pub recovered_crc: Option<u32>,
}

/// The metadata log's config. Retention is off, since records may be deleted only once a snapshot covers them.
fn log_config() -> LogConfig {
    LogConfig {
        // Segments are small, since only whole segments can be deleted.
        segment_bytes: 16 << 20,
        retention_ms: -1,
        retention_bytes: -1,
        deletes: false,
        ..LogConfig::default()
    }
}

fn create_log(dir: &LogDir, start: Offset) -> Result<Arc<Log>, Offline> {
    let name = TopicPartition::new(TOPIC, 0);
    dir.create_log_from(name, TopicId::METADATA, start, log_config(), None).map_err(|_| Offline)
}

impl Store {
    pub fn directory(&self) -> &LogDir {
        &self.dir
    }

    pub fn log(&self) -> Arc<Log> {
        self.log.lock().clone()
    }

    /// Appends complete batches, which must start at the log end offset.
    pub fn append(&self, batches: &Bytes) -> Result<(), AppendError> {
        let now = Timestamp(self.env.clock.wall_ms());
        self.log().append_as_follower(batches, now).map(drop)
    }

    /// Saves the election state in the background, and calls `done` once both vote files are synced.
    pub fn save(&self, election: &ElectionState, done: impl FnOnce(io::Result<()>) + Send + 'static) {
        let votes = self.votes.clone();
        let mut saving = votes.lock().begin(election);
        let mut done = Some(done);
        self.vote_thread.submit(move || {
            let advanced = votes.lock().advance(&mut saving);
            let outcome = match advanced {
                Ok(false) => return false,
                Ok(true) => Ok(()),
                Err(error) => Err(error),
            };
            if let Some(done) = done.take() {
                done(outcome);
            }
            true
        });
    }

    /// Writes the vote files again that are missing or empty (blocking).
    pub fn restore_votes(&self) -> io::Result<()> {
        for (index, name) in vote_files::NAMES.into_iter().enumerate() {
            let path = self.dir.path().join(name);
            if snapshots::is_missing_or_empty(&*self.env.disk, &path) {
                self.votes.lock().restore(&*self.env.disk, index, &path)?;
                tracing::warn!(path = %path.display(), "this file was removed, and has been written again");
            }
        }
        Ok(())
    }

    /// Truncates the log to offset `to`, and waits until that is durable.
    pub async fn truncate(&self, to: Offset) -> Result<(), String> {
        let cut = self.log().truncate_to(to).await.map_err(|_| Offline.to_string())?;
        match cut.map_err(|error| error.to_string())? {
            end if end == to => Ok(()),
            end => Err(format!("the log was truncated to offset {end} instead of {to}")),
        }
    }

    /// Replaces the log with an empty one that starts at `to`, or at 0. Waits until the old log's deletion is durable.
    pub async fn reset(&self, to: Option<OffsetAndEpoch>, listener: Arc<dyn LogListener>) -> Result<(), Offline> {
        let gone = {
            let mut log = self.log.lock();
            let gone = self.dir.delete_log(&log);
            *log = create_log(&self.dir, to.map_or(Offset::ZERO, |id| id.offset))?;
            log.set_listener(listener);
            gone
        };
        gone.await.map_err(|_| Offline)?
    }

    /// Deletes the records and the snapshots before `snapshot`. The log start offset moves first, since a log that
    /// starts above 0 always needs a snapshot.
    pub async fn advance_log_start(&self, snapshot: OffsetAndEpoch) {
        if let Ok(Ok(_)) = self.log().advance_log_start(snapshot.offset).await {
            self.remove_snapshots(move |id| id < snapshot);
        }
    }

    /// Deletes the selected snapshots in the background. If that fails, the next cleanup tries again.
    pub fn remove_snapshots(&self, is_old: impl Fn(OffsetAndEpoch) -> bool + Send + 'static) {
        let files = self.snapshots.clone();
        self.io_thread.submit(move || {
            let old = files.list_whole().unwrap_or_default().into_iter().filter(|id| is_old(*id));
            for id in old {
                if let Err(error) = files.remove(id) {
                    tracing::warn!(%error, "an old snapshot of the metadata log cannot be removed");
                }
            }
            true
        });
    }

    /// Reads batches from memory, where the newest ones are, or else from the disk.
    pub async fn read(&self, from: Offset, bytes_max: usize, up_to: Offset) -> Result<Vec<Bytes>, ReadError> {
        let log = self.log();
        let read = match log.read(from, bytes_max, up_to, true) {
            Ok(read) if read.slices.iter().all(|slice| matches!(slice, storage::Slice::Memory(_))) => read,
            Ok(_) | Err(ReadError::Cold) => {
                self.dir.read_cold(&log, from, bytes_max, up_to, true).await.map_err(|_| ReadError::Offline)??
            }
            Err(error) => return Err(error),
        };
        Ok(in_memory(read))
    }

    /// Reads the batch that contains offset `from`. This blocks, so it must run on an I/O thread.
    pub fn read_blocking(&self, from: Offset, up_to: Offset) -> Result<Bytes, ReadError> {
        let read = self.log().read_blocking(from, 1, up_to, true)?;
        match read.slices.into_iter().next() {
            Some(storage::Slice::Memory(bytes)) => Ok(bytes),
            Some(storage::Slice::File(file)) => file.read_checked(),
            None => Err(ReadError::Cold),
        }
    }

    /// Reads the CRC of the batch with the last offset below `end`, if the log has it (blocking).
    pub fn crc_before(&self, end: Offset) -> Option<u32> {
        let bytes = self.read_blocking(end - 1, Offset(i64::MAX)).ok()?;
        Some(record::Batches::new(&bytes).next()?.ok()?.crc())
    }

    pub async fn close(&self) {
        self.vote_thread.stop().await;
        self.io_thread.stop().await;
        // An error means that the directory is offline already, and nothing can be written.
        let _ = self.dir.close().await;
    }
}

fn in_memory(read: Read) -> Vec<Bytes> {
    let bytes = |slice| match slice {
        storage::Slice::Memory(bytes) => Some(bytes),
        storage::Slice::File(_) => None,
    };
    read.slices.into_iter().filter_map(bytes).collect()
}
