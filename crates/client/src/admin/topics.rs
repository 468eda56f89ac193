//! Creates, lists, describes and deletes topics, and adds partitions to them.
use std::collections::BTreeMap;

use env::collections::ColdSort;
use protocol::create_partitions_request::{CreatePartitionsRequest, CreatePartitionsTopic};
use protocol::create_topics_request::{CreatableTopic, CreatableTopicConfig, CreateTopicsRequest};
use protocol::delete_topics_request::{DeleteTopicState, DeleteTopicsRequest};
use protocol::{ApiKey, ErrorCode, Uuid};
use record::TopicPartition;
use serde::Serialize;

use super::configs::{self, Resource, ResourceKind};
use super::topic_layouts::Moves;
use super::{PartialResult, config_units, log_end_offsets, tier_status};
use crate::{Cluster, Error, Partition, Session, Topic, Topics};

/// The most partitions that one request may create. Like Kafka's controller, Ottla's has no key for that.
const REQUEST_PARTITIONS_MAX: usize = 10_000;

/// The settings of new topics. `None` stands for the broker's default.
pub struct TopicSettings {
    pub partitions: Option<i32>,
    pub replicas: Option<i16>,
    pub configs: Vec<(String, String)>,
}

#[derive(Serialize)]
pub struct TopicListing {
    pub topic: String,
    pub partitions: usize,
    pub replicas: usize,
}

#[derive(Serialize)]
pub struct TopicDescription {
    pub topic: String,
    pub id: String,
    pub internal: bool,
    pub partitions: Vec<PartitionDescription>,
    pub configs: BTreeMap<String, Option<String>>,
}

#[derive(Serialize)]
pub struct PartitionDescription {
    pub partition: i32,
    pub leader: Option<i32>,
    pub leader_epoch: i32,
    pub replicas: Vec<i32>,
    pub isr: Vec<i32>,
    pub offline: Vec<i32>,
    pub replica_states: Vec<ReplicaState>,
    /// The first offset on the leader's disk. Only a tiered topic has it and `remote_bytes`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub local_start: Option<i64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub remote_bytes: Option<i64>,
}

#[derive(Serialize)]
pub struct ReplicaState {
    pub id: i32,
    pub log_end: Option<i64>,
    pub lag: Option<i64>,
}

/// A topic with its current and its new partition count.
#[derive(Clone, Serialize)]
pub struct PartitionIncrease {
    pub topic: String,
    pub old: i32,
    pub new: i32,
}

/// The name of each topic in a response, and whether the operation succeeded for it.
pub type TopicResults = Vec<(String, Result<(), Error>)>;

fn topic_result(name: String, code: i16, message: Option<String>) -> (String, Result<(), Error>) {
    // Kafka's message, which Ottla's controller shares, does not say how many partitions are too many.
    let message = message.map(|message| match message.starts_with("Excessively large number of") {
        true => format!(
            "{message} The limit is {REQUEST_PARTITIONS_MAX} new partitions in one request, so create fewer at a time, \
             and add partitions afterwards."
        ),
        false => message,
    });
    let result = Error::check(&name, code, message.as_deref());
    (name, result)
}

pub async fn create(
    session: &Session,
    names: &[String],
    settings: &TopicSettings,
    validate_only: bool,
) -> Result<TopicResults, Error> {
    create_each(session, &names.iter().map(|name| (name, settings)).collect::<Vec<_>>(), validate_only).await
}

/// Returns why the controller would not create this topic with the default settings, if a limit of the cluster is the
/// reason. A Metadata response does not say why a topic was not created automatically.
pub(crate) async fn limit_against(session: &Session, name: &str) -> Option<String> {
    let defaults = TopicSettings { partitions: None, replicas: None, configs: Vec::new() };
    let results = create(&session.for_optional_request(), &[name.to_owned()], &defaults, true).await.ok()?;
    let error = results.into_iter().next()?.1.err()?;
    matches!(error.code?, ErrorCode::PolicyViolation | ErrorCode::InvalidReplicationFactor).then_some(error.message)
}

/// Creates topics that differ in their settings, with one request.
pub async fn create_each(
    session: &Session,
    topics: &[(&String, &TopicSettings)],
    validate_only: bool,
) -> Result<TopicResults, Error> {
    let config = |(name, text): &(String, String)| {
        let value = Some(config_units::without_unit(ResourceKind::Topic, name, text)?);
        Ok(CreatableTopicConfig { name: name.clone(), value, ..Default::default() })
    };
    let topic = |&(name, settings): &(&String, &TopicSettings)| {
        Ok(CreatableTopic {
            name: name.clone(),
            num_partitions: settings.partitions.unwrap_or(-1),
            replication_factor: settings.replicas.unwrap_or(-1),
            configs: settings.configs.iter().map(config).collect::<Result<_, Error>>()?,
            ..Default::default()
        })
    };
    let has_defaults = topics.iter().any(|(_, settings)| settings.partitions.is_none() || settings.replicas.is_none());
    let topics = topics.iter().map(topic).collect::<Result<_, Error>>()?;
    let request = CreateTopicsRequest { topics, timeout_ms: session.timeout_ms(), validate_only, ..Default::default() };
    // Only version 4 and later accept -1 for the broker's default (KIP-464).
    let versions = if has_defaults { 4..=7 } else { 2..=7 };
    let response =
        session.call_controller(&request, versions, |it| it.topics.first().map_or(0, |it| it.error_code)).await?;
    Ok(response.topics.into_iter().map(|it| topic_result(it.name, it.error_code, it.error_message)).collect())
}

pub async fn delete(session: &Session, names: &[String]) -> Result<TopicResults, Error> {
    let version = session.client.controller().await?.version_of(ApiKey::DeleteTopics, 1..=6)?;
    let state = |name: &String| DeleteTopicState { name: Some(name.clone()), ..Default::default() };
    let mut request = DeleteTopicsRequest { timeout_ms: session.timeout_ms(), ..Default::default() };
    match version {
        6 => request.topics = names.iter().map(state).collect(),
        _ => request.topic_names = names.to_vec(),
    }
    let response = session
        .call_controller(&request, version..=version, |it| it.responses.first().map_or(0, |it| it.error_code))
        .await?;
    let results = response.responses.into_iter();
    Ok(results.map(|it| topic_result(it.name.unwrap_or_default(), it.error_code, it.error_message)).collect())
}

/// Deletes topics by their ids (KIP-516), so that a newer topic of the same name stays.
pub async fn delete_by_id(session: &Session, topics: &[(&String, Uuid)]) -> Result<TopicResults, Error> {
    let state = |(_, id): &(&String, Uuid)| DeleteTopicState { name: None, topic_id: *id, ..Default::default() };
    let (states, timeout_ms) = (topics.iter().map(state).collect(), session.timeout_ms());
    let request = DeleteTopicsRequest { topics: states, timeout_ms, ..Default::default() };
    let response =
        session.call_controller(&request, 6..=6, |it| it.responses.first().map_or(0, |it| it.error_code)).await?;
    let results = response.responses.into_iter().filter_map(|result| {
        let (name, _) = topics.iter().find(|(_, id)| *id == result.topic_id)?;
        Some(topic_result((*name).clone(), result.error_code, result.error_message))
    });
    Ok(results.collect())
}

/// Lists the topics, sorted by name. A moving partition counts with the replicas that it will have.
pub async fn list(session: &Session, include_internal: bool) -> Result<Vec<TopicListing>, Error> {
    let cluster = session.client.metadata(Topics::All).await?;
    let moves = Moves::of(session, &cluster.topics).await;
    let listing = |topic: &Topic| {
        let replicas = moves.replica_counts(topic).max().unwrap_or(0);
        TopicListing { topic: topic.name.clone(), partitions: topic.partitions.len(), replicas }
    };
    let mut topics: Vec<_> =
        cluster.topics.iter().filter(|it| include_internal || !it.is_internal).map(listing).collect();
    topics.cold_sort_by(|left, right| left.topic.cmp(&right.topic));
    Ok(topics)
}

/// Describes topics, with the configs that differ from the defaults or with all.
pub async fn describe(session: &Session, names: &[String], all_configs: bool) -> PartialResult<TopicDescription> {
    let (topics, errors) = look_up(session, names).await?;
    let mut configs = Vec::new();
    for topic in &topics {
        let resource = Resource { kind: ResourceKind::Topic, name: topic.name.clone() };
        let found = configs::describe(session, &resource, None).await?;
        let is_tiered = found.iter().any(|it| it.key == "remote.storage.enable" && it.value.as_deref() == Some("true"));
        let tiered = if is_tiered { tier_status::of_leaders(session, &topic.name).await } else { Vec::new() };
        configs.push((found, tiered));
    }
    let ends = log_end_offsets::fetch(session, &topics).await;
    let described = topics.into_iter().zip(configs).map(|(topic, (configs, tiered))| {
        let partition = |Partition { index, leader, leader_epoch, replicas, isr, offline, .. }| {
            let end = |id: i32| ends.get(&(TopicPartition::new(topic.name.as_str(), index), id)).copied();
            // A follower may have responded later than its leader, and so be ahead of it.
            let lag = |id: i32| Some((end(leader)? - end(id)?).max(0));
            let replica_states =
                replicas.iter().map(|&id| ReplicaState { id, log_end: end(id), lag: lag(id) }).collect();
            let leader = (leader >= 0).then_some(leader);
            let tier = tiered.binary_search_by_key(&index, |it| it.partition).ok().map(|found| &tiered[found]);
            let (local_start, remote_bytes) = tier.map(|it| (it.local_start.0, it.remote_bytes.0)).unzip();
            PartitionDescription {
                partition: index,
                leader,
                leader_epoch,
                replicas,
                isr,
                offline,
                replica_states,
                local_start,
                remote_bytes,
            }
        };
        let configs = configs.iter().filter(|config| all_configs || !config.is_default());
        TopicDescription {
            partitions: topic.partitions.into_iter().map(partition).collect(),
            configs: configs.map(|config| (config.key.clone(), config.masked_value())).collect(),
            topic: topic.name,
            id: topic.id.to_string(),
            internal: topic.is_internal,
        }
    });
    Ok((described.collect(), errors))
}

async fn look_up(session: &Session, names: &[String]) -> PartialResult<Topic> {
    let cluster = session.topics(names).await?;
    let (mut topics, mut errors) = (Vec::new(), Vec::new());
    for topic in names.iter().filter_map(|name| cluster.topic(name)) {
        match Error::check(&topic.name, topic.error.code(), None) {
            Ok(()) => topics.push(topic.clone()),
            Err(error) => errors.push(error),
        }
    }
    Ok((topics, errors))
}

/// Plans to add partitions. `new_count` maps a topic's current partition count to its new one.
pub async fn plan_partitions(
    session: &Session,
    names: &[String],
    new_count: impl Fn(i32) -> i32,
) -> PartialResult<PartitionIncrease> {
    let (topics, errors) = look_up(session, names).await?;
    let increase = |topic: Topic| {
        let old = topic.partitions.len() as i32;
        PartitionIncrease { topic: topic.name, old, new: new_count(old) }
    };
    Ok((topics.into_iter().map(increase).collect(), errors))
}

pub async fn create_partitions(
    session: &Session,
    plan: &[PartitionIncrease],
    validate_only: bool,
) -> Result<TopicResults, Error> {
    let topic = |it: &PartitionIncrease| CreatePartitionsTopic {
        name: it.topic.clone(),
        count: it.new,
        assignments: None,
        ..Default::default()
    };
    let (topics, timeout_ms) = (plan.iter().map(topic).collect(), session.timeout_ms());
    let request = CreatePartitionsRequest { topics, timeout_ms, validate_only, ..Default::default() };
    let response =
        session.call_controller(&request, 0..=3, |it| it.results.first().map_or(0, |it| it.error_code)).await?;
    Ok(response.results.into_iter().map(|it| topic_result(it.name, it.error_code, it.error_message)).collect())
}

/// Waits until a broker's metadata shows each topic with at least the given number of partitions, all with leaders.
pub async fn await_created(session: &Session, topics: &[(String, i32)]) -> Result<(), Error> {
    let names: Vec<String> = topics.iter().map(|(name, _)| name.clone()).collect();
    await_metadata(session, &names, |cluster| {
        topics.iter().all(|(name, count)| {
            cluster.topic(name).is_none_or(|topic| {
                let with_leader = topic.partitions.iter().filter(|partition| partition.leader >= 0).count();
                topic.error != ErrorCode::UnknownTopicOrPartition
                    && with_leader == topic.partitions.len()
                    && with_leader >= *count as usize
            })
        })
    })
    .await
}

/// Waits until a broker's metadata no longer has the deleted topics.
pub async fn await_deleted(session: &Session, names: &[String]) -> Result<(), Error> {
    await_metadata(session, names, |cluster| {
        let mut topics = names.iter().filter_map(|name| cluster.topic(name));
        topics.all(|topic| topic.error == ErrorCode::UnknownTopicOrPartition)
    })
    .await
}

/// Polls a broker's metadata for a few seconds until `holds` is true, because brokers lag behind the controller.
pub(super) async fn await_metadata(
    session: &Session,
    names: &[String],
    holds: impl Fn(&Cluster) -> bool,
) -> Result<(), Error> {
    let deadline = session.propagation_deadline();
    loop {
        let cluster = session.topics(names).await?;
        if holds(&cluster) || !session.backoff(deadline).await {
            return Ok(());
        }
    }
}

pub async fn check_exist(session: &Session, topics: &[String]) -> Result<(), Error> {
    let cluster = session.topics(topics).await?;
    for name in topics {
        let code = cluster.topic(name).map_or(ErrorCode::UnknownTopicOrPartition, |topic| topic.error);
        if code.is_error() && code != ErrorCode::LeaderNotAvailable {
            return Err(Error::from_code(name, code.code(), None));
        }
    }
    Ok(())
}

/// Returns the `wanted` partitions of the named topics, or all if none is wanted. Fails if a topic or partition is missing.
pub async fn select_partitions(
    session: &Session,
    topics: &[String],
    wanted: &[i32],
) -> Result<Vec<TopicPartition>, Error> {
    check_exist(session, topics).await?;
    let (cluster, mut partitions) = (session.client.cluster(), Vec::new());
    for topic in topics.iter().filter_map(|name| cluster.topic(name)) {
        let existing: Vec<i32> = topic.partitions.iter().map(|partition| partition.index).collect();
        if let Some(missing) = wanted.iter().find(|index| !existing.contains(index)) {
            return Err(no_such_partition(&topic.name, *missing, existing.len()));
        }
        let indexes = if wanted.is_empty() { &existing } else { wanted };
        partitions.extend(indexes.iter().map(|index| TopicPartition::new(topic.name.as_str(), *index)));
    }
    partitions.cold_sort();
    partitions.dedup();
    Ok(partitions)
}

/// Returns those `partitions` that exist and have a leader.
pub(super) async fn with_leader(
    session: &Session,
    partitions: impl Iterator<Item = &TopicPartition> + Clone,
) -> Result<Vec<TopicPartition>, Error> {
    let cluster = session.topics_of(partitions.clone()).await?;
    Ok(partitions.filter(|partition| cluster.leader(partition) >= 0).cloned().collect())
}

pub(crate) fn no_such_partition(topic: &str, index: i32, count: usize) -> Error {
    let hint = format!("its partitions are 0 to {}", count.saturating_sub(1));
    Error::not_found(format!("{topic} has no partition {index}")).hint(hint)
}
