//! The messages between replicas of the metadata log, as far as the quorum's decisions need them. `wire` knows how
//! Kafka's protocol writes them at each version.
use std::sync::Arc;

use protocol::ErrorCode;
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch};

use super::replica::{Endpoints, ReplicaKey};
use super::voters::{Voter, VoterChange};

/// A request, and who sends it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct QuorumRequest {
    pub from: ReplicaKey,
    /// `None` if the sender names no cluster.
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
        /// The answer waits until the change is committed.
        waits_for_commit: bool,
    },
    RemoveVoter {
        voter: ReplicaKey,
    },
    UpdateVoter {
        voter: Voter,
    },
    /// Which levels of `kraft.version` the receiver can work with.
    ApiVersions,
    /// Which cluster, if any, and which directory answers at this address.
    Identify,
    /// The request names another partition than the only one.
    Unreadable,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct Fetch {
    pub offset: Offset,
    pub last_epoch: LeaderEpoch,
    /// The follower knows that everything below is committed. Up to version 17 the field is missing, and reads as the
    /// greatest offset.
    pub high_watermark: Offset,
    pub wait_ms_max: i32,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct FetchSnapshot {
    pub id: OffsetAndEpoch,
    pub position: i64,
}

/// `Refused` is an error of the whole request, which Kafka's nodes only log. An error in `Told` is one of the
/// partition: at some of these a Kafka node ends its process.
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
    /// The endpoints that the answer names. Early versions name none.
    pub endpoints: Endpoints,
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ResponseBody {
    /// The answer only says who leads.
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

/// What a fetch has found.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum FetchOutcome {
    /// The log continues at this offset. Whoever sends the answer puts the batches in, if there are any.
    Records {
        from: Offset,
    },
    Diverges(OffsetAndEpoch),
    Snapshot(OffsetAndEpoch),
}

/// A batch, as far as the quorum looks into it.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Batch {
    pub base: Offset,
    /// The offset behind the last record.
    pub end: Offset,
    pub epoch: LeaderEpoch,
    /// Written by the quorum itself.
    pub is_control: bool,
    /// What a control batch says of voters, by offset.
    pub changes: Vec<(Offset, VoterChange)>,
}

/// What a node says of itself to whoever asks which node and which cluster is there.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct Identity {
    /// The replica that answers. A Kafka node says so only if it leads.
    pub own: Option<ReplicaKey>,
    /// A number that no other process has. Neither a leader nor a Kafka node sends it.
    pub process: Option<i64>,
    pub cluster_id: Option<Arc<str>>,
    /// The replicas that this node has seen at the founders' addresses.
    pub seen: Vec<ReplicaKey>,
    /// Kafka's nodes and older builds of Ottla tell this only if they lead.
    pub log: Option<LogReport>,
}

/// How far a replica's log reaches, and what it is worth in an election.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub struct LogReport {
    pub last: OffsetAndEpoch,
    /// The replica is a voter, and knows of no damage to its log.
    pub is_electable: bool,
    /// The replica has not caught up with a leader since its start.
    pub is_starting: bool,
    /// The replica leads, or fetches from a leader.
    pub has_leader: bool,
}
