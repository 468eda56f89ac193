//! Builds the StreamsGroupHeartbeat response after the member has been reconciled.

use protocol::streams_group_heartbeat_request::StreamsGroupHeartbeatRequest;
use protocol::streams_group_heartbeat_response::{EndpointToPartitions, StreamsGroupHeartbeatResponse, TaskIds};

use super::StreamsGroupConfig;
use super::groups::StreamsSoftState;
use super::heartbeat_status::Status;
use super::member::Member;
use super::tasks::{Task, TaskSet, by_subtopology};
use crate::group::modern::JOIN_EPOCH;

/// From this version on, clients understand the status for missing client tags.
const MISSING_TAGS_VERSION: i16 = 1;

pub(super) struct ResponseBuilder<'a> {
    pub request: &'a StreamsGroupHeartbeatRequest,
    pub version: i16,
    pub config: &'a StreamsGroupConfig,
    /// The tasks that the member reports as owned, if the request lists them.
    pub owned: Option<&'a TaskSet>,
    pub before: &'a Member,
    pub member: &'a Member,
    /// Whether the group existed before this heartbeat.
    pub group_is_known: bool,
}

impl ResponseBuilder<'_> {
    /// Builds the response. `statuses` holds the statuses that were collected so far.
    pub fn build(
        &self,
        soft: &mut StreamsSoftState,
        mut statuses: Vec<Status>,
        endpoints: impl FnOnce() -> Vec<EndpointToPartitions>,
    ) -> StreamsGroupHeartbeatResponse {
        let ResponseBuilder { request, config, before, member, .. } = self;
        let (assigned, endpoint) = (&member.current.assigned, &member.metadata.user_endpoint);
        let has_new_tasks = *assigned != before.current.assigned;
        if *endpoint != before.metadata.user_endpoint || has_new_tasks && endpoint.is_some() {
            soft.endpoints_epoch += 1;
        }
        // Kafka sends the tasks only when they change, so a member never learns of a change if that response is lost.
        // We also send them when the member reports different tasks, which clients do after any error.
        let has_other_tasks = self.owned.is_some_and(|owned| !assigned.is_same(owned));
        let sends_tasks = request.member_epoch == JOIN_EPOCH || has_new_tasks || has_other_tasks;
        let has_new_endpoints = soft.endpoints_epoch != request.endpoint_information_epoch;
        statuses.extend(soft.shutdown_requester.as_ref().map(|id| Status::ShutdownApplication(id.to_string())));
        statuses.extend(self.missing_tags());
        StreamsGroupHeartbeatResponse {
            member_id: request.member_id.clone(),
            member_epoch: member.current.epoch,
            heartbeat_interval_ms: config.heartbeat_interval.as_millis() as i32,
            task_offset_interval_ms: config.task_offset_interval.as_millis() as i32,
            acceptable_recovery_lag: config.acceptable_recovery_lag,
            status: Some(statuses.iter().map(Status::to_message).collect()),
            active_tasks: sends_tasks.then(|| task_ids(assigned.active.keys())),
            standby_tasks: sends_tasks.then(|| task_ids(&assigned.standby)),
            warmup_tasks: sends_tasks.then(|| task_ids(&assigned.warmup)),
            // Kafka does not keep this epoch from the heartbeat that creates the group.
            endpoint_information_epoch: if self.group_is_known { soft.endpoints_epoch } else { 0 },
            partitions_by_user_endpoint: has_new_endpoints.then(endpoints),
            ..Default::default()
        }
    }

    fn missing_tags(&self) -> Option<Status> {
        let tags = &self.member.metadata.client_tags;
        let is_missing = |tag: &&String| !tags.iter().any(|known| known.key == **tag);
        let missing: Vec<String> = self.config.rack_aware_tags.iter().filter(is_missing).cloned().collect();
        (self.version >= MISSING_TAGS_VERSION && !missing.is_empty()).then_some(Status::MissingClientTags(missing))
    }
}

fn task_ids<'t>(tasks: impl IntoIterator<Item = &'t Task>) -> Vec<TaskIds> {
    let lists = by_subtopology(tasks).into_iter();
    lists.map(|(subtopology_id, partitions)| TaskIds { subtopology_id, partitions, ..Default::default() }).collect()
}
