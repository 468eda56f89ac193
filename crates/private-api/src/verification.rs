//! The query of `ottla topic verify`. A broker keeps no position between two of them, so the work ends with the command.
use std::ops::Range;

use serde::{Deserialize, Serialize};

use crate::Query;

/// The most spans in a result.
pub const SPANS_MAX: usize = 8192;

/// Makes a leader or a follower verify the first records at `offsets` on its disk. With no offsets it only describes the
/// replica. It needs Read on the topic, since checksums reveal records, and Alter on the cluster, since no quota applies.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct VerifyReplica {
    pub topic: String,
    pub topic_id: [u8; 16],
    pub partition: i32,
    pub offsets: Range<i64>,
    /// The outcome of a finished comparison, for the broker's log and health. It replaces the last one.
    pub differences: Option<Vec<Difference>>,
}

/// The offsets from the first to the last batch in which another broker's replica differs.
#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct Difference {
    pub broker: i32,
    pub start: i64,
    pub end: i64,
}

impl Query for VerifyReplica {
    const NAME: &'static str = "VerifyReplica";
    type Result = VerifiedPart;
}

#[derive(Clone, Debug, Default, Deserialize, Serialize)]
#[serde(default)]
pub struct VerifiedPart {
    pub log_end: i64,
    pub high_watermark: i64,
    /// The size of the whole replica.
    pub size_bytes: u64,
    pub may_be_compacted: bool,
    /// Whether the broker still reports the differences of an earlier comparison.
    pub has_differences: bool,
    /// Where the next query begins.
    pub next_offset: i64,
    pub verified_bytes: u64,
    /// In order. They leave out what is damaged, not committed, or not on this disk.
    pub spans: Vec<Span>,
    /// For the batches among `spans` whose transaction has ended: the first offset, and whether the replica lists it as aborted.
    pub transaction_outcomes: Vec<(i64, bool)>,
    /// The first [`crate::health::FAULTY_RANGES_MAX`] of the whole replica.
    pub faulty_ranges: Vec<Range<i64>>,
}

/// The first offset and the end of a batch, its leader epoch and checksum, and whether compaction has rewritten it. Without
/// a checksum, the replica has no record at these offsets. It is a tuple to keep the JSON short.
#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Span(
    pub i64,
    pub i64,
    pub Option<(i32, u32)>,
    #[serde(default, skip_serializing_if = "std::ops::Not::not")] pub bool,
);

impl Span {
    pub fn start(&self) -> i64 {
        self.0
    }

    pub fn end(&self) -> i64 {
        self.1
    }

    /// Whether both can be the same batch. Compaction keeps the bounds and the leader epoch of one that it rewrites.
    pub fn matches(&self, other: &Span) -> bool {
        let kept = |span: &Span| (span.0, span.1, span.2.map(|(leader_epoch, _)| leader_epoch));
        if self.3 || other.3 { kept(self) == kept(other) } else { self == other }
    }

    pub fn is_batch(&self) -> bool {
        self.2.is_some()
    }
}
