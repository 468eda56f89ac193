//! Validates StreamsGroupHeartbeat requests, and builds their error responses.

use protocol::streams_group_heartbeat_request::{StreamsGroupHeartbeatRequest, TaskIds, Topology};
use protocol::streams_group_heartbeat_response::StreamsGroupHeartbeatResponse;

use super::StreamsHeartbeat;
use super::configured_topology::ConfiguredTopology;
use super::tasks::{TaskRole, TaskSet, tasks_of};
use crate::group::Groups;
use crate::group::modern::{GroupType, HeartbeatError, JOIN_EPOCH, RefusedHeartbeat, STATIC_LEAVE_EPOCH};

// Limits on the size of a topology, which bound the time to configure it. Kafka has no such limits.
const SUBTOPOLOGIES_MAX: usize = 1_000;
const NAMES_MAX: usize = 50_000;

pub(super) fn refused<T>(
    error: HeartbeatError,
    request: &StreamsGroupHeartbeatRequest,
    groups: &Groups<T>,
) -> StreamsHeartbeat {
    let heartbeat = RefusedHeartbeat {
        group_type: GroupType::Streams,
        group_id: &request.group_id,
        member_id: &request.member_id,
        instance_id: request.instance_id.as_deref(),
        member_epoch: request.member_epoch,
    };
    let response = StreamsGroupHeartbeatResponse {
        error_code: error.error_code().code(),
        error_message: Some(error.message(&heartbeat, groups)),
        ..Default::default()
    };
    StreamsHeartbeat { response, missing_topics: Vec::new() }
}

/// Runs the checks that do not depend on the group's state, in Kafka's order (`GroupCoordinatorService`).
pub(super) fn check(request: &StreamsGroupHeartbeatRequest) -> Result<(), HeartbeatError> {
    let epoch = request.member_epoch;
    let joins = epoch == JOIN_EPOCH;
    let subtopologies = || request.topology.iter().flat_map(|topology| &topology.subtopologies);
    let has_pattern = subtopologies().any(|one| !one.source_topic_regex.is_empty());
    let is_some = |tasks: &Option<Vec<TaskIds>>| tasks.as_ref().is_some_and(|tasks| !tasks.is_empty());
    let tasks = [&request.active_tasks, &request.standby_tasks, &request.warmup_tasks];
    let said = tasks.iter().filter(|tasks| tasks.is_some()).count();
    let sized_changelog =
        subtopologies().flat_map(|one| &one.state_changelog_topics).find(|topic| topic.partitions != 0);
    let invalid = match sized_changelog {
        _ if has_pattern => "Regular expressions for source topics are not supported yet.",
        _ if request.member_id.is_empty() => "MemberId can't be empty.",
        _ if request.group_id.is_empty() => "GroupId can't be empty.",
        _ if request.instance_id.as_deref() == Some("") => "InstanceId can't be empty.",
        _ if request.rack_id.as_deref() == Some("") => "RackId can't be empty.",
        _ if joins && request.rebalance_timeout_ms == -1 => "RebalanceTimeoutMs must be provided in first request.",
        _ if joins && is_some(&request.active_tasks) => "ActiveTasks must be empty when (re-)joining.",
        _ if joins && is_some(&request.standby_tasks) => "StandbyTasks must be empty when (re-)joining.",
        _ if joins && is_some(&request.warmup_tasks) => "WarmupTasks must be empty when (re-)joining.",
        _ if joins && request.topology.is_none() => "Topology must be non-null when (re-)joining.",
        Some(topic) if joins => {
            let (name, count) = (&topic.name, topic.partitions);
            return Err(HeartbeatError::InvalidTopology(format!(
                "Changelog topic {name} must have an undefined partition count, but it is set to {count}."
            )));
        }
        _ if epoch == STATIC_LEAVE_EPOCH && request.instance_id.is_none() => "InstanceId can't be null.",
        _ if epoch < STATIC_LEAVE_EPOCH => {
            &format!("MemberEpoch is {epoch}, but must be greater than or equal to {STATIC_LEAVE_EPOCH}.")
        }
        _ if said != 0 && said != tasks.len() => "If one task-type is non-null, all must be non-null.",
        _ if !joins && request.topology.is_some() => "Topology can only be provided when (re-)joining.",
        _ => return request.topology.as_ref().map_or(Ok(()), check_size),
    };
    Err(HeartbeatError::Invalid(invalid.to_owned()))
}

fn check_size(topology: &Topology) -> Result<(), HeartbeatError> {
    let names = topology.subtopologies.iter().map(|one| {
        let groups = one.copartition_groups.iter();
        let places = groups.map(|group| 1 + group.source_topics.len() + group.repartition_source_topics.len());
        let topics = [one.state_changelog_topics.len(), one.repartition_source_topics.len()];
        let names = [one.source_topics.len(), one.repartition_sink_topics.len()];
        places.chain(topics).chain(names).sum::<usize>()
    });
    match topology.subtopologies.len() > SUBTOPOLOGIES_MAX || names.sum::<usize>() > NAMES_MAX {
        true => Err(HeartbeatError::InvalidTopology("The topology is too large.".to_owned())),
        false => Ok(()),
    }
}

/// The tasks that the member reports as owned, or `None` if the fields are null.
pub(super) fn owned(request: &StreamsGroupHeartbeatRequest) -> Option<TaskSet> {
    let tasks = |lists: &Option<Vec<TaskIds>>| {
        Some(tasks_of(lists.as_ref()?.iter().map(|ids| (&*ids.subtopology_id, &*ids.partitions))))
    };
    let (active, standby) = (tasks(&request.active_tasks)?, tasks(&request.standby_tasks)?);
    Some(TaskSet { active, standby, warmup: tasks(&request.warmup_tasks)? })
}

/// Rejects owned tasks that do not exist in the topology.
pub(super) fn check_owned(owned: &TaskSet, configured: &ConfiguredTopology) -> Result<(), HeartbeatError> {
    for (subtopology, partition) in TaskRole::ALL.iter().flat_map(|role| owned.of(*role)) {
        let invalid = match configured.tasks.get(subtopology) {
            None => format!("Subtopology {subtopology} does not exist in the topology."),
            Some(count) if !(0..*count).contains(partition) => format!(
                "Task {partition} for subtopology {subtopology} is invalid. Number of tasks for this subtopology: {count}"
            ),
            Some(_) => continue,
        };
        return Err(HeartbeatError::Invalid(invalid));
    }
    Ok(())
}
