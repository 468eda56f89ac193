//! The partition counts and replication factors of all topics, as they will be once the reassignments under way have ended.
use std::collections::BTreeMap;

use protocol::{ErrorCode, Uuid};
use record::TopicPartition;

use super::partitions::{self, Ongoing};
use crate::{Error, Session, Topic, Topics};

pub struct TopicLayout {
    pub id: Uuid,
    pub is_internal: bool,
    pub partitions: i32,
    /// The replication factor, or `None` if the partitions differ in it.
    pub replicas: Option<i16>,
    /// Whether a partition is being reassigned.
    pub is_moving: bool,
}

/// The reassignments under way. The metadata of a moving partition has its old and its new replicas.
pub struct Moves(BTreeMap<TopicPartition, Ongoing>);

impl Moves {
    /// Asks the controller only if one of the topics may be moving, since a reassignment ends once all its replicas are
    /// in the ISR. A caller without DESCRIBE on the cluster learns of no move.
    pub async fn of(session: &Session, topics: &[Topic]) -> Self {
        if topics.iter().flat_map(|topic| &topic.partitions).all(|it| it.isr.len() >= it.replicas.len()) {
            return Self(BTreeMap::new());
        }
        Self(partitions::ongoing(&session.for_optional_request()).await.unwrap_or_default())
    }

    /// How many replicas each partition of the topic has once its reassignment has ended.
    pub fn replica_counts(&self, topic: &Topic) -> impl Iterator<Item = usize> {
        topic.partitions.iter().map(move |it| self.find(topic, it.index).map_or(it.replicas.len(), |it| it.new.len()))
    }

    fn find(&self, topic: &Topic, index: i32) -> Option<&Ongoing> {
        self.0.get(&TopicPartition::new(topic.name.as_str(), index))
    }
}

/// Returns the layout of each topic that the caller may describe.
pub async fn list(session: &Session) -> Result<BTreeMap<String, TopicLayout>, Error> {
    // A plan must be right although a move starts or ends meanwhile, so the moves are listed twice.
    let optional = session.for_optional_request();
    let mut ongoing = partitions::ongoing(&optional).await.unwrap_or_default();
    let cluster = session.client.metadata(Topics::All).await?;
    ongoing.extend(partitions::ongoing(&optional).await.unwrap_or_default());
    let (moves, mut layouts) = (Moves(ongoing), BTreeMap::new());
    for topic in &cluster.topics {
        if topic.error != ErrorCode::LeaderNotAvailable {
            Error::check(&topic.name, topic.error.code(), None)?;
        }
        let mut counts = moves.replica_counts(topic);
        let replicas = counts.next().filter(|first| counts.all(|count| count == *first));
        let layout = TopicLayout {
            id: topic.id,
            is_internal: topic.is_internal,
            partitions: topic.partitions.len() as i32,
            replicas: replicas.and_then(|count| i16::try_from(count).ok()),
            is_moving: topic.partitions.iter().any(|partition| moves.find(topic, partition.index).is_some()),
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
