//! Deletes offsets: by OffsetDelete (KIP-496), with their group, or with their topic.

use machine::Step;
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
    /// The members do not consume topics by Kafka's protocol, so nobody knows which offsets they use.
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

    /// Where the coordinator assigns, the subscriptions of a group are always known.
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
    /// Tombstones for all offsets of a group, pending ones included.
    pub fn tombstones_of_group(&self, group_id: &str) -> Vec<GroupRecord> {
        let topics = self.of_group(group_id).into_iter().flatten();
        let partitions = topics.flat_map(|(topic, partitions)| partitions.keys().map(move |index| (topic, *index)));
        partitions.map(|(topic, index)| tombstone(group_id, topic, index)).collect()
    }

    /// Tombstones for the offsets of topics in all groups, but not for those of a younger topic of the same name.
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
    /// A tombstone deletes pending offsets, too. Kafka writes it if any offset is of the topic, and may so lose one
    /// that a transaction commits to the younger topic.
    fn is_only_of(&self, topic: &DeletedTopic) -> bool {
        let mut offsets = self.committed.iter().chain(self.pending.values());
        offsets.all(|committed| committed.topic_id.is_zero() || committed.topic_id == topic.id)
    }
}
