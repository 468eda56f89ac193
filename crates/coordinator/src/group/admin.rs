//! Handles DescribeGroups, ListGroups and DeleteGroups. Groups of all types are listed and deleted here; consumer,
//! share and streams groups have describe requests of their own.

use std::collections::BTreeSet;

use crate::runtime::Step;
use env::collections::Collect;
use protocol::ErrorCode;
use protocol::delete_groups_response::DeletableGroupResult;
use protocol::describe_groups_response::{DescribedGroup, DescribedGroupMember};
use protocol::list_groups_request::ListGroupsRequest;
use protocol::list_groups_response::{ListGroupsResponse, ListedGroup};

use super::classic::ClassicState;
use super::{Caller, GroupRecord, GroupResponse, Groups, StreamsGroup};

/// From this version on, DescribeGroups returns an error and a message for an unknown group.
const DESCRIBE_NOT_FOUND_VERSION: i16 = 6;
const CLASSIC: &str = "classic";
/// The group type of consumer groups, and the protocol type of all groups whose members consume topics.
const CONSUMER: &str = "consumer";
const STREAMS: &str = "streams";

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum DeleteGroupError {
    GroupIdNotFound,
    NonEmptyGroup,
}

impl DeleteGroupError {
    fn error_code(self) -> ErrorCode {
        match self {
            DeleteGroupError::GroupIdNotFound => ErrorCode::GroupIdNotFound,
            DeleteGroupError::NonEmptyGroup => ErrorCode::NonEmptyGroup,
        }
    }
}

impl<T> Groups<T> {
    pub(super) fn describe(&self, caller: &Caller, group_id: &str) -> DescribedGroup {
        let Some(group) = self.find(group_id).filter(|_| !self.unrecorded.contains(group_id)) else {
            let exists = self.consumers.contains_key(group_id)
                || self.shares.contains(group_id)
                || self.streams.contains(group_id);
            let error_message =
                format!("Group {group_id} {}.", if exists { "is not a classic group" } else { "not found" });
            let (error, error_message) = match caller.version >= DESCRIBE_NOT_FOUND_VERSION {
                true => (ErrorCode::GroupIdNotFound, Some(error_message)),
                false => (ErrorCode::None, None),
            };
            return DescribedGroup {
                error_code: error.code(),
                error_message,
                group_id: group_id.to_owned(),
                group_state: "Dead".to_owned(),
                ..Default::default()
            };
        };
        // The protocol is reported only while the group is in the Stable state.
        let protocol = group.protocol_name.as_deref().filter(|_| group.state == ClassicState::Stable);
        let members = group.members.values().map(|member| DescribedGroupMember {
            member_id: member.id.to_string(),
            group_instance_id: member.instance_id.clone(),
            client_id: member.client_id.clone(),
            client_host: member.client_host.clone(),
            member_metadata: protocol.map(|protocol| member.metadata(protocol)).unwrap_or_default(),
            member_assignment: member.assignment.clone(),
            ..Default::default()
        });
        DescribedGroup {
            group_id: group_id.to_owned(),
            group_state: group.state.name().to_owned(),
            protocol_type: group.protocol_type.clone().unwrap_or_default(),
            protocol_data: protocol.unwrap_or_default().to_owned(),
            members: members.collect(),
            ..Default::default()
        }
    }

    /// Handles ListGroups. The state and type filters ignore case, and an unknown type matches no group.
    pub(super) fn list(&self, request: &ListGroupsRequest) -> ListGroupsResponse {
        let states: BTreeSet<String> =
            request.states_filter.iter().map(|state| state.trim().to_lowercase()).collect_set();
        let is_type_asked = |group: &ListedGroup| {
            let mut types = request.types_filter.iter();
            request.types_filter.is_empty() || types.any(|name| name.eq_ignore_ascii_case(&group.group_type))
        };
        let is_asked = |group: &ListedGroup| {
            is_type_asked(group) && (states.is_empty() || states.contains(&group.group_state.to_lowercase()))
        };
        let classic = self.groups.values().filter(|group| self.is_listed(&group.id)).map(|group| ListedGroup {
            group_id: group.id.to_string(),
            protocol_type: group.protocol_type.clone().unwrap_or_default(),
            group_state: group.state.name().to_owned(),
            group_type: CLASSIC.to_owned(),
            ..Default::default()
        });
        let consumers = self.consumers.iter().map(|(group_id, group)| ListedGroup {
            group_id: group_id.to_string(),
            protocol_type: CONSUMER.to_owned(),
            group_state: group.state().name().to_owned(),
            group_type: CONSUMER.to_owned(),
            ..Default::default()
        });
        // Kafka matches the states of streams groups by different names, such as `not_ready`.
        let is_in_states = |group: &StreamsGroup| states.is_empty() || states.contains(group.state().name_in_filters());
        let streams =
            self.streams.iter().filter(|(_, group)| is_in_states(group)).map(|(group_id, group)| ListedGroup {
                group_id: group_id.to_string(),
                protocol_type: STREAMS.to_owned(),
                group_state: group.state().name().to_owned(),
                group_type: STREAMS.to_owned(),
                ..Default::default()
            });
        let groups =
            classic.chain(consumers).chain(self.shares.list()).filter(is_asked).chain(streams.filter(is_type_asked));
        ListGroupsResponse { groups: groups.collect(), ..Default::default() }
    }

    pub(super) fn delete_groups(&self, groups: &[String], handle: T, step: &mut Step<Self>) {
        let mut results = Vec::with_capacity(groups.len());
        let mut deleted = BTreeSet::new();
        for group_id in groups {
            let outcome = self.check_delete_group(group_id);
            if outcome.is_ok() && deleted.insert(group_id) {
                self.offsets.tombstones_of_group(group_id).into_iter().for_each(|record| step.record(record));
                self.delete_group(group_id, step);
            }
            let error = outcome.err().map_or(ErrorCode::None, DeleteGroupError::error_code);
            let error_code = error.code();
            results.push(DeletableGroupResult { group_id: group_id.clone(), error_code, ..Default::default() });
        }
        step.respond(handle, GroupResponse::DeleteGroups(results));
    }

    /// Writes the tombstones of a group that has no members.
    pub(super) fn delete_group(&self, group_id: &str, step: &mut Step<Self>) {
        let records = match (self.consumers.get(group_id), self.shares.get(group_id), self.streams.get(group_id)) {
            (Some(group), _, _) => group.delete(group_id),
            (None, Some(group), _) => group.delete(group_id),
            (None, None, Some(group)) => group.delete(group_id),
            (None, None, None) => vec![GroupRecord::GroupMetadata { group_id: group_id.to_owned(), value: None }],
        };
        records.into_iter().for_each(|record| step.record(record));
    }

    fn check_delete_group(&self, group_id: &str) -> Result<(), DeleteGroupError> {
        let is_empty = self.find(group_id).map(|group| group.state == ClassicState::Empty);
        let is_empty = is_empty.or_else(|| self.shares.get(group_id).map(|group| group.members.is_empty()));
        let is_empty = is_empty.or_else(|| self.consumers.get(group_id).map(|group| group.members.is_empty()));
        match is_empty.or_else(|| self.streams.get(group_id).map(|group| group.members.is_empty())) {
            Some(true) => Ok(()),
            Some(false) => Err(DeleteGroupError::NonEmptyGroup),
            None => Err(DeleteGroupError::GroupIdNotFound),
        }
    }
}
