//! The outputs of the Raft state machine: effects for the driver to execute, and anomalies to report.
use std::fmt;
use std::sync::Arc;

use connections::Address;
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch};

use super::InitialVoter;
use crate::kraft::message::{QuorumRequest, QuorumResponse};
use crate::kraft::replica::ReplicaKey;
use crate::kraft::voters::VoterChange;

/// The state that is synced to disk before other nodes learn of it, so that a replica never votes twice in an epoch.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ElectionState {
    pub epoch: LeaderEpoch,
    pub leader: Option<BrokerId>,
    pub voted: Option<ReplicaKey>,
    /// Whether this replica may have lost acknowledged records. It neither votes nor runs for election until it has
    /// caught up to a leader's high watermark.
    pub is_suspect: bool,
    /// Whether this directory has ever been a voter. If it is not one now, it was removed, and must not auto-join.
    pub was_voter: bool,
    /// Whether this directory is to take the place of an earlier voter of its node, which may be removed already.
    pub replaces_voter: bool,
    /// The cluster id, which is saved once the log has a record of that cluster.
    pub cluster_id: Option<Arc<str>>,
}

/// Identifies an inbound request until its response is sent.
pub type Token = u64;

/// An action that the state machine's driver must execute. Effects are executed in order.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Effect {
    Save(ElectionState),
    Append(Append),
    /// Truncates the log to offset `to`.
    Truncate {
        to: Offset,
    },
    /// Replaces the log with an empty one that starts at the end of this snapshot, or at offset 0 without one.
    Reset {
        to: Option<OffsetAndEpoch>,
    },
    /// Deletes the log records and the snapshots that precede `snapshot`.
    AdvanceLogStart {
        snapshot: OffsetAndEpoch,
    },
    Send {
        address: Address,
        correlation: u64,
        request: QuorumRequest,
    },
    Respond {
        token: Token,
        response: QuorumResponse,
    },
    /// Writes the fetched snapshot chunk at `position`. The complete snapshot has `size_bytes`.
    StoreChunk {
        snapshot: OffsetAndEpoch,
        position: i64,
        size_bytes: i64,
    },
    /// Deletes the partial download of `snapshot`.
    DropDownload {
        snapshot: OffsetAndEpoch,
    },
    /// The high watermark has advanced to `end`.
    Committed {
        end: Offset,
    },
    /// This replica's role, epoch or leader has changed.
    RoleChanged,
    Anomaly(Anomaly),
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Append {
    /// Appends the first `batches` batches of the Fetch response that is being handled.
    Fetched { batches: usize },
    /// Appends the batch that the controller is proposing.
    Proposed { base: Offset, epoch: LeaderEpoch },
    /// Appends a batch of KRaft control records.
    Control { base: Offset, epoch: LeaderEpoch, records: Vec<ControlRecord> },
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ControlRecord {
    LeaderChange { leader: BrokerId, voters: Vec<BrokerId>, granting: Vec<BrokerId> },
    Voters(VoterChange),
}

/// A protocol violation or misconfiguration that this replica has detected. Kafka treats most of these as fatal.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Anomaly {
    /// A fetched batch does not start at the log end offset, or has an older epoch than the log's last record.
    BadBatch {
        base: Offset,
        epoch: LeaderEpoch,
        end: Offset,
    },
    /// A FetchSnapshot response has the wrong snapshot id or position, or the downloaded snapshot is invalid.
    BadSnapshotChunk {
        snapshot: OffsetAndEpoch,
        position: i64,
    },
    /// Following the leader would require truncating committed records.
    TruncationBelowCommitted {
        to: Offset,
        committed: Offset,
    },
    /// Another process responds with this node's id at this node's address `at`. This process leaves the quorum.
    Displaced {
        by: ReplicaKey,
        at: Address,
        /// The other process has a copy of this replica's directory, or the same disk.
        has_our_directory: bool,
    },
    /// The leader rejects this replica's fetches with UNKNOWN_SERVER_ERROR. The leader's own log output has the cause.
    FetchRefused {
        at: Address,
    },
    /// A follower's high watermark shows that this leader lacks committed records.
    FollowerKnowsMore {
        from: ReplicaKey,
        committed: Offset,
        keeps: Offset,
    },
    /// Another process has this node's id.
    IdTaken {
        by: ReplicaKey,
    },
    InvalidRequest {
        at: Address,
    },
    /// This node is to replace a controller, but has no metadata and knows no other node. This process leaves the quorum.
    NoClusterToJoin,
    /// A peer names this replica as the leader of an epoch that it has no record of leading.
    NotLeading {
        epoch: LeaderEpoch,
    },
    /// The configured voters differ from the voter set in the log, which takes precedence.
    OtherVoters {
        listed: Vec<InitialVoter>,
        voters: Vec<BrokerId>,
    },
    /// The leader lacks metadata that this replica knows to be committed. This process leaves the quorum, since it
    /// would otherwise keep leading partitions based on metadata that the cluster has lost.
    LeaderLacksCommitted {
        at: Address,
        end: Offset,
    },
    /// The cluster was restored with `ottla quorum recover`, and this log predates that. This process leaves the
    /// quorum.
    Recovered,
    /// This node has formed its own cluster, but `peer` knows it as a voter of another. This process leaves the quorum.
    SecondCluster {
        own: BrokerId,
        peer: BrokerId,
        cluster_id: Arc<str>,
    },
    /// A leader elected during this replica's absence lacks the last records of its log, so they are truncated.
    TruncatedAfterAbsence {
        from: Offset,
        end: Offset,
    },
    /// The voter with this node's id has another directory id, and this node will not replace it automatically.
    VoterHasOtherDisk {
        id: BrokerId,
        address: Address,
    },
    /// Two processes with different disks fetch from this leader as one static voter.
    VoterIdShared {
        id: BrokerId,
    },
    TwoLeaders {
        epoch: LeaderEpoch,
        known: BrokerId,
        named: BrokerId,
    },
    /// The voter has no endpoint for this node's controller listener.
    UnreachableVoter {
        id: BrokerId,
    },
    UnexpectedResponse {
        at: Address,
    },
}

impl fmt::Display for Anomaly {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Anomaly::BadBatch { base, epoch, end } => write!(
                f,
                "the leader of the metadata log has sent a batch at offset {base} of epoch {epoch} that does not \
                 continue this node's log, whose end is {end}. {EPOCH_USED_TWICE_REMEDY}"
            ),
            Anomaly::BadSnapshotChunk { snapshot, position } => write!(
                f,
                "the leader of the metadata log has sent an invalid chunk of the snapshot at offset {}, for position \
                 {position}",
                snapshot.offset
            ),
            Anomaly::TruncationBelowCommitted { to, committed } => write!(
                f,
                "the leader's metadata log differs from this node's from offset {to} on, but everything below \
                 {committed} is committed: nothing is truncated, and this node does not follow that leader. \
                 {DIVERGED_REMEDY}"
            ),
            Anomaly::Displaced { by, at, has_our_directory } => {
                let with = if *has_our_directory { "a copy of this metadata directory" } else { "another directory" };
                write!(f, "another process acts as node {} at {at}, with {with}: only one of them may run", by.id)
            }
            Anomaly::FetchRefused { at } => write!(
                f,
                "the active controller at {at} refuses this node's fetches of the metadata log; its log says why and \
                 what to do"
            ),
            Anomaly::FollowerKnowsMore { from, committed, keeps } => write!(
                f,
                "this active controller lacks committed metadata: node {} knows that everything below offset \
                 {committed} is committed, but would keep only what is below {keeps}, so it is not served. \
                 {DIVERGED_REMEDY}",
                from.id
            ),
            Anomaly::IdTaken { by } => {
                write!(f, "another process has this node's id, and this node refuses its requests: replica {by}")
            }
            Anomaly::InvalidRequest { at } => {
                write!(f, "the controller at {at} refuses a request of this node's metadata quorum as invalid")
            }
            Anomaly::NoClusterToJoin => f.write_str(
                "this controller has no metadata log and its configuration names no other controller, but it forms \
                 no new cluster, since ottla.takeover=true or its directories say that it replaces a Kafka node. Point \
                 log.dirs and metadata.log.dir at that node's directories, or list the other controllers in \
                 controller.quorum.bootstrap.servers. For a new cluster, use empty directories and remove \
                 ottla.takeover",
            ),
            Anomaly::NotLeading { epoch } => {
                write!(
                    f,
                    "another node says that this node leads the metadata quorum in epoch {epoch}, but it does not"
                )
            }
            Anomaly::OtherVoters { listed, voters } => {
                let ids: Vec<BrokerId> = listed.iter().map(|voter| voter.id).collect();
                let added = listed.iter().filter(|voter| !voters.contains(&voter.id));
                let added = added.map(|it| format!("`ottla cluster voter add {} {}`", it.id, it.address));
                let removed = voters.iter().filter(|id| !ids.contains(id));
                let commands = added.chain(removed.map(|id| format!("`ottla cluster voter remove {id}`")));
                write!(
                    f,
                    "this node was started with a list of the voters {}, but the metadata log names the voters {}, and \
                     the log takes precedence. Correct controller.quorum.voters, or change the voters with {}",
                    names(&ids),
                    names(voters),
                    commands.collect::<Vec<_>>().join(" and ")
                )
            }
            Anomaly::LeaderLacksCommitted { at, end } => write!(
                f,
                "the active controller at {at} lacks metadata that this node has committed or fetched from an earlier \
                 leader, below offset {end}. {DIVERGED_REMEDY}"
            ),
            Anomaly::Recovered => f.write_str(
                "the cluster was restored with `ottla quorum recover`, and this node's metadata log is from before that. \
                 Run `ottla quorum rejoin --config FILE` on this node and start it again; its partitions are kept",
            ),
            Anomaly::SecondCluster { own, peer, cluster_id } => write!(
                f,
                "this node has formed a cluster of its own on an empty disk, but node {peer} of cluster {cluster_id} \
                 knows it as voter {own} at this address. To join that cluster, list its controllers in \
                 controller.quorum.bootstrap.servers and start this node with a new, empty directory; keep the present \
                 one, which has whatever clients wrote here. If this node is meant to be a cluster of its own, run \
                 `ottla cluster voter remove {own}` in the other one"
            ),
            Anomaly::TruncatedAfterAbsence { from, end } => write!(
                f,
                "a leader was elected without this node, and lacks its metadata from offset {from} to {end}, which is \
                 truncated. That is harmless unless another controller was restored from an older copy of its disk: \
                 then check recent changes of topics, configurations and ACLs"
            ),
            Anomaly::VoterHasOtherDisk { id, address } => write!(
                f,
                "this node does not vote: voter {id} of the cluster has another disk, and may still run elsewhere. If \
                 this node replaces it, run `ottla cluster voter remove {id}` and `ottla cluster voter add {id} {address}`"
            ),
            Anomaly::VoterIdShared { id } => write!(
                f,
                "two processes with different disks fetch the metadata log as voter {id}. Neither counts for commits \
                 meanwhile, but both can vote, which may lose metadata. Stop the node that was replaced and disable its \
                 service, or correct node.id"
            ),
            Anomaly::TwoLeaders { epoch, known, named } => write!(
                f,
                "another node says that node {named} leads the metadata quorum in epoch {epoch}, but node {known} \
                 does. {EPOCH_USED_TWICE_REMEDY}"
            ),
            Anomaly::UnreachableVoter { id } => {
                write!(
                    f,
                    "the metadata log has no address of voter {id} under the name of this node's controller listener"
                )
            }
            Anomaly::UnexpectedResponse { at } => {
                write!(f, "the controller at {at} has sent a response that does not match the request")
            }
        }
    }
}

/// The advice to the operator when a leader has been elected that lacks committed metadata.
pub const DIVERGED_REMEDY: &str = "A leader was elected with an older copy of a disk. To go on with the leader's \
    metadata, stop the node that has more and run `ottla quorum rejoin --config FILE` there. To go on with that node's \
    metadata instead, stop all nodes and run `ottla quorum recover --config FILE` there. Both keep all partitions";

/// The advice to the operator when controllers restored from backups have used an epoch twice.
const EPOCH_USED_TWICE_REMEDY: &str = "If controllers were restored from older copies of their disks, stop this node and \
    run `ottla quorum rejoin --config FILE` on it; its partitions are kept";

pub(super) fn names(nodes: &[BrokerId]) -> String {
    nodes.iter().map(BrokerId::to_string).collect::<Vec<_>>().join(", ")
}

/// Why records were not appended.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum AppendError {
    /// The log end offset is not the expected one, because a voter change was appended meanwhile.
    Moved {
        next: Offset,
    },
    NotLeader {
        epoch: LeaderEpoch,
    },
}
