//! Fetches the high watermarks of partitions from their leaders, like Kafka's `NetworkPartitionMetadataClient`.
use std::collections::BTreeMap;
use std::sync::Arc;

use controller::ControllerHandle;
use protocol::list_offsets_request::{ListOffsetsPartition, ListOffsetsRequest, ListOffsetsTopic};
use protocol::{ApiKey, ErrorCode};
use record::{BrokerId, Offset};
use replication::Replicas;

use crate::channels::broker_channel::{BrokerChannel, Purpose};
use crate::error_codes;
use crate::future_combinators::{BoxedFuture, join_all};

/// The high watermark or error of each partition, by topic name and partition index.
pub type LatestEnds = BTreeMap<(String, i32), Result<Offset, ErrorCode>>;

pub struct LatestOffsets {
    pub node_id: BrokerId,
    pub controller: ControllerHandle,
    pub replicas: Arc<Replicas>,
    pub broker_channel: Arc<BrokerChannel>,
}

const LATEST: i64 = -1;
const CONSUMER: i32 = -1;

impl LatestOffsets {
    /// Fetches the high watermarks. The result has an entry for every requested partition.
    pub async fn find(&self, partitions: impl IntoIterator<Item = (String, i32)>) -> LatestEnds {
        let image = self.controller.image();
        let mut ends = LatestEnds::new();
        let mut by_leader: BTreeMap<BrokerId, Vec<(String, i32)>> = BTreeMap::new();
        for (topic, index) in partitions {
            let known = image.topics.by_name(&topic).and_then(|topic| topic.partitions.find(index));
            match known.map(|partition| partition.leader) {
                None => _ = ends.insert((topic, index), Err(ErrorCode::UnknownTopicOrPartition)),
                Some(None) => _ = ends.insert((topic, index), Err(ErrorCode::LeaderNotAvailable)),
                Some(Some(leader)) if leader == self.node_id => {
                    let end = self.end_of(&topic, index);
                    ends.insert((topic, index), end);
                }
                Some(Some(leader)) => by_leader.entry(leader).or_default().push((topic, index)),
            }
        }
        let asked = by_leader
            .into_iter()
            .map(|(leader, partitions)| -> BoxedFuture<'_, LatestEnds> { Box::pin(self.submit(leader, partitions)) });
        ends.extend(join_all(asked.collect()).await.into_iter().flatten());
        ends
    }

    fn end_of(&self, topic: &str, index: i32) -> Result<Offset, ErrorCode> {
        let partition = self.replicas.partition(topic, index).ok_or(ErrorCode::NotLeaderOrFollower)?;
        partition.ends(None).map(|ends| ends.high_watermark).map_err(|error| error_codes::of_read(&error))
    }

    async fn submit(&self, leader: BrokerId, partitions: Vec<(String, i32)>) -> LatestEnds {
        let mut topics: BTreeMap<&str, Vec<ListOffsetsPartition>> = BTreeMap::new();
        for (topic, partition_index) in &partitions {
            let partition =
                ListOffsetsPartition { partition_index: *partition_index, timestamp: LATEST, ..Default::default() };
            topics.entry(topic).or_default().push(partition);
        }
        let topic = |(name, partitions): (&str, _)| ListOffsetsTopic {
            name: name.to_owned(),
            partitions,
            ..Default::default()
        };
        let topics = topics.into_iter().map(topic).collect();
        let request = ListOffsetsRequest { replica_id: CONSUMER, topics, ..Default::default() };
        let versions = ApiKey::ListOffsets.stable_versions();
        let mut ends: LatestEnds = partitions.into_iter().map(|key| (key, Err(ErrorCode::NetworkException))).collect();
        match self.broker_channel.call(leader, Purpose::LatestOffsets, &request, versions).await {
            Err(error) => tracing::debug!(leader = leader.0, %error, "ListOffsets to a partition leader failed"),
            Ok(response) => {
                for topic in response.topics {
                    for partition in topic.partitions {
                        let end = match ErrorCode::from_code(partition.error_code) {
                            Some(ErrorCode::None) => Ok(Offset(partition.offset)),
                            error => Err(error.unwrap_or(ErrorCode::UnknownServerError)),
                        };
                        ends.insert((topic.name.clone(), partition.partition_index), end);
                    }
                }
            }
        }
        ends
    }
}
