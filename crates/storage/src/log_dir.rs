//! An open log directory: its lock, its logs, and the worker threads that make them durable. An empty directory is
//! formatted automatically, and one that belongs to another node is rejected.
use std::fmt;
use std::io::{ErrorKind, IoSlice};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use bytes::Bytes;
use env::disk::Lock;
use env::{Env, Next, OpenOptions, Worker};
use record::{Offset, Timestamp, TopicId, TopicPartition};
use tokio::sync::{Notify, oneshot};

use crate::checkpoint::{CheckpointBuilder, CheckpointHeader};
use crate::cleaner::LogCleaner;
use crate::coverage_counters::RareState;
use crate::disk_reader::Reader;
use crate::flusher::Flusher;
use crate::fsync_pool::Syncer;
use crate::group_commit_thread::Committer;
use crate::journal::{JournalCursor, JournalFiles, JournalPosition};
use crate::log::state::{LogOperation, LogState, index_settings};
use crate::log::{FileSlice, Log, LogListener, Read, ReadError, Slice, resolve};
use crate::log_dir_layout;
use crate::log_dir_shared_state::{CommitTimes, Counters, LogDirContext, Offline, Ticket, TicketSender, WorkerHandles};
use crate::log_registry::{LogIds, LogRegistry};
use crate::meta_properties::{self, MetaError, MetaProperties};
use crate::recovery::{OpenError, create_journal_file, io_error, recover, sync_dir};
use crate::segment::{Segment, SegmentSummary};
use crate::settings::{CompactionSettings, Durability, Identity, LogConfig, Settings};
use crate::shortage::Shortage;

/// A handle to an open log directory. Clones refer to the same directory.
#[derive(Clone)]
pub struct LogDir {
    inner: Arc<OpenLogDir>,
}

struct OpenLogDir {
    shared: Arc<LogDirContext>,
    registry: Arc<LogRegistry>,
    properties: MetaProperties,
    may_lack_logs: bool,
    logs_accounted_for: std::sync::Once,
    recovered_journal_position: u64,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum CreateError {
    /// The directory already has a log for this topic id and partition.
    Exists,
    Offline,
}

impl LogDir {
    /// Recovers the log directory and starts its worker threads. Blocks until that is done.
    pub fn open(env: &Env, path: &Path, identity: &Identity, settings: Settings) -> Result<LogDir, OpenError> {
        let (mut properties, lock) = claim(env, path, identity, || format(env, path, &settings))?;
        let recovered = recover(env, path, settings)?;
        let shared = recovered.shared;
        properties.was_clean = recovered.was_clean;
        shared.set_aside.load(&*env.disk, path);
        *shared.lock.lock() = Some(lock);
        let (may_lack_logs, wants_checkpoint) = (recovered.may_lack_logs, recovered.wants_checkpoint);
        let recovered_journal_position = recovered.found_position;
        let registry = Arc::new(recovered.registry);
        shared.producer_memory.set_registry(&registry);
        shared.load_horizons(&registry.after(None, usize::MAX));

        // A checkpoint may begin as soon as the flusher runs, and writes out only the tails that are queued.
        for log in registry.after(None, usize::MAX) {
            log.schedule_flush(&mut log.state());
        }

        let flusher = Flusher::new(shared.clone(), registry.clone(), recovered.checkpoints, properties.clone());
        let committer = Committer::new(shared.clone(), recovered.journal);
        shared.set_handles(WorkerHandles {
            committer: env.spawn.worker("committer", Box::new(committer)),
            flusher: env.spawn.worker("flusher", Box::new(flusher)),
            cleaner: env.spawn.worker("compactor", Box::new(LogCleaner::new(shared.clone(), registry.clone()))),
            reader: env.spawn.worker("reader", Box::new(Reader::new(shared.clone()))),
            syncers: (0..shared.settings.syncers)
                .map(|_| env.spawn.worker("syncer", Box::new(Syncer { shared: shared.clone() })))
                .collect(),
        });
        if wants_checkpoint {
            shared.want_checkpoint();
        }
        shared.wake_flusher();
        let inner = OpenLogDir {
            shared,
            registry,
            properties,
            may_lack_logs,
            logs_accounted_for: std::sync::Once::new(),
            recovered_journal_position,
        };
        Ok(LogDir { inner: Arc::new(inner) })
    }

    /// Like [`Self::open`], but on a thread of its own.
    pub fn open_in_background(
        env: &Env,
        path: PathBuf,
        identity: Identity,
        settings: Settings,
    ) -> Ticket<Result<LogDir, OpenError>> {
        let (sender, ticket) = oneshot::channel();
        let opening = OpenWorker { env: env.clone(), path, identity, settings, sender: Some(sender) };
        env.spawn.worker("open", Box::new(opening));
        ticket
    }

    /// Reads `meta.properties`, if the directory was formatted, and changes nothing. After an error the caller must not
    /// write to the directory either: it may be Kafka's, and Kafka would not start with foreign files in it.
    pub fn identify(env: &Env, path: &Path, identity: &Identity) -> Result<Option<MetaProperties>, MetaError> {
        let properties = meta_properties::read(&*env.disk, path, Some(identity))?;
        if properties.is_none() {
            meta_properties::check_not_used(&*env.disk, path)?;
        }
        Ok(properties)
    }

    pub fn properties(&self) -> &MetaProperties {
        &self.inner.properties
    }

    /// Whether the directory has ever had a tiered log. It is cheaper than asking each log.
    pub fn may_have_tiered_logs(&self) -> bool {
        self.properties().format >= crate::meta_properties::TIERED_FORMAT
            || self.shared().has_raised_format.load(std::sync::atomic::Ordering::Relaxed)
    }

    /// Upgrades the directory to the current format version, if it is older. Older builds then refuse to open it.
    pub fn upgrade_format(&self) -> Result<(), MetaError> {
        meta_properties::upgrade_format(&*self.inner.shared.env.disk, self.path(), self.properties())
    }

    /// Formats an empty log directory for a later [`Self::open`]. Blocks.
    pub fn format(
        env: &Env,
        path: &Path,
        identity: &Identity,
        settings: &Settings,
    ) -> Result<MetaProperties, OpenError> {
        Ok(claim(env, path, identity, || format(env, path, settings))?.0)
    }

    /// Kafka's `directory.id`.
    pub fn id(&self) -> TopicId {
        self.inner.properties.directory_id
    }

    /// Whether damage to the journal may have erased the records that created logs, so that a missing log may be lost.
    pub fn may_lack_logs(&self) -> bool {
        self.inner.may_lack_logs
    }

    /// Notes that every lost log has a placeholder or a replacement. Until a checkpoint has recorded those,
    /// [`Self::may_lack_logs`] holds after each restart too.
    pub fn note_logs_accounted_for(&self) {
        let shared = &self.inner.shared;
        // A directory that is closing may have refused to create a placeholder.
        if self.inner.may_lack_logs && shared.takes_appends() {
            self.inner.logs_accounted_for.call_once(|| {
                shared.removes_lost_logs_marker.store(true, std::sync::atomic::Ordering::Release);
                shared.want_checkpoint();
            });
        }
    }

    /// The value of [`Self::journal_position`] that recovery found at startup.
    pub fn recovered_journal_position(&self) -> u64 {
        self.inner.recovered_journal_position
    }

    /// The total number of damaged offset ranges in all logs.
    pub fn faulty_ranges(&self) -> usize {
        self.logs_among(&self.inner.shared.damaged).iter().map(|log| log.faulty_ranges().len()).sum()
    }

    pub(crate) fn logs_among(&self, ids: &LogIds) -> Vec<Arc<Log>> {
        self.inner.registry.among(ids)
    }

    pub fn path(&self) -> &Path {
        &self.inner.shared.path
    }

    pub(crate) fn registry(&self) -> &Arc<LogRegistry> {
        &self.inner.registry
    }

    pub(crate) fn shared(&self) -> &Arc<LogDirContext> {
        &self.inner.shared
    }

    /// All logs, except for stray logs and those being deleted.
    pub fn logs(&self) -> Vec<Arc<Log>> {
        self.inner.registry.logs()
    }

    pub fn logs_count(&self) -> usize {
        self.inner.registry.len()
    }

    pub fn log(&self, topic_id: TopicId, partition: i32) -> Option<Arc<Log>> {
        self.inner.registry.find(topic_id, partition)
    }

    /// Creates a log without waiting for the disk. The next group commit journals the creation before any data.
    pub fn create_log(
        &self,
        name: TopicPartition,
        topic_id: TopicId,
        config: LogConfig,
        listener: Option<Arc<dyn LogListener>>,
    ) -> Result<Arc<Log>, CreateError> {
        self.create_log_from(name, topic_id, Offset::ZERO, config, listener)
    }

    /// Creates a log whose start offset and high watermark are `start`. Earlier records are held elsewhere, for example
    /// in a snapshot or by the leader.
    pub fn create_log_from(
        &self,
        name: TopicPartition,
        topic_id: TopicId,
        start: Offset,
        config: LogConfig,
        listener: Option<Arc<dyn LogListener>>,
    ) -> Result<Arc<Log>, CreateError> {
        let prepare = |state: &mut LogState| {
            state.listener = listener;
            state.is_configured = true;
        };
        self.create_at(name, topic_id, start, prepare, config)
    }

    /// Creates a future log, to be filled from `source` in another log directory from offset `start` on. Retention and
    /// compaction skip it until it is configured.
    pub fn create_copy(
        &self,
        source: &Log,
        start: Offset,
        listener: Arc<dyn LogListener>,
    ) -> Result<Arc<Log>, CreateError> {
        let config = LogConfig { durability: Durability::Flush, ..source.state().config().clone() };
        let prepare = |state: &mut LogState| state.listener = Some(listener);
        self.create_at(source.name().clone(), source.topic_id(), start, prepare, config)
    }

    fn create_at(
        &self,
        name: TopicPartition,
        topic_id: TopicId,
        start: Offset,
        prepare: impl FnOnce(&mut LogState),
        config: LogConfig,
    ) -> Result<Arc<Log>, CreateError> {
        let shared = &self.inner.shared;
        if !shared.takes_appends() {
            return Err(CreateError::Offline);
        }
        let partition = name.partition;
        let now = Timestamp(shared.env.clock.wall_ms());
        let made = self.inner.registry.create(topic_id, partition, |log_id| {
            let directory = shared.path.join(log_dir_layout::log_dir_name(&name, log_id)).into();
            let summary = SegmentSummary::empty(start, now);
            let segment = Segment::new(&shared.files, directory, summary, index_settings(&config));
            let mut state = LogState::empty(start, segment, config);
            state.request(LogOperation::Create);
            prepare(&mut state);
            Log::new(shared.clone(), name, topic_id, log_id, start, state)
        });
        let log = made.map_err(|()| CreateError::Exists)?;
        log.enqueue(&mut log.state());
        shared.wake_committer();
        Ok(log)
    }

    /// Creates a placeholder for a lost log (see `may_lack_logs`). It rejects reads and appends.
    pub fn create_lost_log(
        &self,
        name: TopicPartition,
        topic_id: TopicId,
        config: LogConfig,
        listener: Option<Arc<dyn LogListener>>,
    ) -> Result<Arc<Log>, CreateError> {
        // The mark is there before any worker sees the log, so no commit or checkpoint has the log without it.
        let prepare = |state: &mut LogState| {
            state.listener = listener;
            state.is_configured = true;
            state.mark_lost();
        };
        let log = self.create_at(name, topic_id, Offset::ZERO, prepare, config)?;
        tracing::error!(log = %log.name(), "this log is lost: reads and appends are refused");
        Ok(log)
    }

    /// Deletes a log. The result arrives when the deletion is durable, and the files are removed later. A log with the
    /// same name and a new topic id may be created at once.
    pub fn delete_log(&self, log: &Log) -> Ticket<Result<(), Offline>> {
        if self.inner.registry.hide(log) {
            return log.delete();
        }
        let (sender, ticket) = oneshot::channel();
        let _ = sender.send(Ok(()));
        ticket
    }

    /// Marks a log as a stray, which the metadata does not know. It is not served, but its files are kept. The mark
    /// lasts until the next restart.
    pub fn keep_stray(&self, log: &Log) {
        // Retention skips logs that are not configured.
        log.state().is_configured = false;
        self.inner.registry.keep_stray(log);
    }

    /// Undoes [`Self::keep_stray`], unless the partition has another log here. The caller configures the log again.
    pub fn restore_stray(&self, log: &Log) -> bool {
        self.inner.registry.restore_stray(log)
    }

    /// The number of backups of truncated records in `set-aside/`. Removals by the operator show within a few seconds.
    pub fn set_aside_count(&self) -> usize {
        self.inner.shared.set_aside.get()
    }

    pub fn strays(&self) -> Vec<Arc<Log>> {
        self.inner.registry.strays()
    }

    pub fn strays_count(&self) -> usize {
        self.inner.registry.strays_count()
    }

    /// Whether the operator has created the file `drop-strays`, to delete logs that the cluster metadata does not know.
    pub fn is_to_drop_strays(&self) -> bool {
        // If the log directory cannot be read, no stray log is deleted.
        self.inner.shared.has_marker_file(log_dir_layout::DROP_STRAYS).unwrap_or(false)
    }

    pub fn has_dropped_strays(&self) {
        self.inner.shared.remove_marker_file(log_dir_layout::DROP_STRAYS);
    }

    /// Whether there is memory and disk space for a produce request of this size. Once admitted, it is not refused.
    pub fn admits(&self, bytes: usize) -> bool {
        let shared = &self.inner.shared;
        let settings = &shared.settings;
        let has_memory = shared.budget.admits(bytes);
        if !has_memory {
            settings.reached(RareState::MemoryFull);
        }
        has_memory && !shared.is_full() && shared.journal_admits(bytes)
    }

    /// Notified when `admits` may have become true, or a paused log resumes. Register for it before checking.
    pub fn capacity_changed(&self) -> &Notify {
        &self.inner.shared.budget.capacity_changed
    }

    /// Whether there is a shortage. Produce requests then get KAFKA_STORAGE_ERROR, while reads and deletions continue.
    pub fn refuses_produce(&self) -> bool {
        self.inner.shared.is_full()
    }

    /// Whether the disk is full, or has lacked space in the last minutes.
    pub fn is_short_of_space(&self) -> bool {
        self.inner.shared.is_short_of_space()
    }

    /// What has run out, while the directory refuses Produce requests.
    pub fn shortage(&self) -> Option<Shortage> {
        self.inner.shared.shortage()
    }

    /// Keeps at most this many segment files open, and never more than the settings allow. This does not block.
    pub fn limit_open_files(&self, files_max: usize) {
        let shared = self.inner.shared.clone();
        if shared.files.set_files_max(files_max.min(shared.settings.segment_files_max)) {
            drop(self.inner.shared.read_later(move || {
                // Segments with unsynced writes can be closed only after their sync.
                if shared.files.close_excess() {
                    shared.want_checkpoint();
                }
            }));
        }
    }

    pub fn is_offline(&self) -> bool {
        self.inner.shared.is_offline()
    }

    /// Whether [`Self::close`] was called. Operations then fail as if the directory were offline.
    pub fn is_closed(&self) -> bool {
        !self.inner.shared.takes_appends() && !self.is_offline()
    }

    /// Notified when the directory goes offline. Register for it before checking `is_offline`.
    pub fn failure(&self) -> &Notify {
        &self.inner.shared.failure
    }

    /// Reads a file slice on the disk reader thread, and verifies every batch.
    pub fn read_slice_cold(&self, slice: FileSlice) -> Ticket<Result<Bytes, ReadError>> {
        self.inner.shared.read_later(move || slice.read_checked())
    }

    /// Like [`Log::read`], but on the disk reader thread, which may block. The result is verified and in memory.
    pub fn read_cold(
        &self,
        log: &Arc<Log>,
        from: Offset,
        bytes_max: usize,
        up_to: Offset,
        minimum_one: bool,
    ) -> Ticket<Result<Read, ReadError>> {
        let into_memory = |slice: FileSlice| slice.read_checked().map(Slice::Memory);
        self.read_checked(log, move |log| log.read_blocking(from, bytes_max, up_to, minimum_one), into_memory)
    }

    /// Like [`Self::read_cold`], but returns verified file slices, to be sent with `sendfile`.
    pub fn find_cold(
        &self,
        log: &Arc<Log>,
        from: Offset,
        bytes_max: usize,
        up_to: Offset,
        minimum_one: bool,
    ) -> Ticket<Result<Read, ReadError>> {
        self.read_checked(log, move |log| log.read_blocking(from, bytes_max, up_to, minimum_one), FileSlice::checked)
    }

    /// Drops up to `size_bytes` before the batch at `end` from the page cache, as far as they are in that batch's segment.
    /// This is a hint: it happens later on the disk reader thread, and errors are ignored.
    pub fn evict_cached(&self, log: &Arc<Log>, end: Offset, size_bytes: u64) {
        let log = log.clone();
        drop(self.inner.shared.read_later(move || {
            let slices = log.read_blocking(end, 1, Offset(i64::MAX), true).map(|read| read.slices).unwrap_or_default();
            if let Some(Slice::File(slice)) = slices.first() {
                drop(slice.file.evict_cached(slice.position.saturating_sub(size_bytes)..slice.position));
            }
        }));
    }

    fn read_checked(
        &self,
        log: &Arc<Log>,
        find: impl Fn(&Log) -> Result<Read, ReadError> + Send + 'static,
        check: fn(FileSlice) -> Result<Slice, ReadError>,
    ) -> Ticket<Result<Read, ReadError>> {
        let log = log.clone();
        self.inner.shared.read_later(move || {
            let read = || {
                let mut read = find(&log)?;
                let check = |slice| if let Slice::File(file) = slice { check(file) } else { Ok(slice) };
                read.slices = read.slices.into_iter().map(check).collect::<Result<_, _>>()?;
                read.size_bytes = read.slices.iter().map(Slice::size_bytes).sum();
                Ok(read)
            };
            // If the first read hit damage, it has marked that range, and the second read skips it.
            read().or_else(|error| if error == ReadError::Cold { read() } else { Err(error) })
        })
    }

    /// The memory used by all logs for batches that are not yet written to segments.
    pub fn memory_in_use(&self) -> usize {
        self.inner.shared.budget.used()
    }

    /// The limit on the memory for batches that are not yet written to segments, over all logs.
    pub fn memory_bytes_max(&self) -> usize {
        self.inner.shared.settings.memory_bytes_max
    }

    /// Background work reports each step of about one writeback window here, and gets the time before which it must not
    /// take the next one. There is no such time unless the volume has lately stalled some background work.
    pub fn next_background_step(&self, size_bytes: u64, began: env::Instant) -> Option<env::Instant> {
        let shared = &self.inner.shared;
        let now = shared.env.clock.now();
        let pause = shared.pacer.lock().pause_after(size_bytes, began, now);
        (!pause.is_zero()).then(|| now + pause)
    }

    pub fn commit_times(&self) -> CommitTimes {
        self.inner.shared.commit_times()
    }

    pub fn counters(&self) -> Counters {
        self.inner.shared.counters()
    }

    pub fn settings(&self) -> &Settings {
        &self.inner.shared.settings
    }

    /// Updates the log cleaner's settings. A new dedupe buffer size applies from the next run, the others at once.
    pub fn configure_compaction(&self, settings: CompactionSettings) {
        let shared = &self.inner.shared;
        let previous = std::mem::replace(&mut *shared.compaction.lock(), settings);
        if previous != settings {
            shared.wake_cleaner();
        }
    }

    /// Says whether Kafka may yet copy or load these logs. From its next run on, the cleaner then writes nothing that
    /// Kafka cannot load.
    pub fn set_takeover_open(&self, is_open: bool) {
        self.inner.shared.is_takeover_open.store(is_open, std::sync::atomic::Ordering::Relaxed);
    }

    /// Makes the log cleaner check for work now, without waiting for its backoff.
    pub fn compact(&self) {
        self.inner.shared.want_compaction();
    }

    /// Requests a checkpoint now.
    pub fn checkpoint(&self) {
        self.inner.shared.want_checkpoint();
    }

    /// Shuts down cleanly: rejects appends, flushes, writes a checkpoint, stops the threads and unlocks the directory.
    pub fn close(&self) -> Ticket<Result<(), Offline>> {
        let shared = &self.inner.shared;
        let (sender, ticket) = oneshot::channel();
        if shared.begin_closing() {
            shared.work.lock().closing = Some(sender);
            shared.budget.capacity_changed.notify_waiters();
            shared.scrubber.wake();
            shared.wake_cleaner();
            shared.wake_flusher();
        } else {
            let _ = sender.send(Err(Offline));
        }
        ticket
    }
}

/// A formatted log directory that is locked for as long as this value exists, but whose logs are not opened.
pub struct LockedLogDir {
    env: Env,
    path: PathBuf,
    properties: MetaProperties,
    _lock: Box<dyn Lock>,
}

impl LockedLogDir {
    /// Locks the directory (blocking). Returns `None` if Ottla has never formatted it.
    pub fn take(env: &Env, path: &Path, identity: &Identity) -> Result<Option<LockedLogDir>, OpenError> {
        if meta_properties::read(&*env.disk, path, Some(identity))?.is_none_or(|properties| properties.is_prepared()) {
            return Ok(None);
        }
        let lock = lock(env, path)?;
        // The file is read again, since the previous holder of the lock may have changed it.
        let Some(properties) = meta_properties::read(&*env.disk, path, Some(identity))? else { return Ok(None) };
        Ok(Some(LockedLogDir { env: env.clone(), path: path.to_owned(), properties, _lock: lock }))
    }

    pub fn path(&self) -> &Path {
        &self.path
    }

    pub fn properties(&self) -> &MetaProperties {
        &self.properties
    }

    /// See [`LogDir::upgrade_format`].
    pub fn upgrade_format(&self) -> Result<(), MetaError> {
        meta_properties::upgrade_format(&*self.env.disk, &self.path, &self.properties)
    }
}

fn lock(env: &Env, path: &Path) -> Result<Box<dyn Lock>, OpenError> {
    match env.disk.lock(path, log_dir_layout::LOCK) {
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            Err(OpenError::Locked { directory: path.display().to_string() })
        }
        other => other.map_err(|error| io_error(path, &error)),
    }
}

/// Locks a directory that holds no topic logs, such as the metadata directory, and writes `meta.properties` if needed.
pub fn claim_without_logs(
    env: &Env,
    path: &Path,
    identity: &Identity,
) -> Result<(MetaProperties, Box<dyn Lock>), OpenError> {
    claim(env, path, identity, || Ok(()))
}

/// Formats a new directory of a node that replaces one of Kafka's, and leaves any other directory as it is. Without
/// `settings` it is for no topic logs. `directory_id` takes the place of a random or prepared id.
pub fn format_for_takeover(
    env: &Env,
    path: &Path,
    identity: &Identity,
    settings: Option<&Settings>,
    directory_id: Option<TopicId>,
) -> Result<(), OpenError> {
    if LogDir::identify(env, path, identity)?.is_some_and(|properties| !properties.is_prepared()) {
        return Ok(());
    }
    let mark = |new: MetaProperties| MetaProperties {
        is_takeover: true,
        directory_id: directory_id.unwrap_or(new.directory_id),
        ..new
    };
    claim_as(env, path, identity, || settings.map_or(Ok(()), |settings| format(env, path, settings)), mark).map(drop)
}

fn claim(
    env: &Env,
    path: &Path,
    identity: &Identity,
    format: impl FnOnce() -> Result<(), OpenError>,
) -> Result<(MetaProperties, Box<dyn Lock>), OpenError> {
    claim_as(env, path, identity, format, |new| new)
}

/// Locks the directory, and formats it if it is new. `adjust` has the last word on the properties of a new one.
fn claim_as(
    env: &Env,
    path: &Path,
    identity: &Identity,
    format: impl FnOnce() -> Result<(), OpenError>,
    adjust: impl FnOnce(MetaProperties) -> MetaProperties,
) -> Result<(MetaProperties, Box<dyn Lock>), OpenError> {
    env::disk::create_dir_all(&*env.disk, path).map_err(|error| io_error(path, &error))?;
    let lock = lock(env, path)?;
    let properties = match meta_properties::read(&*env.disk, path, Some(identity))? {
        Some(properties) if !properties.is_prepared() => properties,
        prepared => {
            env::disk::sync_parents(&*env.disk, path);
            format()?;
            let properties = adjust(meta_properties::new(env, identity, prepared.as_ref()));
            meta_properties::replace(&*env.disk, path, &properties)?;
            properties
        }
    };
    Ok((properties, lock))
}

/// A background task that opens a log directory in a single step, however long recovery takes.
struct OpenWorker {
    env: Env,
    path: PathBuf,
    identity: Identity,
    settings: Settings,
    sender: Option<TicketSender<Result<LogDir, OpenError>>>,
}

impl Worker for OpenWorker {
    fn step(&mut self) -> Next {
        if let Some(sender) = self.sender.take() {
            let opened = LogDir::open(&self.env, &self.path, &self.identity, self.settings.clone());
            resolve(sender, opened);
        }
        Next::Stop
    }
}

/// Creates and syncs two checkpoints and the first journal file, replacing leftovers of an interrupted attempt. The
/// caller then writes `meta.properties`, which marks the formatting as complete.
fn format(env: &Env, path: &Path, settings: &Settings) -> Result<(), OpenError> {
    meta_properties::check_not_used(&*env.disk, path)?;
    format_with_logs(&*env.disk, path, settings, &CheckpointBuilder::new(), 1)
}

/// Like `format`, with the entries of logs whose segments exist already. Their ids are below `next_log_id`.
pub(crate) fn format_with_logs(
    disk: &dyn env::Disk,
    path: &Path,
    settings: &Settings,
    logs: &CheckpointBuilder,
    next_log_id: u64,
) -> Result<(), OpenError> {
    crate::last_commit::remove(disk, path).map_err(|error| io_error(path, &error))?;
    let journal = path.join(log_dir_layout::JOURNAL);
    match disk.create_dir(&journal) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => return Err(io_error(&journal, &error)),
        _ => {}
    }
    for entry in disk.read_dir(&journal).map_err(|error| io_error(&journal, &error))? {
        let file = journal.join(&entry.name);
        disk.remove_file(&file).map_err(|error| io_error(&file, &error))?;
    }
    for (index, name) in log_dir_layout::CHECKPOINTS.into_iter().enumerate() {
        let file_path = path.join(name);
        let io = |error: std::io::Error| io_error(&file_path, &error);
        match disk.remove_file(&file_path) {
            Err(error) if error.kind() != ErrorKind::NotFound => return Err(io(error)),
            _ => {}
        }
        let start = JournalCursor {
            number: 1,
            incarnation: 0,
            previous_crc: 0,
            place: JournalPosition { file_number: 0, at: 0 },
        };
        let bytes = logs.clone().finish(&CheckpointHeader {
            sequence: index as u64 + 1,
            next_log_id,
            journal_start: start,
            durable_commit: 0,
            journal_file_bytes: settings.new_journal_file_bytes(),
            is_clean: true,
            entries: 0,
        });
        let file = disk.open(&file_path, OpenOptions::CREATE_NEW).map_err(io)?;
        file.write_all_at(&[IoSlice::new(&bytes)], 0).map_err(io)?;
        file.sync_data().map_err(io)?;
    }
    create_journal_file(disk, &journal, settings.new_journal_file_bytes(), &mut JournalFiles::default())?;
    sync_dir(disk, path)
}

impl fmt::Debug for LogDir {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "LogDir({})", self.path().display())
    }
}

impl fmt::Display for CreateError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            CreateError::Exists => f.write_str("the directory has this partition already"),
            CreateError::Offline => f.write_str("the log directory is offline"),
        }
    }
}

impl std::error::Error for CreateError {}
