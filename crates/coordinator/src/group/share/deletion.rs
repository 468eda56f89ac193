//! Deletes a share group in two steps: first its state at the share coordinators, then the group's own records.

use std::collections::{BTreeMap, BTreeSet};

use crate::runtime::Step;
use env::collections::Collect;
use protocol::{ErrorCode, Uuid};
use record::TopicId;

use super::record::ShareChange;
use super::record_helpers::GroupDraft;
use super::share_state_initialization::topic_name;
use super::state_partition_metadata::ShareTopics;
use super::{ShareGroup, SharePartitions};
use crate::group::modern::ModernGroup;
use crate::group::{DeletedTopic, GroupRecord, Groups};

impl<T> Groups<T> {
    /// Starts to delete groups. Returns the partitions whose share state must go, also from an unfinished deletion.
    pub(super) fn begin_deletion(
        &self,
        groups: &[String],
        step: &mut Step<Self>,
    ) -> BTreeMap<String, Result<SharePartitions, ErrorCode>> {
        let mut begun = BTreeMap::new();
        for group_id in groups {
            let Some(group) = self.shares.get(group_id) else { continue };
            if !group.members.is_empty() {
                begun.insert(group_id.clone(), Err(ErrorCode::NonEmptyGroup));
                continue;
            }
            let Some(topics) = group.topics.as_deref().filter(|_| !begun.contains_key(group_id)) else { continue };
            let partitions = self.all_partitions(topics);
            let deleting = partitions.keys().map(|topic_id| (*topic_id, topic_name(&self.image, *topic_id)));
            let mut draft = GroupDraft::of(group_id, Some(group));
            draft.write_topics(&ShareTopics { deleting: deleting.collect(), ..ShareTopics::default() });
            draft.commit(step);
            begun.insert(group_id.clone(), Ok(partitions));
        }
        begun
    }

    fn all_partitions(&self, topics: &ShareTopics) -> SharePartitions {
        let mut partitions = SharePartitions::new();
        for (topic_id, topic) in topics.initialized.iter().chain(&topics.initializing) {
            partitions.entry(*topic_id).or_default().extend(&topic.partitions);
        }
        for topic_id in topics.deleting.keys() {
            if let Some(indexes) = self.indexes_of(*topic_id) {
                partitions.entry(*topic_id).or_default().extend(indexes);
            }
        }
        partitions
    }

    /// The partition indexes of a topic, or `None` if it was deleted.
    pub(super) fn indexes_of(&self, topic_id: Uuid) -> Option<std::ops::Range<i32>> {
        Some(0..self.image.topics.by_id(TopicId(topic_id.0))?.partitions.len() as i32)
    }

    /// Removes deleted topics from all share groups. The share coordinators clean up their own state independently.
    pub fn remove_share_topics(&self, topics: &[DeletedTopic], step: &mut Step<Self>) {
        let deleted: BTreeSet<Uuid> = topics.iter().map(|topic| topic.id).collect_set();
        for (group_id, group) in self.shares.iter() {
            let Some(mut topics) = group.topics.as_deref().cloned() else { continue };
            if topics.forget(&deleted) {
                let mut draft = GroupDraft::of(group_id, Some(group));
                draft.write_topics(&topics);
                draft.commit(step);
            }
        }
    }
}

impl ShareGroup {
    /// Tombstones for the group's records, in the only order that Kafka loads.
    pub fn delete(&self, group_id: &str) -> Vec<GroupRecord> {
        assert!(self.members.is_empty(), "a group is deleted once it has no members");
        let changes = [ShareChange::TargetEpoch(None), ShareChange::Topics(None), ShareChange::Group(None)];
        changes.into_iter().map(|change| ShareGroup::record(group_id, change)).collect()
    }
}
