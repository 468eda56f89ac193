//! Share groups (KIP-932), whose members consume from the same partitions. This module manages membership and
//! assignment; delivery state is kept by the share coordinators. It is Kafka's `ShareGroup` and the related part of
//! `GroupMetadataManager`.

mod api;
mod assignor;
mod config;
mod deletion;
mod describe;
mod group;
mod groups;
mod heartbeat;
mod heartbeat_validation;
mod member_removal;
mod offsets;
mod record;
mod record_helpers;
mod share_state_initialization;
mod state_partition_metadata;

pub use api::{ShareGroupRequest, ShareGroupResponse, SharePartitions};
pub use config::ShareGroupConfig;
pub use record::ShareChange;
pub use share_state_initialization::ShareInitialization;

pub(crate) use group::ShareGroup;
pub(crate) use groups::ShareGroups;
