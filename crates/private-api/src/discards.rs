//! The records that have left the log of an existing topic, and that the bucket keeps for the delete delay. Times are
//! milliseconds since the Unix epoch.
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::Query;

/// The most partitions in one response. The broker reads the head of each.
pub const PARTITIONS_MAX: usize = 64;

/// Lists the partitions that a broker leads, of the topics that the caller may describe.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct DescribeDiscards {
    /// Without it, only the partitions are listed from which somebody's action has discarded records.
    pub topic: Option<String>,
    /// With it, only these discards are listed, and their restore is checked.
    pub selection: Option<Selection>,
    /// The `next` of the previous response.
    pub after: Option<(String, i32)>,
}

impl Query for DescribeDiscards {
    const NAME: &'static str = "DescribeDiscards";
    type Result = BrokerDiscards;
}

/// What a restore brings back.
#[derive(Clone, Copy, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
pub struct Selection {
    /// The records that were discarded from this time on.
    pub since_ms: i64,
    /// Whether the topic's present records are left out. Only so can the losers of a conflict return.
    pub is_discarded_only: bool,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct BrokerDiscards {
    pub partitions: Vec<PartitionDiscards>,
    pub next: Option<(String, i32)>,
    /// The restore of the named topic that has not ended, with the name of its copy.
    pub running: Option<(Selection, Option<String>)>,
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct PartitionDiscards {
    pub topic: String,
    pub partition: i32,
    /// One item for each cause, oldest first.
    pub discards: Vec<Discarded>,
    pub unexplained_objects: u32,
    /// The earliest time that a discard can have which this list lacks, since its write has not ended.
    #[serde(default)]
    pub unlisted_since_ms: Option<i64>,
    /// The offsets that any discarded object has, if the query has no selection.
    pub discarded_offsets: Vec<Range<i64>>,
    /// The offsets whose objects are missing or only stand in for records. Only a selection finds all.
    pub lost_offsets: Vec<Range<i64>>,
    /// The offsets that would return, and those among them that were never uploaded.
    pub restored: Range<i64>,
    pub gaps: Vec<Range<i64>>,
    /// The time from which the retention of the oldest restored object counts, and the size after the restore.
    pub oldest_ms: Option<i64>,
    pub restored_bytes: u64,
    /// Whether tombstones may be missing, so that deleted keys would return.
    pub may_revive_keys: bool,
    /// Whether compaction has also removed tombstones after a gap. A log then takes no older records.
    pub needs_new_name: bool,
    /// Whether the leader or the bucket's owner has changed within a gap or while the uploads were off, so that the log may have gone back there.
    pub may_join_histories: bool,
    /// The time from which a second restore must select the later discards, whose records have taken the restored offsets.
    pub other_history_ms: Option<i64>,
    /// Why the head cannot be read, or the selection cannot be restored.
    pub obstacle: Option<String>,
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Discarded {
    pub cause: Cause,
    /// Whether all of the records are of a backup. If any were tiered, a restore must not begin to compact them.
    pub is_compacted: bool,
    /// How many offsets have left the log, and the size of their objects.
    pub offsets: i64,
    pub size_bytes: u64,
    /// When the first of them left it, and until when those can be restored.
    pub discarded_ms: i64,
    pub until_ms: i64,
    /// The longest retention from before any of them left.
    pub retention: Option<Retention>,
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Retention {
    /// Whether `cleanup.policy` had `delete`.
    pub deletes: bool,
    pub ms: i64,
    pub bytes: i64,
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    BackupEnded,
    Compacted,
    Conflict,
    Expired,
    RetentionLowered,
    TieringEnded,
    Trimmed,
}

impl Cause {
    /// Whether records leave for this cause without anybody's action.
    pub fn is_routine(self) -> bool {
        matches!(self, Self::Compacted | Self::Expired)
    }
}

impl Retention {
    /// The retention that keeps whatever either keeps.
    fn union(self, other: Self) -> Self {
        let longer = |one: i64, other: i64| if one.min(other) < 0 { -1 } else { one.max(other) };
        Self {
            deletes: self.deletes && other.deletes,
            ms: longer(self.ms, other.ms),
            bytes: longer(self.bytes, other.bytes),
        }
    }
}

impl Discarded {
    /// Adds another discard, and keeps this one's cause.
    pub fn add(&mut self, other: &Discarded) {
        self.is_compacted &= other.is_compacted;
        self.retention = self.retention.into_iter().chain(other.retention).reduce(Retention::union);
        self.discarded_ms = self.discarded_ms.min(other.discarded_ms);
        self.until_ms = self.until_ms.min(other.until_ms);
        self.offsets = self.offsets.saturating_add(other.offsets);
        self.size_bytes = self.size_bytes.saturating_add(other.size_bytes);
    }
}

/// Deletes a partition's discarded records now. It goes to the leader, and needs Alter on the cluster and Delete on the topic.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct PurgeDiscards {
    pub topic: String,
    pub partition: i32,
    /// Whether the objects that nothing explains are deleted too.
    pub with_unexplained: bool,
}

impl Query for PurgeDiscards {
    const NAME: &'static str = "PurgeDiscards";
    /// How many objects that nothing explains are left.
    type Result = u32;
}
