//! Keeps a follower from taking over its leader's log start offset until the records below it are set aside. After a
//! rollback of the metadata, a leader that knew no better may have deleted them by the restored retention.
use std::sync::atomic::{AtomicI64, Ordering};

use record::Offset;
use storage::Log;

use super::Partition;

/// The highest log start offset that a leader has named while the guard is on.
pub(super) struct LogStartGuard(AtomicI64);

const OFF: i64 = -1;

impl Default for LogStartGuard {
    fn default() -> Self {
        Self(OFF.into())
    }
}

impl Partition {
    pub(crate) fn guard_log_start(&self) {
        self.log_start_guard.0.fetch_max(0, Ordering::AcqRel);
    }

    /// The log start offset that this replica has been asked to take over, or `None` if the guard is off.
    pub(crate) fn guarded_log_start(&self) -> Option<Offset> {
        Some(self.log_start_guard.0.load(Ordering::Acquire)).filter(|start| *start != OFF).map(Offset)
    }

    pub(super) fn guards_records_below(&self, start: Offset) -> bool {
        let ends = self.log().ends();
        self.guarded_log_start().is_some() && ends.log_start < ends.log_end.min(start)
    }

    /// The records below `saved_end` must be set aside. Returns false if a leader has named a higher offset meanwhile.
    pub(crate) fn release_log_start(&self, saved_end: Offset) -> bool {
        let log = self.log();
        // A replica that leads by now goes on serving them.
        if saved_end > log.ends().tiered_start && !self.is_leader() {
            drop(log.advance_log_start(saved_end));
        }
        self.log_start_guard.0.compare_exchange(saved_end.0, OFF, Ordering::AcqRel, Ordering::Acquire).is_ok()
    }

    /// The change is not awaited: the log reports it, and the next Fetch tells the leader.
    pub(super) fn take_log_start(&self, log: &Log, start: Offset) {
        let raise = |guarded: i64| (guarded != OFF).then_some(guarded.max(start.0));
        if self.log_start_guard.0.fetch_update(Ordering::AcqRel, Ordering::Acquire, raise).is_err() {
            drop(log.advance_log_start(start));
        }
    }
}
