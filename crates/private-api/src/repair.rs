//! The queries with which replicas repair their faulty ranges from each other, and with which an operator gives up the
//! ranges that nobody has.
use std::fmt;
use std::ops::Range;
use std::str::FromStr;

use serde::{Deserialize, Serialize};

use crate::health::FaultyRange;
use crate::{Query, base64_bytes};

/// A broker asks another replica, in any role, for about 1 MiB of batches. It needs ClusterAction.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct ReadReplica {
    pub topic_id: [u8; 16],
    pub partition: i32,
    pub offset: i64,
    /// The asking log's earliest leader epoch with its start offset, if that lies above `offset`. A log that may have
    /// diverged responds only if it has this record too.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub earliest_epoch: Option<(i32, i64)>,
    /// Whether the batches in a stray's bad blocks count as lacking. Otherwise they are unavailable. It is only for a caller
    /// that gives up no record without the operator's consent.
    #[serde(default)]
    pub skips_bad_blocks: bool,
}

impl Query for ReadReplica {
    const NAME: &'static str = "ReadReplica";
    type Result = ReplicaRead;
}

#[derive(Clone, Debug, Deserialize, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum ReplicaRead {
    Found(ReplicaChunk),
    /// The replica has no readable record from the offset up to `end`.
    Lacking {
        end: i64,
    },
    /// The replica may have the records. The text continues a sentence that begins with the broker's name.
    Unavailable(String),
}

/// All fields but the last are those of `storage::LogChunk`.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct ReplicaChunk {
    pub end: i64,
    #[serde(with = "base64_bytes")]
    pub batches: Vec<u8>,
    /// The producer id, the first offset and the marker of each aborted or open transaction.
    pub uncommitted: Vec<[i64; 3]>,
    pub compacted_end: i64,
    pub compacted_epoch: Option<i32>,
    pub removal_horizon: i64,
    /// Whether the batches are from a replica that can read all of its log. An older release does not tell.
    #[serde(default)]
    pub is_replica_intact: bool,
}

/// The most ranges or outcomes in a [`RepairTopic`], and the most ranges in its result.
pub const RANGES_MAX: usize = 1000;

/// Lists the faulty ranges of a broker's replicas of a topic, which needs Describe on it. To give ranges up needs Delete.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct RepairTopic {
    pub topic: String,
    /// Only these partitions are listed, unless there are none.
    pub partitions: Vec<i32>,
    /// For a short time the broker may give up these offsets of these partitions, as far as it finds no copy of them.
    /// They replace the partition's earlier ones, so an empty range withdraws those.
    pub give_up: Vec<(i32, Range<i64>)>,
    /// A leader then takes a copy that is compacted differently, and disregards the others that do not fit its log. Any
    /// replica disregards those with which it has an [outcome conflict](FaultyRange::has_outcome_conflict).
    pub is_forced: bool,
    /// Whether the operator has confirmed that the other cluster of a link lacks the records too.
    pub has_no_standby: bool,
    /// Whether each of these transactions in doubt is committed or aborted.
    pub outcomes: Vec<(TransactionPlace, bool)>,
}

impl Query for RepairTopic {
    const NAME: &'static str = "RepairTopic";
    type Result = Vec<FaultyRange>;
}

/// Names a transaction by its last record before a lost range.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
pub struct TransactionPlace {
    pub partition: i32,
    pub last_offset: i64,
}

/// The fields are those of `storage::TransactionInDoubt`.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct TransactionInDoubt {
    pub place: TransactionPlace,
    pub producer: i64,
    pub first_offset: i64,
    pub lost_start: i64,
    pub next_marker: Option<(i64, bool)>,
    pub has_later_records: bool,
    /// The outcome with which the give-up has failed, if one was stated.
    pub stated_commit: Option<bool>,
}

impl fmt::Display for TransactionPlace {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}:{}", self.partition, self.last_offset)
    }
}

impl FromStr for TransactionPlace {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let parse = |(partition, offset): (&str, &str)| {
            Some(Self { partition: partition.parse().ok()?, last_offset: offset.parse().ok()? })
        };
        text.split_once(':').and_then(parse).ok_or("expected PARTITION:OFFSET, as --give-up prints it")
    }
}
