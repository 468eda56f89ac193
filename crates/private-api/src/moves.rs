//! The moves of replicas and their obstacles, as the planner finds them and the active controller reports them.
use serde::{Deserialize, Serialize};

/// A new assignment for one partition.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Move {
    pub topic: String,
    pub partition: i32,
    pub old_replicas: Vec<i32>,
    /// The first one is the preferred leader. If only the order changes, nothing is copied.
    pub new_replicas: Vec<i32>,
    /// The bytes to copy, for all new replicas together.
    pub bytes: u64,
    pub reason: Reason,
}

/// Why a partition moves, the most urgent reason first.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Reason {
    Heal,
    Drain,
    RelieveDisk,
    RepairRacks,
    BalanceLeaders,
    Balance,
    /// An operator or a tool has chosen the replicas.
    Requested,
}

/// A goal that cannot be met now. Partitions with the same goal, broker and cause share one entry.
#[derive(Clone, Debug, Deserialize, Eq, PartialEq, Serialize)]
pub struct Blocked {
    pub reason: Reason,
    /// The broker that replicas should leave or go to.
    pub broker: Option<i32>,
    pub cause: Cause,
    /// How many partitions are affected.
    pub partitions: u64,
    /// A sentence for operators, with the remedy.
    pub message: String,
}

/// The kinds of obstacles. Their names are values of metric labels and of JSON output.
#[derive(Clone, Copy, Debug, Deserialize, Eq, Ord, PartialEq, PartialOrd, Serialize)]
#[serde(rename_all = "kebab-case")]
pub enum Cause {
    /// The partition has no leader to copy from.
    NoLeader,
    /// No broker that may get replicas is left, or none in a rack that keeps the rack spread.
    NoTarget,
    NoSpace,
    Pinned,
    /// An operator has cancelled a move of the partition recently.
    Cancelled,
    /// The partition has a reassignment that somebody else has started.
    OtherReassignment,
    /// The waiting time of healing or balancing is not over, or a replica is not back in the ISR yet.
    Waiting,
    /// A config switches healing or balancing off.
    Disabled,
    /// A node runs Kafka or an older release, or a takeover from Kafka is open.
    MixedCluster,
    /// The controller is newly elected, or lacks the reports of some brokers.
    NoReports,
    /// The fenced broker still fetches or sends heartbeats.
    NetworkSplit,
    /// A whole rack, or over a quarter of the brokers, is away.
    LargeOutage,
    Maintenance,
    /// A move makes no progress, or a throttle is below the write rate.
    Stalled,
    /// A broker differs from the others in a config that clients or data depend on.
    ConfigMismatch,
    /// The other brokers do not reach a broker at its advertised address.
    Unreachable,
    /// A later release has sent a cause that this one does not know.
    #[serde(other)]
    Other,
}
