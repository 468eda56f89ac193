//! The few facts about a head that tell when a partition has work. An idle partition keeps only these, not its head.
use record::{LeaderEpoch, Offset};
use storage::retention::RetentionRules;
use tier::format::{Discard, DiscardCause, Entry, Garbage, Head, Purpose};

/// The default stands for a missing head.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub(super) struct Remote {
    pub purpose: Purpose,
    pub claimed_epoch: LeaderEpoch,
    /// The records are of another purpose, or a backup that is compacted differently. The next upload replaces them.
    pub is_foreign: bool,
    /// Whether the head has offsets, records or records that are set aside.
    pub is_in_use: bool,
    pub start: Offset,
    pub end: Offset,
    pub size_bytes: u64,
    pub object_count: u64,
    pub oldest: Option<OldestObject>,
    pub garbage_count: usize,
    pub garbage_bytes: u64,
    pub garbage_due_ms: Option<i64>,
    /// When the oldest records that wait for the delete delay were discarded.
    pub discarded_ms: Option<i64>,
    pub discarded_bytes: u64,
    pub discarded_count: u64,
    /// Whether some of them were discarded by somebody's action.
    pub has_undoable_change: bool,
    /// Whether the last of them have expired.
    pub is_expiring: bool,
    pub unexplained_objects: u32,
    pub retention: Option<RetentionRules>,
    pub uploaded_ms: i64,
    pub swept_ms: i64,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) struct OldestObject {
    pub age_from_ms: i64,
    pub size_bytes: u64,
}

impl Remote {
    pub fn of(head: &Head, is_foreign: bool) -> Self {
        Self {
            purpose: head.purpose,
            claimed_epoch: head.claim.leader_epoch,
            is_foreign,
            is_in_use: head.tiered_end > Offset::ZERO || !head.set_aside.is_empty(),
            start: head.log_start,
            end: head.tiered_end,
            size_bytes: head.size_bytes(),
            object_count: head.entries.iter().map(|entry| u64::from(entry.object_count)).sum(),
            oldest: head.entries.first().map(OldestObject::of),
            garbage_count: head.garbage.len(),
            garbage_bytes: Garbage::total_bytes(&head.garbage),
            garbage_due_ms: head.garbage.iter().map(|item| item.due_ms).min(),
            discarded_ms: head.discards.first().map(|oldest| oldest.last_ms),
            discarded_bytes: head.discards.iter().map(Discard::size_bytes).sum(),
            discarded_count: head.discarded_entries().map(|entry| u64::from(entry.object_count)).sum(),
            has_undoable_change: head.has_undoable_change(),
            is_expiring: head
                .discards
                .last()
                .is_some_and(|last| matches!(last.cause, DiscardCause::Expiry | DiscardCause::LoweredRetention)),
            unexplained_objects: head.unexplained_objects,
            retention: head.retention.current,
            uploaded_ms: head.uploaded_ms,
            swept_ms: head.swept_ms,
        }
    }

    /// The offset below which the bucket has this log's records.
    pub fn uploaded_end(&self) -> Offset {
        if self.is_foreign { Offset::ZERO } else { self.end }
    }

    /// Whether the head was emptied because tiering was switched off.
    pub fn was_switched_off(&self) -> bool {
        self.uploaded_ms > 0 && (!self.is_in_use || self.purpose == Purpose::Backup)
    }

    /// Whether retention would remove the oldest object, by the rules of [`tier::Expiry`].
    pub fn has_expired(&self, rules: &RetentionRules, untiered_bytes: u64, now_ms: Option<i64>) -> bool {
        let Some(oldest) = self.oldest.filter(|_| rules.deletes) else { return false };
        let left_bytes = (self.size_bytes + untiered_bytes).saturating_sub(oldest.size_bytes);
        let is_old = |now_ms: i64| oldest.age_from_ms < now_ms.saturating_sub(rules.retention_ms);
        u64::try_from(rules.retention_bytes).is_ok_and(|bytes_max| left_bytes >= bytes_max)
            || rules.retention_ms >= 0 && now_ms.is_some_and(is_old)
    }
}

impl OldestObject {
    pub fn of(entry: &Entry) -> Self {
        Self { age_from_ms: entry.age_from_ms, size_bytes: entry.size_bytes }
    }
}
