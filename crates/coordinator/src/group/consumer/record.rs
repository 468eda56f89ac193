//! Encodes and decodes the records of consumer groups (`GroupCoordinatorRecordHelpers`). Each has only version 0.

use protocol::consumer_group_current_member_assignment_key::ConsumerGroupCurrentMemberAssignmentKey;
use protocol::consumer_group_current_member_assignment_value::ConsumerGroupCurrentMemberAssignmentValue;
use protocol::consumer_group_member_metadata_key::ConsumerGroupMemberMetadataKey;
use protocol::consumer_group_member_metadata_value::ConsumerGroupMemberMetadataValue;
use protocol::consumer_group_metadata_key::ConsumerGroupMetadataKey;
use protocol::consumer_group_metadata_value::ConsumerGroupMetadataValue;
use protocol::consumer_group_partition_metadata_key::ConsumerGroupPartitionMetadataKey;
use protocol::consumer_group_partition_metadata_value::ConsumerGroupPartitionMetadataValue;
use protocol::consumer_group_regular_expression_key::ConsumerGroupRegularExpressionKey;
use protocol::consumer_group_regular_expression_value::ConsumerGroupRegularExpressionValue;
use protocol::consumer_group_target_assignment_member_key::ConsumerGroupTargetAssignmentMemberKey;
use protocol::consumer_group_target_assignment_member_value::ConsumerGroupTargetAssignmentMemberValue;
use protocol::consumer_group_target_assignment_metadata_key::ConsumerGroupTargetAssignmentMetadataKey;
use protocol::consumer_group_target_assignment_metadata_value::ConsumerGroupTargetAssignmentMetadataValue;
use protocol::{EncodeError, Message, encode_with_version};

use crate::group::record::{ReplayError, key, read_value};

const GROUP: i16 = 3;
const PARTITION_METADATA: i16 = 4;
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
    /// The subscribed topics as Kafka 4.0 stored them, before the metadata hash replaced that. Ottla only deletes it.
    PartitionMetadata(Option<ConsumerGroupPartitionMetadataValue>),
    /// The topics that match a subscription regex of the group.
    Pattern {
        pattern: String,
        value: Option<ConsumerGroupRegularExpressionValue>,
    },
    /// A member's current assignment. `ottla log dump` prints the variant's name, so it must stay.
    Progress {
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
            ConsumerChange::PartitionMetadata(value) => value.is_none(),
            ConsumerChange::Pattern { value, .. } => value.is_none(),
            ConsumerChange::Progress { value, .. } => value.is_none(),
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
            ConsumerChange::PartitionMetadata(_) => {
                key(PARTITION_METADATA, &ConsumerGroupPartitionMetadataKey { group_id, ..Default::default() })
            }
            ConsumerChange::Pattern { pattern, .. } => {
                let regular_expression = pattern.clone();
                key(PATTERN, &ConsumerGroupRegularExpressionKey { group_id, regular_expression, ..Default::default() })
            }
            ConsumerChange::Progress { member_id, .. } => {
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
            ConsumerChange::PartitionMetadata(value) => encode_with_version(value.as_ref()?, VERSION),
            ConsumerChange::Pattern { value, .. } => encode_with_version(value.as_ref()?, VERSION),
            ConsumerChange::Progress { value, .. } => encode_with_version(value.as_ref()?, VERSION),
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
        Ok(Some(match kind {
            GROUP => {
                let key = ConsumerGroupMetadataKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, ConsumerChange::Group(read_value(kind, value)?))
            }
            PARTITION_METADATA => {
                let key = ConsumerGroupPartitionMetadataKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, ConsumerChange::PartitionMetadata(read_value(kind, value)?))
            }
            MEMBER => {
                let key = ConsumerGroupMemberMetadataKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, ConsumerChange::Member { member_id: key.member_id, value: read_value(kind, value)? })
            }
            TARGET_EPOCH => {
                let key = ConsumerGroupTargetAssignmentMetadataKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, ConsumerChange::TargetEpoch(read_value(kind, value)?))
            }
            TARGET => {
                let key = ConsumerGroupTargetAssignmentMemberKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, ConsumerChange::Target { member_id: key.member_id, value: read_value(kind, value)? })
            }
            CURRENT_ASSIGNMENT => {
                let key = ConsumerGroupCurrentMemberAssignmentKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, ConsumerChange::Progress { member_id: key.member_id, value: read_value(kind, value)? })
            }
            PATTERN => {
                let key = ConsumerGroupRegularExpressionKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (
                    key.group_id,
                    ConsumerChange::Pattern { pattern: key.regular_expression, value: read_value(kind, value)? },
                )
            }
            _ => return Ok(None),
        }))
    }
}
