//! What the Fetch handler and the fetch sessions tell each other about a request and its partitions.
use std::net::IpAddr;
use std::sync::Arc;

use metadata::Acls;
use protocol::{ErrorCode, Uuid};
use record::BrokerId;
use replication::Partition;
use replication::fetch_watch::{Interest, WatchId};
use replication::partition::Visibility;
use security::Principal;

/// The fields of a Fetch request that concern its session.
pub struct SessionRequest {
    pub session_id: i32,
    pub session_epoch: i32,
    pub uses_topic_ids: bool,
    pub is_follower: bool,
    pub partitions: Vec<RequestedPartition>,
    pub forgotten: Vec<PartitionKey>,
}

/// A partition that a request names.
pub struct RequestedPartition {
    pub key: PartitionKey,
    pub request: PartitionRequest,
}

/// A partition as a Fetch request names it: by topic name, or from version 13 by topic id.
#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct PartitionKey {
    pub topic: TopicKey,
    pub partition: i32,
}

#[derive(Clone, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub enum TopicKey {
    Id(Uuid),
    Name(Arc<str>),
}

/// The fetch parameters of one partition.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PartitionRequest {
    pub fetch_offset: i64,
    pub bytes_max: i32,
    pub current_leader_epoch: i32,
    pub last_fetched_epoch: i32,
    pub log_start_offset: i64,
    /// Whether a follower has said that no consumer reads this partition from it.
    pub has_no_consumers: bool,
}

/// Everything besides a partition's own state that decides what reading it returns. No partition reports a change of
/// these, so a request whose viewpoint differs from the last one reads all partitions.
#[derive(PartialEq)]
pub struct Viewpoint {
    pub visibility: Visibility,
    pub interest: Interest,
    /// A follower's broker epoch in its request, and in the metadata.
    pub broker_epochs: Option<(i64, i64)>,
    /// It is `None` without an authorizer.
    pub authorization: Option<(Arc<Principal>, IpAddr, AclsVersion)>,
    /// For a consumer with a rack: the followers in that rack, and whether this broker is leaving.
    pub rack: Option<(Vec<BrokerId>, bool)>,
    /// A directory whose disk hangs may be unable to tell its partitions that it is offline.
    pub offline_directories: usize,
}

/// The ACLs of a metadata image, compared in constant time.
pub struct AclsVersion(pub Acls);

impl PartialEq for AclsVersion {
    fn eq(&self, other: &Self) -> bool {
        self.0.is_clone_of(&other.0)
    }
}

/// A partition that a Fetch has to read.
pub struct ReadyPartition {
    /// The partition's slot in the session.
    pub slot: u32,
    /// Partitions are read and returned in the order of their places.
    pub place: u64,
    pub key: PartitionKey,
    pub request: PartitionRequest,
    /// The local replica, or the error that prevents reading it.
    pub partition: Result<Arc<Partition>, ErrorCode>,
    /// The session's watch on that replica, which has to be armed before each read.
    pub watch: Option<WatchId>,
}

/// A partition that was read, with its result.
pub struct FetchedPartition<'a> {
    pub slot: u32,
    pub answer: PartitionResult,
    /// Whether the response includes the partition. [`super::FetchSessions::finish`] sets this.
    pub in_response: &'a mut bool,
}

/// What a session needs to know of a partition's response.
#[derive(Clone, Copy, Debug)]
pub struct PartitionResult {
    pub has_records: bool,
    pub offsets: PartitionOffsets,
    pub error: bool,
    /// Whether the response has a preferred read replica or a diverging epoch, and so must include the partition.
    pub must_respond: bool,
    pub idleness: Idleness,
}

/// The offsets in a partition's response. They are all that the response of an idle partition has.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct PartitionOffsets {
    pub high_watermark: i64,
    pub last_stable_offset: i64,
    pub log_start_offset: i64,
}

impl PartitionOffsets {
    /// The offsets in the response of a partition that has an error.
    pub const UNKNOWN: Self = Self { high_watermark: -1, last_stable_offset: -1, log_start_offset: -1 };
}

/// How long reading a partition again would give the same empty result.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Idleness {
    /// The next Fetch has to read the partition.
    NotIdle,
    /// For a follower, the partition's leader has to agree too.
    UntilNews,
    /// Time alone may change the result, since a follower that has lost its leader sends its consumers back.
    UntilNewsOrRecheck,
}

/// The top-level error code and session id of a Fetch response.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct SessionResult {
    pub error: ErrorCode,
    pub session_id: i32,
}
