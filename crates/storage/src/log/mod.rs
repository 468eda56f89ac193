//! One replica's log: segments, and a tail in memory behind them. Every change happens under one short lock, and no
//! disk call is made under that lock. The ends of other replicas are not known here.
mod append;
pub(crate) mod faulty_ranges;
mod operations;
mod read;
mod segment_replacement;
pub(crate) mod state;
mod timestamp_lookup;
mod transaction_verification;

use std::ops::Range;
use std::path::Path;
use std::sync::atomic::{AtomicI64, Ordering};
use std::sync::{Arc, Weak};

pub use append::{AppendError, AppendedBatch};
pub(crate) use operations::resolve;
pub use operations::{LogStartError, TruncateError};
use parking_lot::Mutex;
pub use read::{FileSlice, Read, ReadError, Slice};
use record::{LeaderEpoch, Offset, ProducerId, Timestamp, TopicId, TopicPartition};
pub(crate) use state::{AppendGate, LockedLogState, LogOperation, LogState};
pub use transaction_verification::VerificationGuard;
pub(crate) use transaction_verification::Verifications;

use crate::context::LogDirContext;
use crate::layout;
use crate::leader_epochs::LeaderEpochs;
use crate::producer_state::{AbortedTransaction, ProducerEntry};
use crate::settings::{LogConfig, Mutant};

/// The committer and the flusher call a listener with no lock of the engine held.
pub trait LogListener: Send + Sync {
    fn acknowledged_end_advanced(&self, acknowledged_end: Offset);
    fn went_offline(&self);
    /// Whether the log's replica does not lead its partition.
    fn is_follower(&self) -> bool {
        false
    }
}

/// `log_start <= durable_end <= log_end`, except that a log start may lie above both for the moment in which the log is
/// being reset to it.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct LogOffsets {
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
    state: Mutex<LogState>,
}

impl Log {
    pub(crate) fn new(
        shared: Arc<LogDirContext>,
        name: TopicPartition,
        topic_id: TopicId,
        log_id: u64,
        high_watermark: Offset,
        state: LogState,
    ) -> Arc<Log> {
        let directory = shared.path.join(layout::log_dir_name(&name, log_id)).into();
        Arc::new_cyclic(|me| Log {
            shared,
            directory,
            me: me.clone(),
            name,
            topic_id,
            log_id,
            high_watermark: AtomicI64::new(high_watermark.0),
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

    /// Unique in the log directory, and never used twice.
    pub fn log_id(&self) -> u64 {
        self.log_id
    }

    pub(crate) fn state(&self) -> LockedLogState<'_> {
        LockedLogState::new(self.state.lock())
    }

    pub fn set_listener(&self, listener: Arc<dyn LogListener>) {
        self.state().listener = Some(listener);
    }

    /// The journal has the log's creation, so a start finds the log.
    pub fn is_recorded(&self) -> bool {
        self.state().lsn() > 0
    }

    pub fn ends(&self) -> LogOffsets {
        self.state().ends().public()
    }

    /// This replica acknowledges everything below.
    pub fn acknowledged_end(&self) -> Offset {
        let state = self.state();
        if self.shared.settings.has(Mutant::AcknowledgeRelaxedBeforeWrite) && state.is_relaxed() {
            return state.ends().log_end;
        }
        state.acknowledged_end()
    }

    /// Everything below `offset` is committed. [`Self::truncate_to`] does not go below it (invariant 9), also after a
    /// restart, since checkpoints keep the high watermark.
    pub fn learn_high_watermark(&self, offset: Offset) {
        if offset <= self.high_watermark_learned() {
            return;
        }
        let mut state = self.state();
        // The caller may not know yet that the log was cut.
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

    /// The new configuration counts from the next group, append, roll or check of retention on.
    pub fn configure(&self, mut config: LogConfig) {
        let mut state = self.state();
        if self.shared.settings.has(Mutant::SwitchWithoutSync) && state.is_relaxed() {
            config.durability = state.config().durability;
        }
        state.configure(config);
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

    /// A leader calls this first in its epoch: appends from `start` on belong to `epoch`.
    pub fn assign_epoch(&self, epoch: LeaderEpoch, start: Offset) {
        self.state().epochs.assign(epoch, start);
    }

    /// Takes over what `source` knows of its producers, before this log, a whole copy, takes its place. Batches that
    /// compaction or DeleteRecords has removed were never copied, and producers may send them again.
    /// [`Self::has_durable_producers`] tells when the knowledge is durable.
    pub fn inherit_producers_of(&self, source: &Log) {
        let mut producers = source.state().producers.clone();
        producers.high_watermark_moved(self.high_watermark_learned());
        let mut state = self.state();
        if producers.end() == state.producers.end() && producers != state.producers {
            state.producers = producers;
            state.compaction.checkpointed.producers_learned();
            drop(state);
            self.shared.want_checkpoint();
        }
    }

    /// Whether a start would find everything that this log knows of its producers.
    pub fn has_durable_producers(&self) -> bool {
        !self.state().compaction.checkpointed.lacks_producers()
    }

    pub(crate) fn start_and_config(&self) -> (Offset, LogConfig) {
        let state = self.state();
        (state.ends().log_start, state.config().clone())
    }

    /// Whether compaction may have removed records between those that the log still holds.
    pub(crate) fn was_compacted(&self) -> bool {
        self.state().was_compacted()
    }

    /// No compaction begins until `end_copy`: a copy made partly before and partly after a compaction may lack the
    /// tombstone of a key that it has. Returns [`Self::rewrites`], which a compaction that is under way raises when it
    /// ends.
    pub fn begin_copy(&self) -> u64 {
        let mut state = self.state();
        state.compaction.set_being_copied(true);
        state.compaction.rewrites()
    }

    pub fn end_copy(&self) {
        self.state().compaction.set_being_copied(false);
    }

    /// How often a truncation, a reset or a compaction has changed what the log holds. Whoever copies the log begins
    /// anew when the number has changed.
    pub fn rewrites(&self) -> u64 {
        self.state().compaction.rewrites()
    }

    pub fn size_bytes(&self) -> u64 {
        self.state().files().segments.iter().map(|segment| u64::from(segment.summary().size_bytes)).sum()
    }

    pub fn segments(&self) -> usize {
        self.state().files().segments.len()
    }

    pub fn active_producers(&self) -> Vec<(ProducerId, ProducerEntry)> {
        self.state().producers.producers().map(|(id, entry)| (id, entry.clone())).collect()
    }

    /// The number of producers, and the oldest last timestamp of those with an open transaction.
    pub fn producers_summary(&self) -> (usize, Option<Timestamp>) {
        let state = self.state();
        let open = state.producers.producers().filter(|(_, entry)| entry.txn_first_offset.is_some());
        (state.producers.len(), open.map(|(_, entry)| entry.last_timestamp).min())
    }

    pub fn first_unstable_offset(&self) -> Option<Offset> {
        self.state().producers.first_unstable_offset()
    }

    /// Aborted transactions with records in the range: readers of committed data skip their records. Below the log
    /// start they are forgotten, so a reader must not deliver what it has read there.
    pub fn aborted_transactions(&self, range: Range<Offset>) -> Result<Vec<AbortedTransaction>, ReadError> {
        let state = self.state();
        let LogOffsets { log_start, log_end, .. } = state.ends().public();
        match range.start < log_start {
            true => Err(ReadError::OutOfRange { log_start, log_end }),
            false => Ok(state.producers.aborted_within(range)),
        }
    }

    /// Everything that was appended or asked for is durable and in the segments. With `leaves_tail` the journal is
    /// enough.
    pub(crate) fn is_settled(&self, leaves_tail: bool) -> bool {
        let state = self.state();
        let is_written = state.gate() == AppendGate::Deleted
            || (leaves_tail || state.tail().is_empty()) && state.ends().durable_end == state.ends().log_end;
        is_written && !state.has_operations() && !state.queues.is_with_committer() && !state.is_truncating()
    }

    /// Puts the log into the committer's queue. Called under the log's lock.
    pub(crate) fn enqueue(&self, state: &mut LogState) {
        let is_new = state.queues.join_committer();
        let is_large = state.queues.join_large(self.shared.settings.direct_bytes);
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
