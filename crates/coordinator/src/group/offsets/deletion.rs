//! Deletes committed offsets: on OffsetDelete (KIP-496), and when their group or topic is deleted.

use crate::runtime::Step;
use protocol::ErrorCode;
use protocol::offset_delete_request::OffsetDeleteRequest;
use protocol::offset_delete_response::{
    OffsetDeleteResponse, OffsetDeleteResponsePartition, OffsetDeleteResponseTopic,
};

use super::{DeletedTopic, Offsets, PartitionOffsets, tombstone};
use crate::group::classic::ClassicState;
use crate::group::{GroupRecord, GroupResponse, Groups};

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
enum DeleteOffsetsError {
    GroupIdNotFound,
    /// The members do not use the consumer protocol type, so their subscriptions are unknown.
    NonEmptyGroup,
}

impl DeleteOffsetsError {
    fn error_code(self) -> ErrorCode {
        match self {
            DeleteOffsetsError::GroupIdNotFound => ErrorCode::GroupIdNotFound,
            DeleteOffsetsError::NonEmptyGroup => ErrorCode::NonEmptyGroup,
        }
    }
}

impl<T> Groups<T> {
    pub fn delete_offsets(&self, request: &OffsetDeleteRequest, handle: T, step: &mut Step<Self>) {
        if let Err(error) = self.check_delete_offsets(&request.group_id) {
            let error_code = error.error_code().code();
            let answer = OffsetDeleteResponse { error_code, ..Default::default() };
            return step.respond(handle, GroupResponse::OffsetDelete(answer));
        }
        let mut response = OffsetDeleteResponse::default();
        for topic in &request.topics {
            let subscribed = self.is_subscribed_to(&request.group_id, &topic.name);
            let error = if subscribed { ErrorCode::GroupSubscribedToTopic } else { ErrorCode::None };
            let partitions = topic.partitions.iter().map(|partition| partition.partition_index);
            for index in partitions.clone().filter(|_| !subscribed) {
                if self.offsets.find(&request.group_id, &topic.name, index).is_some() {
                    step.record(tombstone(&request.group_id, &topic.name, index));
                }
            }
            let partitions = partitions.map(|partition_index| OffsetDeleteResponsePartition {
                partition_index,
                error_code: error.code(),
                ..Default::default()
            });
            response.topics.push(OffsetDeleteResponseTopic {
                name: topic.name.clone(),
                partitions: partitions.collect(),
                ..Default::default()
            });
        }
        step.respond(handle, GroupResponse::OffsetDelete(response));
    }

    /// Checks that the group's offsets may be deleted, which requires its subscriptions to be known.
    fn check_delete_offsets(&self, group_id: &str) -> Result<(), DeleteOffsetsError> {
        if self.consumers.contains_key(group_id) || self.streams.contains(group_id) {
            return Ok(());
        }
        let group = self.find(group_id).ok_or(DeleteOffsetsError::GroupIdNotFound)?;
        match group.state {
            ClassicState::Empty => Ok(()),
            _ if group.uses_consumer_protocol() => Ok(()),
            _ => Err(DeleteOffsetsError::NonEmptyGroup),
        }
    }

    pub(super) fn is_subscribed_to(&self, group_id: &str, topic: &str) -> bool {
        match (self.consumers.get(group_id), self.streams.get(group_id)) {
            (Some(group), _) => group.is_subscribed_to(topic),
            (None, Some(group)) => group.is_subscribed_to(topic),
            (None, None) => self.find(group_id).is_some_and(|group| group.is_subscribed_to(topic)),
        }
    }
}

impl Offsets {
    /// Tombstones for all offsets of a group, including pending transactional ones.
    pub fn tombstones_of_group(&self, group_id: &str) -> Vec<GroupRecord> {
        let topics = self.of_group(group_id).into_iter().flatten();
        let partitions = topics.flat_map(|(topic, partitions)| partitions.keys().map(move |index| (topic, *index)));
        partitions.map(|(topic, index)| tombstone(group_id, topic, index)).collect()
    }

    /// Tombstones for the offsets of deleted topics in all groups, except those of a recreated topic.
    pub fn tombstones_of_topics(&self, topics: &[DeletedTopic]) -> Vec<GroupRecord> {
        let mut tombstones = Vec::new();
        for (group_id, of_group) in &self.groups {
            for topic in topics {
                let partitions = of_group.get(topic.name.as_str()).into_iter().flatten();
                let of_topic = partitions.filter(|(_, found)| found.is_only_of(topic));
                tombstones.extend(of_topic.map(|(index, _)| tombstone(group_id, &topic.name, *index)));
            }
        }
        tombstones
    }
}

impl PartitionOffsets {
    /// Whether all offsets of the partition, including pending ones, belong to the deleted topic. Kafka writes the
    /// tombstone if any does, and so can lose an offset that a transaction commits to the recreated topic.
    fn is_only_of(&self, topic: &DeletedTopic) -> bool {
        let mut offsets = self.committed.iter().chain(self.pending.values());
        offsets.all(|committed| committed.topic_id.is_zero() || committed.topic_id == topic.id)
    }
}
