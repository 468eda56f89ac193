//! Initializes the share state of partitions that are new to a share group. A partition is assigned only after its
//! share coordinator has confirmed that. The server makes these calls asynchronously, and reports their results.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use crate::runtime::Step;
use env::collections::Collect;
use metadata::Image;
use protocol::Uuid;
use record::{Offset, TopicId};

use super::group::Partitions;
use super::record_helpers::GroupDraft;
use super::state_partition_metadata::PartitionSet;
use super::{ShareGroup, SharePartitions};
use crate::group::Groups;

/// A request to initialize the state of share partitions at their share coordinators.
#[derive(Clone, Debug, Eq, PartialEq)]
pub struct ShareInitialization {
    pub group_id: Arc<str>,
    pub state_epoch: i32,
    /// The start offset of each partition. With `None`, the partition leader determines it.
    pub partitions: BTreeMap<(Uuid, i32), Option<Offset>>,
}

impl ShareInitialization {
    pub fn by_topic(&self) -> SharePartitions {
        let mut topics = SharePartitions::new();
        for (topic_id, index) in self.partitions.keys() {
            topics.entry(*topic_id).or_default().insert(*index);
        }
        topics
    }
}

impl<T> Groups<T> {
    /// Writes the result of an initialization. The group may have been deleted in the meantime.
    pub fn partitions_initialized(
        &mut self,
        group_id: &str,
        partitions: &SharePartitions,
        is_done: bool,
        step: &mut Step<Self>,
    ) {
        let Some(group) = self.shares.get(group_id) else { return };
        let Some(mut topics) = group.topics.as_deref().cloned() else { return };
        match is_done {
            true => topics.initialized(partitions, |topic_id| topic_name(&self.image, topic_id)),
            false => topics.not_initialized(partitions),
        }
        let mut draft = GroupDraft::of(group_id, Some(group));
        draft.write_topics(&topics);
        draft.commit(step);
    }
}

impl GroupDraft<'_> {
    /// Marks subscribed partitions without share state as initializing, and returns their initialization, if any.
    pub fn initialize_topics(
        &mut self,
        group_id: &str,
        is_under_way: bool,
        image: &Image,
    ) -> Option<ShareInitialization> {
        let missing = self.without_state(is_under_way, image);
        if missing.is_empty() {
            return None;
        }
        let mut topics = self.topics.as_deref().cloned().unwrap_or_default();
        let mut partitions = BTreeMap::new();
        for (topic_id, topic) in &missing {
            // A partition added to a known topic starts at offset 0, so that none of its records is skipped.
            let is_known = topics.initialized.contains_key(topic_id) || topics.initializing.contains_key(topic_id);
            for index in &topic.partitions {
                // The share coordinator may have kept the state of a restored partition, which an offset would replace.
                let is_restored = image.operations.restored_partition((TopicId(topic_id.0), *index)).is_some();
                partitions.insert((*topic_id, *index), (is_known && !is_restored).then_some(Offset::ZERO));
            }
        }
        topics.initialize(missing);
        self.write_topics(&topics);
        Some(ShareInitialization { group_id: group_id.into(), state_epoch: self.epoch, partitions })
    }
}

impl ShareGroup {
    /// The subscribed partitions without share state. With `is_under_way`, initializing ones are left out.
    fn without_state(&self, is_under_way: bool, image: &Image) -> BTreeMap<Uuid, PartitionSet> {
        let mut missing = BTreeMap::new();
        for topic in self.subscribed_topics().into_iter().filter_map(|name| image.topics.by_name(name)) {
            let topic_id = Uuid(topic.id.0);
            let known = self.topics.as_deref().map(|topics| {
                let initializing = topics.initializing.get(&topic_id).filter(|_| is_under_way);
                [topics.initialized.get(&topic_id), initializing]
            });
            let has = |index: &i32| known.iter().flatten().flatten().any(|topic| topic.partitions.contains(index));
            let partitions = (0..topic.partitions.len() as i32).filter(|index| !has(index));
            let of_topic = PartitionSet { name: topic.name.to_string(), partitions: partitions.collect() };
            if !of_topic.partitions.is_empty() {
                missing.insert(topic_id, of_topic);
            }
        }
        missing
    }

    /// Whether the assigned partitions of any subscribed topic differ from its initialized partitions.
    pub fn has_unassigned(&self) -> bool {
        let Some(topics) = self.topics.as_deref().filter(|_| !self.members.is_empty()) else { return false };
        let subscribed = self.subscribed_topics();
        topics.initialized.iter().filter(|(_, topic)| subscribed.contains(topic.name.as_str())).any(|(id, topic)| {
            let of_topic = (*id, i32::MIN)..=(*id, i32::MAX);
            let assigned = self.targets.values().flat_map(|target| target.range(of_topic.clone()));
            let assigned: BTreeSet<i32> = assigned.map(|(_, index)| *index).collect_set();
            assigned != topic.partitions
        })
    }

    /// The partitions that may be assigned: those that exist and have initialized share state.
    pub fn assignable(&self, image: &Image) -> Partitions {
        let topics = self.topics.as_deref().into_iter().flat_map(|topics| &topics.initialized);
        let partitions = topics.flat_map(|(id, topic)| topic.partitions.iter().map(|index| (*id, *index)));
        let exists = |(topic_id, index): &(Uuid, i32)| {
            image.topics.by_id(TopicId(topic_id.0)).is_some_and(|topic| topic.partitions.find(*index).is_some())
        };
        partitions.filter(exists).collect()
    }
}

/// The name of a topic, or Kafka's placeholder if it was deleted.
pub(super) fn topic_name(image: &Image, topic_id: Uuid) -> String {
    let topic = image.topics.by_id(TopicId(topic_id.0));
    topic.map_or_else(|| "<UNKNOWN>".to_owned(), |topic| topic.name.to_string())
}
