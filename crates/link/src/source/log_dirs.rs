//! Reads the sizes of the source's topics from its log directories.
use std::collections::BTreeMap;

use client::{CallError, Purpose, Topics};
use protocol::ApiKey;
use protocol::describe_log_dirs_request::DescribeLogDirsRequest;

use super::{REQUEST_TIMEOUT, Source};
use crate::task::concurrently;

const VERSIONS: std::ops::RangeInclusive<i16> = 1..=4;

impl Source {
    /// The size of each topic without its copies, unless the source refuses to tell, or does not know the request.
    pub async fn topic_sizes(&self) -> Result<Option<BTreeMap<String, u64>>, String> {
        let failed = |error: CallError| self.describe(&error);
        let (client, cluster) = self.metadata(Topics::None, None).await?;
        let request = DescribeLogDirsRequest { topics: None, ..Default::default() };

        let describe = async |broker: &i32| {
            let connection = client.broker(*broker, Purpose::General).await?;
            match connection.version_of(ApiKey::DescribeLogDirs, VERSIONS) {
                Ok(_) => connection.call_within(&request, VERSIONS, REQUEST_TIMEOUT).await.map(Some),
                Err(_) => Ok(None),
            }
        };

        let mut sizes: BTreeMap<String, BTreeMap<i32, u64>> = BTreeMap::new();
        for response in concurrently(cluster.brokers.keys().map(&describe)).await {
            let response = response.map_err(failed)?.filter(|it| it.error_code == 0 && !it.results.is_empty());
            let Some(response) = response else { return Ok(None) };

            for topic in response.results.into_iter().flat_map(|directory| directory.topics) {
                let of_topic = sizes.entry(topic.name).or_default();
                for partition in topic.partitions {
                    let size = of_topic.entry(partition.partition_index).or_default();
                    *size = (partition.partition_size.max(0) as u64).max(*size);
                }
            }
        }

        let sum_of = |partitions: BTreeMap<i32, u64>| partitions.into_values().fold(0, u64::saturating_add);
        Ok(Some(sizes.into_iter().map(|(name, partitions)| (name, sum_of(partitions))).collect()))
    }
}
