//! Helpers that write the records of a share group.

use protocol::share_group_current_member_assignment_value::{
    ShareGroupCurrentMemberAssignmentValue, TopicPartitions as CurrentTopic,
};
use protocol::share_group_metadata_value::ShareGroupMetadataValue;
use protocol::share_group_target_assignment_member_value::{ShareGroupTargetAssignmentMemberValue, TopicPartition};
use protocol::share_group_target_assignment_metadata_value::ShareGroupTargetAssignmentMetadataValue;

use super::ShareGroup;
use super::group::{Member, Partitions};
use super::record::ShareChange;
use super::state_partition_metadata::ShareTopics;
use crate::group::consumer::by_topic;
use crate::group::modern;

pub(super) type GroupDraft<'a> = modern::GroupDraft<'a, ShareGroup>;

impl GroupDraft<'_> {
    pub fn write_group(&mut self, epoch: i32, metadata_hash: u64) {
        let metadata_hash = metadata_hash.cast_signed();
        self.write(ShareChange::Group(Some(ShareGroupMetadataValue { epoch, metadata_hash, ..Default::default() })));
    }

    pub fn write_current_assignment(&mut self, member_id: &str, member: &Member) {
        let topics = by_topic(&member.assigned).into_iter();
        let topics = topics.map(|(topic_id, partitions)| CurrentTopic { topic_id, partitions, ..Default::default() });
        let value = ShareGroupCurrentMemberAssignmentValue {
            member_epoch: member.epoch,
            previous_member_epoch: member.previous_epoch,
            assigned_partitions: topics.collect(),
            ..Default::default() // The member state is always Stable.
        };
        self.write(ShareChange::Progress { member_id: member_id.to_owned(), value: Some(value) });
    }

    pub fn write_target(&mut self, member_id: &str, target: &Partitions) {
        let topics = by_topic(target).into_iter();
        let topics = topics.map(|(topic_id, partitions)| TopicPartition { topic_id, partitions, ..Default::default() });
        let value = ShareGroupTargetAssignmentMemberValue { topic_partitions: topics.collect(), ..Default::default() };
        self.write(ShareChange::Target { member_id: member_id.to_owned(), value: Some(value) });
    }

    /// Writes the target assignment metadata for the current group epoch.
    pub fn write_target_epoch(&mut self, assignment_timestamp: i64) {
        let assignment_epoch = self.epoch;
        let value =
            ShareGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp, ..Default::default() };
        self.write(ShareChange::TargetEpoch(Some(value)));
    }

    pub fn write_topics(&mut self, topics: &ShareTopics) {
        self.write(ShareChange::Topics(Some(topics.to_record())));
    }

    /// Writes a member's tombstones in the only order that Kafka can replay.
    pub fn remove_member(&mut self, member_id: &str) {
        let member_id = member_id.to_owned();
        self.write(ShareChange::Progress { member_id: member_id.clone(), value: None });
        self.write(ShareChange::Target { member_id: member_id.clone(), value: None });
        self.write(ShareChange::Member { member_id, value: None });
    }
}
