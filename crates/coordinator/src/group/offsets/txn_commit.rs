//! Handles TxnOffsetCommit. The offsets stay pending until the transaction commits. The log checks the producer's epoch
//! when they are appended.

use std::sync::Arc;

use crate::runtime::{Now, Step};
use protocol::ErrorCode;
use protocol::offset_commit_value::OffsetCommitValue;
use protocol::txn_offset_commit_request::TxnOffsetCommitRequest;
use protocol::txn_offset_commit_response::{
    TxnOffsetCommitResponse, TxnOffsetCommitResponsePartition, TxnOffsetCommitResponseTopic,
};
use record::ProducerId;

use super::{Committer, Offsets, is_deleted};
use crate::group::error_responses::transactional_commit_refused;
use crate::group::{Caller, GroupRecord, GroupResponse, Groups, TransactionalProducer};

/// From this version on, TxnOffsetCommit returns GROUP_ID_NOT_FOUND for an unknown group.
const GROUP_ID_NOT_FOUND_VERSION: i16 = 6;

impl<T> Groups<T> {
    pub fn commit_offsets_in_transaction(
        &mut self,
        caller: &Caller,
        request: TxnOffsetCommitRequest,
        guard: u64,
        handle: T,
        now: Now,
        step: &mut Step<Self>,
    ) {
        let committer = Committer {
            generation: request.generation_id_or_member_epoch,
            member_id: &request.member_id,
            instance_id: request.group_instance_id.as_deref(),
            in_transaction: true,
            knows_missing_groups: caller.version >= GROUP_ID_NOT_FOUND_VERSION,
            version: caller.version,
        };
        let topics = request.topics.iter();
        let partitions = topics
            .flat_map(|topic| topic.partitions.iter().map(|one| (&*topic.name, topic.topic_id, one.partition_index)));
        if let Err(error) = self.check_commit(&request.group_id, &committer, partitions) {
            let answer = transactional_commit_refused(&request, error);
            return step.respond(handle, GroupResponse::TxnOffsetCommit(answer));
        }
        let (id, epoch) = (request.producer_id.into(), request.producer_epoch.into());
        let producer = TransactionalProducer { id, epoch, guard };
        // A link copies whatever metadata its source has accepted.
        let is_of_link = self.image.operations.is_reserved_by_link(&request.transactional_id);
        let mut response = TxnOffsetCommitResponse::default();
        for topic in request.topics {
            let mut partitions = Vec::with_capacity(topic.partitions.len());
            for partition in topic.partitions {
                let value = OffsetCommitValue {
                    offset: partition.committed_offset,
                    leader_epoch: partition.committed_leader_epoch,
                    metadata: partition.committed_metadata.unwrap_or_default(),
                    commit_timestamp: now.wall_ms,
                    topic_id: topic.topic_id,
                    ..Default::default()
                };
                let error = self.check_metadata(&value).err().filter(|_| !is_of_link).unwrap_or(ErrorCode::None);
                if error == ErrorCode::None && !is_deleted(topic.topic_id, &self.image) {
                    step.record(GroupRecord::TransactionalOffsetCommit {
                        producer,
                        group_id: request.group_id.clone(),
                        topic: topic.name.clone(),
                        partition: partition.partition_index,
                        value,
                    });
                }
                partitions.push(TxnOffsetCommitResponsePartition {
                    partition_index: partition.partition_index,
                    error_code: error.code(),
                    ..Default::default()
                });
            }
            let (name, topic_id) = (topic.name, topic.topic_id);
            response.topics.push(TxnOffsetCommitResponseTopic { name, topic_id, partitions, ..Default::default() });
        }
        self.create_unrecorded_if_new(&request.group_id, now, step);
        step.respond(handle, GroupResponse::TxnOffsetCommit(response));
    }

    pub fn apply_in_transaction(
        &mut self,
        producer_id: ProducerId,
        group_id: &str,
        topic: &str,
        partition: i32,
        value: &OffsetCommitValue,
    ) {
        self.find_or_create_simple(group_id, value.commit_timestamp);
        self.offsets.put_pending(producer_id, group_id, topic, partition, value);
    }
}

impl Offsets {
    pub(super) fn put_pending(
        &mut self,
        producer_id: ProducerId,
        group_id: &str,
        topic: &str,
        partition: i32,
        value: &OffsetCommitValue,
    ) {
        let pending = self.number(value);
        self.change(group_id, topic, partition, |found| _ = found.pending.insert(producer_id, pending));
        let of_transaction = self.transactions.entry(producer_id).or_default();
        of_transaction.insert((Arc::from(group_id), topic.into(), partition));
    }

    /// Applies a transaction marker. The transaction may have no pending offsets, and its groups may be deleted.
    pub fn end_transaction(&mut self, producer_id: ProducerId, committed: bool) {
        for (group_id, topic, partition) in self.transactions.remove(&producer_id).into_iter().flatten() {
            let of_group = self.groups.get_mut(&group_id);
            let of_topic = of_group.and_then(|of_group| of_group.get_mut(&topic));
            let Some(found) = of_topic.and_then(|of_topic| of_topic.get_mut(&partition)) else { continue };
            let Some(pending) = found.pending.remove(&producer_id) else { continue };
            if found.pending.is_empty() {
                found.pending.clear(); // An emptied map keeps a node that is several times as large as the offset.
            }
            // A plain commit or another transaction may have written a newer offset in the meantime.
            let is_last = found.committed.as_ref().is_none_or(|present| present.number < pending.number);
            if committed && is_last {
                found.committed = Some(pending);
            }
            if found.is_empty() {
                self.remove(&group_id, &topic, partition);
            }
        }
    }
}
