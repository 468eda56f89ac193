//! Deletes the records of a consumer group, but not its offsets.

use crate::runtime::Step;

use super::ConsumerGroup;
use super::record::ConsumerChange;
use crate::group::{ClassicGroup, GroupRecord, Groups};

impl ConsumerGroup {
    pub fn delete(&self, group_id: &str) -> Vec<GroupRecord> {
        assert!(self.members.is_empty(), "a group is deleted once it has no members");
        let changes = self.end().into_iter().map(Box::new);
        changes.map(|change| GroupRecord::Consumer { group_id: group_id.to_owned(), change }).collect()
    }

    /// Tombstones for the group and its members, in the only order that Kafka loads.
    pub(super) fn end(&self) -> Vec<ConsumerChange> {
        let of_members = |end: fn(String) -> ConsumerChange| self.members.keys().map(move |id| end(id.to_string()));
        let patterns = self.patterns.keys().map(|pattern| pattern.to_string());
        let current = of_members(|member_id| ConsumerChange::Progress { member_id, value: None });
        let targets = of_members(|member_id| ConsumerChange::Target { member_id, value: None });
        let members = of_members(|member_id| ConsumerChange::Member { member_id, value: None });
        let patterns = patterns.map(|pattern| ConsumerChange::Pattern { pattern, value: None });
        let targets = targets.chain([ConsumerChange::TargetEpoch(None)]);
        let topics = self.has_partition_metadata.then_some(ConsumerChange::PartitionMetadata(None));
        current
            .chain(targets)
            .chain(members)
            .chain(patterns)
            .chain(topics)
            .chain([ConsumerChange::Group(None)])
            .collect()
    }
}

impl<T> Groups<T> {
    /// Converts an empty consumer or streams group to a classic group for a JoinGroup. The offsets are kept.
    pub fn convert_empty_to_classic(&self, group_id: &str, now_ms: i64, step: &mut Step<Self>) {
        if let Some(group) = self.consumers.get(group_id).filter(|group| group.members.is_empty()) {
            group.delete(group_id).into_iter().for_each(|record| step.record(record));
            let classic = ClassicGroup::<T>::new(group_id.into(), now_ms);
            step.record(classic.to_record(&Default::default()));
        } else if self.streams.get(group_id).is_some_and(|group| group.members.is_empty()) {
            self.delete_group(group_id, step);
        }
    }
}
