//! The queries with which replicas repair their faulty ranges from each other, and with which an operator gives up the
//! ranges that nobody has.
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::health::FaultyRange;
use crate::{Query, base64_bytes};

/// A broker asks another replica, in any role, for about 1 MiB of batches. It needs ClusterAction.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct ReadReplica {
    pub topic_id: [u8; 16],
    pub partition: i32,
    pub offset: i64,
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

/// The fields are those of `storage::LogChunk`.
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
}

/// The most ranges in a [`RepairTopic`] and in its result.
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
    /// A leader then takes a copy that is compacted differently, and disregards the others that do not fit its log.
    pub is_forced: bool,
}

impl Query for RepairTopic {
    const NAME: &'static str = "RepairTopic";
    type Result = Vec<FaultyRange>;
}
