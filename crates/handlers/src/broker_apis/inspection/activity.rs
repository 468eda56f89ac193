//! Answers the queries about rates, history and clients. What is about a topic needs Describe on it, as Metadata does.
//! Sizes, clients and what is about the whole broker need Describe on the cluster, as DescribeLogDirs does.
use std::collections::BTreeMap;
use std::sync::Arc;

use broker_services::required_acl_permissions::On;
use data_plane::request_context::Call;
use env::collections::ColdSort;
use metadata::Topic;
use private_api::clients::{BrokerClients, ListClients, TOPICS_MAX};
use private_api::history::{BrokerHistory, DescribeHistory};
use private_api::traffic::{BrokerTraffic, DescribeTraffic, TopicLoad, Topics};
use private_api::unstable_partitions::{ListUnstablePartitions, PARTITIONS_MAX, UnstablePartition, UnstablePartitions};
use protocol::{ApiKey, ErrorCode};
use replication::Partition;

use super::refusal::Refusal;

/// A query lets the other tasks of its thread run after this many topics, replicas or clients.
const ENTRIES_PER_TURN: usize = 256;

pub(super) async fn traffic(call: &Call, query: DescribeTraffic) -> Result<BrokerTraffic, Refusal> {
    let (activity, image) = (&call.broker.activity, call.broker.image());
    let sees_cluster = call.may_as(ApiKey::DescribeLogDirs, On::Cluster);
    let mut topics = BTreeMap::<_, TopicLoad>::new();
    if query.topics != Topics::None {
        for (index, (id, rates)) in activity.topic_rates().into_iter().enumerate() {
            if let Some(topic) = image.topics.by_id(id).filter(|topic| is_visible(call, &topic.name)) {
                topics.entry(topic.name.clone()).or_default().rates = rates;
            }
            take_turns(index).await;
        }
    }
    if query.topics == Topics::RatesAndSizes {
        each_replica(call, &mut |replica| {
            let load = topics.entry(replica.name().topic.clone()).or_default();
            let ends = replica.ends(None).ok();
            let size_bytes = sees_cluster.then(|| replica.log().size_bytes());
            load.add(&TopicLoad {
                records: ends.map_or(0, |ends| (ends.high_watermark.0 - ends.log_start.0) as u64),
                size_bytes: size_bytes.map(|bytes| if ends.is_some() { bytes } else { 0 }),
                replica_bytes: size_bytes,
                ..TopicLoad::default()
            });
        })
        .await;
    }
    let topics = topics.into_iter().map(|(name, load)| (name.to_string(), load)).collect();
    Ok(BrokerTraffic { broker: sees_cluster.then(|| activity.broker_load()), topics })
}

pub(super) async fn history(call: &Call, query: DescribeHistory) -> Result<Option<BrokerHistory>, Refusal> {
    let Some(name) = query.topic else {
        check_cluster(call)?;
        return Ok(Some(call.broker.activity.history(None, query.range)));
    };
    let topic = find_topic(call, &name)?;
    let history = call.broker.activity.history(Some(topic.id), query.range);
    let is_hosted = topic.partitions.iter().any(|(_, partition)| partition.replicas.contains(&call.broker.node_id));
    Ok((is_hosted || history.steps.iter().any(|step| !step.rates.is_zero())).then_some(history))
}

pub(super) async fn clients(call: &Call, query: ListClients) -> Result<BrokerClients, Refusal> {
    check_cluster(call)?;
    let topic = query.topic.map(|name| find_topic(call, &name)).transpose()?;
    let (listed, truncated) = call.broker.activity.clients(topic.map(|topic| topic.id));
    let (image, mut clients, mut entries) = (call.broker.image(), Vec::with_capacity(listed.len()), 0..);
    for mut client in listed {
        let mut names = Vec::new();
        for id in client.topics {
            names.extend(image.topics.by_id(id).map(|topic| &*topic.name).filter(|name| is_visible(call, name)));
            take_turns(entries.next().unwrap_or(0)).await;
        }
        names.cold_sort();
        client.usage.has_more_topics = names.len() > TOPICS_MAX;
        client.usage.topics = names.into_iter().take(TOPICS_MAX).map(str::to_owned).collect();
        clients.push(((*client.identity).clone(), client.usage));
        take_turns(entries.next().unwrap_or(0)).await;
    }
    Ok(BrokerClients { clients, truncated })
}

pub(super) async fn unstable_partitions(call: &Call, _: ListUnstablePartitions) -> Result<UnstablePartitions, Refusal> {
    let mut partitions = Vec::new();
    each_replica(call, &mut |replica| {
        let ends = replica.ends(None).ok().filter(|ends| ends.last_stable_offset < ends.high_watermark);
        partitions.extend(ends.map(|ends| UnstablePartition {
            topic: replica.name().topic.to_string(),
            partition: replica.name().partition,
            last_stable_offset: ends.last_stable_offset.0,
            high_watermark: ends.high_watermark.0,
        }));
    })
    .await;
    let count = partitions.len();
    partitions.cold_sort_by_key(|it| it.last_stable_offset - it.high_watermark);
    partitions.truncate(PARTITIONS_MAX);
    Ok(UnstablePartitions { partitions, count })
}

/// Visits the local replicas of the topics that the caller may describe.
pub(super) async fn each_replica(call: &Call, visit: &mut (dyn FnMut(&Partition) + Send)) {
    let replicas = &call.broker.replicas;
    let visible = replicas.topics().into_iter().filter(|topic| is_visible(call, topic));
    for (index, replica) in visible.flat_map(|topic| replicas.partitions(&topic)).enumerate() {
        visit(&replica);
        take_turns(index).await;
    }
}

async fn take_turns(index: usize) {
    if index % ENTRIES_PER_TURN == ENTRIES_PER_TURN - 1 {
        env::yield_now().await;
    }
}

fn is_visible(call: &Call, topic: &str) -> bool {
    call.may_as(ApiKey::ListOffsets, On::Topic(topic))
}

pub(super) fn check_cluster(call: &Call) -> Result<(), Refusal> {
    let checked = call.check_as(ApiKey::DescribeLogDirs, On::Cluster);
    checked.map_err(|code| Refusal::new(code, "this needs Describe on the cluster"))
}

fn find_topic(call: &Call, name: &str) -> Result<Arc<Topic>, Refusal> {
    call.check_as(ApiKey::ListOffsets, On::Topic(name))?;
    Ok(call.broker.image().topics.by_name(name).cloned().ok_or(ErrorCode::UnknownTopicOrPartition)?)
}
