//! Replays metadata records into an image, like Kafka's `MetadataDelta.replay`. This is the only code that changes an
//! image, on brokers and controllers alike. It makes no decisions: the controller chose leaders and ISRs when it
//! generated the records.

use std::fmt;
use std::sync::Arc;

use protocol::broker_registration_change_record::BrokerRegistrationChangeRecord;
use protocol::client_quota_record::ClientQuotaRecord;
use protocol::config_record::ConfigRecord;
use protocol::partition_change_record::PartitionChangeRecord;
use protocol::{MetadataRecord, Uuid};
use record::{BrokerId, ProducerId, TopicId};

use crate::kept_topics::KEPT;
use crate::record_restores::RESTORING;
use crate::restored_topics::RESTORED;
use crate::{
    Broker, Delta, Image, JournalPositions, Limit, MetadataVersion, Partition, QuorumEpochs, QuotaEntity,
    QuotaEntityPart, RemovedTopics, Resource, ScramCredential, ScramCredentials, ScramMechanism, links, ottla_configs,
};

/// Why a decoded metadata record is inconsistent with the image. The record has not been applied.
#[derive(Clone, Debug, Eq, PartialEq)]
pub enum ReplayError {
    /// The record refers to an unknown broker, or to a stale broker epoch.
    Broker {
        id: BrokerId,
        epoch: i64,
    },
    /// A field has a value that Kafka 4.4 does not know, or the fields do not fit together.
    Contradiction(String),
    Partition {
        topic: TopicId,
        index: i32,
    },
    Topic(String),
}

impl Image {
    pub fn apply(&mut self, record: MetadataRecord, delta: &mut Delta) -> Result<(), ReplayError> {
        match record {
            MetadataRecord::RegisterBroker(record) => {
                let broker = Broker::of_record(&record);
                delta.brokers.insert(broker.id);
                self.brokers.insert(broker);
            }
            MetadataRecord::UnregisterBroker(record) => {
                let id = BrokerId(record.broker_id);
                if self.brokers.remove(id) {
                    delta.brokers.insert(id);
                }
            }
            MetadataRecord::FenceBroker(record) => self.fence(BrokerId(record.id), record.epoch, true, delta)?,
            MetadataRecord::UnfenceBroker(record) => self.fence(BrokerId(record.id), record.epoch, false, delta)?,
            MetadataRecord::BrokerRegistrationChange(record) => self.change_registration(record, delta)?,
            MetadataRecord::RegisterController(record) => self.controllers.insert(record),
            MetadataRecord::UnregisterController(record) => {
                self.controllers.remove(BrokerId(record.controller_id));
            }
            MetadataRecord::Topic(record) => {
                let id = TopicId(record.topic_id.0);
                self.topics.insert(id, record.name.into());
                delta.topics_created.push(id);
            }
            MetadataRecord::Partition(record) => {
                let (topic, index) = (TopicId(record.topic_id.0), record.partition_id);
                self.set_partition(topic, index, Partition::of_record(&record)?, delta)?;
            }
            MetadataRecord::PartitionChange(record) => self.change_partition(&record, delta)?,
            MetadataRecord::RemoveTopic(record) => self.remove_topic(TopicId(record.topic_id.0), delta)?,
            MetadataRecord::ClearElr(record) => self.clear_eligible_leader_replicas(&record.topic_name, delta)?,
            MetadataRecord::Config(record) => self.set_config(record, delta)?,
            MetadataRecord::ClientQuota(record) => self.set_quota(record)?,
            MetadataRecord::ProducerIds(record) => self.next_producer_id = ProducerId(record.next_producer_id),
            MetadataRecord::FeatureLevel(record) => {
                self.set_feature(record.name, record.feature_level, delta)?;
                if let Some(removed) = RemovedTopics::of_tagged_fields(&record.unknown_tagged_fields) {
                    self.removed = self.removed.joined(&removed);
                }
                if let Some(epochs) = QuorumEpochs::of_tagged_fields(&record.unknown_tagged_fields) {
                    self.quorum_epochs = epochs;
                }
            }
            MetadataRecord::UserScramCredential(record) => {
                let credential = ScramCredential {
                    salt: record.salt,
                    stored_key: record.stored_key,
                    server_key: record.server_key,
                    iterations: record.iterations,
                };
                self.scram.set((record.name, mechanism(record.mechanism)?), Some(credential));
            }
            MetadataRecord::RemoveUserScramCredential(record) => {
                self.scram.set((record.name, mechanism(record.mechanism)?), None);
            }
            MetadataRecord::AccessControlEntry(record) => self.acls.insert(record),
            MetadataRecord::RemoveAccessControlEntry(record) => {
                if !self.acls.remove(record.id) {
                    return Err(ReplayError::Contradiction(format!("there is no access control entry {}", record.id)));
                }
            }
            MetadataRecord::DelegationToken(record) => self.delegation_tokens.insert(record),
            MetadataRecord::RemoveDelegationToken(record) => self.delegation_tokens.remove(&record.token_id),
            MetadataRecord::ZkMigrationState(record) => self.zk_migration_state = record.zk_migration_state,
            MetadataRecord::NoOp(_) => {}
            // `Loader` handles the markers of metadata transactions, so they never reach an image.
            MetadataRecord::BeginTransaction(_)
            | MetadataRecord::EndTransaction(_)
            | MetadataRecord::AbortTransaction(_) => {
                return Err(ReplayError::Contradiction("an image has no metadata transactions".to_owned()));
            }
        }
        Ok(())
    }

    fn registration(&mut self, id: BrokerId, epoch: i64) -> Result<&mut Broker, ReplayError> {
        self.brokers.find_mut(id, epoch).ok_or(ReplayError::Broker { id, epoch })
    }

    fn fence(&mut self, id: BrokerId, epoch: i64, fenced: bool, delta: &mut Delta) -> Result<(), ReplayError> {
        self.registration(id, epoch)?.fenced = fenced;
        delta.brokers.insert(id);
        Ok(())
    }

    fn change_registration(
        &mut self,
        record: BrokerRegistrationChangeRecord,
        delta: &mut Delta,
    ) -> Result<(), ReplayError> {
        let id = BrokerId(record.broker_id);
        // In Kafka's record 1 sets a flag, -1 clears it, and 0 leaves it as it is.
        let switch = |change: i8, before: bool, name: &str| match change {
            0 => Ok(before),
            1 => Ok(true),
            -1 => Ok(false),
            other => Err(ReplayError::Contradiction(format!("broker {id} cannot have {name} {other}"))),
        };
        let broker = self.registration(id, record.broker_epoch)?;
        if let Some(positions) = JournalPositions::of_fields(&record.unknown_tagged_fields) {
            // This record only updates journal positions, which no listener acts on, so the delta omits it.
            broker.journal_positions = positions;
            return Ok(());
        }
        let fenced = switch(record.fenced, broker.fenced, "fenced")?;
        let in_controlled_shutdown =
            switch(record.in_controlled_shutdown, broker.in_controlled_shutdown, "inControlledShutdown")?;
        (broker.fenced, broker.in_controlled_shutdown) = (fenced, in_controlled_shutdown);
        if !record.log_dirs.is_empty() {
            broker.directories = record.log_dirs;
        }
        if record.cordoned_log_dirs.is_some() {
            broker.cordoned = record.cordoned_log_dirs;
        }
        delta.brokers.insert(id);
        Ok(())
    }

    fn set_partition(
        &mut self,
        topic: TopicId,
        index: i32,
        partition: Partition,
        delta: &mut Delta,
    ) -> Result<(), ReplayError> {
        if !self.topics.set_partition(topic, index, partition) {
            return Err(ReplayError::Topic(topic.to_string()));
        }
        delta.partitions.insert((topic, index));
        Ok(())
    }

    fn change_partition(&mut self, record: &PartitionChangeRecord, delta: &mut Delta) -> Result<(), ReplayError> {
        let (topic, index) = (TopicId(record.topic_id.0), record.partition_id);
        let found = self.topics.by_id(topic).and_then(|topic| topic.partitions.find(index));
        let changed = found.ok_or(ReplayError::Partition { topic, index })?.merged(record)?;
        self.set_partition(topic, index, changed, delta)
    }

    fn remove_topic(&mut self, id: TopicId, delta: &mut Delta) -> Result<(), ReplayError> {
        let topic = self.topics.remove(id).ok_or_else(|| ReplayError::Topic(id.to_string()))?;
        self.removed.push(id);
        let resource = Resource::Topic(topic.name.clone());
        if self.configs.remove(&resource) {
            delta.configs.insert(resource);
        }
        delta.topics_created.retain(|created| *created != id);
        for (index, _) in topic.partitions.iter() {
            delta.partitions.remove(&(id, index));
        }
        delta.topics_deleted.push(topic);
        Ok(())
    }

    /// Clears the eligible leader replicas of one topic, or of all topics if the name is empty.
    fn clear_eligible_leader_replicas(&mut self, name: &str, delta: &mut Delta) -> Result<(), ReplayError> {
        let topics: Vec<_> = match name {
            "" => self.topics.iter().cloned().collect(),
            name => vec![self.topics.by_name(name).cloned().ok_or_else(|| ReplayError::Topic(name.to_owned()))?],
        };
        for topic in topics {
            for (index, partition) in topic.partitions.iter() {
                if partition.elr.is_empty() && partition.last_known_elr.is_empty() {
                    continue;
                }
                let change = PartitionChangeRecord {
                    partition_id: index,
                    topic_id: Uuid(topic.id.0),
                    eligible_leader_replicas: Some(Vec::new()),
                    last_known_elr: Some(Vec::new()),
                    ..Default::default()
                };
                self.set_partition(topic.id, index, partition.merged(&change)?, delta)?;
            }
        }
        Ok(())
    }

    fn set_config(&mut self, record: ConfigRecord, delta: &mut Delta) -> Result<(), ReplayError> {
        let ConfigRecord { resource_type, resource_name, name, value, .. } = record;
        let unknown =
            || ReplayError::Contradiction(format!("there is no config resource {resource_type} {resource_name}"));
        let (resource, name) = match Resource::of(resource_type, &resource_name).ok_or_else(unknown)? {
            Resource::BrokerDefault if name == ScramCredentials::DECOY_SECRET => {
                self.scram.decoy_secret = value.map(Into::into);
                return Ok(());
            }
            Resource::BrokerDefault if let Some(key) = name.strip_prefix(crate::operation_state::PREFIX) => {
                let topic_after = |prefix: &str| key.strip_prefix(prefix)?.parse::<TopicId>().ok();
                delta.kept_topics.extend(topic_after(KEPT).or(topic_after(RESTORED)));
                if let Some(restored) = topic_after(RESTORED).filter(|_| value.is_some()) {
                    self.removed.forget(|id| id == restored);
                }
                // A restore and a link change the rules of the topic's logs, as its configs would.
                let affected =
                    topic_after(RESTORING).or(topic_after(links::TOPIC)).and_then(|id| self.topics.by_id(id));
                delta.configs.extend(affected.map(|topic| Resource::Topic(topic.name.clone())));
                delta.links |= key.starts_with(links::PREFIX);
                self.operations.set(key, value);
                return Ok(());
            }
            Resource::BrokerDefault => match ottla_configs::of_name_in_log(&name) {
                Some((id, key)) => {
                    // Kafka's controllers do not delete this Ottla-only config with its topic, so the topic may be
                    // gone.
                    let Some(topic) = self.topics.by_id(id) else { return Ok(()) };
                    (Resource::Topic(topic.name.clone()), key.to_owned())
                }
                None => (Resource::BrokerDefault, name),
            },
            resource => (resource, name),
        };
        self.configs.set(&resource, name, value);
        delta.configs.insert(resource);
        Ok(())
    }

    fn set_quota(&mut self, record: ClientQuotaRecord) -> Result<(), ReplayError> {
        let mut entity = QuotaEntity::default();
        for part in &record.entity {
            let kind = &part.entity_type;
            let unknown = || ReplayError::Contradiction(format!("there is no quota of the kind {kind}"));
            *entity.part_mut(kind).ok_or_else(unknown)? = QuotaEntityPart::from(part.entity_name.as_deref());
        }
        let limit = Limit::of_record(record.value).filter(|_| !record.remove);
        self.quotas.set(entity, record.key, limit);
        Ok(())
    }

    fn set_feature(&mut self, name: String, level: i16, delta: &mut Delta) -> Result<(), ReplayError> {
        if name == "kraft.version" {
            return Ok(()); // The Raft layer stores this level. Kafka wrote such records by mistake (KAFKA-18979).
        }
        if name == MetadataVersion::FEATURE && MetadataVersion::of_level(level).is_none() {
            return Err(ReplayError::Contradiction(format!("there is no metadata.version {level}")));
        }
        Arc::make_mut(&mut self.features).set(name, level);
        delta.features = true;
        Ok(())
    }
}

fn mechanism(code: i8) -> Result<ScramMechanism, ReplayError> {
    ScramMechanism::of(code).ok_or_else(|| ReplayError::Contradiction(format!("there is no SCRAM mechanism {code}")))
}

impl fmt::Display for ReplayError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            ReplayError::Broker { id, epoch } => write!(f, "broker {id} has no registration with epoch {epoch}"),
            ReplayError::Contradiction(what) => f.write_str(what),
            ReplayError::Partition { topic, index } => write!(f, "there is no partition {index} of topic {topic}"),
            ReplayError::Topic(topic) => write!(f, "there is no topic {topic}"),
        }
    }
}

impl std::error::Error for ReplayError {}
