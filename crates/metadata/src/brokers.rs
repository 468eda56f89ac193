//! The broker registrations in a metadata image.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;
use std::sync::Arc;

use protocol::Uuid;
use protocol::private_fields::HAS_LOST_RECORDS;
use protocol::register_broker_record::{BrokerEndpoint, BrokerFeature, RegisterBrokerRecord};
use record::BrokerId;

use crate::copy_on_write_map::PersistentMap;
use crate::tagged_fields;
use crate::{JournalPositions, MetadataVersion, OlderCopies, ottla_version};

/// Kafka's `BrokerRegistration`.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Broker {
    pub id: BrokerId,
    /// The broker epoch, which increases with each registration and so identifies stale requests. It is a metadata log
    /// offset at or before the registration's record.
    pub epoch: i64,
    /// A random id, new at each start of the broker.
    pub incarnation: Uuid,
    pub endpoints: Vec<Endpoint>,
    /// The levels that the broker supports of each feature, by the feature's name.
    pub features: BTreeMap<String, RangeInclusive<i16>>,
    pub rack: Option<String>,
    /// The ids of the broker's online log directories.
    pub directories: Vec<Uuid>,
    /// The cordoned log directories, which take no new replicas (KIP-1066). `None` until the broker reports them.
    pub cordoned: Option<Vec<Uuid>>,
    /// A fenced broker cannot lead partitions or join an ISR.
    pub fenced: bool,
    /// Whether the broker is in controlled shutdown, during which its leaderships move to other brokers.
    pub in_controlled_shutdown: bool,
    /// The last reported write-ahead journal position of each log directory. Kafka's controllers do not keep this.
    pub journal_positions: JournalPositions,
    /// Whether the broker may have lost records in its restart. This is set only in clusters without the ELR feature,
    /// where nothing else records that.
    pub has_lost_records: bool,
    /// A replica in one of these log directories lacks acknowledged records, unless it has been in the ISR since.
    pub older_copies: OlderCopies,
}

impl Broker {
    pub fn endpoint(&self, listener: &str) -> Option<&Endpoint> {
        self.endpoints.iter().find(|endpoint| endpoint.listener == listener)
    }

    /// Whether the broker may lead partitions and join ISRs (`ClusterControlManager.isActive`).
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.in_controlled_shutdown
    }

    /// Whether the broker reports the state of its logs for leaderless partitions. Kafka and older releases do not.
    pub fn reports_logs(&self) -> bool {
        self.features.contains_key(ottla_version::FEATURE)
    }

    /// Whether a replica in this directory can be served (`BrokerRegistration.hasOnlineDir`).
    pub fn has_online_directory(&self, directory: Uuid) -> bool {
        match directory {
            directory_id::LOST => false,
            directory_id::UNASSIGNED | directory_id::MIGRATING => true,
            directory => self.directories.contains(&directory),
        }
    }

    /// Whether some of its directories may get new replicas (`BrokerRegistration.hasUncordonedDirs`).
    pub fn has_uncordoned_directory(&self) -> bool {
        let is_cordoned = |directory| self.cordoned.as_ref().is_some_and(|cordoned| cordoned.contains(directory));
        self.directories.is_empty() || !self.directories.iter().all(is_cordoned)
    }

    pub(crate) fn of_record(record: &RegisterBrokerRecord) -> Broker {
        Broker {
            id: BrokerId(record.broker_id),
            epoch: record.broker_epoch,
            incarnation: record.incarnation_id,
            endpoints: record
                .end_points
                .iter()
                .map(|endpoint| Endpoint {
                    listener: endpoint.name.clone(),
                    host: endpoint.host.clone(),
                    port: endpoint.port,
                    security_protocol: endpoint.security_protocol,
                })
                .collect(),
            features: record
                .features
                .iter()
                .map(|feature| (feature.name.clone(), feature.min_supported_version..=feature.max_supported_version))
                .collect(),
            rack: record.rack.clone(),
            directories: record.log_dirs.clone(),
            cordoned: record.cordoned_log_dirs.clone(),
            fenced: record.fenced,
            in_controlled_shutdown: record.in_controlled_shutdown,
            journal_positions: JournalPositions::of_fields(&record.unknown_tagged_fields).unwrap_or_default(),
            has_lost_records: tagged_fields::read(&record.unknown_tagged_fields, HAS_LOST_RECORDS, |_| ()).is_some(),
            older_copies: OlderCopies::of_fields(&record.unknown_tagged_fields),
        }
    }

    /// The registration as a `RegisterBrokerRecord`, without the fields that this metadata version lacks.
    pub fn to_record(&self, version: MetadataVersion) -> RegisterBrokerRecord {
        let mut unknown_tagged_fields = Vec::new();
        self.journal_positions.add_to(&mut unknown_tagged_fields);
        self.older_copies.add_to(&mut unknown_tagged_fields);
        if self.has_lost_records {
            tagged_fields::set(&mut unknown_tagged_fields, HAS_LOST_RECORDS, |_| ());
        }
        RegisterBrokerRecord {
            unknown_tagged_fields,
            broker_id: self.id.value(),
            incarnation_id: self.incarnation,
            broker_epoch: self.epoch,
            end_points: self
                .endpoints
                .iter()
                .map(|endpoint| BrokerEndpoint {
                    name: endpoint.listener.clone(),
                    host: endpoint.host.clone(),
                    port: endpoint.port,
                    security_protocol: endpoint.security_protocol,
                    ..Default::default()
                })
                .collect(),
            features: self
                .features
                .iter()
                .map(|(name, levels)| BrokerFeature {
                    name: name.clone(),
                    min_supported_version: *levels.start(),
                    max_supported_version: *levels.end(),
                    ..Default::default()
                })
                .collect(),
            rack: self.rack.clone(),
            fenced: self.fenced,
            in_controlled_shutdown: self.in_controlled_shutdown,
            log_dirs: if version.has_directories() { self.directories.clone() } else { Vec::new() },
            cordoned_log_dirs: self.cordoned.clone().filter(|_| version.has_cordoned_directories()),
            ..Default::default()
        }
    }
}

/// The reserved log directory ids of Kafka's `DirectoryId`.
pub mod directory_id {
    use protocol::Uuid;

    const fn reserved(number: u8) -> Uuid {
        Uuid([0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, number])
    }

    /// The replica was created before the cluster tracked log directories (KIP-858).
    pub const MIGRATING: Uuid = reserved(0);
    /// The replica's broker has not yet reported a directory.
    pub const UNASSIGNED: Uuid = reserved(1);
    /// The replica is in an offline directory whose id was never reported.
    pub const LOST: Uuid = reserved(2);

    /// Whether this is one of the first 100 ids, which are reserved and never identify a real directory.
    pub fn is_reserved(directory: Uuid) -> bool {
        u128::from_be_bytes(directory.0) < 100
    }
}

#[derive(Clone, Debug, Eq, PartialEq)]
pub struct Endpoint {
    /// The listener's name, such as `PLAINTEXT`.
    pub listener: String,
    pub host: String,
    pub port: u16,
    /// Kafka's `SecurityProtocol` id: 0 PLAINTEXT, 1 SSL, 2 SASL_PLAINTEXT, 3 SASL_SSL.
    pub security_protocol: i16,
}

impl Endpoint {
    pub fn is_loopback(&self) -> bool {
        matches!(&*self.host, "localhost" | "127.0.0.1" | "::1")
    }
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Brokers(PersistentMap<BrokerId, Arc<Broker>>);

impl Brokers {
    pub fn find(&self, id: BrokerId) -> Option<&Arc<Broker>> {
        self.0.get(&id)
    }

    /// All registered brokers, ordered by id.
    pub fn iter(&self) -> impl Iterator<Item = &Arc<Broker>> + use<'_> {
        self.0.iter().map(|(_, broker)| broker)
    }

    /// The unfenced brokers, ordered by id.
    pub fn unfenced(&self) -> impl Iterator<Item = &Arc<Broker>> + use<'_> {
        self.iter().filter(|broker| !broker.fenced)
    }

    /// Whether this broker is registered, unfenced and not in controlled shutdown.
    pub fn is_active(&self, id: BrokerId) -> bool {
        self.find(id).is_some_and(|broker| broker.is_active())
    }

    pub fn len(&self) -> usize {
        self.0.len()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub fn insert(&mut self, broker: Broker) {
        self.0.insert(broker.id, Arc::new(broker));
    }

    pub fn remove(&mut self, id: BrokerId) -> bool {
        self.0.remove(&id).is_some()
    }

    /// The broker, if `epoch` is that of its present registration.
    pub fn find_mut(&mut self, id: BrokerId, epoch: i64) -> Option<&mut Broker> {
        self.0.get_mut(&id).filter(|broker| broker.epoch == epoch).map(Arc::make_mut)
    }
}
