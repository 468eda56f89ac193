//! The routes that describe the cluster, its topics and their partitions, as far as the caller may see them.
use axum::response::Response;
use client::admin::configs::{self, Resource, ResourceKind};
use client::{Cluster, Partition, Session, Topic, Topics, offset_lookup};
use protocol::ErrorCode;
use record::TopicPartition;
use serde_json::{Map, Value, json};

use super::response::{self, Outcome, Refusal, code};

pub(super) async fn v2(session: &Session, path: &[&str]) -> Outcome<Response> {
    let json = match path {
        [] => json!({}),
        ["brokers"] => {
            let cluster = session.metadata(Topics::None).await?;
            json!({ "brokers": cluster.brokers.keys().copied().collect::<Value>() })
        }
        ["topics"] => listed(&*session.metadata(Topics::All).await?).iter().map(|it| it.name.as_str()).collect(),
        ["topics", name] => {
            let partitions: Value = topic(session, name).await?.partitions.iter().map(partition_v2).collect();
            let resource = Resource { kind: ResourceKind::Topic, name: (*name).to_owned() };
            let configs = configs::describe(session, &resource, None).await?;
            let configs: Map<String, Value> = configs.into_iter().map(|it| (it.key, it.value.into())).collect();
            json!({ "name": name, "configs": configs, "partitions": partitions })
        }
        ["topics", name, "partitions"] => topic(session, name).await?.partitions.iter().map(partition_v2).collect(),
        ["topics", name, "partitions", index] => {
            partition_v2(partition(&topic(session, name).await?, partition_index(index)?)?)
        }
        ["topics", name, "partitions", index, "offsets"] => {
            let index = partition(&topic(session, name).await?, partition_index(index)?)?.index;
            let only = [TopicPartition::new(*name, index)];
            let bounds = offset_lookup::bounds(session, &only).await?[&only[0]];
            json!({ "beginning_offset": bounds.start, "end_offset": bounds.end })
        }
        _ => return Err(Refusal::no_route()),
    };
    Ok(response::json(&json))
}

pub(super) async fn v3(session: &Session, base_url: &str, id: &str, path: &[&str]) -> Outcome<Response> {
    let (url, crn) = (format!("{base_url}/v3/clusters/{id}"), format!("crn:///kafka={id}"));
    let topic_v3 = |topic: &Topic| {
        let (url, crn) = (format!("{url}/topics/{}", topic.name), format!("{crn}/topic={}", topic.name));
        let mut json = resource("KafkaTopic", id, &url, &crn, &["partitions", "configs"]);
        json["partition_reassignments"] = json!({ "related": format!("{url}/partitions/-/reassignment") });
        json["topic_name"] = topic.name.as_str().into();
        json["is_internal"] = topic.is_internal.into();
        json["replication_factor"] = topic.partitions.first().map_or(0, |it| it.replicas.len()).into();
        json["partitions_count"] = topic.partitions.len().into();
        json["authorized_operations"] = json!([]);
        json
    };
    let cluster_v3 = || {
        let related = ["acls", "brokers", "broker-configs", "consumer-groups", "topics"];
        let mut json = resource("KafkaCluster", id, &url, &crn, &related);
        json["partition_reassignments"] = json!({ "related": format!("{url}/topics/-/partitions/-/reassignment") });
        json
    };
    let json = match path {
        ["clusters"] => list("KafkaClusterList", &format!("{base_url}/v3/clusters"), vec![cluster_v3()]),
        ["clusters", _] => cluster_v3(),
        ["clusters", _, "topics"] => {
            let cluster = session.metadata(Topics::All).await?;
            list("KafkaTopicList", &format!("{url}/topics"), listed(&cluster).into_iter().map(topic_v3).collect())
        }
        ["clusters", _, "topics", name] => topic_v3(&topic(session, name).await.map_err(Refusal::in_v3)?),
        _ => return Err(Refusal::no_route()),
    };
    Ok(response::json(&json))
}

pub(super) fn partition_index(segment: &str) -> Outcome<i32> {
    segment.parse().map_err(|_| Refusal::new(code::NO_PARTITION, format!("A partition is a number, not {segment}.")))
}

/// Returns a topic of a response that was asked for it by name.
pub(super) fn found<'a>(cluster: &'a Cluster, name: &str) -> Outcome<&'a Topic> {
    match cluster.topic(name) {
        Some(topic) if !topic.partitions.is_empty() => Ok(topic),
        Some(topic) if topic.error == ErrorCode::TopicAuthorizationFailed => {
            Err(Refusal::new(code::NOT_AUTHORIZED, format!("Access to the topic {name} is denied.")))
        }
        _ => Err(Refusal::new(code::NO_TOPIC, format!("There is no topic {name}."))),
    }
}

pub(super) fn partition(topic: &Topic, index: i32) -> Outcome<&Partition> {
    usize::try_from(index).ok().and_then(|index| topic.partitions.get(index)).ok_or_else(|| {
        let (name, last) = (&topic.name, topic.partitions.len().saturating_sub(1));
        Refusal::new(code::NO_PARTITION, format!("The topic {name} has the partitions 0 to {last}, not {index}."))
    })
}

/// The topics that are not internal, sorted by name.
pub(super) fn listed(cluster: &Cluster) -> Vec<&Topic> {
    let mut topics: Vec<&Topic> = cluster.topics.iter().filter(|topic| !topic.is_internal).collect();
    topics.sort_unstable_by(|left, right| left.name.cmp(&right.name));
    topics
}

async fn topic(session: &Session, name: &str) -> Outcome<Topic> {
    let names = [name.to_owned()];
    let cluster = session.metadata(Topics::Named { names: &names, create: false }).await?;
    found(&cluster, name).cloned()
}

fn partition_v2(it: &Partition) -> Value {
    let replica = |id: &i32| json!({ "broker": id, "leader": *id == it.leader, "in_sync": it.isr.contains(id) });
    json!({ "partition": it.index, "leader": it.leader, "replicas": it.replicas.iter().map(replica).collect::<Value>() })
}

/// Generated clients require the links to related resources, although the proxy does not serve all of them.
fn resource(kind: &str, cluster_id: &str, url: &str, crn: &str, related: &[&str]) -> Value {
    let mut json = json!({ "kind": kind, "metadata": { "self": url, "resource_name": crn }, "cluster_id": cluster_id });
    for name in related {
        json[name.replace('-', "_")] = json!({ "related": format!("{url}/{name}") });
    }
    json
}

fn list(kind: &str, url: &str, data: Vec<Value>) -> Value {
    let mut json = json!({ "kind": kind, "metadata": { "self": url, "next": null } });
    json["data"] = Value::Array(data);
    json
}
