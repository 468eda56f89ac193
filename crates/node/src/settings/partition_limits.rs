//! Derives a node's limits on replicas and partitions from its memory, and reports when the cluster is above them. The
//! controller enforces the limits; a node that is above one still starts and serves all that it has.
use std::sync::Arc;

use env::sync::Mutex;
use metadata::Image;
use metadata::partition_limits::{CLUSTER_PARTITIONS_MAX, REPLICAS_MAX, feature_name};
use node_config::Config;
use record::BrokerId;

use crate::cluster::metadata_subscribers::Subscribers;

/// The memory for one replica: what it keeps after a producer has written to it, and its part of the requests,
/// responses and checkpoints that name all replicas at once.
const REPLICA_BYTES: u64 = 12 << 10;
/// The memory for one partition of the cluster: its metadata, its load reports on the controller, and its part of a
/// snapshot or a Metadata response.
const PARTITION_BYTES: u64 = 2 << 10;

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) struct PartitionLimits {
    pub replicas_max: usize,
    pub cluster_partitions_max: usize,
}

impl PartitionLimits {
    /// Fits the limits that are not configured into `bytes`. A broker keeps a quarter of that for the metadata.
    pub fn of(config: &Config, bytes: u64) -> Self {
        let metadata_bytes = if config.cluster.is_broker { bytes / 4 } else { bytes };
        let limit = |configured: Option<u64>, derived: u64| configured.unwrap_or(derived) as usize;
        Self {
            replicas_max: limit(config.replicas_max, (bytes - metadata_bytes) / REPLICA_BYTES),
            cluster_partitions_max: limit(config.cluster_partitions_max, metadata_bytes / PARTITION_BYTES),
        }
    }

    /// The names of the features by which a broker's registration states the limits.
    pub fn of_broker(&self) -> [String; 2] {
        [feature_name(REPLICAS_MAX, self.replicas_max), self.of_controller()]
    }

    pub fn of_controller(&self) -> String {
        feature_name(CLUSTER_PARTITIONS_MAX, self.cluster_partitions_max)
    }

    /// Follows the metadata, and logs when the cluster has come above a limit of this node.
    pub fn watch(self, node: BrokerId, subscribers: &Subscribers) -> Arc<LimitNotice> {
        let notice = Arc::new(LimitNotice::default());
        let shown = notice.clone();
        subscribers.subscribe(Box::new(move |update| {
            let (excess, mut shown) = (self.excess(node, &update.image), shown.0.lock());
            if let (Some(excess), None) = (&excess, &*shown) {
                tracing::warn!("{excess}");
            }
            *shown = excess;
        }));
        notice
    }

    fn excess(&self, node: BrokerId, image: &Image) -> Option<String> {
        let (replicas, partitions) = (image.topics.replica_count(node), image.topics.partitions_count());
        // A node that is only a controller now has the limit 0, and does not load the replicas of its former broker.
        let (what, key, limit, remedy) = if self.replicas_max > 0 && replicas > self.replicas_max {
            (format!("this broker has {replicas} replicas"), REPLICAS_MAX, self.replicas_max, "move or delete some")
        } else if partitions > self.cluster_partitions_max {
            let what = format!("the cluster has {partitions} partitions");
            (what, CLUSTER_PARTITIONS_MAX, self.cluster_partitions_max, "delete some")
        } else {
            return None;
        };
        Some(format!(
            "{what}, above this node's limit of {limit} ({key}), so new ones are refused and its memory may run out: \
             {remedy}, or restart the node with more memory or a higher limit"
        ))
    }
}

/// The memory that a broker's replicas and the cluster's partitions take.
pub(super) fn used_bytes(node: BrokerId, image: &Image) -> usize {
    let replicas_bytes = image.topics.replica_count(node) * REPLICA_BYTES as usize;
    replicas_bytes + image.topics.partitions_count() * PARTITION_BYTES as usize
}

/// The health notice of a node that is above one of its limits.
#[derive(Default)]
pub(crate) struct LimitNotice(Mutex<Option<String>>);

impl LimitNotice {
    pub fn text(&self) -> Option<String> {
        self.0.lock().clone()
    }
}
