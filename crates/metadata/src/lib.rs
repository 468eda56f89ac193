//! The cluster's metadata: topics, partitions, brokers, configs, ACLs, quotas and features. An [`Image`] is an
//! immutable view that is cheap to clone. [`Image::apply`] replays one of Kafka's metadata records, and notes the
//! changes in a [`Delta`]. The crate `controller` generates the records, and `quorum` stores them.

mod acl_filter;
mod acl_hosts;
mod acl_types;
mod acls;
mod broker_intent;
mod brokers;
mod config_resource;
pub mod configs;
mod controllers;
mod copy_on_write_map;
pub mod damage_report;
mod deleted_topic_ids;
mod delta;
mod disk_rollback_detection;
pub mod failing_disks;
mod features;
mod image;
pub mod load_report;
mod loader;
pub mod log_classifier;
mod metadata_version;
pub mod operation_state;
pub mod ottla_configs;
pub mod ottla_version;
mod partition;
pub mod partition_limits;
mod partition_lookup_tables;
mod partition_set;
mod pinned_partitions;
mod quotas;
mod regex;
mod replay;
mod replica_counts;
pub mod replica_log_comparison;
pub mod restored_ends;
pub mod schema_registry;
mod scram;
pub mod shared_configs;
mod snapshot;
pub mod supported_features;
mod tagged_fields;
pub mod takeover;
pub mod tier;
mod topic_name;
mod topics;

pub use acl_filter::AclFilter;
pub use acl_hosts::{AddressRange, Host, check_range, is_range};
pub use acl_types::{ANY_NAME, ANY_PRINCIPAL, CLUSTER_NAME, Operation, PatternType, Permission, ResourceType};
pub use acls::{Acls, DelegationTokens, of_principal};
pub use broker_intent::{Drain, MaintenanceLease};
pub use brokers::{Broker, Brokers, Endpoint, directory_id};
pub use config_resource::{Configs, Overrides, Resource};
pub use controllers::Controllers;
pub use copy_on_write_map::PersistentMap;
pub use deleted_topic_ids::RemovedTopics;
pub use delta::{Delta, Update};
pub use disk_rollback_detection::{JournalPositions, LastRun, OlderCopies};
pub use features::Features;
pub use image::{Image, MissingReplica};
pub use loader::{LoadError, Loader};
pub use metadata_version::MetadataVersion;
pub use operation_state::OperationState;
pub use partition::{Directories, PARTITION_EPOCH_GAP, Partition, Replicas};
pub use partition_lookup_tables::{PartitionId, ReplicaMembership};
pub use pinned_partitions::PinnedPartitions;
pub use quotas::{Limit, Limits, QuotaEntity, QuotaEntityPart, Quotas};
pub use regex::{Pattern, is_pattern, matches_whole};
pub use replay::ReplayError;
pub use scram::{ScramCredential, ScramCredentials, ScramKey, ScramMechanism, ScramShape};
pub use snapshot::{batches, quota_record};
pub use topic_name::check_topic_name;
pub use topics::{
    GROUP_METADATA_TOPIC, Partitions, SHARE_GROUP_STATE_TOPIC, TRANSACTION_STATE_TOPIC, Topic, Topics, is_internal,
};
