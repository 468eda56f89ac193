//! Handles CreateTopics, which brokers also send to auto-create topics.

use std::collections::{BTreeMap, BTreeSet};

use env::collections::ColdSort;
use metadata::configs::{Layers, create_topic_configs};
use metadata::ottla_configs::config_record;
use metadata::{Image, Overrides, Replicas, Resource};
use protocol::create_topics_request::{CreatableTopic, CreateTopicsRequest};
use protocol::create_topics_response::{CreatableTopicResult, CreateTopicsResponse};
use protocol::topic_record::TopicRecord;
use protocol::{ErrorCode, MetadataRecord, Uuid};
use record::{BrokerId, TopicId};

use super::{assigned, check_assignment, check_topic_name, new_partition};
use crate::api_error::ApiError;
use crate::controller_result::{Decision, ImageDraft, RECORDS_MAX, too_many_records};
use crate::controller_state::ControllerState;
use crate::kafka_compatibility;
use crate::mutation_quota::MutationQuota;
use crate::{partition_limits, pinned_partitions, replica_placement, tiered_topics};

/// The name of KRaft's own log, which no topic may have.
pub(super) const CLUSTER_METADATA_TOPIC: &str = "__cluster_metadata";

pub fn create_refused(request: &CreateTopicsRequest, code: ErrorCode) -> CreateTopicsResponse {
    refused(request, &code.into())
}

fn refused(request: &CreateTopicsRequest, error: &ApiError) -> CreateTopicsResponse {
    let topics = request.topics.iter().map(|topic| failed(&topic.name, error.clone())).collect();
    CreateTopicsResponse { topics, ..Default::default() }
}

fn failed(name: &str, error: ApiError) -> CreatableTopicResult {
    CreatableTopicResult {
        name: name.to_owned(),
        error_code: error.code.code(),
        error_message: error.message,
        // Kafka's message class has an empty list here by default, not null.
        configs: Some(Vec::new()),
        ..Default::default()
    }
}

pub fn create(
    state: &ControllerState,
    request: &CreateTopicsRequest,
    quota: &MutationQuota,
) -> Decision<CreateTopicsResponse> {
    let mut times: BTreeMap<&str, usize> = BTreeMap::new();
    request.topics.iter().for_each(|topic| *times.entry(&topic.name).or_default() += 1);
    let is_allowed = |topic: &&CreatableTopic| times[&*topic.name] == 1 && topic.name != CLUSTER_METADATA_TOPIC;
    let allowed: Vec<&CreatableTopic> = request.topics.iter().filter(is_allowed).collect();

    let wanted = allowed.iter().map(|topic| wanted_partitions(state, topic)).fold(0, usize::saturating_add);
    if wanted > RECORDS_MAX {
        let text = "Excessively large number of partitions per request.";
        return Decision::nothing(refused(request, &ApiError::new(ErrorCode::PolicyViolation, text)));
    }
    let mut draft = ImageDraft::of(&state.image);
    let mut topics = Vec::new();
    for topic in allowed {
        let created = checked_configs(state, draft.image(), topic)
            .and_then(|configs| create_one(state, draft.image(), topic, &configs, state.new_topic_id()));
        let created = created.and_then(|(new, result)| {
            quota.take(result.num_partitions as usize)?;
            Ok((new, result))
        });
        topics.push(match created {
            Ok((new, result)) => {
                if !draft.has_capacity_for(new.len()) {
                    return Decision::nothing(refused(request, &too_many_records()));
                }
                new.into_iter().for_each(|record| draft.push(record));
                if !topic.assignments.is_empty() {
                    pinned_partitions::pin(&mut draft, TopicId(result.topic_id.0), 0..result.num_partitions);
                }
                result
            }
            Err(error) => failed(&topic.name, error),
        });
    }
    for (name, _) in times.iter().filter(|(_, times)| **times > 1) {
        topics.push(failed(name, ApiError::new(ErrorCode::InvalidRequest, "Duplicate topic name.")));
    }
    if times.get(CLUSTER_METADATA_TOPIC) == Some(&1) {
        let text = format!("Creation of internal topic {CLUSTER_METADATA_TOPIC} is prohibited.");
        topics.push(failed(CLUSTER_METADATA_TOPIC, ApiError::new(ErrorCode::InvalidRequest, text)));
    }
    let draft = if request.validate_only { ImageDraft::default() } else { draft };
    Decision { draft, response: CreateTopicsResponse { topics, ..Default::default() }, note: None }
}

/// Builds the records of one new topic, whose id the caller has chosen.
pub fn creation_records(
    state: &ControllerState,
    topic: &CreatableTopic,
    id: TopicId,
) -> Result<Vec<MetadataRecord>, ApiError> {
    let configs = checked_configs(state, &state.image, topic)?;
    create_one(state, &state.image, topic, &configs, id).map(|(records, _)| records)
}

/// The number of partitions that a topic would get, for the limit per request (`validateTotalNumberOfPartitions`).
fn wanted_partitions(state: &ControllerState, topic: &CreatableTopic) -> usize {
    match (topic.assignments.len(), topic.num_partitions) {
        (0, -1) => state.options.defaults.partitions.max(0) as usize,
        (0, count) => count.max(0) as usize,
        (assignments, _) => assignments,
    }
}

/// Checks everything about a topic except its partitions, and returns its configs. `drafted` also has the topics that
/// the request has created so far.
fn checked_configs(state: &ControllerState, drafted: &Image, topic: &CreatableTopic) -> Result<Overrides, ApiError> {
    let image = &state.image;
    if image.topics.by_name(&topic.name).is_some() {
        let text = format!("Topic '{}' already exists.", topic.name);
        return Err(ApiError::new(ErrorCode::TopicAlreadyExists, text));
    }
    // Kafka reports a collision before any other fault of the name.
    let colliding = image.topics.colliding_with(&topic.name).map(|other| {
        let text = format!("Topic '{}' collides with existing topic: {other}", topic.name);
        ApiError::new(ErrorCode::InvalidTopicException, text)
    });
    colliding.map_or(Ok(()), Err)?;
    check_topic_name(&topic.name)?;
    let unset: Vec<&str> = topic.configs.iter().filter(|config| config.value.is_none()).map(|c| &*c.name).collect();
    if !unset.is_empty() {
        let text = format!("Null value not supported for topic configs: {}", unset.join(","));
        return Err(ApiError::new(ErrorCode::InvalidConfig, text));
    }
    let configs: Overrides =
        topic.configs.iter().filter_map(|config| Some((config.name.clone(), config.value.clone()?))).collect();
    if !configs.is_empty() {
        tiered_topics::check_topic(state, drafted, &topic.name, &configs)?;
        let resource = metadata::Resource::topic(&topic.name);
        configs.iter().try_for_each(|(name, _)| kafka_compatibility::check_config(image, &resource, name))?;
    }
    Ok(configs)
}

fn create_one(
    state: &ControllerState,
    image: &Image,
    topic: &CreatableTopic,
    configs: &Overrides,
    id: TopicId,
) -> Result<(Vec<MetadataRecord>, CreatableTopicResult), ApiError> {
    let record = TopicRecord { name: topic.name.clone(), topic_id: Uuid(id.0), ..Default::default() };
    let mut records = vec![MetadataRecord::from(record)];
    let resource = Resource::topic(&topic.name);
    records.extend(configs.iter().map(|(name, value)| config_record(&resource, Some(id), name, Some(value)).into()));
    let replicas = match topic.assignments.is_empty() {
        true => placed(state, image, topic)?,
        false => manual(state, topic)?,
    };
    partition_limits::check_new_partitions(state, image, &topic.name, &replicas)?;
    let (partitions, factor) = (replicas.len(), replicas[0].len());
    for (index, replicas) in replicas.into_iter().enumerate() {
        let partition = new_partition(state, id, index, replicas);
        records.push(partition.ok_or_else(|| unavailable(topic, index, factor))?.into());
    }
    let layers = Layers { topic: Some(configs), ..state.layers(&topic.name) };
    let result = CreatableTopicResult {
        name: topic.name.clone(),
        topic_id: Uuid(id.0),
        error_message: None,
        num_partitions: partitions as i32,
        replication_factor: factor as i16,
        configs: Some(create_topic_configs(&layers)),
        ..Default::default()
    };
    Ok((records, result))
}

/// Validates and returns the request's manual replica assignment.
fn manual(state: &ControllerState, topic: &CreatableTopic) -> Result<Vec<Replicas>, ApiError> {
    let invalid = |text: &str| Err(ApiError::new(ErrorCode::InvalidRequest, text));
    if topic.replication_factor != -1 {
        return invalid("A manual partition assignment was specified, but replication factor was not set to -1.");
    }
    if topic.num_partitions != -1 {
        return invalid("A manual partition assignment was specified, but numPartitions was not set to -1.");
    }
    let refused = |text: String| Err(ApiError::new(ErrorCode::InvalidReplicaAssignment, text));
    let mut seen = BTreeSet::new();
    let mut factor = None;
    for assignment in &topic.assignments {
        let index = assignment.partition_index;
        if !seen.insert(index) {
            return refused(format!("Found multiple manual partition assignments for partition {index}"));
        }
        check_assignment(state, &assignment.broker_ids, factor, &[])?;
        factor = Some(assignment.broker_ids.len());
        if !assignment.broker_ids.iter().any(|id| state.image.brokers.is_active(BrokerId(*id))) {
            return Err(unavailable(topic, index as usize, assignment.broker_ids.len()));
        }
    }
    if !(0..).zip(&seen).all(|(expected, index)| expected == *index) {
        return refused("partitions should be a consecutive 0-based integer sequence".into());
    }
    let mut sorted: Vec<_> = topic.assignments.iter().collect();
    sorted.cold_sort_by_key(|assignment| assignment.partition_index);
    Ok(sorted.into_iter().map(|assignment| assigned(&assignment.broker_ids)).collect())
}

/// Computes the replica assignment for a topic without a manual one.
fn placed(state: &ControllerState, image: &Image, topic: &CreatableTopic) -> Result<Vec<Replicas>, ApiError> {
    if topic.replication_factor < -1 || topic.replication_factor == 0 {
        return Err(ApiError::new(
            ErrorCode::InvalidReplicationFactor,
            "Replication factor must be larger than 0, or -1 to use the default value.",
        ));
    }
    if topic.num_partitions < -1 || topic.num_partitions == 0 {
        return Err(ApiError::new(
            ErrorCode::InvalidPartitions,
            "Number of partitions was set to an invalid non-positive value.",
        ));
    }
    let defaults = &state.options.defaults;
    let or_default = |value: i32, default: i32| if value == -1 { default } else { value };
    let partitions = or_default(topic.num_partitions, defaults.partitions);
    let factor = or_default(topic.replication_factor.into(), defaults.replication_factor.into()) as i16;
    replica_placement::place(state, image, 0..partitions.max(1) as usize, factor).map_err(|error| {
        let why = error.message.unwrap_or_default();
        ApiError::new(error.code, format!("Unable to replicate the partition {factor} time(s): {why}"))
    })
}

/// The error for a new partition that has no replica on an active broker.
fn unavailable(topic: &CreatableTopic, index: usize, factor: usize) -> ApiError {
    match topic.assignments.is_empty() {
        true => ApiError::new(
            ErrorCode::InvalidReplicationFactor,
            format!(
                "Unable to replicate the partition {factor} time(s): All brokers are currently fenced or in controlled \
                 shutdown."
            ),
        ),
        false => ApiError::new(
            ErrorCode::InvalidReplicaAssignment,
            format!(
                "All brokers specified in the manual partition assignment for partition {index} are fenced or in \
                 controlled shutdown."
            ),
        ),
    }
}
