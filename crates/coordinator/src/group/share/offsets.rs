//! The group coordinator's part of AlterShareGroupOffsets and DeleteShareGroupOffsets. The share coordinators store the
//! offsets; the group validates the change and records that it is in progress.

use std::collections::{BTreeMap, BTreeSet};

use crate::runtime::{Now, Step};
use env::collections::ColdSort;
use protocol::alter_share_group_offsets_request::AlterShareGroupOffsetsRequest;
use protocol::alter_share_group_offsets_response::{
    AlterShareGroupOffsetsResponse, AlterShareGroupOffsetsResponsePartition, AlterShareGroupOffsetsResponseTopic,
};
use protocol::delete_share_group_offsets_request::DeleteShareGroupOffsetsRequest;
use protocol::delete_share_group_offsets_response::DeleteShareGroupOffsetsResponseTopic;
use protocol::{ErrorCode, Uuid};
use record::Offset;

use super::record_helpers::GroupDraft;
use super::state_partition_metadata::PartitionSet;
use super::{ShareGroupRequest, ShareGroupResponse, ShareInitialization, SharePartitions};
use crate::group::{GroupResponse, Groups};

const UNKNOWN_PARTITION: &str = "This server does not host this topic-partition.";
/// A share coordinator keeps the state of a restored topic unless it gets a start offset.
const NEEDS_OFFSET: &str =
    "A restored topic needs a start offset. DeleteShareGroupOffsets removes the group's offsets.";
const NO_OFFSETS: &str = "There is no offset information to delete.";

impl<T> Groups<T> {
    pub fn share_request(&mut self, request: &ShareGroupRequest, handle: T, now: Now, step: &mut Step<Self>) {
        let answer = match request {
            ShareGroupRequest::AlterOffsets(request) => self.alter_share_offsets(request, now, step),
            ShareGroupRequest::Delete(groups) => Ok(ShareGroupResponse::Delete(self.begin_deletion(groups, step))),
            ShareGroupRequest::DeleteOffsets(request) => self.delete_share_offsets(request, step),
            ShareGroupRequest::OffsetsDeleted { group_id, topics } => {
                self.share_offsets_deleted(group_id, topics, step);
                Ok(ShareGroupResponse::OffsetsDeleted)
            }
            ShareGroupRequest::Partitions { group_id } => {
                Ok(ShareGroupResponse::Partitions(self.share_partitions(group_id)))
            }
        };
        step.respond(handle, GroupResponse::ShareGroup(answer.unwrap_or_else(ShareGroupResponse::Refused)));
    }

    /// Starts to alter a share group's offsets, creating the group if it does not exist.
    fn alter_share_offsets(
        &mut self,
        request: &AlterShareGroupOffsetsRequest,
        now: Now,
        step: &mut Step<Self>,
    ) -> Result<ShareGroupResponse, ErrorCode> {
        let group_id = request.group_id.as_str();
        let group = self.shares.get(group_id);
        if group.is_none() && self.is_of_another_type(group_id) {
            return Err(ErrorCode::GroupIdNotFound);
        }
        if group.is_some_and(|group| !group.members.is_empty()) {
            return Err(ErrorCode::NonEmptyGroup);
        }
        let mut draft = GroupDraft::of(group_id, group);
        let mut initialization =
            ShareInitialization { group_id: group_id.into(), state_epoch: draft.epoch, partitions: BTreeMap::new() };
        let mut topics = BTreeMap::new();
        let mut response = AlterShareGroupOffsetsResponse::default();
        for topic in &request.topics {
            let known = self.image.topics.by_name(&topic.topic_name);
            let topic_id = known.map_or(Uuid::ZERO, |known| Uuid(known.id.0));
            let mut of_topic = PartitionSet { name: topic.topic_name.clone(), partitions: BTreeSet::new() };
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in &topic.partitions {
                let partition_index = partition.partition_index;
                let exists = known.is_some_and(|known| known.partitions.find(partition_index).is_some());
                let mut answer = AlterShareGroupOffsetsResponsePartition { partition_index, ..Default::default() };
                let start_offset = Some(Offset(partition.start_offset)).filter(|offset| !offset.is_none());
                let is_restored = known.is_some_and(|known| self.image.operations.restored_topic(known.id).is_some());
                if exists && is_restored && start_offset.is_none() {
                    answer.error_code = ErrorCode::InvalidRequest.code();
                    answer.error_message = Some(NEEDS_OFFSET.to_owned());
                } else if exists {
                    initialization.partitions.insert((topic_id, partition_index), start_offset);
                    of_topic.partitions.insert(partition_index);
                } else {
                    answer.error_code = ErrorCode::UnknownTopicOrPartition.code();
                    answer.error_message = Some(UNKNOWN_PARTITION.to_owned());
                }
                partitions.push(answer);
            }
            if known.is_some() {
                topics.insert(topic_id, of_topic);
            }
            let topic_name = topic.topic_name.clone();
            let answer = AlterShareGroupOffsetsResponseTopic { topic_name, topic_id, partitions, ..Default::default() };
            response.responses.push(answer);
        }
        // As in Kafka, topics that do not exist come first.
        response.responses.cold_sort_by_key(|topic| !topic.topic_id.is_zero());
        if !topics.is_empty() {
            let mut all = draft.topics.as_deref().cloned().unwrap_or_default();
            all.initialize(topics);
            draft.write_topics(&all);
            draft.commit(step);
            self.shares.note_initialization(group_id, now.at);
        }
        Ok(ShareGroupResponse::AlterOffsets(response, initialization))
    }

    fn delete_share_offsets(
        &self,
        request: &DeleteShareGroupOffsetsRequest,
        step: &mut Step<Self>,
    ) -> Result<ShareGroupResponse, ErrorCode> {
        let group_id = request.group_id.as_str();
        let group = self.shares.get(group_id).ok_or(ErrorCode::GroupIdNotFound)?;
        if !group.members.is_empty() {
            return Err(ErrorCode::NonEmptyGroup);
        }
        let (mut partitions, mut refused) = (SharePartitions::new(), Vec::new());
        let Some(mut topics) = group.topics.as_deref().cloned() else {
            return Ok(ShareGroupResponse::DeleteOffsets(partitions, refused));
        };
        for topic in &request.topics {
            let known = self.image.topics.by_name(&topic.topic_name).map(|known| Uuid(known.id.0));
            let message = match known {
                None => UNKNOWN_PARTITION,
                Some(topic_id) => match topics.initialized.remove(&topic_id) {
                    Some(of_topic) => {
                        partitions.insert(topic_id, of_topic.partitions);
                        topics.deleting.insert(topic_id, topic.topic_name.clone());
                        continue;
                    }
                    None if topics.deleting.contains_key(&topic_id) => {
                        partitions.insert(topic_id, self.indexes_of(topic_id).into_iter().flatten().collect());
                        continue;
                    }
                    None => NO_OFFSETS,
                },
            };
            refused.push(DeleteShareGroupOffsetsResponseTopic {
                topic_name: topic.topic_name.clone(),
                error_code: ErrorCode::UnknownTopicOrPartition.code(),
                error_message: Some(message.to_owned()),
                ..Default::default()
            });
        }
        let mut draft = GroupDraft::of(group_id, Some(group));
        draft.write_topics(&topics);
        draft.commit(step);
        Ok(ShareGroupResponse::DeleteOffsets(partitions, refused))
    }

    fn share_offsets_deleted(&self, group_id: &str, deleted: &BTreeSet<Uuid>, step: &mut Step<Self>) {
        let Some(group) = self.shares.get(group_id) else { return };
        let Some(mut topics) = group.topics.as_deref().cloned() else { return };
        topics.deleting.retain(|topic_id, _| !deleted.contains(topic_id));
        let mut draft = GroupDraft::of(group_id, Some(group));
        draft.write_topics(&topics);
        draft.commit(step);
    }
}
