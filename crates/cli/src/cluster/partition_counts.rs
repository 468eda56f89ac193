//! Counts the partitions that are under-replicated, under min ISR or offline, as the brokers' metrics of these names do.
use std::collections::BTreeMap;
use std::fmt;

use client::{Cluster, Partition, Topic};
use protocol::describe_configs_request::{DescribeConfigsRequest, DescribeConfigsResource};
use serde_json::{Value, json};

use crate::config::ResourceKind;
use crate::connect::Session;

/// The counts include only the topics that the client may describe.
pub struct PartitionCounts {
    total: usize,
    under_replicated: usize,
    /// `None` if the configuration of an under-replicated topic cannot be read.
    under_min_isr: Option<usize>,
    offline: usize,
}

impl PartitionCounts {
    pub async fn of(session: &Session, cluster: &Cluster) -> PartitionCounts {
        let all = || cluster.topics.iter().flat_map(|topic| &topic.partitions);
        // A partition needs no more replicas in its ISR than it has, so only these topics can be under min ISR.
        let lacking: Vec<&Topic> =
            cluster.topics.iter().filter(|topic| topic.partitions.iter().any(is_under_replicated)).collect();
        let min_isrs = min_isrs(session, &lacking).await.unwrap_or_default();
        let under_min_isr = |topic: &&Topic| {
            let min_isr = *min_isrs.get(&topic.name)?;
            Some(topic.partitions.iter().filter(|one| is_under_replicated(one) && one.isr.len() < min_isr).count())
        };
        PartitionCounts {
            total: all().count(),
            under_replicated: all().filter(|partition| is_under_replicated(partition)).count(),
            under_min_isr: lacking.iter().map(under_min_isr).sum(),
            offline: all().filter(|partition| partition.leader < 0).count(),
        }
    }

    pub fn to_json(&self) -> Value {
        let PartitionCounts { total, under_replicated, under_min_isr, offline } = self;
        json!({"total": total, "under_replicated": under_replicated, "under_min_isr": under_min_isr, "offline": offline})
    }
}

impl fmt::Display for PartitionCounts {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let PartitionCounts { total, under_replicated, under_min_isr, offline } = self;
        let under_min_isr = under_min_isr.map_or_else(|| "-".to_owned(), |count| count.to_string());
        write!(
            f,
            "partitions {total}  under-replicated {under_replicated}  under-min-isr {under_min_isr}  offline {offline}"
        )
    }
}

fn is_under_replicated(partition: &Partition) -> bool {
    partition.leader >= 0 && partition.isr.len() < partition.replicas.len()
}

/// `min.insync.replicas` of those topics whose configuration the client may describe.
async fn min_isrs(session: &Session, topics: &[&Topic]) -> Option<BTreeMap<String, usize>> {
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
    let connection = session.client.any().await.ok()?;
    let results = connection.call_within(&request, 1..=4, session.timeout).await.ok()?.results.into_iter();
    let min_isrs = results.filter_map(|result| {
        let min_isr = result.configs.first()?.value.as_ref()?.parse().ok()?;
        Some((result.resource_name, min_isr))
    });
    Some(min_isrs.collect())
}
