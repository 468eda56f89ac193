//! Decides when appending to the backup of a compacted log is not enough.
use planted_bugs::planted;

use crate::format::{Head, LogFacts};

/// Whether a backup that fits its log must be replaced: it has twice the log's bytes, or compaction may have removed a
/// tombstone that it lacks, which would revive a key. Such a tombstone was first cleaned after the last upload began,
/// since that ended above all that was cleaned, and it stays for `delete.retention.ms` from then.
pub(super) fn needs_whole_upload(head: &Head, log: &LogFacts, now_ms: i64) -> bool {
    let is_old = now_ms.saturating_sub(head.uploaded_ms) >= log.delete_retention_ms / 2;
    let may_lack_tombstone = log.removal_horizon > head.tiered_end || log.compacted_end > head.tiered_end && is_old;
    planted!(NoFullUploadAfterOutage => let may_lack_tombstone = false);
    let is_bloated = log.compacted_end > head.log_start && head.size_bytes() / 2 >= log.size_bytes.max(1);
    !head.entries.is_empty() && (may_lack_tombstone || is_bloated)
}
