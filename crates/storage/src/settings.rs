//! The storage engine's settings, per log directory and per log. The limits on batches (`max.message.bytes`,
//! timestamps, compression) are in `validate::Rules`.
use std::time::Duration;

use crate::coverage_counters::RareState;
#[cfg(feature = "mutants")]
use crate::coverage_counters::RareStateCounts;
use crate::planted_bugs::{Mutant, Switch};

/// The settings of one log directory. Only the log cleaner's settings can change while it is open.
#[derive(Clone, Debug)]
pub struct Settings {
    /// The size of one file of the journal (the shared write-ahead log). A group commit never spans two files.
    pub journal_file_bytes: u64,
    /// A new directory gets journal files of at most this size. It has no effect on an existing directory.
    pub new_journal_file_bytes_max: u64,
    /// The size limit of the journal. It must exceed four times `checkpoint_bytes`, or commits wait for checkpoints.
    pub journal_bytes_max: u64,
    /// A checkpoint begins when this many bytes have been journaled since the last one.
    pub checkpoint_bytes: u64,
    /// A checkpoint also begins after this many journal records, since recovery needs memory for each.
    pub checkpoint_records: u64,
    /// The size limit of one group commit to the journal, unless a single record batch is larger.
    pub commit_bytes_max: usize,
    /// The memory limit for batches not yet written to segments. Above it, [`crate::LogDir::admits`] returns false.
    pub memory_bytes_max: usize,
    /// The memory limit for producer states and aborted transactions.
    pub producer_bytes_max: usize,
    /// Aborted transactions cannot be shed, so followers stop copying them once they take this much memory.
    pub aborted_bytes_max: usize,
    /// A log's buffered batches are written to their segment once they total this many bytes.
    pub segment_write_bytes: usize,
    /// Buffered batches that total less than `segment_write_bytes` are written to their segment after this delay.
    pub segment_write_delay: Duration,
    /// A producer snapshot is written each time that this many bytes have been appended to a log.
    pub snapshot_bytes: u64,
    /// After this much idle time, an empty commit is journaled, to show recovery that the previous one is durable.
    pub seal_after: Duration,
    /// A log with this much pending data writes it straight to its segment, bypassing the journal. On a disk whose
    /// bandwidth is scarce the threshold falls, as far as [`Settings::direct_bytes_min`].
    pub direct_bytes: usize,
    /// The minimum average batch size for writing straight to a segment, unless bandwidth is scarce. Many small batches
    /// are faster through the journal, whose files do not grow.
    pub direct_batch_bytes: usize,
    /// How many file descriptors the segments and their indexes may hold, not counting those that a reader is using.
    pub segment_files_max: usize,
    /// If at least this many files and directories need a sync, their whole file system is synced instead.
    pub file_system_sync_min: usize,
    /// The number of threads that sync segment files in parallel, and remove the files of deleted logs.
    pub syncers: usize,
    /// Whether a segment that is unlinked while it is open is copied back. That holds up the flusher, so it is only for
    /// small segments, and it needs a directory without direct writes.
    pub restores_unlinked_segments: bool,
    /// `log.retention.check.interval.ms`
    pub retention_check: Duration,
    /// `producer.id.expiration.check.interval.ms`
    pub producer_expiration_check: Duration,
    /// The initial log cleaner settings. [`crate::LogDir::configure_compaction`] replaces them.
    pub compaction: CompactionSettings,
    /// Produce requests are rejected if less disk space than this would be free after flushing.
    pub free_bytes_min: u64,
    /// How far each active segment is preallocated beyond its end, for a log that must go on when the disk is full.
    pub segment_preallocation_bytes: u64,
    /// A deliberately planted bug, which the tests must detect.
    #[cfg(feature = "mutants")]
    pub mutant: Option<Mutant>,
    /// Counts of the rare states that the engine has reached, which show the simulator's test coverage.
    #[cfg(feature = "mutants")]
    pub reached: RareStateCounts,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            journal_file_bytes: 32 << 20,
            new_journal_file_bytes_max: u64::MAX,
            journal_bytes_max: 1 << 30,
            checkpoint_bytes: 256 << 20,
            checkpoint_records: u64::MAX,
            commit_bytes_max: 4 << 20,
            memory_bytes_max: 512 << 20,
            producer_bytes_max: 1 << 30,
            aborted_bytes_max: usize::MAX,
            segment_write_bytes: 256 << 10,
            segment_write_delay: Duration::from_secs(1),
            snapshot_bytes: 32 << 20,
            seal_after: Duration::from_millis(5),
            direct_bytes: 256 << 10,
            direct_batch_bytes: 8 << 10,
            segment_files_max: 10_000,
            file_system_sync_min: 1024,
            syncers: 8,
            restores_unlinked_segments: false,
            retention_check: Duration::from_secs(300),
            producer_expiration_check: Duration::from_secs(600),
            compaction: CompactionSettings::default(),
            free_bytes_min: 64 << 20,
            segment_preallocation_bytes: 0,
            #[cfg(feature = "mutants")]
            mutant: None,
            #[cfg(feature = "mutants")]
            reached: RareStateCounts::default(),
        }
    }
}

/// The size of a journal file is a multiple of this.
const BLOCK: u64 = env::buffer::BLOCK as u64;
/// Every journal file stays open, so smaller files must not mean more of them.
const JOURNAL_FILES_MAX: u64 = 32;
/// On a volume smaller than this, the journal and the free space reserve are scaled down.
const VOLUME_BYTES: u64 = 4 << 30;

impl Settings {
    /// Less pending data never bypasses the journal. By default, one full batch of Kafka's Java producer is more.
    pub(crate) fn direct_bytes_min(&self) -> usize {
        self.direct_bytes / 20
    }

    /// How many bytes a journal commit counts towards the next checkpoint.
    pub(crate) fn counted_commit_bytes(&self, size_bytes: u64, records: usize) -> u64 {
        let record_bytes_min = self.checkpoint_bytes / self.checkpoint_records;
        size_bytes.max(record_bytes_min * records as u64)
    }

    /// Scales the journal and the free space reserve down for a small volume, so that space remains for records.
    pub fn on_volume(self, bytes: u64) -> Self {
        if bytes == 0 || bytes >= VOLUME_BYTES {
            return self;
        }

        let journal_file_bytes = (bytes / 64).clamp(1 << 20, self.journal_file_bytes) / BLOCK * BLOCK;
        let journal_bytes_max = (bytes / 4).clamp(8 * journal_file_bytes, self.journal_bytes_max);
        Self {
            journal_bytes_max,
            checkpoint_bytes: self.checkpoint_bytes.min(journal_bytes_max / 5),
            free_bytes_min: self.free_bytes_min.min(bytes / 32),
            ..self.with_journal_files_of(journal_file_bytes)
        }
    }

    /// The size of the journal files with which a directory is formatted.
    pub(crate) fn new_journal_file_bytes(&self) -> u64 {
        self.journal_file_bytes.min(self.new_journal_file_bytes_max / BLOCK * BLOCK)
    }

    /// Keeps the size of the journal files that a directory was formatted with, whatever its volume or the configuration
    /// has become since. Recovery takes a file that is smaller than a checkpoint says for truncated.
    pub(crate) fn for_existing_journal(self, file_bytes: u64) -> Self {
        let is_plausible = (BLOCK..=Self::default().journal_file_bytes).contains(&file_bytes);
        if file_bytes == self.journal_file_bytes || !is_plausible {
            return self;
        }

        // The journal needs a second file to go on in while the first is checkpointed.
        let journal_bytes_max = self.journal_bytes_max.max(2 * file_bytes);
        Self { journal_bytes_max, ..self }.with_journal_files_of(file_bytes)
    }

    /// Sets the size of the journal files, and with it the limits of a group commit and of the whole journal.
    fn with_journal_files_of(self, bytes: u64) -> Self {
        let journal_file_bytes = bytes / BLOCK * BLOCK;
        assert!(journal_file_bytes > 0, "a journal file has at least one block");

        let journal_bytes_max = self.journal_bytes_max.min(JOURNAL_FILES_MAX * journal_file_bytes);
        Self {
            journal_file_bytes,
            journal_bytes_max,
            checkpoint_bytes: self.checkpoint_bytes.min(journal_bytes_max / 4),
            commit_bytes_max: self.commit_bytes_max.min(journal_file_bytes as usize / 2),
            ..self
        }
    }
}

/// The `log.cleaner.*` settings that Ottla supports.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct CompactionSettings {
    /// `log.cleaner.enable`
    pub is_enabled: bool,
    /// `log.cleaner.backoff.ms`: how long the cleaner sleeps when no log needs cleaning.
    pub backoff: Duration,
    /// `log.cleaner.dedupe.buffer.size`: memory for the offset map.
    pub key_bytes_max: usize,
    /// `log.cleaner.io.max.bytes.per.second`, for reads and writes together. As in Kafka, negative means no limit.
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

/// The cluster and node that a log directory must belong to. Any other directory is rejected.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Identity {
    /// `None` accepts the directory's cluster id, or generates one when formatting.
    pub cluster_id: Option<String>,
    pub node_id: i32,
}

/// When this replica acknowledges an append.
#[derive(Clone, Copy, Debug, Default, Eq, Hash, PartialEq)]
pub enum Durability {
    /// After the journal has been synced.
    #[default]
    Flush,
    /// After the journal has been written, without a sync. Like Kafka's page cache this survives a process crash, but a
    /// power loss may lose the last group commit.
    Relaxed,
}

/// The settings of one log: Kafka's topic configs of the same names, with Kafka's defaults.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    pub durability: Durability,
    pub segment_bytes: u32,
    pub segment_ms: i64,
    /// A random value up to `segment.jitter.ms`, drawn once per log.
    pub segment_jitter_ms: i64,
    pub segment_index_bytes: u32,
    pub index_interval_bytes: u32,
    /// `retention.ms`, or -1 for no limit.
    pub retention_ms: i64,
    /// `retention.bytes`, or -1 for no limit.
    pub retention_bytes: i64,
    /// It identifies the topic's Iceberg table, if there is one. Retention and compaction wait for that.
    pub table_name_crc: Option<u32>,
    /// `cleanup.policy` contains `delete`.
    pub deletes: bool,
    /// `cleanup.policy` contains `compact`.
    pub compacts: bool,
    pub delete_retention_ms: i64,
    /// `min.cleanable.dirty.ratio`
    pub dirty_ratio_min: f64,
    /// `min.compaction.lag.ms`
    pub compaction_lag_ms_min: i64,
    /// `max.compaction.lag.ms`. `segment_ms` must not exceed it.
    pub compaction_lag_ms_max: i64,
    pub producer_expiration_ms: i64,
    /// The batches below this offset and up to this leader epoch were produced to a topic of another name.
    pub renamed_at: Option<record::OffsetAndEpoch>,
    /// It is boxed, since few logs have it.
    pub link: Option<Box<crate::LinkRules>>,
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
            table_name_crc: None,
            deletes: true,
            compacts: false,
            delete_retention_ms: 24 * 3600 * 1000,
            dirty_ratio_min: 0.5,
            compaction_lag_ms_min: 0,
            compaction_lag_ms_max: i64::MAX,
            producer_expiration_ms: 24 * 3600 * 1000,
            renamed_at: None,
            link: None,
        }
    }
}

impl Settings {
    /// Whether this bug is planted. Always false in builds without the `mutants` feature.
    #[cfg(feature = "mutants")]
    pub(crate) fn has(&self, mutant: Mutant) -> bool {
        self.mutant == Some(mutant)
    }

    #[cfg(not(feature = "mutants"))]
    pub(crate) const fn has(&self, _mutant: Mutant) -> bool {
        false
    }

    pub(crate) fn switch(&self) -> Switch {
        Switch {
            #[cfg(feature = "mutants")]
            mutant: self.mutant,
        }
    }

    /// Counts that the engine reached a rare state. Does nothing in builds without the `mutants` feature.
    #[cfg(feature = "mutants")]
    pub(crate) fn reached(&self, rare: RareState) {
        self.reached.note(rare);
    }

    #[cfg(not(feature = "mutants"))]
    pub(crate) const fn reached(&self, _rare: RareState) {}
}
