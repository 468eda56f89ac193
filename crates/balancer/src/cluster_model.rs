//! The planner's input: brokers, their log directories, and partitions with their sizes and traffic.
//!
//! The order of `brokers`, `topics` and `partitions` has no effect on a plan.

use smallvec::SmallVec;

#[derive(Clone, Debug, Default)]
pub struct ClusterModel {
    pub brokers: Vec<Broker>,
    pub topics: Vec<Topic>,
    pub partitions: Vec<Partition>,
}

#[derive(Clone, Debug, Default)]
pub struct Broker {
    pub id: i32,
    pub rack: Option<String>,
    /// Whether the broker is unfenced.
    pub is_up: bool,
    /// Whether it may get new replicas and leaderships: it is up, has reported its disks, and is not cordoned,
    /// draining, demoted, in maintenance, shutting down, unreachable or configured unlike the others.
    pub is_target: bool,
    /// Whether all of its replicas are to move to other brokers.
    pub is_draining: bool,
    /// Whether it was added to the cluster and has not yet got its share.
    pub is_new: bool,
    /// How many more replicas it may get, if it has a limit.
    pub replica_room: Option<usize>,
    /// The online log directories, if the broker has reported them.
    pub directories: Vec<Directory>,
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Directory {
    /// The used bytes of the file system, including what incoming replicas have copied so far.
    pub used_bytes: u64,
    pub free_bytes: u64,
    /// The part of `used_bytes` that is only expected, for replicas that still grow. The broker may count it as free.
    pub expected_bytes: u64,
    /// Whether it takes new replicas. A broker puts an incoming replica into the one of these with the most free bytes.
    pub is_target: bool,
}

#[derive(Clone, Debug, Default)]
pub struct Topic {
    pub name: String,
    pub is_internal: bool,
    /// `min.insync.replicas`
    pub min_isr: usize,
}

#[derive(Clone, Debug, Default)]
pub struct Partition {
    /// An index into [`ClusterModel::topics`].
    pub topic: usize,
    pub index: i32,
    /// The replicas in the order of the assignment, so the first is the preferred leader. During a reassignment these
    /// are both the old and the new ones.
    pub replicas: SmallVec<Replica, 3>,
    pub leader: Option<i32>,
    /// The space that one replica takes.
    pub size_bytes: u64,
    /// If the partition is tiered: the part of it that the bucket lacks, and that a new replica copies.
    pub untiered_bytes: Option<u64>,
    /// What producers write, in bytes per second.
    pub write_rate: u64,
    /// What consumers read, in bytes per second.
    pub read_rate: u64,
    pub mobility: Mobility,
    /// Whether it is to get back a rack that healing has given up, whatever the goals.
    pub regains_rack: bool,
    /// Brokers that must not get a replica of this partition, because a move to them has failed recently.
    pub excluded_targets: Vec<i32>,
}

impl Partition {
    /// What it costs to add a replica.
    pub fn copy_bytes(&self) -> u64 {
        self.untiered_bytes.unwrap_or(self.size_bytes)
    }
}

#[derive(Clone, Copy, Debug, Default)]
pub struct Replica {
    pub broker: i32,
    /// An index into [`Broker::directories`], if the directory is known.
    pub directory: Option<u16>,
    pub is_in_sync: bool,
    /// Whether its broker or directory has been gone for so long that the replica is to be rebuilt elsewhere.
    pub is_lost: bool,
    pub reassignment: Option<Reassignment>,
}

/// The part that a replica has in a reassignment that is under way.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum Reassignment {
    Adding { copied_bytes: u64 },
    Removing,
}

/// For which goals a partition may be moved.
#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub enum Mobility {
    #[default]
    Free,
    /// It has moved recently, and does not move again only to even out the load, unless it goes to a new broker.
    RecentlyMoved,
    /// Its replicas were assigned explicitly, and move only to heal or to drain.
    Pinned,
    /// An operator has cancelled a move of it recently, and it does not move at all.
    Cancelled,
}
