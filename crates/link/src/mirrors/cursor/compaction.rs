//! Decides whether a mirror may pass offsets that its source has compacted, where it may miss a tombstone.
//!
//! It stops if it was behind for longer than the source keeps those. Otherwise it goes on once the metadata says that the topic
//! needs a verification, since `delete.retention.ms` may have been lower between two readings of the source's configs.
use private_api::links::TopicState;

use super::{Cursor, FetchError};
use crate::mirrors::mirror::SourceCompaction;

/// A mirror does not stop for being this far behind a compacted source, or a topic with a tiny `delete.retention.ms` could
/// never be copied.
pub(crate) const COMPACTED_LAG_MS_MIN: i64 = 60_000;
/// No source is restored from a snapshot of its disks within this time.
pub(in crate::mirrors) const ABSENCE_MS_MAX: i64 = 10_000;

impl Cursor {
    /// Decides on a batch that compaction has changed, or that follows a gap.
    pub(super) fn check_compacted(&self, now_ms: i64) -> Result<(), FetchError> {
        if self.was_behind_for_too_long(now_ms) {
            self.require_recovery_point()?;
            let text = "was behind for longer than delete.retention.ms, so it may have missed tombstones. If a new \
                        copy takes longer than that, raise it at the source first";
            return Err(self.stop(text, true));
        }

        let lag_ms = now_ms - self.mirror.progress.lock().caught_up_ms;
        if lag_ms > COMPACTED_LAG_MS_MIN && self.source_compaction(now_ms).is_none() {
            return Err(FetchError::ConfigsUnknown);
        }
        self.require_unverified_mark()
    }

    fn was_behind_for_too_long(&self, now_ms: i64) -> bool {
        let rules = &self.mirror.rules;
        let caught_up_ms = self.mirror.progress.lock().caught_up_ms;
        let was_behind = |until_ms: i64, limit_ms: i64| until_ms - caught_up_ms > limit_ms.max(COMPACTED_LAG_MS_MIN);

        let earlier = rules.linked.earlier_delete_retention;
        let by_own_configs = was_behind(now_ms, rules.delete_retention_ms)
            || earlier.is_some_and(|earlier| was_behind(earlier.until_ms, earlier.value_ms));
        let told_ms = self.source_compaction(now_ms).and_then(|told| told.delete_retention_ms);
        rules.is_compacted && by_own_configs || told_ms.is_some_and(|limit_ms| was_behind(now_ms, limit_ms))
    }

    /// The source's configs may have changed while the link was away, and the mirror gets them only some seconds later.
    fn source_compaction(&self, now_ms: i64) -> Option<SourceCompaction> {
        self.mirror.progress.lock().source_compaction.filter(|it| now_ms - it.told_ms < COMPACTED_LAG_MS_MIN)
    }

    /// Whether the source may have gone back to a snapshot of its disks, unseen by the link.
    pub(super) fn was_away(&self) -> bool {
        let progress = self.mirror.progress.lock();
        progress.resumed_ms - progress.caught_up_ms > ABSENCE_MS_MAX
    }

    /// Fails unless the topic was marked since the mirror had last caught up.
    pub(super) fn require_unverified_mark(&self) -> Result<(), FetchError> {
        self.require_recovery_point()?;

        let caught_up_ms = self.mirror.progress.lock().caught_up_ms;
        if self.mirror.rules.linked.unverified.is_some_and(|unverified| unverified.noted_ms >= caught_up_ms) {
            return Ok(());
        }
        self.mirror.progress.lock().awaits_unverified_mark = true;
        Err(FetchError::Wait("the controller has yet to store that its topic needs a verification".to_owned()))
    }

    /// Without the point, a new leader does not know when its mirror had last caught up.
    fn require_recovery_point(&self) -> Result<(), FetchError> {
        match self.mirror.rules.linked.state == TopicState::Mirror && !self.mirror.progress.lock().has_heard_of_point {
            true => Err(FetchError::Wait("its link's coordinator has not told the recovery point".to_owned())),
            false => Ok(()),
        }
    }
}
