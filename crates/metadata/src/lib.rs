//! The cluster's metadata: topics, partitions, brokers, configs, ACLs, quotas and features. An [`Image`] is an
//! immutable view that is cheap to clone. [`Image::apply`] replays one of Kafka's metadata records, and notes the
//! changes in a [`Delta`]. The crate `controller` generates the records, and `quorum` stores them.

mod acl_filter;
mod acl_hosts;
mod acl_types;
mod acls;
mod brokers;
mod config_resource;
pub mod configs;
mod controllers;
mod delta;
pub mod disk_health;
mod features;
mod image;
mod loader;
mod metadata_version;
pub mod ottla_configs;
mod partition;
mod partition_indexes;
mod persistent_map;
mod quotas;
mod regex;
mod removed_topics;
mod replay;
pub mod replica_log;
mod rollback_detection;
mod scram;
mod snapshot;
mod tagged_fields;
mod topic_name;
mod topics;

pub use acl_filter::AclFilter;
pub use acl_hosts::{Host, check_range, is_range};
pub use acl_types::{ANY_NAME, ANY_PRINCIPAL, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};
pub use acls::{Acls, DelegationTokens, of_principal};
pub use brokers::{Broker, Brokers, Endpoint, directory_id};
pub use config_resource::{Configs, Overrides, Resource};
pub use controllers::Controllers;
pub use delta::{Delta, Update};
pub use features::Features;
pub use image::{Image, MissingReplica};
pub use loader::{LoadError, Loader};
pub use metadata_version::MetadataVersion;
pub use partition::{Directories, Partition, Replicas};
pub use partition_indexes::{PartitionId, ReplicaMembership};
pub use persistent_map::PersistentMap;
pub use quotas::{Limit, Limits, QuotaEntity, QuotaEntityPart, Quotas};
pub use regex::{Pattern, is_pattern, matches_whole};
pub use removed_topics::RemovedTopics;
pub use replay::ReplayError;
pub use rollback_detection::{JournalPositions, LastRun};
pub use scram::{ScramCredential, ScramCredentials, ScramKey, ScramMechanism, ScramShape};
pub use snapshot::{batches, quota_record};
pub use topic_name::check_topic_name;
pub use topics::{
    GROUP_METADATA_TOPIC, Partitions, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC, Topic, Topics, is_internal,
};
