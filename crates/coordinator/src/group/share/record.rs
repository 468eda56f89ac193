//! Encodes and decodes the records of share groups (`GroupCoordinatorRecordHelpers`). Each has only version 0.

use protocol::share_group_current_member_assignment_key::ShareGroupCurrentMemberAssignmentKey;
use protocol::share_group_current_member_assignment_value::ShareGroupCurrentMemberAssignmentValue;
use protocol::share_group_member_metadata_key::ShareGroupMemberMetadataKey;
use protocol::share_group_member_metadata_value::ShareGroupMemberMetadataValue;
use protocol::share_group_metadata_key::ShareGroupMetadataKey;
use protocol::share_group_metadata_value::ShareGroupMetadataValue;
use protocol::share_group_state_partition_metadata_key::ShareGroupStatePartitionMetadataKey;
use protocol::share_group_state_partition_metadata_value::ShareGroupStatePartitionMetadataValue;
use protocol::share_group_target_assignment_member_key::ShareGroupTargetAssignmentMemberKey;
use protocol::share_group_target_assignment_member_value::ShareGroupTargetAssignmentMemberValue;
use protocol::share_group_target_assignment_metadata_key::ShareGroupTargetAssignmentMetadataKey;
use protocol::share_group_target_assignment_metadata_value::ShareGroupTargetAssignmentMetadataValue;
use protocol::{EncodeError, Message, encode_with_version};

use crate::group::record::{ReplayError, key, read_value};

const MEMBER: i16 = 10;
const GROUP: i16 = 11;
const TARGET_EPOCH: i16 = 12;
const TARGET: i16 = 13;
const CURRENT_ASSIGNMENT: i16 = 14;
const TOPICS: i16 = 15;
const VERSION: i16 = 0;

/// A record of a share group. A record without a value is a tombstone.
///
/// Kafka can replay the log only if the tombstones of a member's `CurrentAssignment` and `Target` precede that of its
/// `Member`, and all of them precede that of the `Group`.
#[derive(Clone, Debug, PartialEq)]
pub enum ShareChange {
    Group(Option<ShareGroupMetadataValue>),
    Member {
        member_id: String,
        value: Option<ShareGroupMemberMetadataValue>,
    },
    /// A member's current assignment. `ottla log dump` prints the variant's name, so it must stay.
    Progress {
        member_id: String,
        value: Option<ShareGroupCurrentMemberAssignmentValue>,
    },
    Target {
        member_id: String,
        value: Option<ShareGroupTargetAssignmentMemberValue>,
    },
    TargetEpoch(Option<ShareGroupTargetAssignmentMetadataValue>),
    /// The partitions whose share state is initializing, initialized or being deleted.
    Topics(Option<ShareGroupStatePartitionMetadataValue>),
}

impl ShareChange {
    pub(in crate::group) fn is_tombstone(&self) -> bool {
        match self {
            ShareChange::Group(value) => value.is_none(),
            ShareChange::Member { value, .. } => value.is_none(),
            ShareChange::Progress { value, .. } => value.is_none(),
            ShareChange::Target { value, .. } => value.is_none(),
            ShareChange::TargetEpoch(value) => value.is_none(),
            ShareChange::Topics(value) => value.is_none(),
        }
    }

    pub(in crate::group) fn key(&self, group_id: &str) -> Vec<u8> {
        let group_id = group_id.to_owned();
        match self {
            ShareChange::Group(_) => key(GROUP, &ShareGroupMetadataKey { group_id, ..Default::default() }),
            ShareChange::Member { member_id, .. } => {
                let member_id = member_id.clone();
                key(MEMBER, &ShareGroupMemberMetadataKey { group_id, member_id, ..Default::default() })
            }
            ShareChange::Progress { member_id, .. } => {
                let member_id = member_id.clone();
                key(
                    CURRENT_ASSIGNMENT,
                    &ShareGroupCurrentMemberAssignmentKey { group_id, member_id, ..Default::default() },
                )
            }
            ShareChange::Target { member_id, .. } => {
                let member_id = member_id.clone();
                key(TARGET, &ShareGroupTargetAssignmentMemberKey { group_id, member_id, ..Default::default() })
            }
            ShareChange::TargetEpoch(_) => {
                key(TARGET_EPOCH, &ShareGroupTargetAssignmentMetadataKey { group_id, ..Default::default() })
            }
            ShareChange::Topics(_) => {
                key(TOPICS, &ShareGroupStatePartitionMetadataKey { group_id, ..Default::default() })
            }
        }
    }

    pub(in crate::group) fn value(&self) -> Option<Result<Vec<u8>, EncodeError>> {
        Some(match self {
            ShareChange::Group(value) => encode_with_version(value.as_ref()?, VERSION),
            ShareChange::Member { value, .. } => encode_with_version(value.as_ref()?, VERSION),
            ShareChange::Progress { value, .. } => encode_with_version(value.as_ref()?, VERSION),
            ShareChange::Target { value, .. } => encode_with_version(value.as_ref()?, VERSION),
            ShareChange::TargetEpoch(value) => encode_with_version(value.as_ref()?, VERSION),
            ShareChange::Topics(value) => encode_with_version(value.as_ref()?, VERSION),
        })
    }

    /// Decodes a record into its group id and change. Returns `None` if it is not a share group record.
    pub(in crate::group) fn replay(
        kind: i16,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<(String, ShareChange)>, ReplayError> {
        Ok(Some(match kind {
            GROUP => {
                let key = ShareGroupMetadataKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, ShareChange::Group(read_value(kind, value)?))
            }
            MEMBER => {
                let key = ShareGroupMemberMetadataKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, ShareChange::Member { member_id: key.member_id, value: read_value(kind, value)? })
            }
            CURRENT_ASSIGNMENT => {
                let key = ShareGroupCurrentMemberAssignmentKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, ShareChange::Progress { member_id: key.member_id, value: read_value(kind, value)? })
            }
            TARGET => {
                let key = ShareGroupTargetAssignmentMemberKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, ShareChange::Target { member_id: key.member_id, value: read_value(kind, value)? })
            }
            TARGET_EPOCH => {
                let key = ShareGroupTargetAssignmentMetadataKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, ShareChange::TargetEpoch(read_value(kind, value)?))
            }
            TOPICS => {
                let key = ShareGroupStatePartitionMetadataKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, ShareChange::Topics(read_value(kind, value)?))
            }
            _ => return Ok(None),
        }))
    }
}
