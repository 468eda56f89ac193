//! Handles OffsetFetch. A partition without a committed offset is not an error.

use metadata::Image;
use protocol::offset_fetch_request::{OffsetFetchRequestGroup, OffsetFetchRequestTopics};
use protocol::offset_fetch_response::{
    OffsetFetchResponseGroup, OffsetFetchResponsePartitions, OffsetFetchResponseTopics,
};
use protocol::{ErrorCode, Uuid};

use super::{OffsetAndMetadata, Offsets};
use crate::group::Groups;
use crate::group::error_responses::{fetch_refused, no_offset};

impl<T> Groups<T> {
    pub fn fetch_offsets(&self, request: &OffsetFetchRequestGroup, require_stable: bool) -> OffsetFetchResponseGroup {
        let (group_id, member_id) = (request.group_id.as_str(), request.member_id.as_deref());
        let checked = match (self.consumers.get(group_id), self.streams.get(group_id)) {
            (Some(group), _) => group.check_fetch(member_id, request.member_epoch),
            (None, Some(group)) => group.check_fetch(member_id, request.member_epoch),
            (None, None) => Ok(()),
        };
        match checked {
            Ok(()) => self.offsets.fetch(request, require_stable, &self.image),
            Err(error) => fetch_refused(request, error),
        }
    }
}

impl Offsets {
    /// Fetches a group's offsets. With `require_stable`, a pending transactional offset gives UNSTABLE_OFFSET_COMMIT.
    fn fetch(
        &self,
        request: &OffsetFetchRequestGroup,
        require_stable: bool,
        image: &Image,
    ) -> OffsetFetchResponseGroup {
        let topics = match &request.topics {
            Some(topics) => {
                topics.iter().map(|topic| self.fetch_topic(&request.group_id, topic, require_stable, image)).collect()
            }
            None => self.fetch_all(&request.group_id, require_stable, image),
        };
        OffsetFetchResponseGroup { group_id: request.group_id.clone(), topics, ..Default::default() }
    }

    fn fetch_topic(
        &self,
        group_id: &str,
        topic: &OffsetFetchRequestTopics,
        require_stable: bool,
        image: &Image,
    ) -> OffsetFetchResponseTopics {
        let partitions = topic.partition_indexes.iter().map(|&index| {
            let found = self.find(group_id, &topic.name, index);
            if require_stable && found.is_some_and(|found| !found.pending.is_empty()) {
                return no_offset(index, ErrorCode::UnstableOffsetCommit);
            }
            let committed = found.and_then(|found| found.visible(image));
            match committed.filter(|committed| !committed.is_of_another_topic(topic.topic_id)) {
                Some(committed) => committed.response(index),
                None => no_offset(index, ErrorCode::None),
            }
        });
        let partitions = partitions.collect();
        OffsetFetchResponseTopics {
            name: topic.name.clone(),
            topic_id: topic.topic_id,
            partitions,
            ..Default::default()
        }
    }

    /// Fetches all offsets of a group. As in Kafka, a partition with only pending offsets is not listed at all.
    fn fetch_all(&self, group_id: &str, require_stable: bool, image: &Image) -> Vec<OffsetFetchResponseTopics> {
        let topics = self.of_group(group_id).into_iter().flatten().map(|(topic, partitions)| {
            let partitions = partitions.iter().filter_map(|(&index, found)| {
                let committed = found.visible(image)?;
                let unstable = require_stable && !found.pending.is_empty();
                Some(if unstable {
                    no_offset(index, ErrorCode::UnstableOffsetCommit)
                } else {
                    committed.response(index)
                })
            });
            let (name, partitions) = (topic.to_string(), partitions.collect());
            OffsetFetchResponseTopics { name, partitions, ..Default::default() }
        });
        topics.filter(|topic| !topic.partitions.is_empty()).collect()
    }
}

impl OffsetAndMetadata {
    /// Whether the offset belongs to another topic with the same name. A zero topic id matches any offset.
    fn is_of_another_topic(&self, expected: Uuid) -> bool {
        !self.topic_id.is_zero() && !expected.is_zero() && self.topic_id != expected
    }

    fn response(&self, partition_index: i32) -> OffsetFetchResponsePartitions {
        OffsetFetchResponsePartitions {
            partition_index,
            committed_offset: self.offset,
            committed_leader_epoch: self.leader_epoch,
            metadata: Some(self.metadata.to_string()),
            ..Default::default()
        }
    }
}
