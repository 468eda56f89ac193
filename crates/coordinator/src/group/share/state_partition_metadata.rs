//! Tracks which partitions of a share group have share state that is initializing, initialized or being deleted
//! (`ShareGroupStatePartitionMetadata`). Only initialized partitions are assigned to members.

use std::collections::{BTreeMap, BTreeSet};

use protocol::Uuid;
use protocol::share_group_state_partition_metadata_value::{
    ShareGroupStatePartitionMetadataValue, TopicInfo, TopicPartitionsInfo,
};

use super::SharePartitions;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ShareTopics {
    pub initializing: BTreeMap<Uuid, PartitionSet>,
    pub initialized: BTreeMap<Uuid, PartitionSet>,
    pub deleting: BTreeMap<Uuid, String>,
}

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct PartitionSet {
    pub name: String,
    pub partitions: BTreeSet<i32>,
}

impl ShareTopics {
    pub fn from_record(value: &ShareGroupStatePartitionMetadataValue) -> ShareTopics {
        let of_topics = |topics: &[TopicPartitionsInfo]| {
            let of_topic = |topic: &TopicPartitionsInfo| {
                let partitions = topic.partitions.iter().copied().collect();
                (topic.topic_id, PartitionSet { name: topic.topic_name.clone(), partitions })
            };
            topics.iter().map(of_topic).collect()
        };
        let deleting = value.deleting_topics.iter().map(|topic| (topic.topic_id, topic.topic_name.clone()));
        ShareTopics {
            initializing: of_topics(&value.initializing_topics),
            initialized: of_topics(&value.initialized_topics),
            deleting: deleting.collect(),
        }
    }

    pub fn to_record(&self) -> ShareGroupStatePartitionMetadataValue {
        let of_topics = |topics: &BTreeMap<Uuid, PartitionSet>| {
            let info = |(topic_id, topic): (&Uuid, &PartitionSet)| TopicPartitionsInfo {
                topic_id: *topic_id,
                topic_name: topic.name.clone(),
                partitions: topic.partitions.iter().copied().collect(),
                ..Default::default()
            };
            topics.iter().map(info).collect()
        };
        let deleting = self.deleting.iter().map(|(topic_id, name)| TopicInfo {
            topic_id: *topic_id,
            topic_name: name.clone(),
            ..Default::default()
        });
        ShareGroupStatePartitionMetadataValue {
            initializing_topics: of_topics(&self.initializing),
            initialized_topics: of_topics(&self.initialized),
            deleting_topics: deleting.collect(),
            ..Default::default()
        }
    }

    /// Marks partitions as initializing.
    pub fn initialize(&mut self, topics: BTreeMap<Uuid, PartitionSet>) {
        for (topic_id, topic) in topics {
            let known = self.initializing.entry(topic_id).or_default();
            known.name = topic.name;
            known.partitions.extend(topic.partitions);
        }
        self.deleting.retain(|topic_id, _| !self.initializing.contains_key(topic_id));
    }

    /// Marks partitions as initialized.
    pub fn initialized(&mut self, partitions: &SharePartitions, name: impl Fn(Uuid) -> String) {
        for (topic_id, indexes) in partitions {
            let known = self.initialized.entry(*topic_id).or_default();
            known.name = name(*topic_id);
            known.partitions.extend(indexes);
        }
        self.not_initialized(partitions);
    }

    /// Removes partitions from the initializing set.
    pub fn not_initialized(&mut self, partitions: &SharePartitions) {
        self.initializing.retain(|topic_id, topic| {
            let Some(indexes) = partitions.get(topic_id) else { return true };
            topic.partitions.retain(|index| !indexes.contains(index));
            !topic.partitions.is_empty()
        });
    }

    /// Removes topics from all three sets. Returns whether any was present.
    pub fn forget(&mut self, topics: &BTreeSet<Uuid>) -> bool {
        let count = |topics: &ShareTopics| topics.initializing.len() + topics.initialized.len() + topics.deleting.len();
        let before = count(self);
        self.initializing.retain(|topic_id, _| !topics.contains(topic_id));
        self.initialized.retain(|topic_id, _| !topics.contains(topic_id));
        self.deleting.retain(|topic_id, _| !topics.contains(topic_id));
        count(self) < before
    }
}
