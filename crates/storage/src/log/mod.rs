//! The log of one replica: its segments, followed by a tail of recent batches in memory. Every change happens under one
//! briefly held lock, and no disk I/O happens under that lock.
mod append;
mod cleaner_pause;
pub(crate) mod damaged_offset_ranges;
mod file_checks;
pub(crate) mod mirroring;
mod placeholders;
mod read;
mod read_failures;
pub(crate) mod repair;
mod retention_hold;
mod segment_replacement;
mod size_lookup;
pub(crate) mod state;
mod tiering;
mod timestamp_lookup;
mod transaction_verification;
mod truncation_and_deletion;
mod verification;

use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};
use std::sync::{Arc, Weak};

pub use append::{AppendError, AppendedBatch};
pub use cleaner_pause::CleanerPause;
use env::sync::Mutex;
use planted_bugs::planted;
pub use read::{FileSlice, Read, ReadError, Slice};
use record::{LeaderEpoch, Offset, ProducerId, Timestamp, TopicId, TopicPartition};
pub(crate) use state::{AppendGate, LockedLogState, LogOperation, LogState};
pub use transaction_verification::VerificationGuard;
pub(crate) use transaction_verification::Verifications;
pub(crate) use truncation_and_deletion::resolve;
pub use truncation_and_deletion::{LogStartError, TruncateError};
pub use verification::{VerifiedBatch, VerifiedStep, VerifyCursor};

use crate::leader_epochs::LeaderEpochs;
use crate::log_dir_shared_state::LogDirContext;
use crate::producer_state::{AbortedTransaction, ProducerEntry};
use crate::settings::LogConfig;

/// Receives a log's events. The committer, flusher and cleaner threads call it without holding any storage lock.
pub trait LogListener: Send + Sync {
    fn acknowledged_end_advanced(&self, acknowledged_end: Offset);
    fn went_offline(&self);
    /// DeleteRecords or retention has advanced the log start offset, or a restore has lowered it.
    fn log_start_advanced(&self) {}
    /// Whether this replica is currently a follower.
    fn is_follower(&self) -> bool {
        false
    }
    /// Whether this replica leads, and its ISR is below `min.insync.replicas`.
    fn is_under_min_isr(&self) -> bool {
        false
    }
    /// Whether another replica is copying this log below `end`, and so needs its tombstones and transaction markers.
    fn is_copied_below(&self, _end: Offset, _now: env::Instant) -> bool {
        false
    }
}

/// The offsets of a log. `tiered_start <= log_start <= durable_end <= log_end`, except briefly while the log is emptied
/// and restarted at a higher offset.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct LogOffsets {
    /// The start of the partition, which clients see. It equals `log_start`, unless the log is tiered.
    pub tiered_start: Offset,
    /// The first offset on this disk.
    pub log_start: Offset,
    pub log_end: Offset,
    pub durable_end: Offset,
}

pub struct Log {
    pub(crate) shared: Arc<LogDirContext>,
    me: Weak<Log>,
    name: TopicPartition,
    topic_id: TopicId,
    log_id: u64,
    directory: Arc<Path>,
    high_watermark: AtomicI64,
    /// See [`Self::has_got_given_up_batches`].
    has_got_given_up_batches: AtomicBool,
    state: Mutex<LogState>,
}

impl Log {
    pub(crate) fn new(
        shared: Arc<LogDirContext>,
        name: TopicPartition,
        topic_id: TopicId,
        log_id: u64,
        high_watermark: Offset,
        mut state: LogState,
    ) -> Arc<Log> {
        shared.demand.note_log(&mut state);
        state.charge_producers_to(shared.producer_memory.clone());
        let directory = state.files().active().directory().clone();
        if state.concerns_cleaner() {
            shared.cleanable.insert(log_id);
        }
        if !state.faulty.is_empty() {
            shared.damaged.insert(log_id);
        }
        Arc::new_cyclic(|me| Log {
            shared,
            directory,
            me: me.clone(),
            name,
            topic_id,
            log_id,
            high_watermark: AtomicI64::new(high_watermark.0),
            has_got_given_up_batches: AtomicBool::new(false),
            state: Mutex::new(state),
        })
    }

    pub fn name(&self) -> &TopicPartition {
        &self.name
    }

    pub fn topic_id(&self) -> TopicId {
        self.topic_id
    }

    pub fn directory(&self) -> Arc<Path> {
        self.directory.clone()
    }

    /// The log id, which is unique in the log directory and never reused.
    pub fn log_id(&self) -> u64 {
        self.log_id
    }

    pub(crate) fn state(&self) -> LockedLogState<'_> {
        LockedLogState::new(self.state.lock())
    }

    pub fn set_listener(&self, listener: Arc<dyn LogListener>) {
        self.state().listener = Some(listener);
    }

    /// Whether the log's creation is durable in the journal, so that the log survives a restart.
    pub fn is_recorded(&self) -> bool {
        self.state().lsn() > 0
    }

    pub fn ends(&self) -> LogOffsets {
        self.state().ends().public()
    }

    /// The offset below which this replica has stored the records safely enough to acknowledge them.
    pub fn acknowledged_end(&self) -> Offset {
        let state = self.state();
        planted!(AcknowledgeRelaxedBeforeWrite in self.shared.settings if state.is_relaxed() => {
            return state.ends().log_end;
        });
        state.acknowledged_end()
    }

    /// Raises the log's high watermark. [`Self::truncate_to`] never goes below it, even after a restart, since
    /// checkpoints store it.
    pub fn learn_high_watermark(&self, offset: Offset) {
        if offset <= self.high_watermark_learned() {
            return;
        }
        let mut state = self.state();
        // The caller may not know yet that the log was truncated.
        let offset = offset.min(state.ends().log_end);
        if self.high_watermark.fetch_max(offset.0, Ordering::Relaxed) < offset.0
            && state.producers.first_unstable_offset().is_some()
        {
            state.producers.high_watermark_moved(offset);
        }
    }

    pub fn high_watermark_learned(&self) -> Offset {
        Offset(self.high_watermark.load(Ordering::Relaxed))
    }

    /// Replaces the configuration. It applies from the next journal commit, append, roll or retention check on.
    pub fn configure(&self, mut config: LogConfig) {
        let mut state = self.state();
        planted!(SwitchWithoutSync in self.shared.settings if state.is_relaxed() => {
            config.durability = state.config().durability;
        });
        state.configure(config);
        if state.concerns_cleaner() {
            self.shared.cleanable.insert(self.log_id);
        }

        let was_searched = std::mem::take(&mut state.has_searched_files);
        drop(state);
        if was_searched {
            let (disk, directory) = (self.shared.env.disk.clone(), self.directory());
            drop(self.shared.read_later(move || crate::searched_files::remove(&*disk, &directory)));
        }
    }

    pub fn end_offset_for_epoch(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Offset)> {
        let state = self.state();
        state.epochs.end_offset_for(epoch, state.ends().log_end)
    }

    pub fn epochs(&self) -> LeaderEpochs {
        self.state().epochs.clone()
    }

    pub fn epoch_at(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.state().epochs.epoch_for(offset)
    }

    pub fn latest_epoch(&self) -> Option<LeaderEpoch> {
        self.state().epochs.latest().map(|latest| latest.epoch)
    }

    /// Records that `epoch` begins at offset `start`. A new leader calls this before its first append.
    pub fn assign_epoch(&self, epoch: LeaderEpoch, start: Offset) {
        let mut state = self.state();
        state.epochs.assign(epoch, start);
        state.producer_charge.lead_from(start);
        let log_end = state.ends().log_end;
        self.limit_removal_horizon(&mut state, log_end);
    }

    /// Copies the producer state and the lines in `removal-horizons` of `source` before this fully caught-up future log
    /// replaces it. Batches removed by compaction or DeleteRecords were never copied, but producers may still retry them.
    /// [`Self::has_durable_producers`] reports when the state is durable.
    pub fn inherit_producers_of(&self, source: &Log) {
        let mut producers = source.state().producers.clone();
        producers.high_watermark_moved(self.high_watermark_learned());
        self.inherit_copied_compaction(source);

        let horizon = source.removal_horizon();
        let mut state = self.state();
        state.compaction.horizon = horizon;
        if producers.end() == state.producers.end() && producers != state.producers {
            state.producers = producers;
            state.compaction.checkpointed.producers_learned();
            drop(state);
            self.shared.want_checkpoint();
        }
    }

    /// Whether this log's whole producer state and its lines in `removal-horizons` would survive a restart. It has those
    /// lines written if not.
    pub fn has_durable_producers(&self) -> bool {
        let end = self.removal_horizon().end;
        (end == Offset::ZERO || self.store_removal_horizon(end))
            && self.store_copied_compaction()
            && !self.state().compaction.checkpointed.lacks_producers()
    }

    pub(crate) fn start_and_config(&self) -> (Offset, LogConfig) {
        let state = self.state();
        (state.ends().log_start, state.config().clone())
    }

    /// Whether compaction may have removed records from the log's current offset range.
    pub(crate) fn was_compacted(&self) -> bool {
        self.state().was_compacted()
    }

    /// See [`LogListener::is_copied_below`]. The caller must not hold the log's lock.
    pub(crate) fn is_copied_below(&self, end: Offset) -> bool {
        let listener = self.state().listener.clone();
        listener.is_some_and(|listener| listener.is_copied_below(end, self.shared.env.clock.now()))
    }

    /// Suspends compaction until `end_copy`: a copy that spans a compaction could have a key but miss its tombstone.
    /// Returns [`Self::rewrites`], which increases if a compaction already in progress completes.
    pub fn begin_copy(&self) -> u64 {
        let mut state = self.state();
        state.compaction.set_being_copied(true);
        state.compaction.rewrites()
    }

    /// Forbids truncations until `end_copy`, since the copy that replaces this log would undo them. Returns false, and
    /// changes nothing, if one is in progress or [`Self::rewrites`] is no longer `rewrites`.
    pub fn seal(&self, rewrites: u64) -> bool {
        let mut state = self.state();
        let is_unchanged = state.gate() == AppendGate::Open && state.compaction.rewrites() == rewrites;
        state.compaction.is_sealed |= is_unchanged;
        is_unchanged
    }

    /// Whether a truncation or a change of durability is in progress.
    pub fn is_paused(&self) -> bool {
        self.state().gate() == AppendGate::Paused
    }

    pub fn end_copy(&self) {
        self.state().compaction.set_being_copied(false);
    }

    /// How many truncations (partial or full) and compactions have changed the log. A copy to another log directory
    /// must restart if this changes.
    pub fn rewrites(&self) -> u64 {
        self.state().compaction.rewrites()
    }

    pub fn size_bytes(&self) -> u64 {
        self.state().files().segments.iter().map(|segment| u64::from(segment.summary().size_bytes)).sum()
    }

    pub fn segments(&self) -> usize {
        self.state().files().segments.len()
    }

    /// The offset at which the newest segment begins.
    pub fn active_base_offset(&self) -> Offset {
        self.state().files().active().base_offset()
    }

    pub fn active_producers(&self) -> Vec<(ProducerId, ProducerEntry)> {
        self.state().producers.producers().map(|(id, entry)| (id, entry.clone())).collect()
    }

    /// Returns the number of producers, and the oldest last timestamp among those with an open transaction.
    pub fn producers_summary(&self) -> (usize, Option<Timestamp>) {
        let state = self.state();
        let open = state.producers.producers().filter(|(_, entry)| entry.txn_first_offset.is_some());
        (state.producers.len(), open.map(|(_, entry)| entry.last_timestamp).min())
    }

    /// Returns the producer, the first offset and the last timestamp of each open transaction.
    pub fn open_transactions(&self) -> Vec<(ProducerId, Offset, Timestamp)> {
        let state = self.state();
        let producers = state.producers.producers();
        producers.filter_map(|(id, entry)| Some((id, entry.txn_first_offset?, entry.last_timestamp))).collect()
    }

    pub fn has_open_transaction(&self, id: ProducerId) -> bool {
        self.state().producers.producer(id).is_some_and(|entry| entry.txn_first_offset.is_some())
    }

    pub fn first_unstable_offset(&self) -> Option<Offset> {
        self.state().producers.first_unstable_offset()
    }

    /// Like [`Self::first_unstable_offset`], but without the transactions whose markers only wait for their replication.
    pub fn first_undecided_offset(&self) -> Option<Offset> {
        self.state().producers.first_undecided_offset()
    }

    /// Returns the aborted transactions with records in `range`, for `read_committed` fetches. Fails if `range` begins
    /// below the log start offset, where they are no longer known; the caller must then discard what it has read.
    pub fn aborted_transactions(&self, range: Range<Offset>) -> Result<Vec<AbortedTransaction>, ReadError> {
        let state = self.state();
        let LogOffsets { tiered_start, log_start, log_end, .. } = state.ends().public();
        match range.start < log_start {
            true => Err(ReadError::OutOfRange { log_start: tiered_start, log_end }),
            false => Ok(state.producers.aborted_within(range)),
        }
    }

    /// Like [`Self::aborted_transactions`] for records that were read after [`Self::rewrites`] returned `rewrites`. Returns
    /// `None` if they must be read again, since a compaction may have taken their transactions off the list meanwhile.
    pub fn aborted_unless_rewritten(
        &self,
        range: Range<Offset>,
        rewrites: u64,
    ) -> Result<Option<Vec<AbortedTransaction>>, ReadError> {
        let aborted = self.aborted_transactions(range)?;
        Ok((self.rewrites() == rewrites).then_some(aborted))
    }

    /// Whether all appends and operations are durable and, unless `leaves_tail` is set, written to segments.
    pub(crate) fn is_settled(&self, leaves_tail: bool) -> bool {
        let state = self.state();
        let is_written = state.gate() == AppendGate::Deleted
            || (leaves_tail || state.tail().is_empty()) && state.ends().durable_end == state.ends().log_end;
        is_written && !state.has_operations() && !state.queues.is_with_committer() && !state.is_truncating()
    }

    /// Queues the log for the next group commit to the journal. The caller holds the log's lock.
    pub(crate) fn enqueue(&self, state: &mut LogState) {
        let is_new = state.queues.join_committer();
        let is_large = state.queues.join_large(self.shared.settings.direct_bytes_min());
        if is_new || is_large {
            let mut queue = self.shared.queue.lock();
            if is_new {
                queue.touched.push(self.me.clone());
            }
            if is_large {
                queue.large.push(self.me.clone());
            }
        }
    }
}

impl std::fmt::Debug for Log {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Log({}, {})", self.name, self.log_id)
    }
}
