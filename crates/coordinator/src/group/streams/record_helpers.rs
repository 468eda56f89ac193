//! Helpers that write the records of a streams group.

use std::collections::BTreeMap;

use protocol::streams_group_metadata_value::{LastAssignmentConfig, StreamsGroupMetadataValue};
use protocol::streams_group_target_assignment_member_value::{StreamsGroupTargetAssignmentMemberValue, TaskIds};
use protocol::streams_group_target_assignment_metadata_value::StreamsGroupTargetAssignmentMetadataValue;

use super::StreamsGroup;
use super::member::CurrentAssignment;
use super::record::StreamsChange;
use super::tasks::{TaskSet, Tasks, by_subtopology};
use crate::group::GroupRecord;
use crate::group::modern::{self, ModernGroup};

pub(super) type GroupDraft<'a> = modern::GroupDraft<'a, StreamsGroup>;

impl ModernGroup for StreamsGroup {
    type Change = StreamsChange;

    fn apply(&mut self, change: &StreamsChange) {
        StreamsGroup::apply(self, change);
    }

    fn record(group_id: &str, change: StreamsChange) -> GroupRecord {
        GroupRecord::Streams { group_id: group_id.to_owned(), change: Box::new(change) }
    }
}

impl GroupDraft<'_> {
    /// Writes the group's metadata with a bumped group epoch.
    pub fn write_next_epoch(&mut self, hash: u64, validated_topology_epoch: i32, configs: &BTreeMap<String, String>) {
        let configs = configs.iter().map(|(key, value)| LastAssignmentConfig {
            key: key.clone(),
            value: value.clone(),
            ..Default::default()
        });
        let [stored, failed] = self.descriptions();
        self.write(StreamsChange::Group(Some(StreamsGroupMetadataValue {
            epoch: self.epoch + 1,
            metadata_hash: hash.cast_signed(),
            validated_topology_epoch,
            last_assignment_configs: Some(configs.collect()),
            stored_description_topology_epoch: stored,
            failed_description_topology_epoch: failed,
            ..Default::default()
        })));
    }

    pub fn write_current_assignment(&mut self, member_id: &str, current: &CurrentAssignment) {
        let value = Some(current.to_record());
        self.write(StreamsChange::Progress { member_id: member_id.to_owned(), value });
    }

    pub fn write_target(&mut self, member_id: &str, target: &TaskSet) {
        let value = StreamsGroupTargetAssignmentMemberValue {
            active_tasks: task_ids(&target.active),
            standby_tasks: task_ids(&target.standby),
            warmup_tasks: task_ids(&target.warmup),
            ..Default::default()
        };
        self.write(StreamsChange::Target { member_id: member_id.to_owned(), value: Some(value) });
    }

    /// Writes the target assignment metadata for the current group epoch.
    pub fn write_target_epoch(&mut self, assignment_timestamp: i64) {
        let assignment_epoch = self.epoch;
        let value =
            StreamsGroupTargetAssignmentMetadataValue { assignment_epoch, assignment_timestamp, ..Default::default() };
        self.write(StreamsChange::TargetEpoch(Some(value)));
    }

    /// Writes a member's tombstones in the only order that Kafka can replay.
    pub fn remove_member(&mut self, member_id: &str) {
        let member_id = member_id.to_owned();
        self.write(StreamsChange::Progress { member_id: member_id.clone(), value: None });
        self.write(StreamsChange::Target { member_id: member_id.clone(), value: None });
        self.write(StreamsChange::Member { member_id, value: None });
    }
}

fn task_ids(tasks: &Tasks) -> Vec<TaskIds> {
    let lists = by_subtopology(tasks).into_iter();
    lists.map(|(subtopology_id, partitions)| TaskIds { subtopology_id, partitions, ..Default::default() }).collect()
}
