//! The private requests of `ottla broker`, `ottla cluster balance`, `ottla partition move`, `ottla tier`, cluster
//! links and the schema registry to the active controller.
//!
//! They travel as JSON in a tagged field of a request without topics: of ListPartitionReassignments if they change
//! nothing, and otherwise of AlterPartitionReassignments. So they are forwarded, authorized and audited like those. A
//! controller of Kafka or of an older release skips the field, and its response has none.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use crate::bucket_status::BucketStatus;
use crate::deleted_topics::{DeletedTopics, TopicOperation};
use crate::links::LinkChange;
use crate::moves::{Blocked, Move, Reason};

/// The longest JSON of a request. It holds 10,000 assignments with topic names of the greatest length.
pub const REQUEST_BYTES_MAX: usize = 4 * 1024 * 1024;

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Request {
    Status,
    BucketStatus,
    /// Lists the deleted and stray topics with this id, or else with this name, or else all.
    DeletedTopics {
        topic: Option<String>,
        id: Option<String>,
    },
    /// Returns what the operation would do, or why it would be refused.
    Preview(Operation),
    /// Checks the operation again, and does all of it or nothing. Repeating it does no harm.
    Run(Operation),
    /// Checks assignments that only add or only remove replicas, as [`Operation::Move`] would. The new replication
    /// factor is no risk in itself here. The command then starts them with the tagged field `IS_PLANNED`.
    PreviewFactorChange {
        assignments: Vec<Assignment>,
        force: bool,
    },
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub enum Operation {
    /// Evens out the cluster. The job ends once it has copied `bytes_max`, which a preview does not need.
    Balance {
        bytes_max: Option<u64>,
    },
    CancelBalance,
    /// Moves all replicas off the brokers, and gives them no new ones. With `remove`, each is unregistered once it is
    /// empty, stopped and no voter. `force` starts a drain that cannot end yet.
    Drain {
        brokers: Vec<i32>,
        remove: bool,
        force: bool,
    },
    CancelDrain {
        brokers: Vec<i32>,
    },
    /// Reassigns partitions and pins them. `force` accepts what [`Preview::warnings`] names.
    Move {
        assignments: Vec<Assignment>,
        force: bool,
    },
    /// Lets the balancer move pinned partitions of a topic again; all of them if `partitions` is empty.
    Unpin {
        topic: String,
        partitions: Vec<i32>,
    },
    /// Takes or renews the cluster's one maintenance lease. `force` ignores partitions that have too few replicas to
    /// keep their min ISR during any restart, and a quorum with too few voters to keep its majority.
    BeginMaintenance {
        broker: i32,
        force: bool,
    },
    EndMaintenance {
        broker: i32,
    },
    /// Ends the way back to Kafka, so that feature levels may rise. If the accepted run has [`Preview::warnings`], a node
    /// has not confirmed that, and they must not rise yet. `unregister` names nodes that are gone for good, and
    /// `min_insync_replicas` becomes the cluster's default unless it has one.
    FinishTakeover {
        unregister: Vec<i32>,
        min_insync_replicas: Option<i32>,
    },
    Registry(RegistryOperation),
    Topic(TopicOperation),
    /// Makes this cluster the owner of the bucket, in a new generation. The preview's warnings say what is at stake.
    ClaimBucket,
    Link {
        name: String,
        change: Box<LinkChange>,
    },
    /// A broker is about to give up offsets of the topic with this id. It sends this itself.
    NoteGiveUp {
        topic_id: String,
    },
}

/// The highest schema id of each context. The default context is `.`.
pub type SchemaIdMarks = BTreeMap<String, i32>;

/// A change of the schema registry's state in the metadata. A `topic_id` is in Kafka's text form.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields, rename_all = "kebab-case")]
pub enum RegistryOperation {
    /// An operator makes the registry the only writer of a topic, whose highest ids are `marks`.
    Claim { topic: String, marks: SchemaIdMarks },
    /// The topic's leader claims it by itself, having seen a log end of 0 in this leader epoch.
    ClaimEmpty { topic_id: String, leader_epoch: i32 },
    /// Counts the ids up to `id` as given out in all contexts. The floor never falls.
    RaiseFloor { id: i32 },
    /// Counts the ids up to each mark as given out. A mark that is not above the stored one changes nothing.
    RaiseMarks { topic_id: String, marks: SchemaIdMarks },
    /// Ends the ownership, and keeps the marks.
    Release,
    /// Grants an id once. The response to a repetition is [`Response::SchemaIdTaken`].
    Reserve { topic_id: String, context: String, id: i32 },
}

impl RegistryOperation {
    /// Whether brokers send it, for which ClusterAction is enough.
    pub fn is_of_broker(&self) -> bool {
        matches!(self, Self::ClaimEmpty { .. } | Self::RaiseMarks { .. } | Self::Reserve { .. })
    }
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(deny_unknown_fields)]
pub struct Assignment {
    pub topic: String,
    pub partition: i32,
    pub replicas: Vec<i32>,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Response {
    Status(Status),
    Bucket(Box<BucketStatus>),
    DeletedTopics(DeletedTopics),
    /// The response to a preview, and to an operation that was accepted.
    Accepted(Preview),
    /// Nothing was changed. Each reason is a sentence with the remedy.
    Refused {
        reasons: Vec<String>,
        /// Whether the same request may succeed later without the operator's help.
        is_retriable: bool,
    },
    /// The id of a [`RegistryOperation::Reserve`] is not above the highest one of its context.
    SchemaIdTaken {
        highest: i32,
    },
}

#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
pub struct Preview {
    /// The first [`LISTED_MAX`] moves. The controller plans again as it goes, so later targets may differ.
    pub moves: Vec<Move>,
    pub move_count: u64,
    pub bytes: u64,
    pub blocked: Vec<Blocked>,
    /// What is at risk, in sentences.
    pub warnings: Vec<String>,
}

/// The most moves that one response lists.
pub const LISTED_MAX: usize = 10_000;

#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
pub struct Status {
    /// All registered brokers, also fenced ones, by id.
    pub brokers: Vec<BrokerStatus>,
    /// The first [`LISTED_MAX`] reassignments that are under way, whoever has started them.
    pub moving: Vec<MoveProgress>,
    /// For each reason, what is under way or still to be started.
    pub remaining: Vec<Remaining>,
    /// Whether a job of `ottla cluster balance` runs.
    pub is_balancing: bool,
    /// How the last such job has ended, if none runs.
    pub last_balance: Option<BalanceEnd>,
    /// Whether operations are refused because a node runs Kafka or an older release, or a takeover is open.
    pub is_mixed_cluster: bool,
    /// Whether the controller knows [`Request::PreviewFactorChange`].
    pub previews_factor_changes: bool,
    /// Why something does not move.
    pub blocked: Vec<Blocked>,
}

#[derive(Clone, Copy, Debug, Deserialize, Eq, PartialEq, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum BalanceEnd {
    /// No further move helps.
    Balanced,
    /// The next move would exceed the job's `bytes_max`.
    BytesExhausted,
    /// Further moves might help, but their partitions are under-replicated, or the planner has reached its limit.
    Incomplete,
    Cancelled,
}

#[derive(Clone, Debug, Default, Deserialize, Eq, PartialEq, Serialize)]
#[serde(default)]
pub struct BrokerStatus {
    pub id: i32,
    pub rack: Option<String>,
    /// For how long this controller has known the broker to be fenced, if it is.
    pub fenced_for_ms: Option<u64>,
    pub is_voter: bool,
    /// Whether the node has given up its broker role. It stays a voter when the broker is removed.
    pub is_controller_only: bool,
    pub is_new: bool,
    pub is_draining: bool,
    pub is_removing: bool,
    pub is_in_maintenance: bool,
    pub replicas: u64,
    /// The logs of removed replicas that the running broker keeps until other replicas have confirmed their records.
    pub unconfirmed_logs: u64,
    pub leaders: u64,
    /// The size of its replicas. This and the next two are `None` without a report from the broker.
    pub replica_bytes: Option<u64>,
    /// The use of its fullest log directory.
    pub disk_percent: Option<u8>,
    pub free_bytes: Option<u64>,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct MoveProgress {
    #[serde(flatten)]
    pub planned: Move,
    pub copied_bytes: u64,
}

#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Remaining {
    pub reason: Reason,
    /// A partition counts once, as in [`Preview::move_count`], even if several of its replicas move in turn.
    pub moves: u64,
    pub bytes: u64,
}

impl Request {
    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a request has no map with keys other than strings")
    }

    pub fn from_json(json: &[u8]) -> Result<Self, String> {
        if json.len() > REQUEST_BYTES_MAX {
            return Err(format!("it has {} bytes, and the limit is {REQUEST_BYTES_MAX}", json.len()));
        }
        serde_json::from_slice(json).map_err(|error| error.to_string())
    }
}

impl Response {
    pub fn to_json(&self) -> Vec<u8> {
        serde_json::to_vec(self).expect("a response has no map with keys other than strings")
    }

    pub fn from_json(json: &[u8]) -> Result<Self, String> {
        serde_json::from_slice(json).map_err(|error| error.to_string())
    }
}
