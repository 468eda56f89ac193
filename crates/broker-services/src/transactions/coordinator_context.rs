//! What the parts of the transaction coordinator share: the services of the broker, and per-partition results.
use std::collections::BTreeMap;
use std::sync::Arc;

use controller::ControllerHandle;
use coordinator::transaction::{Partitions, TransactionResponse, TransactionShard};
use env::Env;
use protocol::ErrorCode;
use record::{BrokerId, ProducerId};
use replication::Replicas;
use tokio::sync::oneshot;

use crate::channels::broker_channel::BrokerChannel;
use crate::group_coordinator::GroupCoordinators;
use crate::producer_ids::ProducerIds;

pub(super) type StateMachine = TransactionShard<oneshot::Sender<TransactionResponse>>;

/// An error code for each partition, by topic name and partition index. `ErrorCode::None` means success.
pub type PartitionErrors = BTreeMap<(String, i32), ErrorCode>;

/// The broker services that the transaction coordinators use.
pub struct TransactionContext {
    pub env: Env,
    pub node_id: BrokerId,
    pub controller: ControllerHandle,
    pub replicas: Arc<Replicas>,
    pub groups: GroupCoordinators,
    pub producer_ids: Arc<ProducerIds>,
    pub broker_channel: Arc<BrokerChannel>,
}

impl TransactionContext {
    pub(super) async fn next_producer_id(&self) -> Result<ProducerId, ErrorCode> {
        let image = self.controller.image();
        let epoch = image.brokers.find(self.node_id).map_or(-1, |broker| broker.epoch);
        self.producer_ids.next(&image, self.node_id.0, epoch).await
    }
}

pub fn each(partitions: &Partitions) -> impl Iterator<Item = (String, i32)> {
    partitions.iter().flat_map(|(topic, indexes)| indexes.iter().map(|index| (topic.clone(), *index)))
}

pub fn same_for_all(partitions: &Partitions, error: ErrorCode) -> PartitionErrors {
    each(partitions).map(|partition| (partition, error)).collect()
}
