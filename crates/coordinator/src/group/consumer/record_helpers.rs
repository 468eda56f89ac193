//! Helpers that write the records of a consumer group.

use protocol::consumer_group_metadata_value::ConsumerGroupMetadataValue;
use protocol::consumer_group_target_assignment_member_value::{
    ConsumerGroupTargetAssignmentMemberValue, TopicPartition,
};
use protocol::consumer_group_target_assignment_metadata_value::ConsumerGroupTargetAssignmentMetadataValue;

use super::ConsumerGroup;
use super::member::{CurrentAssignment, Partitions, by_topic};
use super::record::ConsumerChange;
use crate::group::GroupRecord;
use crate::group::modern::{self, ModernGroup};

pub(super) type GroupDraft<'a> = modern::GroupDraft<'a, ConsumerGroup>;

impl ModernGroup for ConsumerGroup {
    type Change = ConsumerChange;

    fn apply(&mut self, change: &ConsumerChange) {
        ConsumerGroup::apply(self, change);
    }

    fn record(group_id: &str, change: ConsumerChange) -> GroupRecord {
        GroupRecord::Consumer { group_id: group_id.to_owned(), change: Box::new(change) }
    }
}

impl GroupDraft<'_> {
    pub fn write_group(&mut self, epoch: i32, metadata_hash: u64) {
        let metadata_hash = metadata_hash.cast_signed();
        self.write(ConsumerChange::Group(Some(ConsumerGroupMetadataValue {
            epoch,
            metadata_hash,
            ..Default::default()
        })));
        if self.has_partition_metadata {
            self.write(ConsumerChange::PartitionMetadata(None));
        }
    }

    pub fn write_current_assignment(&mut self, member_id: &str, current: &CurrentAssignment) {
        let value = Some(current.to_record());
        self.write(ConsumerChange::Progress { member_id: member_id.to_owned(), value });
    }

    pub fn write_target(&mut self, member_id: &str, target: &Partitions) {
        let topics = by_topic(target).into_iter();
        let topics = topics.map(|(topic_id, partitions)| TopicPartition { topic_id, partitions, ..Default::default() });
        let value =
            ConsumerGroupTargetAssignmentMemberValue { topic_partitions: topics.collect(), ..Default::default() };
        self.write(ConsumerChange::Target { member_id: member_id.to_owned(), value: Some(value) });
    }

    /// Writes the target assignment metadata for the current group epoch.
    pub fn write_target_epoch(&mut self, assignment_timestamp: i64) {
        let assignment_epoch = self.epoch;
        let value =
            ConsumerGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp, ..Default::default() };
        self.write(ConsumerChange::TargetEpoch(Some(value)));
    }

    /// Writes a member's tombstones in the only order that Kafka can replay.
    pub fn remove_member(&mut self, member_id: &str) {
        let member_id = member_id.to_owned();
        self.write(ConsumerChange::Progress { member_id: member_id.clone(), value: None });
        self.write(ConsumerChange::Target { member_id: member_id.clone(), value: None });
        self.write(ConsumerChange::Member { member_id, value: None });
    }

    /// Deletes the group with all of its members.
    pub fn delete(&mut self) {
        self.end().into_iter().for_each(|change| self.write(change));
    }
}
