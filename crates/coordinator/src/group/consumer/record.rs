//! Encodes and decodes the records of consumer groups (`GroupCoordinatorRecordHelpers`). Each has only version 0.

use protocol::consumer_group_current_member_assignment_key::{
    ConsumerGroupCurrentMemberAssignmentKey, ConsumerGroupCurrentMemberAssignmentKeyView,
};
use protocol::consumer_group_current_member_assignment_value::{
    ConsumerGroupCurrentMemberAssignmentValue, ConsumerGroupCurrentMemberAssignmentValueView,
};
use protocol::consumer_group_member_metadata_key::{
    ConsumerGroupMemberMetadataKey, ConsumerGroupMemberMetadataKeyView,
};
use protocol::consumer_group_member_metadata_value::{
    ConsumerGroupMemberMetadataValue, ConsumerGroupMemberMetadataValueView,
};
use protocol::consumer_group_metadata_key::{ConsumerGroupMetadataKey, ConsumerGroupMetadataKeyView};
use protocol::consumer_group_metadata_value::{ConsumerGroupMetadataValue, ConsumerGroupMetadataValueView};
use protocol::consumer_group_regular_expression_key::{
    ConsumerGroupRegularExpressionKey, ConsumerGroupRegularExpressionKeyView,
};
use protocol::consumer_group_regular_expression_value::{
    ConsumerGroupRegularExpressionValue, ConsumerGroupRegularExpressionValueView,
};
use protocol::consumer_group_target_assignment_member_key::{
    ConsumerGroupTargetAssignmentMemberKey, ConsumerGroupTargetAssignmentMemberKeyView,
};
use protocol::consumer_group_target_assignment_member_value::{
    ConsumerGroupTargetAssignmentMemberValue, ConsumerGroupTargetAssignmentMemberValueView,
};
use protocol::consumer_group_target_assignment_metadata_key::{
    ConsumerGroupTargetAssignmentMetadataKey, ConsumerGroupTargetAssignmentMetadataKeyView,
};
use protocol::consumer_group_target_assignment_metadata_value::{
    ConsumerGroupTargetAssignmentMetadataValue, ConsumerGroupTargetAssignmentMetadataValueView,
};
use protocol::{EncodeError, View, encode_with_version};

use crate::group::record::{ReplayError, key, read};

const GROUP: i16 = 3;
const MEMBER: i16 = 5;
const TARGET_EPOCH: i16 = 6;
const TARGET: i16 = 7;
const CURRENT_ASSIGNMENT: i16 = 8;
const PATTERN: i16 = 16;
const VERSION: i16 = 0;

/// A record of a consumer group. A record without a value is a tombstone.
///
/// Kafka can replay the log only if the tombstones of a member's `CurrentAssignment` and `Target` precede that of its
/// `Member`, and all of them precede that of the `Group`.
#[derive(Clone, Debug, PartialEq)]
pub enum ConsumerChange {
    Group(Option<ConsumerGroupMetadataValue>),
    Member {
        member_id: String,
        value: Option<ConsumerGroupMemberMetadataValue>,
    },
    /// The topics that match a subscription regex of the group.
    Pattern {
        pattern: String,
        value: Option<ConsumerGroupRegularExpressionValue>,
    },
    CurrentAssignment {
        member_id: String,
        value: Option<ConsumerGroupCurrentMemberAssignmentValue>,
    },
    Target {
        member_id: String,
        value: Option<ConsumerGroupTargetAssignmentMemberValue>,
    },
    TargetEpoch(Option<ConsumerGroupTargetAssignmentMetadataValue>),
}

impl ConsumerChange {
    pub(in crate::group) fn is_tombstone(&self) -> bool {
        match self {
            ConsumerChange::Group(value) => value.is_none(),
            ConsumerChange::Member { value, .. } => value.is_none(),
            ConsumerChange::Pattern { value, .. } => value.is_none(),
            ConsumerChange::CurrentAssignment { value, .. } => value.is_none(),
            ConsumerChange::Target { value, .. } => value.is_none(),
            ConsumerChange::TargetEpoch(value) => value.is_none(),
        }
    }

    pub(in crate::group) fn key(&self, group_id: &str) -> Vec<u8> {
        let group_id = group_id.to_owned();
        match self {
            ConsumerChange::Group(_) => key(GROUP, &ConsumerGroupMetadataKey { group_id, ..Default::default() }),
            ConsumerChange::Member { member_id, .. } => {
                let member_id = member_id.clone();
                key(MEMBER, &ConsumerGroupMemberMetadataKey { group_id, member_id, ..Default::default() })
            }
            ConsumerChange::Pattern { pattern, .. } => {
                let regular_expression = pattern.clone();
                key(PATTERN, &ConsumerGroupRegularExpressionKey { group_id, regular_expression, ..Default::default() })
            }
            ConsumerChange::CurrentAssignment { member_id, .. } => {
                let member_id = member_id.clone();
                key(
                    CURRENT_ASSIGNMENT,
                    &ConsumerGroupCurrentMemberAssignmentKey { group_id, member_id, ..Default::default() },
                )
            }
            ConsumerChange::Target { member_id, .. } => {
                let member_id = member_id.clone();
                key(TARGET, &ConsumerGroupTargetAssignmentMemberKey { group_id, member_id, ..Default::default() })
            }
            ConsumerChange::TargetEpoch(_) => {
                key(TARGET_EPOCH, &ConsumerGroupTargetAssignmentMetadataKey { group_id, ..Default::default() })
            }
        }
    }

    pub(in crate::group) fn value(&self) -> Option<Result<Vec<u8>, EncodeError>> {
        Some(match self {
            ConsumerChange::Group(value) => encode_with_version(value.as_ref()?, VERSION),
            ConsumerChange::Member { value, .. } => encode_with_version(value.as_ref()?, VERSION),
            ConsumerChange::Pattern { value, .. } => encode_with_version(value.as_ref()?, VERSION),
            ConsumerChange::CurrentAssignment { value, .. } => encode_with_version(value.as_ref()?, VERSION),
            ConsumerChange::Target { value, .. } => encode_with_version(value.as_ref()?, VERSION),
            ConsumerChange::TargetEpoch(value) => encode_with_version(value.as_ref()?, VERSION),
        })
    }

    /// Decodes a record into its group id and change. Returns `None` if it is not a consumer group record.
    pub(in crate::group) fn replay(
        kind: i16,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<(String, ConsumerChange)>, ReplayError> {
        let change = match kind {
            GROUP => {
                let key = ConsumerGroupMetadataKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                let value = read::<ConsumerGroupMetadataValueView<'_>>(kind, value)?;
                (key.group_id, ConsumerChange::Group(value.map(|value| value.to_message())))
            }
            MEMBER => {
                let key = ConsumerGroupMemberMetadataKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                let value = read::<ConsumerGroupMemberMetadataValueView<'_>>(kind, value)?;
                let (member_id, value) = (key.member_id.to_owned(), value.map(|value| value.to_message()));
                (key.group_id, ConsumerChange::Member { member_id, value })
            }
            TARGET_EPOCH => {
                let key = ConsumerGroupTargetAssignmentMetadataKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                let value = read::<ConsumerGroupTargetAssignmentMetadataValueView<'_>>(kind, value)?;
                (key.group_id, ConsumerChange::TargetEpoch(value.map(|value| value.to_message())))
            }
            TARGET => {
                let key = ConsumerGroupTargetAssignmentMemberKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                let value = read::<ConsumerGroupTargetAssignmentMemberValueView<'_>>(kind, value)?;
                let (member_id, value) = (key.member_id.to_owned(), value.map(|value| value.to_message()));
                (key.group_id, ConsumerChange::Target { member_id, value })
            }
            CURRENT_ASSIGNMENT => {
                let key = ConsumerGroupCurrentMemberAssignmentKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                let value = read::<ConsumerGroupCurrentMemberAssignmentValueView<'_>>(kind, value)?;
                let (member_id, value) = (key.member_id.to_owned(), value.map(|value| value.to_message()));
                (key.group_id, ConsumerChange::CurrentAssignment { member_id, value })
            }
            PATTERN => {
                let key = ConsumerGroupRegularExpressionKeyView::decode(0, key).map_err(ReplayError::BadKey)?;
                let value = read::<ConsumerGroupRegularExpressionValueView<'_>>(kind, value)?;
                let (pattern, value) = (key.regular_expression.to_owned(), value.map(|value| value.to_message()));
                (key.group_id, ConsumerChange::Pattern { pattern, value })
            }
            _ => return Ok(None),
        };
        let (group_id, change) = change;
        Ok(Some((group_id.to_owned(), change)))
    }
}
