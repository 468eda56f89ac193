//! What the source's log directories show: the sizes of its topics, and those that it hides from the link's listings.
use std::collections::BTreeMap;

use client::{Purpose, Topics};
use metadata::links::Selection;
use private_api::links::{LinkSettings, SourceReading};
use protocol::ErrorCode;
use protocol::describe_log_dirs_request::DescribeLogDirsRequest;

use super::{REQUEST_TIMEOUT, Source};
use crate::context::some_of;

impl Source {
    /// The size of each topic without its copies, unless the source does not tell.
    pub async fn topic_sizes(&self) -> Option<BTreeMap<String, u64>> {
        let (client, cluster) = self.metadata(Topics::None, None).await.ok()?;
        let request = DescribeLogDirsRequest { topics: None, ..Default::default() };

        let mut sizes: BTreeMap<String, BTreeMap<i32, u64>> = BTreeMap::new();
        for broker in cluster.brokers.keys() {
            let connection = client.broker(*broker, Purpose::General).await.ok()?;
            let response = connection.call_within(&request, 1..=4, REQUEST_TIMEOUT).await.ok();
            let directories = response.filter(|it| it.error_code == 0 && !it.results.is_empty())?.results;

            for topic in directories.into_iter().flat_map(|directory| directory.topics) {
                let of_topic = sizes.entry(topic.name).or_default();
                for partition in topic.partitions {
                    let size = of_topic.entry(partition.partition_index).or_default();
                    *size = (partition.partition_size.max(0) as u64).max(*size);
                }
            }
        }

        let sum_of = |partitions: BTreeMap<i32, u64>| partitions.into_values().fold(0, u64::saturating_add);
        Some(sizes.into_iter().map(|(name, partitions)| (name, sum_of(partitions))).collect())
    }

    /// A listing lacks the topics that the link may not describe, so they would be left behind unnoticed. The error is a
    /// sentence for the operator.
    pub async fn check_no_hidden_topic(&self, settings: &LinkSettings, reading: &SourceReading) -> Result<(), String> {
        let selection = Selection::of(&settings.topics);
        let stored = self.topic_sizes().await.unwrap_or_default().into_keys();
        let unlisted = stored.filter(|name| selection.has_topic(name) && !reading.topics.contains_key(name)).collect();

        match self.hidden_among(unlisted, &reading.cluster_id).await {
            Ok(hidden) if hidden.is_empty() => Ok(()),
            Ok(hidden) => Err(format!(
                "The source hides {} from the link. Give it Read and DescribeConfigs there, or use --exclude-topics.",
                some_of(hidden)
            )),
            Err(reason) => Err(format!("The source cannot be asked about topics that it has not listed: {reason}.")),
        }
    }

    /// Those of these topics that the link may not describe.
    pub async fn hidden_among(&self, names: Vec<String>, cluster_id: &str) -> Result<Vec<String>, String> {
        if names.is_empty() {
            return Ok(names);
        }
        let (_, cluster) = self.metadata(Topics::Named { names: &names, create: false }, Some(cluster_id)).await?;
        let hidden = cluster.topics.iter().filter(|topic| topic.error == ErrorCode::TopicAuthorizationFailed);
        Ok(hidden.map(|topic| topic.name.clone()).collect())
    }
}
