//! Decides whether a mirror may pass offsets that its source has compacted, where it may miss a tombstone or an abort marker.
//!
//! It stops if it was behind for longer than the source keeps those. Otherwise it goes on once the metadata says that the topic
//! needs a verification, since `delete.retention.ms` may have been lower between two readings of the source's configs.
use bytes::Bytes;
use private_api::links::TopicState;
use record::{BatchView, Batches, Offset};

use super::{Cursor, FetchError};
use crate::mirrors::mirror::SourceCompaction;

/// A mirror does not stop for being this far behind a compacted source, or a topic with a tiny `delete.retention.ms` could
/// never be copied.
pub(crate) const COMPACTED_LAG_MS_MIN: i64 = 60_000;
/// No source is restored from a snapshot of its disks within this time.
pub(in crate::mirrors) const ABSENCE_MS_MAX: i64 = 10_000;

impl Cursor {
    /// Decides on a batch that compaction has changed, or that follows a gap.
    pub(super) fn check_compacted(&self, follows_gap: bool, now_ms: i64) -> Result<(), FetchError> {
        let rules = &self.mirror.rules;
        let lag_ms = now_ms - self.mirror.progress.lock().caught_up_ms;

        // A gap may have had the marker that aborts an open transaction, which its producer's next one would commit.
        let may_miss_marker = follows_gap
            && rules.is_compacted
            && lag_ms > rules.delete_retention_ms
            && self.mirror.replica.log().first_undecided_offset().is_some();
        if may_miss_marker || self.was_behind_for_too_long(now_ms) {
            self.require_recovery_point()?;
            let text = "was behind for longer than delete.retention.ms, so it may have missed tombstones and abort \
                        markers. If a new copy takes longer than that, raise it at the source first";
            return Err(self.stop(text, true));
        }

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

    /// Kafka before 3.1 may remove an old marker right after its records, and the producer's next marker would decide them
    /// here. One response shows the log at one time, so that concerns only transactions which were open before it. With later
    /// releases it concerns those from before this cursor, since another replica may have removed both long ago.
    pub(super) fn note_old_transactions(&self, records: &[u8], now_ms: i64) {
        let rules = &self.mirror.rules;
        let begun_below = if rules.lacks_delete_horizons { self.end } else { self.first_end };
        if !rules.is_compacted || self.mirror.replica.log().first_undecided_offset().is_none_or(|it| it >= begun_below)
        {
            return;
        }

        let mut expected = self.end;
        let mut batches = Batches::new(records).map_while(Result::ok);
        if batches.any(|batch| std::mem::replace(&mut expected, batch.next_offset()) < batch.base_offset()) {
            let mut producers = self.mirror.replica.log().active_producers();
            producers.retain(|(_, it)| it.last_timestamp.0 < now_ms.saturating_sub(rules.delete_retention_ms));
            let first_offsets = producers.iter().filter_map(|(_, producer)| producer.txn_first_offset);
            let first_offsets = first_offsets.filter(|offset| *offset < begun_below);
            self.mirror.progress.lock().unconfirmed_transactions.extend(first_offsets);
        }
    }

    pub fn unconfirmed_transaction(&self) -> Option<Offset> {
        self.mirror.progress.lock().unconfirmed_transactions.last().copied()
    }

    /// Decides by the source's batches from [`Self::unconfirmed_transaction`] on. A marker stays as long as one of its records.
    pub fn confirm_transaction(&self, parts: &[Bytes]) -> Result<(), FetchError> {
        let first_offset = self.mirror.progress.lock().unconfirmed_transactions.pop();
        let found = parts.first().and_then(|part| BatchView::parse(part).ok()).filter(|batch| batch.record_count() > 0);
        match found.map(|batch| batch.base_offset()) == first_offset {
            true => Ok(()),
            false => Err(self.stop(
                "has a transaction that the source has compacted away during the copy, perhaps with its abort marker",
                true,
            )),
        }
    }
}
