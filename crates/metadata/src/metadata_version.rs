//! The cluster's finalized `metadata.version`, and the features and record versions that it enables (Kafka's
//! `MetadataVersion`).

use protocol::MetadataRecord;

use crate::configs::BrokerConfigs;

/// The versions that a new cluster may have, which are those with dynamic quorums, by their names in Kafka.
const NAMES: [(&str, i16); 13] = [
    ("3.9-IV0", 21),
    ("4.0-IV0", 22),
    ("4.0-IV1", 23),
    ("4.0-IV2", 24),
    ("4.0-IV3", 25),
    ("4.1-IV0", 26),
    ("4.1-IV1", 27),
    ("4.2-IV0", 28),
    ("4.2-IV1", 29),
    ("4.3-IV0", 30),
    ("4.4-IV0", 31),
    ("4.4-IV1", 32),
    ("4.4-IV2", 33),
];

/// A feature level of `metadata.version`, from [`MetadataVersion::OLDEST`] to [`MetadataVersion::NEWEST`].
#[derive(Clone, Copy, Debug, Eq, Ord, PartialEq, PartialOrd)]
pub struct MetadataVersion(i16);

impl MetadataVersion {
    pub const FEATURE: &str = "metadata.version";
    /// The key that chooses the version of a new cluster.
    pub const CONFIG: &str = "ottla.metadata.version";
    /// The oldest supported metadata version, 3.3-IV3.
    pub const OLDEST: MetadataVersion = MetadataVersion(7);
    /// The newest supported metadata version, 4.4-IV2.
    pub const NEWEST: MetadataVersion = MetadataVersion(33);

    /// `None` for a level that Kafka 4.4 does not have.
    pub fn of_level(level: i16) -> Option<Self> {
        (Self::OLDEST.0..=Self::NEWEST.0).contains(&level).then_some(Self(level))
    }

    /// Parses the name of a version from 3.9 on. A release, such as 4.2 or 4.2.1, means its last version.
    pub fn of_name(name: &str) -> Option<Self> {
        let release = name.match_indices('.').nth(1).map_or(name, |(patch, _)| &name[..patch]);
        let is_meant = |known: &str| known == name || known.split_once('-').is_some_and(|(own, _)| own == release);
        NAMES.iter().rfind(|(known, _)| is_meant(known)).map(|(_, level)| Self(*level))
    }

    /// The version of a new cluster, and of one whose takeover is finished, by a node's static configs.
    pub fn of_new_cluster(configs: &BrokerConfigs) -> Self {
        configs.value(Self::CONFIG).and_then(Self::of_name).unwrap_or(Self::NEWEST)
    }

    pub const fn level(self) -> i16 {
        self.0
    }

    /// Whether the metadata record formats differ between two levels, which rules out a downgrade from the higher one
    /// (`checkIfMetadataChanged`).
    pub fn differs_from(self, other: Self) -> bool {
        const CHANGES_RECORDS: [i16; 11] = [7, 8, 11, 13, 14, 15, 17, 23, 30, 32, 33];
        let (low, high) = (self.min(other), self.max(other));
        CHANGES_RECORDS.iter().any(|level| *level > low.0 && *level <= high.0)
    }

    /// Since 3.4-IV0, a broker registration says whether the broker is migrating from ZooKeeper.
    fn has_migration(self) -> bool {
        self.0 >= 8
    }

    /// SCRAM credentials are supported since 3.5-IV2.
    pub fn has_scram(self) -> bool {
        self.0 >= 11
    }

    /// Since 3.6-IV0, an ISR shrink does not bump the leader epoch (KAFKA-15021).
    pub fn keeps_leader_epoch_on_shrink(self) -> bool {
        self.0 >= 12
    }

    /// Metadata transactions are supported since 3.6-IV1.
    pub fn has_transactions(self) -> bool {
        self.0 >= 13
    }

    /// Delegation tokens are supported since 3.6-IV2.
    pub fn has_delegation_tokens(self) -> bool {
        self.0 >= 14
    }

    /// Controllers register since 3.7-IV0.
    pub fn has_controller_registration(self) -> bool {
        self.0 >= 15
    }

    /// Replicas are assigned to log directories since 3.7-IV2 (KIP-858).
    pub fn has_directories(self) -> bool {
        self.0 >= 17
    }

    /// Eligible leader replicas are supported since 4.0-IV1 (KIP-966).
    pub fn has_eligible_leader_replicas(self) -> bool {
        self.0 >= 23
    }

    /// Log directories can be cordoned since 4.3-IV0 (KIP-1066).
    pub fn has_cordoned_directories(self) -> bool {
        self.0 >= 30
    }

    /// The host of an ACL may be a CIDR range since 4.4-IV1 (KAFKA-20088).
    pub fn has_address_ranges(self) -> bool {
        self.0 >= 32
    }

    /// Controllers can be unregistered since 4.4-IV2.
    pub fn has_controller_unregistration(self) -> bool {
        self.0 >= 33
    }

    /// The version of the Fetch requests that followers send.
    pub fn fetch_version(self) -> i16 {
        match self.0 {
            27.. => 18,
            21.. => 17,
            19.. => 16,
            10.. => 15,
            9 => 14,
            _ => 13,
        }
    }

    /// The version of the ListOffsets requests that followers send.
    pub fn list_offsets_version(self) -> i16 {
        match self.0 {
            29.. => 11,
            25.. => 10,
            21.. => 9,
            9.. => 8,
            _ => 7,
        }
    }

    /// The record version to write at this metadata version. Callers never create records that it does not support.
    pub fn version_of(self, record: &MetadataRecord) -> i16 {
        let by_level = |steps: &[bool]| steps.iter().filter(|step| **step).count() as i16;
        match record {
            // Like Kafka, use the oldest record version that has the fields that are set.
            MetadataRecord::BrokerRegistrationChange(change) => match change {
                change if change.cordoned_log_dirs.is_some() => 3,
                change if !change.log_dirs.is_empty() => 2,
                change => i16::from(change.in_controlled_shutdown != 0),
            },
            MetadataRecord::Partition(_) | MetadataRecord::PartitionChange(_) => {
                by_level(&[self.has_directories(), self.has_eligible_leader_replicas()])
            }
            MetadataRecord::RegisterBroker(_) => {
                1 + by_level(&[self.has_migration(), self.has_directories(), self.has_cordoned_directories()])
            }
            _ => 0,
        }
    }
}
