//! The heartbeat errors of consumer, share and streams groups. The messages are Kafka's, because clients print them and
//! users search for them.

use std::sync::Arc;

use protocol::ErrorCode;

use super::JOIN_EPOCH;
use crate::group::Groups;

/// The maximum string length that Kafka's clients can read. A message that quotes long ids could exceed it.
const MESSAGE_BYTES_MAX: usize = i16::MAX as usize;

#[derive(Clone, Debug, Eq, PartialEq)]
pub(crate) enum HeartbeatError {
    UnsupportedAssignor(String),
    /// The request's member epoch is not the member's, or the member reports partitions that it no longer owns.
    FencedEpoch {
        current: i32,
        previous: i32,
    },
    /// The instance id now belongs to the member with this id.
    FencedInstance(Arc<str>),
    GroupFull {
        members_max: usize,
    },
    /// The group does not exist, or is of another type.
    GroupNotFound,
    Invalid(String),
    InvalidPattern(String),
    /// The topics in the topology of a Streams application are inconsistent.
    InvalidTopology(String),
    /// A non-empty classic group cannot be upgraded to a consumer group, for the given reason.
    UpgradeRefused(&'static str),
    /// Kafka throws an unexpected exception for such a request, and returns UNKNOWN_SERVER_ERROR.
    Unexpected(&'static str),
    UnknownInstance,
    UnknownMember,
    /// A newer version wrote an unknown state for this streams group member.
    UnknownState,
    /// The instance id still belongs to the member with this id, which has neither left nor timed out.
    UnreleasedInstance(Arc<str>),
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum GroupType {
    Consumer,
    Share,
    Streams,
}

/// The fields of a rejected heartbeat that error messages quote.
pub(crate) struct RefusedHeartbeat<'a> {
    pub group_type: GroupType,
    pub group_id: &'a str,
    pub member_id: &'a str,
    pub instance_id: Option<&'a str>,
    pub member_epoch: i32,
}

impl HeartbeatError {
    pub fn error_code(&self) -> ErrorCode {
        match self {
            HeartbeatError::UnsupportedAssignor(_) => ErrorCode::UnsupportedAssignor,
            HeartbeatError::FencedEpoch { .. } | HeartbeatError::UnknownState => ErrorCode::FencedMemberEpoch,
            HeartbeatError::FencedInstance(_) => ErrorCode::FencedInstanceId,
            HeartbeatError::GroupFull { .. } => ErrorCode::GroupMaxSizeReached,
            HeartbeatError::GroupNotFound | HeartbeatError::UpgradeRefused(_) => ErrorCode::GroupIdNotFound,
            HeartbeatError::Invalid(_) => ErrorCode::InvalidRequest,
            HeartbeatError::InvalidPattern(_) => ErrorCode::InvalidRegularExpression,
            HeartbeatError::InvalidTopology(_) => ErrorCode::StreamsInvalidTopology,
            HeartbeatError::Unexpected(_) => ErrorCode::UnknownServerError,
            HeartbeatError::UnknownInstance | HeartbeatError::UnknownMember => ErrorCode::UnknownMemberId,
            HeartbeatError::UnreleasedInstance(_) => ErrorCode::UnreleasedInstanceId,
        }
    }

    pub fn message<T>(self, heartbeat: &RefusedHeartbeat<'_>, groups: &Groups<T>) -> String {
        let RefusedHeartbeat { group_type, group_id, member_id, instance_id, member_epoch } = *heartbeat;
        let instance_id = instance_id.unwrap_or_default();
        let (kind, capitalized) = match group_type {
            GroupType::Consumer => ("consumer", "Consumer"),
            GroupType::Share => ("share", "Share"),
            GroupType::Streams => ("streams", "Streams"),
        };
        let mut message = match self {
            HeartbeatError::UnsupportedAssignor(message)
            | HeartbeatError::Invalid(message)
            | HeartbeatError::InvalidTopology(message) => message,
            HeartbeatError::FencedEpoch { current, previous } => {
                let (comparison, also) = match group_type {
                    _ if member_epoch > current => ("greater", String::new()),
                    GroupType::Share => {
                        ("smaller", format!(", and it does not match the previous member epoch ({previous})"))
                    }
                    GroupType::Consumer | GroupType::Streams => ("smaller", String::new()),
                };
                format!(
                    "The {kind} group member has a {comparison} member epoch ({member_epoch}) than the one known by \
                     the group coordinator ({current}){also}. The member must abandon all its partitions and rejoin."
                )
            }
            HeartbeatError::FencedInstance(owner) => {
                format!("Static member {member_id} with instance id {instance_id} was fenced by member {owner}.")
            }
            HeartbeatError::GroupFull { members_max } => {
                format!("The {kind} group has reached its maximum capacity of {members_max} members.")
            }
            HeartbeatError::GroupNotFound => {
                match groups.is_of_another_type(group_id) || groups.shares.contains(group_id) {
                    true => format!("Group {group_id} is not a {kind} group."),
                    false if member_epoch < JOIN_EPOCH => format!("Group {group_id} not found."),
                    false => format!("{capitalized} group {group_id} not found."),
                }
            }
            HeartbeatError::InvalidPattern(pattern) => format!(
                "SubscribedTopicRegex `{pattern}` is not a valid regular expression: the syntax is that of RE2."
            ),
            HeartbeatError::UpgradeRefused(reason) => {
                format!("Cannot upgrade classic group {group_id} to consumer group because {reason}.")
            }
            HeartbeatError::Unexpected(message) => message.to_owned(),
            HeartbeatError::UnknownInstance => format!("Instance id {instance_id} is unknown."),
            HeartbeatError::UnknownMember => format!("Member {member_id} is not a member of group {group_id}."),
            HeartbeatError::UnknownState => {
                "The streams group member is in a unknown state. The member must abandon all its tasks and rejoin."
                    .to_owned()
            }
            HeartbeatError::UnreleasedInstance(owner) => format!(
                "Static member {member_id} with instance id {instance_id} cannot join the group because the instance \
                 id is owned by {owner} member."
            ),
        };
        message.truncate(message.floor_char_boundary(MESSAGE_BYTES_MAX));
        message
    }
}
