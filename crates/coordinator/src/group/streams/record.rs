//! Encodes and decodes the records of streams groups (`StreamsCoordinatorRecordHelpers`). Each has only version 0.

use protocol::streams_group_current_member_assignment_key::StreamsGroupCurrentMemberAssignmentKey;
use protocol::streams_group_current_member_assignment_value::StreamsGroupCurrentMemberAssignmentValue;
use protocol::streams_group_member_metadata_key::StreamsGroupMemberMetadataKey;
use protocol::streams_group_member_metadata_value::StreamsGroupMemberMetadataValue;
use protocol::streams_group_metadata_key::StreamsGroupMetadataKey;
use protocol::streams_group_metadata_value::StreamsGroupMetadataValue;
use protocol::streams_group_target_assignment_member_key::StreamsGroupTargetAssignmentMemberKey;
use protocol::streams_group_target_assignment_member_value::StreamsGroupTargetAssignmentMemberValue;
use protocol::streams_group_target_assignment_metadata_key::StreamsGroupTargetAssignmentMetadataKey;
use protocol::streams_group_target_assignment_metadata_value::StreamsGroupTargetAssignmentMetadataValue;
use protocol::streams_group_topology_key::StreamsGroupTopologyKey;
use protocol::streams_group_topology_value::StreamsGroupTopologyValue;
use protocol::{EncodeError, Message, encode_with_version};

use crate::group::record::{ReplayError, key, read_value};

const GROUP: i16 = 17;
const MEMBER: i16 = 19;
const TARGET_EPOCH: i16 = 20;
const TARGET: i16 = 21;
const CURRENT_ASSIGNMENT: i16 = 22;
const TOPOLOGY: i16 = 23;
const VERSION: i16 = 0;

/// A record of a streams group. A record without a value is a tombstone.
///
/// Kafka can replay the log only if the tombstones of a member's `CurrentAssignment` and `Target` precede that of its
/// `Member`, and all of them precede that of the `Group`.
#[derive(Clone, Debug, PartialEq)]
pub enum StreamsChange {
    Group(Option<StreamsGroupMetadataValue>),
    Member {
        member_id: String,
        value: Option<StreamsGroupMemberMetadataValue>,
    },
    /// A member's current assignment. `ottla log dump` prints the variant's name, so it must stay.
    Progress {
        member_id: String,
        value: Option<StreamsGroupCurrentMemberAssignmentValue>,
    },
    Target {
        member_id: String,
        value: Option<StreamsGroupTargetAssignmentMemberValue>,
    },
    TargetEpoch(Option<StreamsGroupTargetAssignmentMetadataValue>),
    Topology(Option<StreamsGroupTopologyValue>),
}

impl StreamsChange {
    pub(in crate::group) fn is_tombstone(&self) -> bool {
        match self {
            StreamsChange::Group(value) => value.is_none(),
            StreamsChange::Member { value, .. } => value.is_none(),
            StreamsChange::Progress { value, .. } => value.is_none(),
            StreamsChange::Target { value, .. } => value.is_none(),
            StreamsChange::TargetEpoch(value) => value.is_none(),
            StreamsChange::Topology(value) => value.is_none(),
        }
    }

    pub(in crate::group) fn key(&self, group_id: &str) -> Vec<u8> {
        let group_id = group_id.to_owned();
        match self {
            StreamsChange::Group(_) => key(GROUP, &StreamsGroupMetadataKey { group_id, ..Default::default() }),
            StreamsChange::Member { member_id, .. } => {
                let member_id = member_id.clone();
                key(MEMBER, &StreamsGroupMemberMetadataKey { group_id, member_id, ..Default::default() })
            }
            StreamsChange::Progress { member_id, .. } => {
                let member_id = member_id.clone();
                key(
                    CURRENT_ASSIGNMENT,
                    &StreamsGroupCurrentMemberAssignmentKey { group_id, member_id, ..Default::default() },
                )
            }
            StreamsChange::Target { member_id, .. } => {
                let member_id = member_id.clone();
                key(TARGET, &StreamsGroupTargetAssignmentMemberKey { group_id, member_id, ..Default::default() })
            }
            StreamsChange::TargetEpoch(_) => {
                key(TARGET_EPOCH, &StreamsGroupTargetAssignmentMetadataKey { group_id, ..Default::default() })
            }
            StreamsChange::Topology(_) => key(TOPOLOGY, &StreamsGroupTopologyKey { group_id, ..Default::default() }),
        }
    }

    pub(in crate::group) fn value(&self) -> Option<Result<Vec<u8>, EncodeError>> {
        Some(match self {
            StreamsChange::Group(value) => encode_with_version(value.as_ref()?, VERSION),
            StreamsChange::Member { value, .. } => encode_with_version(value.as_ref()?, VERSION),
            StreamsChange::Progress { value, .. } => encode_with_version(value.as_ref()?, VERSION),
            StreamsChange::Target { value, .. } => encode_with_version(value.as_ref()?, VERSION),
            StreamsChange::TargetEpoch(value) => encode_with_version(value.as_ref()?, VERSION),
            StreamsChange::Topology(value) => encode_with_version(value.as_ref()?, VERSION),
        })
    }

    /// Decodes a record into its group id and change. Returns `None` if it is not a streams group record.
    pub(in crate::group) fn replay(
        kind: i16,
        key: &[u8],
        value: Option<&[u8]>,
    ) -> Result<Option<(String, StreamsChange)>, ReplayError> {
        Ok(Some(match kind {
            GROUP => {
                let key = StreamsGroupMetadataKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, StreamsChange::Group(read_value(kind, value)?))
            }
            MEMBER => {
                let key = StreamsGroupMemberMetadataKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, StreamsChange::Member { member_id: key.member_id, value: read_value(kind, value)? })
            }
            TARGET_EPOCH => {
                let key = StreamsGroupTargetAssignmentMetadataKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, StreamsChange::TargetEpoch(read_value(kind, value)?))
            }
            TARGET => {
                let key = StreamsGroupTargetAssignmentMemberKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, StreamsChange::Target { member_id: key.member_id, value: read_value(kind, value)? })
            }
            CURRENT_ASSIGNMENT => {
                let key = StreamsGroupCurrentMemberAssignmentKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, StreamsChange::Progress { member_id: key.member_id, value: read_value(kind, value)? })
            }
            TOPOLOGY => {
                let key = StreamsGroupTopologyKey::decode(0, key).map_err(ReplayError::BadKey)?;
                (key.group_id, StreamsChange::Topology(read_value(kind, value)?))
            }
            _ => return Ok(None),
        }))
    }
}
