//! Share groups (KIP-932): members consume from the same partitions, and each record goes to one of them. This module
//! knows who is a member, and which partitions each fetches from. The share coordinators of the partitions know how far
//! the group is with the records. Kafka's `ShareGroup` and the part of `GroupMetadataManager` that moves it.

mod api;
mod assignor;
mod config;
mod deletion;
mod describe;
mod group;
mod groups;
mod heartbeat;
mod heartbeat_validation;
mod initialization;
mod member_removal;
mod offsets;
mod record;
mod record_helpers;
mod state_partition_metadata;

pub use api::{ShareGroupRequest, ShareGroupResponse, SharePartitions};
pub use config::ShareGroupConfig;
pub use initialization::ShareInitialization;
pub use record::ShareChange;

pub(crate) use group::ShareGroup;
pub(crate) use groups::ShareGroups;
