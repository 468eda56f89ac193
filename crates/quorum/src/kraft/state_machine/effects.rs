//! What the machine wants done, and what it refuses.
use std::fmt;
use std::sync::Arc;

use client::Address;
use record::{BrokerId, LeaderEpoch, Offset, OffsetAndEpoch};

use super::InitialVoter;
use crate::kraft::message::{QuorumRequest, QuorumResponse};
use crate::kraft::replica::ReplicaKey;
use crate::kraft::voters::VoterChange;

/// What is synced before another node hears of it: a replica votes only once in an epoch, and never forgets its leader.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct ElectionState {
    pub epoch: LeaderEpoch,
    pub leader: Option<BrokerId>,
    pub voted: Option<ReplicaKey>,
    /// Something that was acknowledged may be lost here: no vote and no candidacy until the log reaches what a leader
    /// knows to be committed.
    pub is_suspect: bool,
    /// This directory has been the voter of its node. If it is none any more, it was removed and does not join again.
    pub was_voter: bool,
    /// Saved once the log has a record of that cluster.
    pub cluster_id: Option<Arc<str>>,
}

/// Names a request that is to be answered.
pub type Token = u64;

/// What the caller must do, in order; the module `machine` says why.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Effect {
    Save(ElectionState),
    Append(Append),
    /// Removes everything from `to` on.
    Truncate {
        to: Offset,
    },
    /// Removes the whole log. The new one begins behind this snapshot, or at 0 without one.
    Reset {
        to: Option<OffsetAndEpoch>,
    },
    /// Removes log and snapshots below `snapshot`.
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
    /// Stores the bytes at hand: they belong at `position` of a snapshot that has `size_bytes`.
    StoreChunk {
        snapshot: OffsetAndEpoch,
        position: i64,
        size_bytes: i64,
    },
    /// Removes what was fetched of `snapshot`.
    DropDownload {
        snapshot: OffsetAndEpoch,
    },
    /// Everything below `end` is committed.
    Committed {
        end: Offset,
    },
    /// This replica has another role or another leader.
    RoleChanged,
    Anomaly(Anomaly),
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Append {
    /// The first `batches` batches of the answer at hand.
    Fetched { batches: usize },
    /// The records at hand, as one batch.
    Proposed { base: Offset, epoch: LeaderEpoch },
    /// Records of the quorum itself.
    Control { base: Offset, epoch: LeaderEpoch, records: Vec<ControlRecord> },
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ControlRecord {
    LeaderChange { leader: BrokerId, voters: Vec<BrokerId>, granting: Vec<BrokerId> },
    Voters(VoterChange),
}

/// Something that a peer has said and that cannot be true. A Kafka node ends its process at most of these.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum Anomaly {
    /// A batch that does not continue the log, or comes from the future.
    BadBatch {
        base: Offset,
        epoch: LeaderEpoch,
        end: Offset,
    },
    /// A part of a snapshot that was not asked for.
    BadSnapshotChunk {
        snapshot: OffsetAndEpoch,
        position: i64,
    },
    /// The leader's log lacks what is known to be committed.
    TruncationBelowCommitted {
        to: Offset,
        committed: Offset,
    },
    /// Another process answers as this node at `at`, where others look for this node. This process takes part no more.
    Displaced {
        by: ReplicaKey,
        at: Address,
        /// The other process has a copy of this replica's directory, or the same disk.
        has_our_directory: bool,
    },
    /// The leader cannot serve this replica, and only its log says why.
    FetchRefused {
        at: Address,
    },
    /// This leader's log lacks something that a follower knows to be committed.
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
    /// A peer calls this replica the leader of an epoch that it does not lead.
    NotLeading {
        epoch: LeaderEpoch,
    },
    /// This node's configuration lists other voters than the log. The log counts.
    OtherVoters {
        listed: Vec<InitialVoter>,
        voters: Vec<BrokerId>,
    },
    /// The leader lacks metadata that this replica knows to be committed. This process takes part no more: it would go on
    /// leading partitions by metadata that the cluster has forgotten.
    LeaderLacksCommitted {
        at: Address,
        committed: Offset,
    },
    /// The leader's log comes from a recovery, and this replica's from before it. This process takes part no more.
    Recovered,
    /// This node has founded a cluster, but `peer` knows it as a voter of another. This process takes part no more.
    SecondCluster {
        own: BrokerId,
        peer: BrokerId,
        cluster_id: Arc<str>,
    },
    /// A leader that was elected without this replica lacks the end of its log, which is truncated.
    TruncatedAfterAbsence {
        from: Offset,
        end: Offset,
    },
    /// The voter with this node's id has another directory, and this node does not take its place by itself.
    VoterHasOtherDisk {
        id: BrokerId,
        address: Address,
    },
    TwoLeaders {
        epoch: LeaderEpoch,
        known: BrokerId,
        named: BrokerId,
    },
    /// The voter has no address under the name of our listener.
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
            Anomaly::NotLeading { epoch } => {
                write!(
                    f,
                    "another node says that this node leads the metadata quorum in epoch {epoch}, but it does not"
                )
            }
            Anomaly::OtherVoters { listed, voters } => {
                let ids: Vec<BrokerId> = listed.iter().map(|voter| voter.id).collect();
                let added = listed.iter().filter(|voter| !voters.contains(&voter.id));
                let added = added.map(|InitialVoter { id, address }| format!("`ottla cluster voter add {id} {address}`"));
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
            Anomaly::LeaderLacksCommitted { at, committed } => write!(
                f,
                "the active controller at {at} lacks metadata below offset {committed}, which this node knows to be \
                 committed. {DIVERGED_REMEDY}"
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

/// What to do when a leader was elected that lacks committed metadata.
pub const DIVERGED_REMEDY: &str = "A leader was elected with an older copy of a disk. To go on with the leader's \
    metadata, stop the node that has more and run `ottla quorum rejoin --config FILE` there. To go on with that node's \
    metadata instead, stop all nodes and run `ottla quorum recover --config FILE` there. Both keep all partitions";

/// What to do when controllers that have forgotten an epoch have used it again.
const EPOCH_USED_TWICE_REMEDY: &str = "If controllers were restored from older copies of their disks, stop this node and \
    run `ottla quorum rejoin --config FILE` on it; its partitions are kept";

pub(super) fn names(nodes: &[BrokerId]) -> String {
    nodes.iter().map(BrokerId::to_string).collect::<Vec<_>>().join(", ")
}

/// Why records were not appended.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum AppendError {
    /// The log ends elsewhere: the quorum itself has appended a change of voters.
    Moved {
        next: Offset,
    },
    NotLeader {
        epoch: LeaderEpoch,
    },
}
