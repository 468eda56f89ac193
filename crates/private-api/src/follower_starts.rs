//! The query with which followers of tiered partitions learn where to begin, so that they copy only what the bucket lacks.
use serde::{Deserialize, Serialize};

use crate::{Query, base64_bytes};

/// The most partitions in one query.
pub const PARTITIONS_MAX: usize = 32;
/// A result ends with the state that makes it exceed this size.
pub const STATES_BYTES_MAX: usize = 4 << 20;

/// A follower asks its leader. It needs ClusterAction.
#[derive(Clone, Debug, Default, Deserialize, Serialize)]
pub struct ReadFollowerStarts {
    /// The topic id, the partition and the current leader epoch of each.
    pub partitions: Vec<([u8; 16], i32, i32)>,
}

impl Query for ReadFollowerStarts {
    const NAME: &'static str = "ReadFollowerStarts";
    /// It follows the order of the query, and may end early. An entry is `None` where the broker does not lead in that
    /// epoch, or its log is not tiered.
    type Result = Vec<Option<FollowerStart>>;
}

#[derive(Clone, Debug, Deserialize, Serialize)]
pub struct FollowerStart {
    /// The start of the partition, the offset at which the follower begins, and the leader epochs and producers below
    /// it, as docs/format.md describes them.
    #[serde(with = "base64_bytes")]
    pub state: Vec<u8>,
    /// Whether the bucket contradicts the leader's log. The follower may then have the only copy of its records.
    pub has_conflict: bool,
}
