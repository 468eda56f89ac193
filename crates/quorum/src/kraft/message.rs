//! The KRaft requests and responses, in the version-independent form that the Raft state machine uses. The module
//! `wire` converts them to and from Kafka's protocol.
use std::sync::Arc;
use std::time::Duration;

use protocol::ErrorCode;
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch};

use super::replica::{Endpoints, ReplicaKey};
use super::voters::{Voter, VoterChange};

/// A KRaft request, with its sender's replica key, cluster id and epoch.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct QuorumRequest {
    pub from: ReplicaKey,
    /// The sender's cluster id, if the request has one.
    pub cluster_id: Option<Arc<str>>,
    pub epoch: LeaderEpoch,
    pub body: RequestBody,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum RequestBody {
    /// `voter` is the replica that the request is meant for, if the sender knows it.
    Vote {
        voter: Option<ReplicaKey>,
        last: OffsetAndEpoch,
        is_pre_vote: bool,
    },
    BeginEpoch {
        voter: Option<ReplicaKey>,
        endpoints: Endpoints,
    },
    EndEpoch {
        successors: Vec<ReplicaKey>,
        endpoints: Endpoints,
    },
    Fetch(Fetch),
    FetchSnapshot(FetchSnapshot),
    AddVoter {
        voter: Voter,
        /// Whether the response is delayed until the voter change is committed.
        waits_for_commit: bool,
    },
    RemoveVoter {
        voter: ReplicaKey,
    },
    UpdateVoter {
        voter: Voter,
    },
    /// Requests the range of `kraft.version` that the receiver supports.
    ApiVersions,
    /// Requests the receiver's cluster id and replica key. It is sent as DescribeCluster and DescribeQuorum.
    Identify,
    /// An invalid request, which does not name exactly the partition `__cluster_metadata-0`.
    Unreadable,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Fetch {
    pub offset: Offset,
    pub last_epoch: LeaderEpoch,
    /// The CRC of the last batch. The driver adds it, if it knows it.
    pub last_crc: Option<u32>,
    /// The follower's high watermark. Up to Fetch version 17 the field is missing, and reads as the maximum offset.
    pub high_watermark: Offset,
    pub wait_ms_max: i32,
}

impl Fetch {
    /// The follower's high watermark, if its version of Fetch has that field.
    pub fn known_high_watermark(&self) -> Option<Offset> {
        Some(self.high_watermark).filter(|known| known.0 != i64::MAX)
    }
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct FetchSnapshot {
    pub id: OffsetAndEpoch,
    pub position: i64,
}

/// A KRaft response. `Error` is a top-level error, which Kafka's nodes only log. `Partition` has a partition-level
/// error code, some of which make a Kafka node crash.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum QuorumResponse {
    Error(ErrorCode),
    Partition { error: ErrorCode, epoch: LeaderEpoch, leader: Option<Leader>, body: ResponseBody },
    VoterChanged { error: ErrorCode, message: Option<String> },
    KRaftVersions(Option<std::ops::RangeInclusive<i16>>),
    Identity(Identity),
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Leader {
    pub id: BrokerId,
    /// The leader's endpoints, as given in the response. Early versions of the APIs have none.
    pub endpoints: Endpoints,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ResponseBody {
    /// The response carries only the current leader and epoch.
    Nothing,
    Vote {
        is_granted: bool,
    },
    Fetched {
        log_start: Offset,
        high_watermark: Option<Offset>,
        found: FetchOutcome,
    },
    Snapshot {
        id: OffsetAndEpoch,
        position: i64,
        size_bytes: i64,
    },
}

/// The result of a fetch: records, a diverging epoch, or the id of a snapshot to fetch.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum FetchOutcome {
    /// The fetch offset is valid. The request handler reads the batches from this offset, if there are any.
    Records {
        from: Offset,
    },
    Diverges(OffsetAndEpoch),
    Snapshot(OffsetAndEpoch),
}

/// The properties of a record batch that the Raft state machine needs.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Batch {
    pub base: Offset,
    /// The offset after the batch's last record.
    pub end: Offset,
    pub epoch: LeaderEpoch,
    /// Whether this is a KRaft control batch.
    pub is_control: bool,
    /// The voter set and `kraft.version` changes in a control batch, with their offsets.
    pub changes: Vec<(Offset, VoterChange)>,
}

/// A node's response to an `Identify` request: its replica key, cluster id and log state.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Identity {
    /// The responding replica. A Kafka node reveals it only if it is the leader.
    pub own: Option<ReplicaKey>,
    /// A random id of the responding process. Leaders and Kafka nodes do not send it.
    pub process: Option<i64>,
    pub cluster_id: Option<Arc<str>>,
    /// The replicas that the responding node has discovered at the addresses of the initial voters.
    pub seen: Vec<ReplicaKey>,
    /// The state of the node's log. Kafka's nodes and older Ottla releases report it only as leaders.
    pub log: Option<LogReport>,
    /// Whether this is from a Kafka controller that is not the leader, which tells nothing but its cluster id.
    pub is_kafka_follower: bool,
    /// Only a leader reports this.
    pub last_fetches: Option<LastFetches>,
}

/// When the voters have last fetched from the leader of `epoch`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct LastFetches {
    pub epoch: LeaderEpoch,
    /// The time since each voter's last fetch. A voter that has not fetched in this epoch is missing.
    pub ages: Vec<(BrokerId, Duration)>,
}

/// The end of a replica's metadata log, and its readiness for an election.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct LogReport {
    pub last: OffsetAndEpoch,
    /// Whether the replica is a voter whose log has no known damage.
    pub is_electable: bool,
    /// Whether the replica has not yet caught up with a leader since it started.
    pub is_starting: bool,
    /// Whether the replica is the leader, or is successfully fetching from one.
    pub has_leader: bool,
}
