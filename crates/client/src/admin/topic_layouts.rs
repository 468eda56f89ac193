//! The partition counts and replication factors of all topics, as they will be once the reassignments under way have ended.
use std::collections::BTreeMap;

use protocol::{ErrorCode, Uuid};
use record::TopicPartition;

use super::partitions;
use crate::{Error, Session, Topics};

pub struct TopicLayout {
    pub id: Uuid,
    pub is_internal: bool,
    pub partitions: i32,
    /// The replication factor, or `None` if the partitions differ in it.
    pub replicas: Option<i16>,
    /// Whether a partition is being reassigned.
    pub is_moving: bool,
}

/// Returns the layout of each topic that the caller may describe.
pub async fn list(session: &Session) -> Result<BTreeMap<String, TopicLayout>, Error> {
    // The metadata of a moving partition has its old and its new replicas, and the move may start or end at any time.
    // A caller without DESCRIBE on the cluster learns of no move.
    let optional = session.for_optional_request();
    let mut ongoing = partitions::ongoing(&optional).await.unwrap_or_default();
    let cluster = session.client.metadata(Topics::All).await?;
    ongoing.extend(partitions::ongoing(&optional).await.unwrap_or_default());
    let mut layouts = BTreeMap::new();
    for topic in &cluster.topics {
        if topic.error != ErrorCode::LeaderNotAvailable {
            Error::check(&topic.name, topic.error.code(), None)?;
        }
        let moving = |index: i32| ongoing.get(&TopicPartition::new(topic.name.as_str(), index));
        let mut counts =
            topic.partitions.iter().map(|it| moving(it.index).map_or(it.replicas.len(), |it| it.new.len()));
        let replicas = counts.next().filter(|first| counts.all(|count| count == *first));
        let layout = TopicLayout {
            id: topic.id,
            is_internal: topic.is_internal,
            partitions: topic.partitions.len() as i32,
            replicas: replicas.and_then(|count| i16::try_from(count).ok()),
            is_moving: topic.partitions.iter().any(|partition| moving(partition.index).is_some()),
        };
        layouts.insert(topic.name.clone(), layout);
    }
    Ok(layouts)
}

/// Returns the id of the cluster, and the ids of its running brokers.
pub async fn cluster_and_broker_ids(session: &Session) -> Result<(String, Vec<i32>), Error> {
    let cluster = session.client.metadata(Topics::None).await?;
    Ok((cluster.id.clone().unwrap_or_default(), cluster.brokers.keys().copied().collect()))
}
