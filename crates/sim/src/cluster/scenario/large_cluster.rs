//! What differs in a cluster with many brokers: its topics grow with it, and its faults aim at the active controller and
//! at many brokers at once, which a random choice would rarely hit.
use record::BrokerId;

use super::ClusterRun;
use super::random_faults::ClusterFault;

/// A cluster with more brokers than this is large. It has three voters, a lighter load and fewer inspections.
pub const SMALL_BROKERS_MAX: usize = 5;
/// Every broker of a large cluster leads about this many partitions of the durable topic.
pub const LEADERS_PER_BROKER: usize = 2;
/// One of this many brokers has a consumer.
pub const BROKERS_PER_CONSUMER: usize = 10;

/// The faults of a large cluster, which take turns.
pub const FAULTS: [ClusterFault; 8] = [
    ClusterFault::KillOfController,
    ClusterFault::PowerLossOfTenth,
    ClusterFault::Stop,
    ClusterFault::Isolation,
    ClusterFault::Kill,
    ClusterFault::DiskWiped,
    ClusterFault::Pause,
    ClusterFault::PowerLossOfSome,
];

/// How many connections the nodes of a healthy cluster have accepted, including those of the clients.
#[derive(Clone, Copy, Debug, Default)]
pub struct AcceptedConnections {
    pub active_controller: usize,
    /// The most of any node that is no voter.
    pub broker_max: usize,
}

impl ClusterRun {
    pub(super) fn is_large(&self) -> bool {
        self.targets.iter().filter_map(|node| self.cluster.place_of(*node)).count() > SMALL_BROKERS_MAX
    }

    /// Every tenth broker, counted from `first`, as if they shared a rack.
    pub(super) fn tenth_of_brokers(&self, first: BrokerId) -> Vec<BrokerId> {
        self.targets.iter().copied().filter(|broker| broker.0 % 10 == first.0 % 10).collect()
    }

    pub(super) fn accepted_connections(&self) -> AcceptedConnections {
        let count = |broker: BrokerId| {
            self.cluster.machine(broker).threads().iter().filter(|name| name.contains("/connection#")).count()
        };
        let brokers = self.targets.iter().copied().filter(|broker| !self.voters.contains(broker));
        AcceptedConnections {
            active_controller: self.cluster.nodes.active_controller(&self.voters).map_or(0, count),
            broker_max: brokers.map(count).max().unwrap_or(0),
        }
    }
}
