//! The partitions whose last stable offset is below the high watermark, because a transaction is open on them.
use serde::{Deserialize, Serialize};

use crate::Query;

/// The most partitions that one broker lists. They are those that hold back the most records.
pub const PARTITIONS_MAX: usize = 1000;

/// Lists those of the partitions that the broker leads and the caller may describe.
#[derive(Deserialize, Serialize)]
pub struct ListUnstablePartitions {}

impl Query for ListUnstablePartitions {
    const NAME: &'static str = "ListUnstablePartitions";
    type Result = UnstablePartitions;
}

#[derive(Deserialize, Serialize)]
pub struct UnstablePartitions {
    pub partitions: Vec<UnstablePartition>,
    /// How many there are, including those that are not listed.
    pub count: usize,
}

#[derive(Deserialize, Serialize)]
pub struct UnstablePartition {
    pub topic: String,
    pub partition: i32,
    pub last_stable_offset: i64,
    pub high_watermark: i64,
}
