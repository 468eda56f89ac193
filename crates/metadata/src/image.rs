//! The cluster's metadata at one offset of the metadata log (Kafka's `MetadataImage`). Cloning an image copies only a
//! few pointers, and the clone is unaffected by later changes.

use std::sync::Arc;

use protocol::Uuid;
use record::{BrokerId, OffsetAndEpoch, ProducerId, TopicId};

use crate::{
    Acls, Brokers, Configs, Controllers, DelegationTokens, Features, MetadataVersion, OperationState, Partition,
    QuorumEpochs, Quotas, RemovedTopics, ScramCredentials, Topics,
};

#[derive(Clone, Debug, Default)]
pub struct Image {
    pub topics: Topics,
    /// The deleted topics that this node remembers. Kafka's snapshots do not have them.
    pub removed: RemovedTopics,
    pub brokers: Brokers,
    pub controllers: Controllers,
    pub configs: Configs,
    pub operations: OperationState,
    pub features: Arc<Features>,
    pub quotas: Quotas,
    pub scram: ScramCredentials,
    pub acls: Acls,
    pub delegation_tokens: DelegationTokens,
    /// The first id of the next block of producer ids.
    pub next_producer_id: ProducerId,
    /// Kafka's `ZkMigrationState`: 0 if the cluster never used ZooKeeper, and 3 once it has migrated. Ottla only keeps
    /// it, for a controller of Kafka 3.9 that loads Ottla's snapshot.
    pub zk_migration_state: i8,
    pub quorum_epochs: QuorumEpochs,
    /// The image holds every record below this position.
    pub position: OffsetAndEpoch,
}

/// Why the metadata has no replica for a log that a broker holds.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub enum MissingReplica {
    Partition,
    Replica,
    Topic,
}

impl Image {
    /// The finalized `metadata.version`, or the oldest supported one if the log has not set it yet.
    pub fn metadata_version(&self) -> MetadataVersion {
        let level = self.features.level(MetadataVersion::FEATURE);
        level.and_then(MetadataVersion::of_level).unwrap_or(MetadataVersion::OLDEST)
    }

    /// The log directory that a broker's replica is in.
    pub fn replica_directory(&self, topic: TopicId, partition: i32, broker: BrokerId) -> Result<Uuid, MissingReplica> {
        let topic = self.topics.by_id(topic).ok_or(MissingReplica::Topic)?;
        let partition = topic.partitions.find(partition).ok_or(MissingReplica::Partition)?;
        partition.directory_of(broker).ok_or(MissingReplica::Replica)
    }

    /// Whether this broker cannot serve its replica: the broker is fenced or gone, or the replica's log directory is offline.
    pub fn is_offline(&self, partition: &Partition, broker: BrokerId) -> bool {
        let active = self.brokers.find(broker).filter(|broker| !broker.fenced);
        let directory = partition.directory_of(broker);
        !active.is_some_and(|broker| directory.is_none_or(|directory| broker.has_online_directory(directory)))
    }
}

impl MissingReplica {
    pub fn reason(self) -> &'static str {
        match self {
            MissingReplica::Partition => "its topic has no such partition",
            MissingReplica::Replica => "the partition has no replica on this broker",
            MissingReplica::Topic => "the metadata has neither its topic nor a record that the topic was deleted",
        }
    }
}
