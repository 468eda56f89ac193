//! The log engine: one journal for all logs of a directory makes appends durable in groups, segments hold them for
//! readers, checkpoints let the journal begin anew (docs/format.md). Also the rules of Kafka that go with a log: what a
//! batch must be, what a producer may send, what retention takes. Knows no replica but its own, no request, no topic's
//! configuration but as plain values.
//!
//! # Invariants
//! Comments cite them by their numbers. What they mean for the files is in docs/format.md.
//!
//! 1. A group's acknowledgement covers what the group took of a log when it was gathered, and no more. It is given when
//!    every sync of the group has returned; for a `relaxed` log, when the group is written.
//! 2. Each record of the journal names its log's end before the record, so a replay sees what is missing.
//! 3. No file is cut, removed or written over before the record that asks for that is durable. Until the files are as the
//!    record says, the log takes no append.
//! 4. A journal file is used again only when everything that its records touch is synced, names too, and both
//!    checkpoints begin behind it.
//! 5. Compaction replaces only segments that lie wholly before the synced end of both durable checkpoints.
//! 6. After an error of a sync the directory is offline: nothing is retried, and nothing more is acknowledged. A write that
//!    finds no space waits, and produces are refused meanwhile.
//! 7. Acknowledged records that cannot be read any more are marked as a faulty range, in the journal and in the
//!    checkpoints. They are never cut off, and everything around them is served.
//! 8. A log whose true end is unknown takes no append from a producer.
//! 9. A truncation first sets aside what it takes if that reaches below the high watermark that this replica has learned,
//!    or if its caller says that the records may have been acknowledged.
//! 10. Indexes, snapshots of producers and everything else that can be derived from batches are checked where they are
//!     used, and made anew on any doubt.
//! 11. What a log's lock protects is checked each time it is given back (`log::state`). A log's lock is taken before that of
//!     a queue, and no call of the disk is made under either.
//! 12. A worker makes at most one write or sync in a step, so that a simulated power loss may come between any two.
mod broker_epoch;
mod checkpoint;
mod cleaner;
mod committer;
mod compaction;
mod context;
mod direct_write;
mod disk_activity;
mod disk_reader;
mod flusher;
mod fsync_pool;
mod future_logs;
pub mod inspect;
mod journal;
mod layout;
pub mod leader_epochs;
mod log;
mod log_dir;
mod log_dirs;
mod log_registry;
mod log_tail;
mod memory_budget;
mod meta_properties;
mod producer_snapshots;
pub mod producer_state;
mod ranges;
mod rare_states;
mod recovery;
pub mod retention;
pub mod roll;
pub mod segment;
pub mod set_aside;
mod settings;
pub mod validate;

pub use broker_epoch::BrokerEpoch;
pub use context::{CommitTimes, Counters, Offline, Ticket};
pub use disk_activity::DiskActivity;
pub use log::{
    AppendError, AppendedBatch, FileSlice, Log, LogListener, LogOffsets, LogStartError, Read, ReadError, Slice,
    TruncateError, VerificationGuard,
};
pub use log_dir::{CreateError, LockedLogDir, LogDir, claim_without_logs};
pub use log_dirs::{ConfiguredDir, LogDirs};
pub use meta_properties::{MetaError, MetaProperties};
#[cfg(feature = "mutants")]
pub use rare_states::{RareState, RareStateCounts};
pub use recovery::OpenError;
pub use segment::TimestampOffset;
pub use settings::{CompactionSettings, Durability, Identity, LogConfig, Mutant, Settings};
