//! The limits on replicas and partitions that nodes state in their registrations.
//!
//! A limit is a feature named `KEY=VALUE` that is never finalized. Every controller stores such a feature, also Kafka's
//! and those of older releases, which would drop a tagged field. So the limits hold once the last node is upgraded.

use std::ops::RangeInclusive;

use record::BrokerId;

use crate::Image;

/// The key that limits the replicas on one broker.
pub const REPLICAS_MAX: &str = "ottla.replicas.max";
/// The key that limits the partitions of the whole cluster, whose metadata every node holds.
pub const CLUSTER_PARTITIONS_MAX: &str = "ottla.cluster.partitions.max";
/// The levels of a limit's feature. They mean nothing, but must begin at 0 for a controller to accept them.
pub const LEVELS: RangeInclusive<i16> = 0..=1;

pub fn feature_name(key: &str, limit: usize) -> String {
    format!("{key}={limit}")
}

fn find<'a>(key: &str, mut features: impl Iterator<Item = &'a String>) -> Option<usize> {
    features.find_map(|name| name.strip_prefix(key)?.strip_prefix('=')?.parse().ok())
}

impl Image {
    /// How many replicas the broker may have. Kafka and older releases state no limit.
    pub fn replicas_max(&self, broker: BrokerId) -> Option<usize> {
        find(REPLICAS_MAX, self.brokers.find(broker)?.features.keys())
    }

    /// How many more replicas the broker may get, if it has a limit.
    pub fn replica_room(&self, broker: BrokerId) -> Option<usize> {
        Some(self.replicas_max(broker)?.saturating_sub(self.topics.replica_count(broker)))
    }

    /// How many partitions this broker or controller lets the cluster have.
    pub fn cluster_partitions_max(&self, node: BrokerId) -> Option<usize> {
        match self.brokers.find(node) {
            Some(broker) => find(CLUSTER_PARTITIONS_MAX, broker.features.keys()),
            None => find(CLUSTER_PARTITIONS_MAX, self.controllers.find(node)?.features.iter().map(|it| &it.name)),
        }
    }
}
