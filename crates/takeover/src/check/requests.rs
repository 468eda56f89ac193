//! The requests of a check. All of them only read, and none names a topic that could be created.
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use client::admin::configs::ResourceKind;
use client::admin::takeover::{Identity, NodeKind, identify};
use client::{Address, Connection};
use env::collections::Collect;
use metadata::configs::Source;
use protocol::assign_replicas_to_dirs_request::AssignReplicasToDirsRequest;
use protocol::describe_cluster_request::DescribeClusterRequest;
use protocol::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use protocol::describe_configs_response::DescribeConfigsResult;
use protocol::describe_log_dirs_request::DescribeLogDirsRequest;
use protocol::describe_log_dirs_response::DescribeLogDirsResult;
use protocol::describe_quorum_request::{DescribeQuorumRequest, PartitionData, TopicData};
use protocol::list_partition_reassignments_request::ListPartitionReassignmentsRequest;
use protocol::{ErrorCode, Request};

use super::description::{Directory, NodeConfigs, NodeVersions, TopicConfigs};

/// The API key of LeaderAndIsr, which Kafka 4.0 has removed.
const LEADER_AND_ISR: i16 = 4;
/// The `EndpointType` of DescribeCluster that asks for the controllers (KIP-919).
const CONTROLLER_ENDPOINTS: i8 = 2;

pub(super) async fn versions(connection: &Connection, timeout: Duration) -> Result<NodeVersions, String> {
    // Such a broker may be too old for the request that names features.
    if connection.versions().iter().any(|(key, _)| key == LEADER_AND_ISR) {
        return Ok(NodeVersions { uses_zookeeper: true, ..Default::default() });
    }
    let identity = identify(connection, timeout).await.map_err(|error| error.to_string())?;
    let Identity { kind, metadata_version_max, levels: finalized, is_migrating, .. } = identity;
    let is_ottla = kind == NodeKind::Ottla;
    Ok(NodeVersions { is_ottla, metadata_version_max, finalized, uses_zookeeper: false, is_migrating })
}

pub(super) async fn node_configs(connection: &Connection, id: i32) -> Result<NodeConfigs, String> {
    let mut results = describe_configs(connection, ResourceKind::Broker, &[id.to_string()]).await?;
    let result = results.pop().ok_or("the response is empty")?;
    succeeded(result.error_code)?;
    Ok(NodeConfigs::of(result.configs))
}

/// Returns the configs of each topic that the response has, or the topic's error.
pub(crate) async fn topic_configs(
    connection: &Connection,
    names: &[String],
) -> Result<BTreeMap<String, Result<TopicConfigs, String>>, String> {
    let of_topic = |DescribeConfigsResult { resource_name, error_code, configs, .. }| {
        let min_isr = configs.iter().find(|entry| entry.name == "min.insync.replicas");
        let min_isr = min_isr.and_then(|entry| entry.value.as_ref()?.parse().ok());
        let overrides = configs.into_iter().filter(|entry| entry.config_source == Source::Topic as i8);
        let overrides = overrides.map(|entry| (entry.name, entry.value)).collect();
        (resource_name, succeeded(error_code).map(|()| TopicConfigs { overrides, min_isr }))
    };
    Ok(describe_configs(connection, ResourceKind::Topic, names).await?.into_iter().map(of_topic).collect())
}

async fn describe_configs(
    connection: &Connection,
    kind: ResourceKind,
    names: &[String],
) -> Result<Vec<DescribeConfigsResult>, String> {
    let resource = |name: &String| DescribeConfigsResource {
        resource_type: kind as i8,
        resource_name: name.clone(),
        configuration_keys: None,
        ..Default::default()
    };
    let (resources, include_synonyms) = (names.iter().map(resource).collect(), kind == ResourceKind::Broker);
    Ok(call(connection, &DescribeConfigsRequest { resources, include_synonyms, ..Default::default() }).await?.results)
}

/// Describes a broker's log directories. `listed` are the topics of the Metadata response.
pub(super) async fn directories(connection: &Connection, listed: &BTreeSet<String>) -> Result<Vec<Directory>, String> {
    let response = call(connection, &DescribeLogDirsRequest { topics: None, ..Default::default() }).await?;
    succeeded(response.error_code)?;
    // Before version 3, a denied request gets an empty list.
    if response.results.is_empty() {
        return Err("the response names no directory".to_owned());
    }
    let directory = |result: DescribeLogDirsResult| {
        let future_replicas = result.topics.iter().flat_map(|topic| {
            let futures = topic.partitions.iter().filter(|partition| partition.is_future_key);
            futures.map(|partition| format!("{}/{}", topic.name, partition.partition_index))
        });
        Directory {
            path: result.log_dir,
            is_offline: result.error_code != 0,
            space: u64::try_from(result.total_bytes).ok().zip(u64::try_from(result.usable_bytes).ok()),
            future_replicas: future_replicas.collect(),
            unlisted_topics: result.topics.into_iter().map(|it| it.name).filter(|it| !listed.contains(it)).collect(),
        }
    };
    Ok(response.results.into_iter().map(directory).collect())
}

pub(super) async fn reassignments(
    connection: &Connection,
) -> Result<BTreeMap<String, BTreeMap<i32, Vec<i32>>>, String> {
    let response = call(connection, &ListPartitionReassignmentsRequest::default()).await?;
    succeeded(response.error_code)?;
    let topics = response.topics.into_iter().map(|topic| {
        (topic.name, topic.partitions.into_iter().map(|it| (it.partition_index, it.adding_replicas)).collect())
    });
    Ok(topics.collect())
}

/// Asks a broker for the voters' addresses, which DescribeQuorum has from version 2 on.
pub(super) async fn voter_addresses(connection: &Connection) -> Result<BTreeMap<i32, Address>, String> {
    let (topic_name, partitions) = ("__cluster_metadata".to_owned(), vec![PartitionData::default()]);
    let topics = vec![TopicData { topic_name, partitions, ..Default::default() }];
    let response = call(connection, &DescribeQuorumRequest { topics, ..Default::default() }).await?;
    let addresses = response.nodes.into_iter().filter_map(|node| {
        let listener = node.listeners.into_iter().next()?;
        Some((node.node_id, Address::new(listener.host, listener.port)))
    });
    Ok(addresses.collect())
}

/// Asks a controller for the cluster id and the registered controllers.
pub(super) async fn controllers(connection: &Connection) -> Result<(String, BTreeMap<i32, Address>), String> {
    let request = DescribeClusterRequest { endpoint_type: CONTROLLER_ENDPOINTS, ..Default::default() };
    let response = call(connection, &request).await?;
    succeeded(response.error_code)?;
    let addresses = response.brokers.into_iter();
    let addresses = addresses.filter_map(|it| Some((it.broker_id, Address::new(it.host, it.port.try_into().ok()?))));
    Ok((response.cluster_id, addresses.collect_map()))
}

/// Asks a controller whether a broker is registered with this epoch. No request returns the epoch, but an
/// AssignReplicasToDirs without assignments checks it, and changes nothing. Only the active controller can tell.
pub(super) async fn is_registered(connection: &Connection, broker_id: i32, broker_epoch: i64) -> Result<bool, String> {
    let request = AssignReplicasToDirsRequest { broker_id, broker_epoch, ..Default::default() };
    match call(connection, &request).await?.error_code {
        code if code == ErrorCode::StaleBrokerEpoch.code() => Ok(false),
        code => succeeded(code).map(|()| true),
    }
}

async fn call<R: Request>(connection: &Connection, request: &R) -> Result<R::Response, String> {
    connection.call(request).await.map_err(|error| error.to_string())
}

fn succeeded(code: i16) -> Result<(), String> {
    match ErrorCode::from_code(code) {
        Some(ErrorCode::None) => Ok(()),
        Some(error) => Err(format!("the response is {error}")),
        None => Err(format!("the response has the error code {code}")),
    }
}
