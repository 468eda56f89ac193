//! Handles OffsetCommit, from group members and from consumers with manual assignment.

use std::sync::Arc;

use crate::runtime::{Now, Step};
use protocol::offset_commit_request::OffsetCommitRequest;
use protocol::offset_commit_response::{
    OffsetCommitResponse, OffsetCommitResponsePartition, OffsetCommitResponseTopic,
};
use protocol::offset_commit_value::OffsetCommitValue;
use protocol::{ErrorCode, Uuid};

use super::is_deleted;
use crate::group::classic::{ClassicGroup, ClassicState, MemberError};
use crate::group::error_responses::commit_refused;
use crate::group::{Caller, GroupRecord, GroupResponse, Groups};

/// From this version on, OffsetCommit returns GROUP_ID_NOT_FOUND for an unknown group.
const GROUP_ID_NOT_FOUND_VERSION: i16 = 9;

/// The member fields of an OffsetCommit or TxnOffsetCommit request.
pub(crate) struct Committer<'a> {
    pub generation: i32,
    pub member_id: &'a str,
    pub instance_id: Option<&'a str>,
    pub in_transaction: bool,
    pub version: i16,
    /// Whether the request's version supports GROUP_ID_NOT_FOUND.
    pub knows_missing_groups: bool,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(super) enum CommitError {
    GroupIdNotFound,
    IllegalGeneration,
    Member(MemberError),
    RebalanceInProgress,
}

impl CommitError {
    pub fn error_code(self) -> ErrorCode {
        match self {
            CommitError::GroupIdNotFound => ErrorCode::GroupIdNotFound,
            CommitError::IllegalGeneration => ErrorCode::IllegalGeneration,
            CommitError::Member(error) => error.error_code(),
            CommitError::RebalanceInProgress => ErrorCode::RebalanceInProgress,
        }
    }
}

impl<T> Groups<T> {
    pub fn commit_offsets(
        &mut self,
        caller: &Caller,
        request: OffsetCommitRequest,
        handle: T,
        now: Now,
        step: &mut Step<Self>,
    ) {
        let committer = Committer {
            generation: request.generation_id_or_member_epoch,
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_deref(),
            in_transaction: false,
            knows_missing_groups: caller.version >= GROUP_ID_NOT_FOUND_VERSION,
            version: caller.version,
        };
        let topics = request.topics.iter();
        let partitions = topics
            .flat_map(|topic| topic.partitions.iter().map(|one| (&*topic.name, topic.topic_id, one.partition_index)));
        if let Err(error) = self.check_commit(&request.group_id, &committer, partitions) {
            return step.respond(handle, GroupResponse::OffsetCommit(commit_refused(&request, error)));
        }
        if let Some(mut context) = self.context(&request.group_id, now, step)
            && matches!(context.group.state, ClassicState::Stable | ClassicState::PreparingRebalance { .. })
        {
            context.extend_session(&request.member_id);
        }
        let expire_ms = match request.retention_time_ms {
            -1 => -1,
            retention_ms => now.wall_ms.saturating_add(retention_ms),
        };
        let mut response = OffsetCommitResponse::default();
        for topic in request.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in topic.partitions {
                let value = OffsetCommitValue {
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.committed_metadata.unwrap_or_default(),
                    commit_timestamp: now.wall_ms,
                    expire_timestamp: expire_ms,
                    topic_id: topic.topic_id,
                    ..Default::default()
                };
                let error = self.check_metadata(&value).err().unwrap_or(ErrorCode::None);
                // A commit that races with the deletion of its topic counts as made just before the deletion.
                if error == ErrorCode::None && !is_deleted(topic.topic_id, &self.image) {
                    step.record(GroupRecord::OffsetCommit {
                        group_id: request.group_id.clone(),
                        topic: topic.name.clone(),
                        partition: partition.partition_index,
                        value: Some(value),
                    });
                }
                partitions.push(OffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: error.code(),
                    ..Default::default()
                });
            }
            let (name, topic_id) = (topic.name, topic.topic_id);
            response.topics.push(OffsetCommitResponseTopic { name, topic_id, partitions, ..Default::default() });
        }
        self.create_unrecorded_if_new(&request.group_id, now, step);
        step.respond(handle, GroupResponse::OffsetCommit(response));
    }

    pub(super) fn check_commit<'p>(
        &self,
        group_id: &str,
        committer: &Committer<'_>,
        partitions: impl IntoIterator<Item = (&'p str, Uuid, i32)>,
    ) -> Result<(), ErrorCode> {
        let partitions = partitions.into_iter();
        if let Some(group) = self.consumers.get(group_id) {
            return group.check_commit(committer, partitions.map(|(_, topic_id, index)| (topic_id, index)));
        }
        if let Some(group) = self.streams.get(group_id) {
            return group.check_commit(committer, partitions.map(|(topic, _, index)| (topic, index)));
        }
        if self.shares.contains(group_id) {
            return Err(ErrorCode::GroupIdNotFound); // A share group has no committed offsets, and is never converted.
        }
        let checked = match self.find(group_id) {
            Some(group) => group.check_commit(committer),
            None if committer.generation < 0 => Ok(()), // A consumer with manual assignment.
            None if committer.knows_missing_groups => Err(CommitError::GroupIdNotFound),
            None => Err(CommitError::IllegalGeneration),
        };
        checked.map_err(CommitError::error_code)
    }

    pub(super) fn check_metadata(&self, value: &OffsetCommitValue) -> Result<(), ErrorCode> {
        let fits = value.metadata.encode_utf16().count() <= self.config.offset_metadata_max;
        if fits { Ok(()) } else { Err(ErrorCode::OffsetMetadataTooLarge) }
    }

    /// Creates a new group in memory even if its first commit writes no record, as Kafka does.
    pub(super) fn create_unrecorded_if_new(&mut self, group_id: &str, now: Now, step: &Step<Self>) {
        let exists = self.find(group_id).is_some() || self.consumers.contains_key(group_id);
        if step.records().is_empty() && !exists && !self.streams.contains(group_id) {
            self.find_or_create(group_id, now.wall_ms);
            self.unrecorded.insert(Arc::from(group_id));
        }
    }
}

impl<T> ClassicGroup<T> {
    fn check_commit(&self, committer: &Committer<'_>) -> Result<(), CommitError> {
        let &Committer { generation, member_id, instance_id, in_transaction, .. } = committer;
        if generation < 0 && self.state == ClassicState::Empty {
            return Ok(());
        }
        if generation >= 0 || !member_id.is_empty() || instance_id.is_some() {
            self.check_member(member_id, instance_id).map_err(CommitError::Member)?;
            if generation != self.generation {
                return Err(CommitError::IllegalGeneration);
            }
        } else if !in_transaction {
            // A consumer with manual assignment may not commit to a group that has members.
            return Err(CommitError::Member(MemberError::UnknownMemberId));
        }
        match self.state {
            // Kafka checks nothing more for a TxnOffsetCommit, which has no member id before version 3.
            _ if in_transaction => Ok(()),
            // The member has joined the new generation, but has not received its assignment yet.
            ClassicState::CompletingRebalance => Err(CommitError::RebalanceInProgress),
            ClassicState::Empty | ClassicState::PreparingRebalance { .. } | ClassicState::Stable => Ok(()),
        }
    }
}
