//! Looks up a partition's current leader and its address, for the leader hints in error responses (KIP-951).
use broker_services::NodeAddress;
use broker_services::share::sessions::SharePartitionId;
use record::BrokerId;
use replication::partition::Partition;

use crate::request_context::Call;

impl Call {
    /// Returns the leader id and leader epoch as the local replica knows them. The id is -1 if there is no leader.
    pub fn leader_by_replica(&self, partition: &Partition) -> (i32, i32) {
        let (leader, epoch) = partition.leader(self.broker.node_id);
        (leader.map_or(-1, |leader| leader.0), epoch.0)
    }

    /// Returns the leader id and leader epoch from the metadata image. The id is -1 if there is no leader.
    pub fn leader_by_image(&self, id: SharePartitionId) -> (i32, i32) {
        let image = self.broker.image();
        let partition = image.topics.partition((id.topic, id.partition));
        partition.map_or((-1, -1), |found| (found.leader.map_or(-1, |leader| leader.0), found.leader_epoch.0))
    }

    /// Returns the leader's advertised address, unless it is among the node endpoints already `named` in the response.
    pub fn address_of_leader(&self, leader: i32, mut named: impl Iterator<Item = i32>) -> Option<NodeAddress> {
        let is_named = named.any(|node_id| node_id == leader);
        if is_named { None } else { self.broker.endpoint_of(BrokerId(leader), &self.peer.listener) }
    }
}
