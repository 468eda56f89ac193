//! Describes a cluster: its brokers, controllers, partition counts, features and API versions.
use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use env::collections::{ColdSort, Collect};
use protocol::ApiKey;
use protocol::api_versions_request::ApiVersionsRequest;
use protocol::api_versions_response::ApiVersionsResponse;
use protocol::describe_cluster_request::DescribeClusterRequest;
use protocol::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use record::TopicPartition;
use serde::Serialize;

use super::configs::ResourceKind;
use super::partitions;
use super::quorum::{self, Quorum};
use crate::{Cluster, Error, Partition, Purpose, Session, Topic, Topics};

#[derive(Serialize)]
pub struct ClusterDescription {
    pub cluster: Option<String>,
    pub brokers: Vec<BrokerDescription>,
    pub controllers: Option<Quorum>,
    pub partitions: PartitionCounts,
    pub features: Vec<Feature>,
    pub features_epoch: i64,
    pub apis: Vec<ApiVersionRange>,
}

#[derive(Serialize)]
pub struct BrokerDescription {
    pub id: i32,
    pub address: String,
    pub rack: Option<String>,
    /// The broker's state, either `active` or `fenced`.
    pub state: &'static str,
    /// The node's `process.roles`.
    pub roles: &'static [&'static str],
}

#[derive(Serialize)]
pub struct Feature {
    pub feature: String,
    /// The finalized level, or `None` while the feature is disabled.
    pub level: Option<i16>,
    pub min: i16,
    pub max: i16,
}

#[derive(Serialize)]
pub struct ApiVersionRange {
    pub api: Option<&'static str>,
    pub key: i16,
    pub min: i16,
    pub max: i16,
}

/// Counts of under-replicated, under-min-ISR and offline partitions, in the topics that the client may describe.
#[derive(Serialize)]
pub struct PartitionCounts {
    pub total: usize,
    pub under_replicated: usize,
    /// The count is `None` if the configs of an under-replicated topic cannot be read.
    pub under_min_isr: Option<usize>,
    pub offline: usize,
}

/// Describes the cluster. `with_apis` adds the API versions, which takes a connection to every broker.
pub async fn describe(session: &Session, with_apis: bool) -> Result<ClusterDescription, Error> {
    let cluster = session.client.metadata(Topics::All).await?;
    let mut brokers = brokers(session).await?;
    let controllers = quorum::describe(session).await?;
    for broker in brokers.iter_mut().filter(|it| controllers.iter().any(|quorum| quorum.voters.contains(&it.id))) {
        broker.roles = &["broker", "controller"];
    }
    let response = features(session).await?;
    let features = response.supported_features.into_iter().map(|it| {
        let level =
            response.finalized_features.iter().find(|other| other.name == it.name).map(|it| it.max_version_level);
        Feature { feature: it.name, level, min: it.min_version, max: it.max_version }
    });
    let apis = if with_apis { common_apis(session, cluster.brokers.keys().copied()).await? } else { BTreeMap::new() };
    let apis = apis.into_iter().map(|(key, versions)| {
        let (min, max) = versions.into_inner();
        ApiVersionRange { api: ApiKey::from_code(key).map(ApiKey::name), key, min, max }
    });
    Ok(ClusterDescription {
        cluster: cluster.id.clone(),
        brokers,
        controllers,
        features: features.collect(),
        features_epoch: response.finalized_features_epoch,
        apis: apis.collect(),
        partitions: PartitionCounts::of(session, &cluster).await,
    })
}

/// Lists the brokers with DescribeCluster, which includes fenced ones. Falls back to the cached metadata.
pub(super) async fn brokers(session: &Session) -> Result<Vec<BrokerDescription>, Error> {
    let broker = |id, address, rack, is_fenced| {
        let state = if is_fenced { "fenced" } else { "active" };
        BrokerDescription { id, address, rack, state, roles: &["broker"] }
    };
    let connection = session.client.any().await?;
    let Ok(version) = connection.version_of(ApiKey::DescribeCluster, 0..=2) else {
        let known = &session.client.cluster().brokers;
        return Ok(known.iter().map(|(id, it)| broker(*id, it.address.to_string(), it.rack.clone(), false)).collect());
    };
    let request = DescribeClusterRequest { include_fenced_brokers: version >= 2, ..Default::default() };
    let mut response = connection.call_within(&request, version..=version, session.timeout).await?;
    Error::check("the cluster", response.error_code, response.error_message.as_deref())?;
    response.brokers.cold_sort_by_key(|broker| broker.broker_id);
    let brokers = response.brokers.into_iter();
    Ok(brokers.map(|it| broker(it.broker_id, format!("{}:{}", it.host, it.port), it.rack, it.is_fenced)).collect())
}

impl PartitionCounts {
    async fn of(session: &Session, cluster: &Cluster) -> PartitionCounts {
        let all = || cluster.topics.iter().flat_map(|topic| &topic.partitions);
        // As in Kafka, a replica that a reassignment is adding does not count as missing from the ISR.
        let mut ongoing = BTreeMap::new();
        if all().any(|partition| partition.leader >= 0 && partition.isr.len() < partition.replicas.len()) {
            ongoing = partitions::ongoing(&session.for_optional_request()).await.unwrap_or_default();
        }
        let is_under_replicated = |topic: &Topic, partition: &Partition| {
            let adding = || {
                ongoing.get(&TopicPartition::new(topic.name.as_str(), partition.index)).map_or(0, |it| it.adding.len())
            };
            let missing = partition.replicas.len().saturating_sub(partition.isr.len());
            partition.leader >= 0 && missing > 0 && missing > adding()
        };
        // Min ISR is capped at the replica count, so only topics with an under-replicated partition can be under min
        // ISR.
        let lacking: Vec<&Topic> = cluster
            .topics
            .iter()
            .filter(|topic| topic.partitions.iter().any(|one| is_under_replicated(topic, one)))
            .collect();
        let min_isrs = min_isrs(session, &lacking).await.unwrap_or_default();
        let under_min_isr = |topic: &&Topic| {
            let min_isr = *min_isrs.get(&topic.name)?;
            Some(
                topic
                    .partitions
                    .iter()
                    .filter(|one| is_under_replicated(topic, one) && one.isr.len() < min_isr)
                    .count(),
            )
        };
        PartitionCounts {
            total: all().count(),
            under_replicated: cluster.partitions().filter(|(topic, one)| is_under_replicated(topic, one)).count(),
            under_min_isr: lacking.iter().map(under_min_isr).sum(),
            offline: all().filter(|partition| partition.leader < 0).count(),
        }
    }
}

/// Returns `min.insync.replicas` of those topics whose configs the client may describe.
pub(super) async fn min_isrs(session: &Session, topics: &[&Topic]) -> Option<BTreeMap<String, usize>> {
    if topics.is_empty() {
        return None;
    }
    let resource = |topic: &&Topic| DescribeConfigsResource {
        resource_type: ResourceKind::Topic as i8,
        resource_name: topic.name.clone(),
        configuration_keys: Some(vec!["min.insync.replicas".to_owned()]),
        ..Default::default()
    };
    let request = DescribeConfigsRequest { resources: topics.iter().map(resource).collect(), ..Default::default() };
    let results = session.call_any(&request, 1..=4).await.ok()?.results.into_iter();
    let min_isrs = results.filter_map(|result| {
        let min_isr = result.configs.first()?.value.as_ref()?.parse().ok()?;
        Some((result.resource_name, min_isr))
    });
    Some(min_isrs.collect())
}

pub(crate) async fn features(session: &Session) -> Result<ApiVersionsResponse, Error> {
    let request = ApiVersionsRequest {
        client_software_name: "ottla".to_owned(),
        client_software_version: env!("CARGO_PKG_VERSION").to_owned(),
        ..Default::default()
    };
    let connection = session.client.any().await?;
    let version = connection.version_of(ApiKey::ApiVersions, 0..=4)?;
    let request = if version < 3 { ApiVersionsRequest::default() } else { request };
    let mut response = connection.call_within(&request, version..=version, session.timeout).await?;
    response.supported_features.cold_sort_by(|left, right| left.name.cmp(&right.name));
    Ok(response)
}

/// Returns the range of versions of each API that every broker supports.
async fn common_apis(
    session: &Session,
    brokers: impl Iterator<Item = i32>,
) -> Result<BTreeMap<i16, RangeInclusive<i16>>, Error> {
    let mut common: Option<BTreeMap<i16, RangeInclusive<i16>>> = None;
    for id in brokers {
        let connection = session.client.broker(id, Purpose::General).await?;
        let served: BTreeMap<i16, RangeInclusive<i16>> = connection.versions().iter().collect_map();
        common = Some(match common {
            None => served,
            Some(common) => intersection(common, &served),
        });
    }
    Ok(common.unwrap_or_default())
}

fn intersection(
    common: BTreeMap<i16, RangeInclusive<i16>>,
    served: &BTreeMap<i16, RangeInclusive<i16>>,
) -> BTreeMap<i16, RangeInclusive<i16>> {
    let both = |(key, versions): (i16, RangeInclusive<i16>)| {
        let theirs = served.get(&key)?;
        let range = *versions.start().max(theirs.start())..=*versions.end().min(theirs.end());
        (!range.is_empty()).then_some((key, range))
    };
    common.into_iter().filter_map(both).collect_map()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn brokers_have_in_common_what_each_serves() {
        let one = BTreeMap::from([(0, 3..=13), (1, 4..=18), (2, 1..=4), (3, 0..=1)]);
        let other = BTreeMap::from([(0, 0..=9), (1, 4..=18), (2, 5..=9)]);
        assert_eq!(intersection(one, &other), BTreeMap::from([(0, 3..=9), (1, 4..=18)]));
    }
}
