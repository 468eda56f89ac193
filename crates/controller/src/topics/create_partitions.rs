//! Handles CreatePartitions, which adds partitions to a topic.

use std::collections::BTreeMap;

use metadata::Image;
use protocol::ErrorCode;
use protocol::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use protocol::create_partitions_response::{CreatePartitionsResponse, CreatePartitionsTopicResult};
use protocol::partition_record::PartitionRecord;
use record::TopicId;

use super::{assigned, check_assignment, new_partition};
use crate::api_error::ApiError;
use crate::controller_result::{Decision, ImageDraft, RECORDS_MAX};
use crate::controller_state::ControllerState;
use crate::mutation_quota::MutationQuota;
use crate::{links, partition_limits, pinned_partitions, registry_topic, replica_placement};

pub fn create_partitions_refused(request: &CreatePartitionsRequest, code: ErrorCode) -> CreatePartitionsResponse {
    refused(request, &code.into())
}

fn refused(request: &CreatePartitionsRequest, error: &ApiError) -> CreatePartitionsResponse {
    let results = request.topics.iter().map(|topic| result(&topic.name, Err(error.clone()))).collect();
    CreatePartitionsResponse { results, ..Default::default() }
}

fn result(name: &str, outcome: Result<(), ApiError>) -> CreatePartitionsTopicResult {
    let error = outcome.err();
    CreatePartitionsTopicResult {
        name: name.to_owned(),
        error_code: error.as_ref().map_or(ErrorCode::None, |error| error.code).code(),
        error_message: error.and_then(|error| error.message),
        ..Default::default()
    }
}

pub fn create_partitions(
    state: &ControllerState,
    request: &CreatePartitionsRequest,
    quota: &MutationQuota,
) -> Decision<CreatePartitionsResponse> {
    let mut times: BTreeMap<&str, usize> = BTreeMap::new();
    request.topics.iter().for_each(|topic| *times.entry(&topic.name).or_default() += 1);
    let mut results: Vec<CreatePartitionsTopicResult> = times
        .iter()
        .filter(|(_, times)| **times > 1)
        .map(|(name, _)| result(name, Err(ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name."))))
        .collect();

    let single = || request.topics.iter().filter(|topic| times[&*topic.name] == 1);
    let added: usize = single().map(|topic| added_partitions(state, topic)).fold(0, usize::saturating_add);
    if added > RECORDS_MAX {
        let text = "Excessively large number of additional partitions per request.";
        return Decision::nothing(refused(request, &ApiError::new(ErrorCode::PolicyViolation, text)));
    }
    let mut draft = ImageDraft::of(&state.image);
    for topic in single() {
        let outcome = grow(state, draft.image(), topic).and_then(|grown| {
            quota.take(grown.len())?;
            let first = grown.first().map(|record| (TopicId(record.topic_id.0), record.partition_id));
            grown.into_iter().for_each(|record| draft.push(record));
            if let Some((id, first)) = first.filter(|_| topic.assignments.is_some()) {
                pinned_partitions::pin(&mut draft, id, first..topic.count);
            }
            Ok(())
        });
        results.push(result(&topic.name, outcome));
    }
    let draft = if request.validate_only { ImageDraft::default() } else { draft };
    Decision { draft, response: CreatePartitionsResponse { results, ..Default::default() }, note: None }
}

/// How many partitions a valid request would add. This bounds the work before it begins.
fn added_partitions(state: &ControllerState, topic: &CreatePartitionsTopic) -> usize {
    let Some(present) = state.image.topics.by_name(&topic.name) else { return 0 };
    usize::try_from(topic.count).unwrap_or(0).saturating_sub(present.partitions.len())
}

fn grow(
    state: &ControllerState,
    image: &Image,
    request: &CreatePartitionsTopic,
) -> Result<Vec<PartitionRecord>, ApiError> {
    let topic = state.image.topics.by_name(&request.name).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    registry_topic::check_not_owned(&state.image, &topic.name, "get more partitions")?;
    links::check_not_linked(&state.image, &topic.name, "get more partitions")?;
    let present = topic.partitions.len();
    let invalid = |text: String| Err(ApiError::new(ErrorCode::InvalidPartitions, text));
    let additional = match i64::from(request.count) - present as i64 {
        0 => return invalid(format!("Topic already has {present} partition(s).")),
        less if less < 0 => {
            return invalid(format!(
                "The topic {} currently has {present} partition(s); {} would not be an increase.",
                request.name, request.count
            ));
        }
        more => more as usize,
    };
    // Kafka also counts the replicas that a reassignment is removing. Here moves begin without anybody asking, so that
    // count is only accepted in an explicit assignment.
    let first = topic.partitions.iter().next().map(|(_, first)| first);
    let listed = first.map_or(1, |first| first.replicas.len());
    let factor = first.map_or(1, |first| first.replicas.iter().filter(|id| !first.removing.contains(id)).count());
    let replicas = match &request.assignments {
        Some(assignments) if assignments.len() != additional => {
            let text = format!(
                "Attempted to add {additional} additional partition(s), but only {} assignment(s) were specified.",
                assignments.len()
            );
            return Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
        }
        Some(assignments) => {
            let factor = if assignments.iter().all(|it| it.broker_ids.len() == listed) { listed } else { factor };
            let check = |brokers: &Vec<i32>| check_assignment(state, brokers, Some(factor), &[]);
            assignments.iter().try_for_each(|assignment| check(&assignment.broker_ids))?;
            assignments.iter().map(|assignment| assigned(&assignment.broker_ids)).collect()
        }
        None => replica_placement::place(state, image, present..present + additional, factor as i16)?,
    };
    partition_limits::check_new_partitions(state, image, &topic.name, &replicas)?;
    let is_manual = request.assignments.is_some();
    let record = |(index, replicas)| {
        new_partition(state, topic.id, index, replicas).ok_or_else(|| match is_manual {
            true => ApiError::new(
                ErrorCode::InvalidReplicaAssignment,
                format!(
                    "All brokers specified in the manual partition assignment for partition {index} are fenced or in \
                     controlled shutdown."
                ),
            ),
            false => ApiError::new(
                ErrorCode::InvalidReplicationFactor,
                format!(
                    "Unable to replicate the partition {factor} time(s): All brokers are currently fenced or in \
                     controlled shutdown."
                ),
            ),
        })
    };
    (present..).zip(replicas).map(record).collect()
}
