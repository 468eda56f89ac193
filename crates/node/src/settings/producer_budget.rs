//! Keeps the sum of the budgets within the node's memory. Clients' state has the eighth that the other budgets leave, and
//! what partitions do not use. Of that state only producers can be forgotten, so their part shrinks as the rest grows.
use broker_services::Broker;

use super::partition_limits;

/// Producers keep one in this many parts of their budget, whatever the rest takes.
const KEPT_PARTS: usize = 4;

#[derive(Clone, Copy)]
pub(crate) struct ProducerBudget {
    pub bytes_max: usize,
    /// The memory for partitions and all state of clients together.
    pub shared_bytes: usize,
    pub directories: usize,
}

impl ProducerBudget {
    /// Gives the log directories what is left for producers now.
    pub fn apply(&self, broker: &Broker) {
        let [_, groups, ids] = broker.client_state_uses();
        let partitions_bytes = partition_limits::used_bytes(broker.node_id, &broker.image());
        let left_bytes = self.left_beside(partitions_bytes + groups.used_bytes + ids.used_bytes);
        for directory in broker.replicas.directories().online() {
            directory.limit_producer_memory(left_bytes / self.directories);
        }
    }

    pub(super) fn left_beside(&self, other_bytes: usize) -> usize {
        self.shared_bytes.saturating_sub(other_bytes).clamp(self.bytes_max / KEPT_PARTS, self.bytes_max)
    }
}
