//! Estimates the memory that transactional ids take, and what a request would add to it.
use super::state_machine::Transactions;
use super::{Partitions, TransactionRequest};
use crate::runtime::{Growth, GrowthCause};

/// The memory for a transactional id without its name, in a map whose nodes are half full.
pub const ID_BYTES: usize = 256;
/// The memory for the first node of a transaction's map of topics.
const TOPICS_BYTES: usize = 640;
const TOPIC_BYTES: usize = 128;
const PARTITION_BYTES: usize = 12;
/// A transaction whose partitions take less than this is never refused, so that running producers go on.
const SMALL_TRANSACTION_BYTES: usize = 2 << 10;

impl<T> Transactions<T> {
    pub fn size_bytes(&self) -> usize {
        let stored =
            self.all().map(|(id, transaction)| ID_BYTES + id.len() + partitions_bytes(&transaction.partitions));
        let held = self.holds.keys().map(|id| self.held_bytes(id));
        stored.chain(held).sum()
    }

    pub fn growth(&self, request: &TransactionRequest) -> Growth {
        match (request, self.find(request.transactional_id())) {
            (TransactionRequest::InitProducerId { transactional_id, .. }, None) => {
                Growth { size_bytes: ID_BYTES + transactional_id.len(), cause: GrowthCause::Newcomer }
            }
            (TransactionRequest::AddPartitions { transactional_id, partitions, .. }, Some(transaction)) => {
                let added_bytes = partitions_bytes(partitions);
                let known_bytes = partitions_bytes(&transaction.partitions).max(self.held_bytes(transactional_id));
                let is_small = added_bytes + known_bytes < SMALL_TRANSACTION_BYTES;
                Growth { size_bytes: if is_small { 0 } else { added_bytes }, cause: GrowthCause::Known }
            }
            _ => Growth::default(),
        }
    }
}

pub(super) fn partitions_bytes(partitions: &Partitions) -> usize {
    if partitions.is_empty() {
        return 0;
    }
    let topics = partitions.iter().map(|(topic, indexes)| TOPIC_BYTES + topic.len() + indexes.len() * PARTITION_BYTES);
    TOPICS_BYTES + topics.sum::<usize>()
}
