//! Keeps a follower from taking over its leader's log start offset until the records below it are set aside. After a
//! rollback of the metadata, a leader that knew no better may have deleted them by the restored retention.
use std::sync::atomic::{AtomicBool, AtomicI64, Ordering};

use record::Offset;
use storage::Log;

use super::Partition;

pub(super) struct LogStartGuard {
    /// The highest log start offset that a leader or the bucket has named while the guard is on.
    start: AtomicI64,
    has_bucket_start: AtomicBool,
    has_leader_start: AtomicBool,
    was_on: AtomicBool,
}

const OFF: i64 = -1;

impl Default for LogStartGuard {
    fn default() -> Self {
        Self { start: OFF.into(), has_bucket_start: false.into(), has_leader_start: false.into(), was_on: false.into() }
    }
}

impl Partition {
    pub(crate) fn guard_log_start(&self) {
        self.log_start_guard.start.fetch_max(0, Ordering::AcqRel);
        self.log_start_guard.was_on.store(true, Ordering::Release);
    }

    /// The log start offset that this replica has been asked to take over, or `None` if the guard is off.
    pub(crate) fn guarded_log_start(&self) -> Option<Offset> {
        Some(self.log_start_guard.start.load(Ordering::Acquire)).filter(|start| *start != OFF).map(Offset)
    }

    pub(crate) fn guards_records_below(&self, start: Offset) -> bool {
        let ends = self.log().ends();
        self.guarded_log_start().is_some() && ends.log_start < ends.log_end.min(start)
    }

    /// Whether a new copy from `start` on may lack records that only a restored retention or compaction has removed.
    pub(super) fn guards_against_copy(&self, start: Offset) -> bool {
        let is_unfinished_copy = self.log().is_unfinished_copy();
        self.guards_records_below(start) || self.log_start_guard.was_on.load(Ordering::Acquire) && !is_unfinished_copy
    }

    /// The records below `saved_end` must be set aside. Returns false if a leader has named a higher offset meanwhile.
    pub(crate) fn release_log_start(&self, saved_end: Offset) -> bool {
        let log = self.log();
        // A replica that leads by now goes on serving them.
        if saved_end > log.ends().tiered_start && !self.is_leader() {
            drop(log.advance_log_start(saved_end));
        }
        self.log_start_guard.start.compare_exchange(saved_end.0, OFF, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// Whether an earlier leader may have deleted records in the bucket, which this one would then delete on its disk.
    pub(crate) fn awaits_bucket_start(&self) -> bool {
        self.log().is_tiered() && !self.log_start_guard.has_bucket_start.load(Ordering::Acquire)
    }

    pub(crate) fn take_bucket_start(&self, log: &Log, start: Offset) {
        if start > log.ends().tiered_start {
            tracing::info!(partition = %log.name(), log_start = start.0, "the log start follows that of the bucket");
            self.take_log_start(log, start);
        }
        self.note_bucket_start();
    }

    pub(crate) fn note_bucket_start(&self) {
        self.log_start_guard.has_bucket_start.store(true, Ordering::Release);
    }

    /// Records that a leader has named its log start offset to a follower that lacks the space to join the ISR.
    pub(super) fn note_leader_start(&self) {
        self.log_start_guard.has_leader_start.store(true, Ordering::Release);
    }

    pub(crate) fn has_leader_start(&self) -> bool {
        self.log_start_guard.has_leader_start.load(Ordering::Acquire)
    }

    /// The change is not awaited: the log reports it, and the next Fetch tells the leader.
    pub(super) fn take_log_start(&self, log: &Log, start: Offset) {
        // The leader or the bucket may get the restored records after this replica.
        if self.is_restoring() {
            return;
        }

        let raise = |guarded: i64| (guarded != OFF).then_some(guarded.max(start.0));
        if self.log_start_guard.start.try_update(Ordering::AcqRel, Ordering::Acquire, raise).is_err() {
            drop(log.advance_log_start(start));
        }
    }
}
