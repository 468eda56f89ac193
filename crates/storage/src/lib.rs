//! The storage engine. A journal (write-ahead log) shared by all logs of a log directory makes appends durable by group
//! commit, Kafka-format segments serve reads, and checkpoints let journal files be reused (docs/format.md). The crate
//! also has Kafka's log rules: batch validation, producer state, retention and compaction. Replication and requests are
//! handled by higher layers.
//!
//! # Invariants
//! docs/format.md says what these mean for the files. A commit batch is one group commit to the journal. A worker is a
//! background thread, such as the committer (which writes the journal) or the flusher (segments and checkpoints).
//!
//! 1. A commit batch acknowledges only the data that it contains, and only when all its syncs have returned; for a
//!    `relaxed` log, when it has been written.
//! 2. Each journal record carries its log's previous end offset, so replay detects missing records.
//! 3. No file is truncated, removed or overwritten before the journal record for that change is durable. The log
//!    accepts no appends until its files match the record.
//! 4. A journal file is reused only when all segments and directories that its records touch are synced, and both
//!    checkpoints begin after it.
//! 5. Compaction replaces only segments that lie entirely below the recovery point of both durable checkpoints.
//! 6. A failed sync takes the log directory offline: nothing is retried or acknowledged any more. A write that finds
//!    the disk full waits, and produce requests are rejected meanwhile.
//! 7. Acknowledged records that have become unreadable are marked as a faulty range, in the journal and in the
//!    checkpoints. They are never truncated away, and the records around them are still served. A repair replaces
//!    their segment only with a whole one.
//! 8. A log whose true end offset is unknown accepts no appends from producers.
//! 9. A truncation first backs up the removed records to `set-aside/` if it goes below this replica's high watermark,
//!    or if the caller says that they may have been acknowledged. Only `Log::reset_and_discard` does not.
//! 10. Indexes, producer snapshots and all other derived data are checked on use, and rebuilt if they look wrong.
//! 11. A log's state is checked each time its lock is released (`log::state`). A log's lock is taken before any queue's
//!     lock, and no disk I/O happens under either.
//! 12. A worker does at most one write or sync per step, so a simulated power loss can come between any two.
//! 13. A log's removal horizon is durable before the log lacks a tombstone or a transaction marker below it.
//! 14. The local start of a tiered log passes the partition's start only at its caller's request. The directory has
//!     format 3 before the journal has a record of such a log.
mod applied_metadata_file;
pub mod batch_validation;
mod broker_epoch;
mod bypass_threshold;
mod checkpoint;
mod cleaner;
mod compaction;
mod copied_compaction;
mod coverage_counters;
mod dangling_links;
pub mod directory_state;
mod disk_health_readings;
mod disk_reader;
mod flusher;
mod fsync_pool;
mod future_logs;
mod given_up_batches;
mod group_commit_thread;
mod hole_marker;
mod in_memory_log_tail;
mod initial_log;
mod journal;
mod journal_bypass;
mod journal_reserve;
pub mod kafka_logs;
mod kept_strays;
mod last_commit;
pub mod leader_epochs;
mod log;
mod log_dir;
mod log_dir_layout;
mod log_dir_shared_state;
mod log_dirs;
mod log_registry;
mod log_removal;
mod memory_budget;
mod meta_properties;
mod missing_writes;
pub mod offline_inspection;
pub mod outdated_logs;
mod page_cache_release;
mod placeholder;
mod planted_bugs;
mod producer_memory;
mod producer_snapshots;
pub mod producer_state;
mod range_set;
mod recovery;
mod removal_horizons;
pub mod retention;
mod scrubber;
mod searched_files;
pub mod segment;
pub mod segment_roll;
pub mod set_aside_backups;
mod settings;
mod shortage;
mod tiered_state;
mod writeback_pacer;

pub use self::planted_bugs::Mutant;
pub use broker_epoch::BrokerEpoch;
#[cfg(feature = "mutants")]
pub use coverage_counters::{RareState, RareStateCounts};
pub use disk_health_readings::{CommitterWait, DiskActivity};
pub use initial_log::InitialLog;
pub use kept_strays::{KeptStray, KeptStrays};
pub use log::mirroring::{LinkRules, PastTruncation, PromotionRules};
pub use log::repair::prefix_backup::PrefixBackup;
pub use log::repair::{
    CheckedChunk, DamagedSegment, ExtensionError, ExtensionSource, InPlaceWrite, KeyScan, LogChunk, LogExtension,
    Mismatch, OpenTransactionCheck, OutcomeConflict, ReadableRuns, RecoverableBatches, RepairError, SegmentRepair,
    StatedLoss, TransactionInDoubt, UncommittedTransaction, remote_filler,
};
pub use log::{
    AppendError, AppendedBatch, CleanerPause, FileSlice, Log, LogListener, LogOffsets, LogStartError, Read, ReadError,
    Slice, TruncateError, VerificationGuard, VerifiedBatch, VerifiedStep, VerifyCursor,
};
pub use log_dir::{CreateError, LockedLogDir, LogDir, claim_without_logs, format_for_takeover};
pub use log_dir_shared_state::{CommitTimes, Counters, Offline, Ticket};
pub use log_dirs::{ConfiguredDir, LogDirs};
pub use meta_properties::{MetaError, MetaProperties};
pub use placeholder::is_placeholder;
pub use producer_memory::{ProducerMemoryUse, StateRefusal};
pub use recovery::OpenError;
pub use removal_horizons::RemovalHorizon;
pub use segment::TimestampOffset;
pub use settings::{CompactionSettings, Durability, Identity, LogConfig, Settings};
pub use shortage::Shortage;
pub use tiered_state::TieredState;
