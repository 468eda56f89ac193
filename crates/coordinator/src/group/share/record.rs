//! Encodes and decodes the records of share groups (`GroupCoordinatorRecordHelpers`). Each has only version 0.

use protocol::share_group_current_member_assignment_key::{
    ShareGroupCurrentMemberAssignmentKey, ShareGroupCurrentMemberAssignmentKeyView,
};
use protocol::share_group_current_member_assignment_value::{
    ShareGroupCurrentMemberAssignmentValue, ShareGroupCurrentMemberAssignmentValueView,
};
use protocol::share_group_member_metadata_key::{ShareGroupMemberMetadataKey, ShareGroupMemberMetadataKeyView};
use protocol::share_group_member_metadata_value::{ShareGroupMemberMetadataValue, ShareGroupMemberMetadataValueView};
use protocol::share_group_metadata_key::{ShareGroupMetadataKey, ShareGroupMetadataKeyView};
use protocol::share_group_metadata_value::{ShareGroupMetadataValue, ShareGroupMetadataValueView};
use protocol::share_group_state_partition_metadata_key::{
    ShareGroupStatePartitionMetadataKey, ShareGroupStatePartitionMetadataKeyView,
};
use protocol::share_group_state_partition_metadata_value::{
    ShareGroupStatePartitionMetadataValue, ShareGroupStatePartitionMetadataValueView,
};
use protocol::share_group_target_assignment_member_key::{
    ShareGroupTargetAssignmentMemberKey, ShareGroupTargetAssignmentMemberKeyView,
};
use protocol::share_group_target_assignment_member_value::{
    ShareGroupTargetAssignmentMemberValue, ShareGroupTargetAssignmentMemberValueView,
};
use protocol::share_group_target_assignment_metadata_key::{
    ShareGroupTargetAssignmentMetadataKey, ShareGroupTargetAssignmentMetadataKeyView,
};
use protocol::share_group_target_assignment_metadata_value::{
    ShareGroupTargetAssignmentMetadataValue, ShareGroupTargetAssignmentMetadataValueView,
};
use protocol::{EncodeError, View, encode_with_version};

use crate::group::record::{ReplayError, key, read};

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
    CurrentAssignment {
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
            ShareChange::CurrentAssignment { value, .. } => value.is_none(),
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
            ShareChange::CurrentAssignment { member_id, .. } => {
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
            ShareChange::CurrentAssignment { value, .. } => encode_with_version(value.as_ref()?, VERSION),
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
        let (group_id, change) = match kind {
            GROUP => {
                let key = ShareGroupMetadataKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                let value = read::<ShareGroupMetadataValueView<'_>>(kind, value)?;
                (key.group_id, ShareChange::Group(value.map(|value| value.to_message())))
            }
            MEMBER => {
                let key = ShareGroupMemberMetadataKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                let value = read::<ShareGroupMemberMetadataValueView<'_>>(kind, value)?;
                let (member_id, value) = (key.member_id.to_owned(), value.map(|value| value.to_message()));
                (key.group_id, ShareChange::Member { member_id, value })
            }
            CURRENT_ASSIGNMENT => {
                let key = ShareGroupCurrentMemberAssignmentKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                let value = read::<ShareGroupCurrentMemberAssignmentValueView<'_>>(kind, value)?;
                let (member_id, value) = (key.member_id.to_owned(), value.map(|value| value.to_message()));
                (key.group_id, ShareChange::CurrentAssignment { member_id, value })
            }
            TARGET => {
                let key = ShareGroupTargetAssignmentMemberKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                let value = read::<ShareGroupTargetAssignmentMemberValueView<'_>>(kind, value)?;
                let (member_id, value) = (key.member_id.to_owned(), value.map(|value| value.to_message()));
                (key.group_id, ShareChange::Target { member_id, value })
            }
            TARGET_EPOCH => {
                let key = ShareGroupTargetAssignmentMetadataKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                let value = read::<ShareGroupTargetAssignmentMetadataValueView<'_>>(kind, value)?;
                (key.group_id, ShareChange::TargetEpoch(value.map(|value| value.to_message())))
            }
            TOPICS => {
                let key = ShareGroupStatePartitionMetadataKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                let value = read::<ShareGroupStatePartitionMetadataValueView<'_>>(kind, value)?;
                (key.group_id, ShareChange::Topics(value.map(|value| value.to_message())))
            }
            _ => return Ok(None),
        };
        Ok(Some((group_id.to_owned(), change)))
    }
}
