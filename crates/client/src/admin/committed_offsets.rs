//! Fetches, commits and deletes the committed offsets of a consumer group.
use protocol::ErrorCode;
use protocol::offset_commit_request::{OffsetCommitRequest, OffsetCommitRequestPartition, OffsetCommitRequestTopic};
use protocol::offset_commit_response::OffsetCommitResponse;
use protocol::offset_delete_request::{OffsetDeleteRequest, OffsetDeleteRequestPartition, OffsetDeleteRequestTopic};
use protocol::offset_delete_response::OffsetDeleteResponse;
use protocol::offset_fetch_request::{OffsetFetchRequest, OffsetFetchRequestTopic};
use protocol::offset_fetch_response::OffsetFetchResponse;
use record::TopicPartition;

use super::groups;
use crate::offset_lookup::Offsets;
use crate::request_routing::{by_topic, first_error};
use crate::{Error, Session};

pub const DELETION_WARNING: &str =
    "if the group reads this topic again, it will start where its auto.offset.reset says";

/// Fetches the offsets that a group has committed for `partitions`, or for all partitions.
pub async fn fetch(session: &Session, group: &str, partitions: Option<&[TopicPartition]>) -> Result<Offsets, Error> {
    let topic = |name, partition_indexes| OffsetFetchRequestTopic { name, partition_indexes, ..Default::default() };
    let topics = partitions.map(|partitions| by_topic(partitions, |one| one.partition, topic));
    let request = OffsetFetchRequest { group_id: group.to_owned(), topics, ..Default::default() };
    let error_of = |response: &OffsetFetchResponse| {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        first_error(partitions.map(|partition| partition.error_code).chain([response.error_code]))
    };
    let versions = if partitions.is_none() { 2..=7 } else { 1..=7 };
    let response = session.call_coordinator(group, &request, versions, error_of).await?;
    Error::check(&format!("the offsets of group {group}"), error_of(&response), None)?;
    let mut offsets = Offsets::new();
    for topic in response.topics {
        for found in topic.partitions.iter().filter(|found| found.committed_offset >= 0) {
            offsets.insert(TopicPartition::new(topic.name.as_str(), found.partition_index), found.committed_offset);
        }
    }
    Ok(offsets)
}

/// Commits offsets. Returns false if the group is rebalancing, or does not know this member or generation.
pub(crate) async fn commit(
    session: &Session,
    group: &str,
    member_id: &str,
    generation: i32,
    offsets: &Offsets,
) -> Result<bool, Error> {
    if offsets.is_empty() {
        return Ok(true);
    }
    let partition = |one: &TopicPartition| OffsetCommitRequestPartition {
        partition_index: one.partition,
        committed_offset: offsets[one],
        committed_metadata: Some(String::new()),
        ..Default::default()
    };
    let topic = |name, partitions| OffsetCommitRequestTopic { name, partitions, ..Default::default() };
    let request = OffsetCommitRequest {
        group_id: group.to_owned(),
        generation_id_or_member_epoch: generation,
        member_id: member_id.to_owned(),
        topics: by_topic(offsets.keys(), partition, topic),
        ..Default::default()
    };
    let error_of = |response: &OffsetCommitResponse| {
        first_error(response.topics.iter().flat_map(|topic| &topic.partitions).map(|partition| partition.error_code))
    };
    let code = error_of(&session.call_coordinator(group, &request, 2..=9, error_of).await?);
    match ErrorCode::from_code(code) {
        Some(ErrorCode::RebalanceInProgress | ErrorCode::IllegalGeneration | ErrorCode::UnknownMemberId) => Ok(false),
        _ => Error::check(&format!("group {group}: commit"), code, None).map(|()| true),
    }
}

/// Fetches a group's offsets in a topic. Fails if it has none, or if a member has a partition of that topic.
pub async fn of_unread_topic(session: &Session, group: &str, topic: &str) -> Result<Offsets, Error> {
    let members = groups::describe(session, group).await?.members;
    let mut offsets = fetch(session, group, None).await?;
    offsets.retain(|partition, _| *partition.topic == *topic);
    if offsets.is_empty() {
        return Err(Error::not_found(format!("group {group} has no committed offsets in {topic}")));
    }
    if members.iter().flat_map(|member| &member.partitions).any(|partition| *partition.topic == *topic) {
        let error = Error::new(format!("group {group} still reads {topic}"));
        return Err(error.hint("stop the members that subscribe to this topic first"));
    }
    Ok(offsets)
}

/// Deletes the committed offsets of `partitions` (KIP-496).
pub async fn delete(session: &Session, group: &str, partitions: &[TopicPartition]) -> Result<(), Error> {
    if partitions.is_empty() {
        return Ok(());
    }
    let topics = by_topic(
        partitions,
        |one| OffsetDeleteRequestPartition { partition_index: one.partition, ..Default::default() },
        |name, partitions| OffsetDeleteRequestTopic { name, partitions, ..Default::default() },
    );
    let request = OffsetDeleteRequest { group_id: group.to_owned(), topics, ..Default::default() };
    let error_of = |response: &OffsetDeleteResponse| {
        let partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        first_error([response.error_code].into_iter().chain(partitions.map(|partition| partition.error_code)))
    };
    let response = session.call_coordinator(group, &request, 0..=0, error_of).await?;
    Error::check(&format!("group {group}: deleting offsets"), error_of(&response), None)
}
