//! What an operator may choose of the log engine: sizes and times of one directory, and of one log. The rules of messages
//! (`max.message.bytes`, timestamps, codecs) are `validate::Rules`; they are looked at before the engine is.
use std::time::Duration;

use crate::rare_states::RareState;
#[cfg(feature = "mutants")]
use crate::rare_states::RareStateCounts;

/// Settings of one log directory. Only those of compaction can change while it is open.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The size of a journal file. A group never spans two.
    pub journal_file_bytes: u64,
    /// The journal grows file by file up to this. It must be more than four times `checkpoint_bytes`, or commits wait
    /// for checkpoints.
    pub journal_bytes_max: u64,
    /// A checkpoint begins once the journal has grown by this much since the last.
    pub checkpoint_bytes: u64,
    /// A group takes at most this much, or one batch if that is larger.
    pub commit_bytes_max: usize,
    /// The memory of all tails together. Beyond it [`crate::LogDir::admits`] says no.
    pub memory_bytes_max: usize,
    /// A tail is written to its segment once it has this much.
    pub segment_write_bytes: usize,
    /// A smaller tail is written after this time.
    pub segment_write_delay: Duration,
    /// A snapshot of a log's producers is written each time that this much was appended.
    pub snapshot_bytes: u64,
    /// A group without a successor is sealed by an empty one after this time.
    pub seal_after: Duration,
    /// A log's share of a group from this size on goes straight to its segment. A sync of a growing file waits for its
    /// data, its inode and its extents, one after the other, and costs the CPU as much as writing 100 KiB twice.
    pub direct_bytes: usize,
    /// A direct piece has batches of at least this size on average. Many small ones are faster through the journal,
    /// whose sync has no growing file to wait for.
    pub direct_batch_bytes: usize,
    /// How many segments keep their files open, beside those that have unsynced bytes or a reader.
    pub open_segments_max: usize,
    /// Threads that sync the files of direct pieces, beside the committer.
    pub syncers: usize,
    /// `log.retention.check.interval.ms`
    pub retention_check: Duration,
    /// `producer.id.expiration.check.interval.ms`
    pub producer_expiration_check: Duration,
    /// These count until [`crate::LogDir::configure_compaction`] replaces them.
    pub compaction: CompactionSettings,
    /// Produces are refused if less space than this is free, beside what is not yet flushed.
    pub free_bytes_min: u64,
    /// A planted bug, which the tests must find.
    #[cfg(feature = "mutants")]
    pub mutant: Option<Mutant>,
    /// Counts rare states.
    #[cfg(feature = "mutants")]
    pub reached: RareStateCounts,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            journal_file_bytes: 32 << 20,
            journal_bytes_max: 1 << 30,
            checkpoint_bytes: 256 << 20,
            commit_bytes_max: 4 << 20,
            memory_bytes_max: 512 << 20,
            segment_write_bytes: 256 << 10,
            segment_write_delay: Duration::from_secs(1),
            snapshot_bytes: 32 << 20,
            seal_after: Duration::from_millis(5),
            direct_bytes: 256 << 10,
            direct_batch_bytes: 8 << 10,
            open_segments_max: 10_000,
            syncers: 8,
            retention_check: Duration::from_secs(300),
            producer_expiration_check: Duration::from_secs(600),
            compaction: CompactionSettings::default(),
            free_bytes_min: 64 << 20,
            #[cfg(feature = "mutants")]
            mutant: None,
            #[cfg(feature = "mutants")]
            reached: RareStateCounts::default(),
        }
    }
}

/// Sizes of journal files are whole blocks.
const BLOCK: u64 = env::buffer::BLOCK as u64;
/// On a smaller volume the engine takes less space for itself.
const VOLUME_BYTES: u64 = 4 << 30;

impl Settings {
    /// Settings for a volume of this size: the journal, its reserve and all that waits to be flushed must leave room
    /// for records.
    pub fn on_volume(self, bytes: u64) -> Self {
        if bytes == 0 || bytes >= VOLUME_BYTES {
            return self;
        }
        let journal_file_bytes = (bytes / 64).clamp(1 << 20, self.journal_file_bytes) / BLOCK * BLOCK;
        let journal_bytes_max = (bytes / 4).clamp(8 * journal_file_bytes, self.journal_bytes_max);
        Self {
            journal_file_bytes,
            journal_bytes_max,
            checkpoint_bytes: self.checkpoint_bytes.min(journal_bytes_max / 5),
            commit_bytes_max: self.commit_bytes_max.min(journal_file_bytes as usize / 2),
            free_bytes_min: self.free_bytes_min.min(bytes / 32),
            ..self
        }
    }
}

/// Kafka's `log.cleaner.*`, as far as they mean something here.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CompactionSettings {
    /// `log.cleaner.enable`
    pub is_enabled: bool,
    /// `log.cleaner.backoff.ms`: when to look again after nothing was found.
    pub backoff: Duration,
    /// `log.cleaner.dedupe.buffer.size`: memory for keys, in one run.
    pub key_bytes_max: usize,
    /// `log.cleaner.io.max.bytes.per.second`: read and written together. A negative rate is no limit, as in Kafka.
    pub bytes_per_second_max: f64,
}

impl Default for CompactionSettings {
    fn default() -> Self {
        Self {
            is_enabled: true,
            backoff: Duration::from_secs(15),
            key_bytes_max: 128 << 20,
            bytes_per_second_max: f64::MAX,
        }
    }
}

/// Who this directory belongs to. A directory of another cluster or node is refused.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Identity {
    /// `None` takes the directory's, or makes one when it formats.
    pub cluster_id: Option<String>,
    pub node_id: i32,
}

/// When an append counts as done on this replica.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub enum Durability {
    /// After the sync of its group.
    #[default]
    Flush,
    /// After the write of its group, which outlives the process as Kafka's page cache does. A power loss may take the
    /// newest group.
    Relaxed,
}

/// Settings of one log: Kafka's topic configs of the same names, with Kafka's defaults.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    pub durability: Durability,
    pub segment_bytes: u32,
    pub segment_ms: i64,
    /// Drawn once per log from `segment.jitter.ms`.
    pub segment_jitter_ms: i64,
    pub segment_index_bytes: u32,
    pub index_interval_bytes: u32,
    /// -1: for ever.
    pub retention_ms: i64,
    /// -1: any size.
    pub retention_bytes: i64,
    /// `cleanup.policy` contains `delete`.
    pub deletes: bool,
    /// `cleanup.policy` contains `compact`.
    pub compacts: bool,
    pub delete_retention_ms: i64,
    /// `min.cleanable.dirty.ratio`
    pub dirty_ratio_min: f64,
    /// `min.compaction.lag.ms`
    pub compaction_lag_ms_min: i64,
    /// `max.compaction.lag.ms`; `segment_ms` is no more than this.
    pub compaction_lag_ms_max: i64,
    pub producer_expiration_ms: i64,
}

impl Default for LogConfig {
    fn default() -> Self {
        Self {
            durability: Durability::Flush,
            segment_bytes: 1 << 30,
            segment_ms: 7 * 24 * 3600 * 1000,
            segment_jitter_ms: 0,
            segment_index_bytes: 10 << 20,
            index_interval_bytes: 4096,
            retention_ms: 7 * 24 * 3600 * 1000,
            retention_bytes: -1,
            deletes: true,
            compacts: false,
            delete_retention_ms: 24 * 3600 * 1000,
            dirty_ratio_min: 0.5,
            compaction_lag_ms_min: 0,
            compaction_lag_ms_max: i64::MAX,
            producer_expiration_ms: 24 * 3600 * 1000,
        }
    }
}

/// Bugs planted at run time. Each must be found by the enumeration of crashes or by the simulation.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Mutant {
    AcknowledgeBeforeSync,
    AcknowledgePastGroup,
    AcknowledgeRelaxedBeforeWrite,
    AnswerDuplicateEarly,
    CheckpointBeforeDirectorySync,
    CheckpointBeforeSegmentSync,
    CutAcknowledgedGroup,
    /// The journal records a cut below the high watermark before the committed records are safely aside.
    CutBeforeKept,
    DirectWithoutSync,
    ForgetProducersInRecovery,
    ForgetTombstonesEarly,
    HeaderAheadOfSync,
    IgnoreCreateInReplay,
    IgnoreDeleteInReplay,
    IgnoreReplaceInReplay,
    IgnoreTruncateInReplay,
    /// A cut below the high watermark leaves the high watermark where it was.
    KeepHighWatermarkOverCut,
    /// A snapshot of producers outlives the truncation of what they had appended.
    KeepSnapshotsBeyondCut,
    NoDirectorySyncOnDirectPath,
    PublishUnsyncedAfterRecovery,
    /// Journal files go that the older checkpoint needs, which matters only if the newer one rots.
    RecycleAfterOneCheckpoint,
    RecycleBeforeCheckpoint,
    RemoveReplacedEarly,
    ReplaceBeforeDirectorySync,
    ReplayDiscardedGroup,
    RetrySyncAfterError,
    SwitchWithoutSync,
    UseSnapshotBeyondEnd,
}

impl Mutant {
    /// Bugs that need a journal that is reused at once: `tests/checkpoints.rs` finds them.
    pub const OF_CHECKPOINTS: [Mutant; 1] = [Mutant::RecycleAfterOneCheckpoint];

    /// Bugs that need several producers: `tests/truncation.rs` finds them.
    pub const OF_TRUNCATIONS: [Mutant; 1] = [Mutant::KeepSnapshotsBeyondCut];

    /// Bugs that the enumeration finds.
    pub const ALL: [Mutant; 21] = [
        Mutant::AcknowledgeBeforeSync,
        Mutant::AcknowledgePastGroup,
        Mutant::AcknowledgeRelaxedBeforeWrite,
        Mutant::AnswerDuplicateEarly,
        Mutant::CutAcknowledgedGroup,
        Mutant::CutBeforeKept,
        Mutant::DirectWithoutSync,
        Mutant::IgnoreCreateInReplay,
        Mutant::IgnoreDeleteInReplay,
        Mutant::IgnoreReplaceInReplay,
        Mutant::IgnoreTruncateInReplay,
        Mutant::KeepHighWatermarkOverCut,
        Mutant::NoDirectorySyncOnDirectPath,
        Mutant::PublishUnsyncedAfterRecovery,
        Mutant::RecycleBeforeCheckpoint,
        Mutant::RemoveReplacedEarly,
        Mutant::ReplaceBeforeDirectorySync,
        Mutant::ReplayDiscardedGroup,
        Mutant::RetrySyncAfterError,
        Mutant::SwitchWithoutSync,
        Mutant::UseSnapshotBeyondEnd,
    ];
}

impl Settings {
    /// How many segments may have unsynced bytes, which keeps their files open. More are synced before a checkpoint
    /// asks.
    pub(crate) fn dirty_segments_max(&self) -> usize {
        self.open_segments_max / 5 * 4
    }

    /// Whether this bug is planted. Never, in a build without the feature.
    #[cfg(feature = "mutants")]
    pub(crate) fn has(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    #[cfg(not(feature = "mutants"))]
    pub(crate) const fn has(&self, _mutant: Mutant) -> bool {
        false
    }

    /// Notes that the engine is in this state. Does nothing in a build without the feature.
    #[cfg(feature = "mutants")]
    pub(crate) fn reached(&self, rare: RareState) {
        self.reached.note(rare);
    }

    #[cfg(not(feature = "mutants"))]
    pub(crate) const fn reached(&self, _rare: RareState) {}
}
