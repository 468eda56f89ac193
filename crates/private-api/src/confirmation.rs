//! The queries with which a broker learns that another copy stays of the records that it is about to delete.
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::Query;

/// Makes a replica verify the first records at `offsets` on its disk, or in the bucket if it has skipped them.
/// It needs ClusterAction.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct ConfirmRecords {
    pub topic_id: [u8; 16],
    pub partition: i32,
    /// The caller knows of no later election.
    pub leader_epoch: i32,
    pub offsets: Range<i64>,
    /// Whether a replica that a reassignment has copied may check its files without reading them.
    pub trusts_new_copy: bool,
}

impl ConfirmRecords {
    /// Asks only whether the replica needs the bucket. An in-sync replica confirms offsets beyond its end without a read.
    pub fn without_records(topic_id: [u8; 16], partition: i32, leader_epoch: i32) -> Self {
        Self { topic_id, partition, leader_epoch, offsets: i64::MAX - 1..i64::MAX, trusts_new_copy: false }
    }
}

impl Query for ConfirmRecords {
    const NAME: &'static str = "ConfirmRecords";
    /// An error says why not even the first offset is confirmed, and continues a sentence that begins with the broker's
    /// name.
    type Result = Result<Confirmed, String>;
}

#[derive(Clone, Copy, Debug, Deserialize, Serialize)]
pub struct Confirmed {
    /// The end of the offsets that the replica can read.
    pub end: i64,
    /// The records from here up to `end` were given up.
    pub given_up_from: Option<i64>,
    /// Whether the partition's first records are not on the replica's disk. An older release does not tell.
    #[serde(default)]
    pub has_only_tail: bool,
    /// Whether the log is tiered, so that records may leave its disk at any time. An older release does not tell.
    #[serde(default)]
    pub is_tiered: bool,
}

/// Makes the leader of a tiered partition claim the head, so that no write of an earlier switch-off can still empty it.
/// It needs ClusterAction.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct ClaimHead {
    pub topic_id: [u8; 16],
    pub partition: i32,
    pub leader_epoch: i32,
}

impl Query for ClaimHead {
    const NAME: &'static str = "ClaimHead";
    /// The value is false if the leader's metadata differs from the caller's. An error continues a sentence that begins
    /// with the broker's name.
    type Result = Result<bool, String>;
}
