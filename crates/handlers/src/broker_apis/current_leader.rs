//! Tells a client that has asked the wrong node who leads a partition, and where that node is (KIP-951).
use broker::NodeAddress;
use broker::share::sessions::SharePartitionId;
use record::BrokerId;
use replication::partition::Partition;

use super::call::Call;

impl Call {
    /// The leader and the leader epoch of a partition that this node has a replica of. Nobody is -1, as in Kafka.
    pub fn leader_by_replica(&self, partition: &Partition) -> (i32, i32) {
        let (leader, epoch) = partition.leader(self.broker.node_id);
        (leader.map_or(-1, |leader| leader.0), epoch.0)
    }

    /// The leader and the leader epoch of a partition, as the metadata has them. Nobody is -1, as in Kafka.
    pub fn leader_by_image(&self, id: SharePartitionId) -> (i32, i32) {
        let image = self.broker.image();
        let partition = image.topics.partition((id.topic, id.partition));
        partition.map_or((-1, -1), |found| (found.leader.map_or(-1, |leader| leader.0), found.leader_epoch.0))
    }

    /// Where clients reach a leader, unless the answer tells already. `named` are the nodes whose addresses it has.
    pub fn address_of_leader(&self, leader: i32, mut named: impl Iterator<Item = i32>) -> Option<NodeAddress> {
        let is_named = named.any(|node_id| node_id == leader);
        if is_named { None } else { self.broker.endpoint_of(BrokerId(leader), &self.peer.listener) }
    }
}
