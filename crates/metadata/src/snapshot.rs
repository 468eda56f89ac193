//! Writes an image as records, in Kafka's order (`MetadataImage.write`). Batches are made one at a time, so that a
//! snapshot needs no second copy of the image.

use bytes::Bytes;
use protocol::MetadataRecord;
use protocol::Uuid;
use protocol::client_quota_record::{ClientQuotaRecord, EntityData};
use protocol::feature_level_record::FeatureLevelRecord;
use protocol::producer_ids_record::ProducerIdsRecord;
use protocol::topic_record::TopicRecord;
use protocol::user_scram_credential_record::UserScramCredentialRecord;
use protocol::zk_migration_state_record::ZkMigrationStateRecord;

use crate::ottla_configs::config_record;
use crate::{
    Image, MetadataVersion, OperationState, QuotaEntity, Resource, ScramCredentials, ScramKey, ScramMechanism,
};

/// The size of the serialized records at which a snapshot batch is full.
const BATCH_BYTES: usize = 256 * 1024;
/// The smallest credential key in sort order.
const FIRST_CREDENTIAL: ScramKey = (String::new(), ScramMechanism::Sha256);

/// Serializes the image as batches of metadata records, whose replay recreates it.
pub fn batches(image: Image) -> impl Iterator<Item = Vec<Bytes>> + Send {
    let mut next = Some(SnapshotCursor::Cluster);
    std::iter::from_fn(move || {
        let mut batch = Batch { version: image.metadata_version(), values: Vec::new(), size_bytes: 0 };
        while let Some(place) = next.take() {
            next = place.write(&image, &mut batch);
            if batch.is_full() {
                break;
            }
        }
        (!batch.values.is_empty()).then_some(batch.values)
    })
}

struct Batch {
    version: MetadataVersion,
    values: Vec<Bytes>,
    size_bytes: usize,
}

impl Batch {
    fn push(&mut self, record: impl Into<MetadataRecord>) {
        let record = record.into();
        let value = record.encode(self.version.version_of(&record)).expect("what an image holds fits into its records");
        self.size_bytes += value.len();
        self.values.push(value.into());
    }

    fn is_full(&self) -> bool {
        self.size_bytes >= BATCH_BYTES
    }
}

/// The position in the image from which the snapshot's next records are written.
enum SnapshotCursor {
    Cluster,
    /// Continue with the first topic whose name is at least this one, at this partition index.
    Topic(String, i32),
    Config(Resource),
    Quota(QuotaEntity),
    ProducerIds,
    Acl(Uuid),
    Scram(ScramKey),
    DelegationToken(String),
    OperationState(String),
}

impl SnapshotCursor {
    /// Adds some records to `batch`, and returns the next cursor position, or `None` at the end of the image.
    fn write(self, image: &Image, batch: &mut Batch) -> Option<SnapshotCursor> {
        let version = batch.version;
        match self {
            SnapshotCursor::Cluster => {
                // `metadata.version` is written first, since it determines the versions of the other records.
                let feature = |name, feature_level| FeatureLevelRecord { name, feature_level, ..Default::default() };
                let mut unknown_tagged_fields = image.removed.to_tagged_fields();
                image.quorum_epochs.add_to(&mut unknown_tagged_fields);
                batch.push(FeatureLevelRecord {
                    unknown_tagged_fields,
                    ..feature(MetadataVersion::FEATURE.to_owned(), version.level())
                });
                for (name, level) in image.features.iter().filter(|(name, _)| *name != MetadataVersion::FEATURE) {
                    batch.push(feature(name.to_owned(), level));
                }
                if image.zk_migration_state != 0 {
                    let zk_migration_state = image.zk_migration_state;
                    batch.push(ZkMigrationStateRecord { zk_migration_state, ..Default::default() });
                }
                for broker in image.brokers.iter() {
                    batch.push(broker.to_record(version));
                }
                if version.has_controller_registration() {
                    image.controllers.iter().for_each(|(_, controller)| batch.push((**controller).clone()));
                }
                Some(SnapshotCursor::Topic(String::new(), 0))
            }
            SnapshotCursor::Topic(name, from) => {
                let mut topics = image.topics.iter_from(&name);
                let Some(topic) = topics.next() else { return Some(SnapshotCursor::Config(Resource::LEAST)) };
                if from == 0 {
                    let (name, topic_id) = (topic.name.to_string(), Uuid(topic.id.0));
                    batch.push(TopicRecord { name, topic_id, ..Default::default() });
                }
                for (index, partition) in topic.partitions.iter_from(from) {
                    batch.push(partition.to_record(topic.id, index, version));
                    if batch.is_full() {
                        return Some(SnapshotCursor::Topic(topic.name.to_string(), index + 1));
                    }
                }
                Some(match topics.next() {
                    Some(next) => SnapshotCursor::Topic(next.name.to_string(), 0),
                    None => SnapshotCursor::Config(Resource::LEAST),
                })
            }
            SnapshotCursor::Config(from) => {
                let mut all = image.configs.iter_from(&from);
                let Some((resource, overrides)) = all.next() else {
                    return Some(SnapshotCursor::Quota(QuotaEntity::default()));
                };
                let topic = match resource {
                    Resource::Topic(name) => image.topics.by_name(name).map(|topic| topic.id),
                    _ => None,
                };
                for (name, value) in overrides.iter() {
                    batch.push(config_record(resource, topic, name, Some(value)));
                }
                Some(match all.next() {
                    Some((resource, _)) => SnapshotCursor::Config(resource.clone()),
                    None => SnapshotCursor::Quota(QuotaEntity::default()),
                })
            }
            SnapshotCursor::Quota(from) => {
                let mut all = image.quotas.iter_from(&from);
                let Some((entity, limits)) = all.next() else { return Some(SnapshotCursor::ProducerIds) };
                for (key, limit) in limits {
                    batch.push(quota_record(entity, key, Some(limit.value())));
                }
                Some(match all.next() {
                    Some((entity, _)) => SnapshotCursor::Quota(entity.clone()),
                    None => SnapshotCursor::ProducerIds,
                })
            }
            SnapshotCursor::ProducerIds => {
                let next_producer_id = image.next_producer_id.value();
                if next_producer_id > 0 {
                    let (broker_id, broker_epoch) = (-1, -1);
                    batch.push(ProducerIdsRecord { broker_id, broker_epoch, next_producer_id, ..Default::default() });
                }
                Some(SnapshotCursor::Acl(Uuid::ZERO))
            }
            SnapshotCursor::Acl(from) => {
                for entry in image.acls.iter_from(&from) {
                    if batch.is_full() {
                        return Some(SnapshotCursor::Acl(entry.id));
                    }
                    batch.push((**entry).clone());
                }
                if let secret @ Some(_) = image.scram.decoy_secret() {
                    batch.push(config_record(&Resource::BrokerDefault, None, ScramCredentials::DECOY_SECRET, secret));
                }
                Some(SnapshotCursor::Scram(FIRST_CREDENTIAL))
            }
            SnapshotCursor::Scram(from) => {
                for (key, credential) in image.scram.iter_from(&from).filter(|_| version.has_scram()) {
                    if batch.is_full() {
                        return Some(SnapshotCursor::Scram(key.clone()));
                    }
                    batch.push(credential.to_record(key));
                }
                Some(SnapshotCursor::DelegationToken(String::new()))
            }
            SnapshotCursor::DelegationToken(from) => {
                for token in image.delegation_tokens.iter_from(&from).filter(|_| version.has_delegation_tokens()) {
                    if batch.is_full() {
                        return Some(SnapshotCursor::DelegationToken(token.token_id.clone()));
                    }
                    batch.push((**token).clone());
                }
                Some(SnapshotCursor::OperationState(String::new()))
            }
            SnapshotCursor::OperationState(from) => {
                for (key, value) in image.operations.iter_from(&from) {
                    if batch.is_full() {
                        return Some(SnapshotCursor::OperationState(key.to_owned()));
                    }
                    batch.push(OperationState::record(key, Some(value)));
                }
                None
            }
        }
    }
}

/// Builds the record that sets a client quota, or removes it if `limit` is `None`.
pub fn quota_record(entity: &QuotaEntity, key: &str, limit: Option<f64>) -> ClientQuotaRecord {
    let part = |(kind, name): (&str, Option<&str>)| EntityData {
        entity_type: kind.to_owned(),
        entity_name: name.map(str::to_owned),
        ..Default::default()
    };
    ClientQuotaRecord {
        entity: entity.parts().map(part).collect(),
        key: key.to_owned(),
        value: limit.unwrap_or(0.0),
        remove: limit.is_none(),
        ..Default::default()
    }
}

impl crate::ScramCredential {
    pub fn to_record(&self, (user, mechanism): &ScramKey) -> UserScramCredentialRecord {
        UserScramCredentialRecord {
            name: user.clone(),
            mechanism: mechanism.code(),
            salt: self.salt.clone(),
            stored_key: self.stored_key.clone(),
            server_key: self.server_key.clone(),
            iterations: self.iterations,
            ..Default::default()
        }
    }
}
