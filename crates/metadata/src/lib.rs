//! What all nodes agree on: topics and their partitions, brokers, configs, features. An [`Image`] is immutable to whoever holds
//! it and cheap to clone; [`Image::apply`] makes the next one from Kafka's records of the metadata log and says in a [`Delta`]
//! what changed. This crate decides nothing (`controller` does), and knows neither the log nor its files.

mod access;
mod acl_filter;
mod acls;
mod apply;
mod brokers;
pub mod configs;
mod controllers;
mod delta;
pub mod disks;
mod features;
mod hosts;
mod image;
mod loader;
mod metadata_version;
pub mod own_configs;
mod partition;
mod partition_sets;
mod pattern;
mod private_fields;
mod quotas;
mod removed;
pub mod replica_log;
mod resource;
mod rollback;
mod scram;
mod snapshot;
mod topic_name;
mod topics;
mod tree;

pub use access::{ANY_NAME, ANY_PRINCIPAL, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};
pub use acl_filter::AclFilter;
pub use acls::{Acls, DelegationTokens, of_principal};
pub use apply::ReplayError;
pub use brokers::{Broker, Brokers, Endpoint, directory_id};
pub use controllers::Controllers;
pub use delta::{Delta, Update};
pub use features::Features;
pub use hosts::{Host, check_range, is_range};
pub use image::{Image, Unplaced};
pub use loader::{LoadError, Loader};
pub use metadata_version::MetadataVersion;
pub use partition::{Directories, Partition, Replicas};
pub use partition_sets::{PartitionId, Standing};
pub use pattern::{Pattern, is_pattern, matches_whole};
pub use quotas::{Limit, Limits, QuotaEntity, QuotaEntityPart, Quotas};
pub use removed::RemovedTopics;
pub use resource::{Configs, Overrides, Resource};
pub use rollback::{JournalPositions, LastRun};
pub use scram::{ScramCredential, ScramCredentials, ScramKey, ScramMechanism, ScramShape};
pub use snapshot::{batches, quota_record};
pub use topic_name::check_topic_name;
pub use topics::{
    GROUP_METADATA_TOPIC, Partitions, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC, Topic, Topics, is_internal,
};
pub use tree::Tree;
