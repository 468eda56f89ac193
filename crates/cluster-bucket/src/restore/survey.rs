//! Reads every head in the bucket, to find what each topic of a metadata backup will have after the restore.
use std::collections::BTreeMap;

use env::join::{BoxedFuture, join_all};
use metadata::configs::BrokerConfigs;
use metadata::{Image, PartitionId};
use record::{BrokerId, LeaderEpoch, Offset, TopicId};
use tier::format::{Head, PartitionKey, Purpose};
use tier::{Tier, TierError};

/// How many heads are read at the same time.
const HEADS_MAX: usize = 64;

#[derive(Clone, Debug)]
pub struct RestoredTopic {
    pub name: String,
    pub partitions: usize,
    /// `None` if the topic is neither tiered nor backed up, and so comes back empty.
    pub purpose: Option<Purpose>,
    pub size_bytes: u64,
    pub last: Option<LastRecord>,
}

/// The last offset of the partition that has a topic's greatest timestamp, and that timestamp.
#[derive(Clone, Copy, Debug)]
pub struct LastRecord {
    pub partition: i32,
    pub offset: Offset,
    pub timestamp_ms: i64,
}

/// Partitions that the bucket has records of, but the metadata backup lacks. Their objects are never deleted.
#[derive(Clone, Debug)]
pub struct StrayTopic {
    pub id: TopicId,
    pub name: String,
    pub partitions: usize,
}

#[derive(Default)]
pub(super) struct Survey {
    pub topics: Vec<RestoredTopic>,
    pub strays: Vec<StrayTopic>,
    pub damage: Vec<String>,
    pub ends: BTreeMap<PartitionId, Offset>,
    /// The highest generation and leader epoch in any head.
    pub generation: u32,
    pub leader_epoch: LeaderEpoch,
}

impl Survey {
    pub async fn of(tier: &Tier, image: &Image, defaults: &BrokerConfigs) -> Result<Survey, TierError> {
        let (mut survey, mut places) = (Survey::default(), BTreeMap::new());
        for topic in image.topics.iter() {
            let config = image.topic_config(&topic.name, BrokerId::NONE, defaults);
            let (name, partitions) = (topic.name.to_string(), topic.partitions.len());
            let purpose = replication::bucket_purpose(&name, &config);
            places.insert(topic.id, survey.topics.len());
            survey.topics.push(RestoredTopic { name, partitions, purpose, size_bytes: 0, last: None });
        }
        let mut keys = Vec::new();
        for (topic, stored) in tier.stored_topics().await? {
            keys.extend(stored.partitions.into_iter().map(|index| PartitionKey { topic, index }));
        }
        for keys in keys.chunks(HEADS_MAX) {
            let mut loads: Vec<BoxedFuture<'_, _>> = Vec::new();
            for key in keys {
                loads.push(Box::pin(tier.heads.load(*key)));
            }
            for (key, head) in keys.iter().zip(join_all(loads).await) {
                let place = image.topics.partition((key.topic, key.index)).map(|_| places[&key.topic]);
                match head {
                    Ok(Some(head)) => survey.add(*key, &head, place),
                    Ok(None) => {}
                    Err(error @ TierError::Damaged { .. }) => {
                        let topic = place.map_or("an unknown topic", |place| &survey.topics[place].name);
                        survey.damage.push(format!("Partition {} of {topic}: {error}", key.index));
                    }
                    Err(error) => return Err(error),
                }
            }
        }
        Ok(survey)
    }

    /// `place` is the index in `topics`, if the backup has the partition. A topic's heads follow each other.
    fn add(&mut self, key: PartitionKey, head: &Head, place: Option<usize>) {
        let last_epoch = head.last_batch.map_or(LeaderEpoch::NONE, |batch| batch.epoch);
        self.generation = self.generation.max(head.claim.generation);
        self.leader_epoch = self.leader_epoch.max(head.claim.leader_epoch).max(last_epoch);
        let Some(topic) = place.map(|place| &mut self.topics[place]) else {
            match self.strays.last_mut().filter(|stray| stray.id == key.topic) {
                _ if head.entries.is_empty() => {}
                Some(stray) => stray.partitions += 1,
                None => self.strays.push(StrayTopic { id: key.topic, name: head.topic_name.clone(), partitions: 1 }),
            }
            return;
        };
        if topic.purpose != Some(head.purpose) {
            return;
        }
        self.ends.insert((key.topic, key.index), head.tiered_end);
        topic.size_bytes = topic.size_bytes.saturating_add(head.size_bytes());
        if let Some(newest) = head.max_timestamp().filter(|it| topic.last.is_none_or(|last| last.timestamp_ms < it.0)) {
            topic.last = Some(LastRecord { partition: key.index, offset: head.tiered_end - 1, timestamp_ms: newest.0 });
        }
    }
}
