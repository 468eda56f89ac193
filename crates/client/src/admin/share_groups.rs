//! Describes share groups (KIP-932), and reads and alters their offsets.
use std::collections::BTreeMap;

use protocol::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::alter_share_group_offsets_response::AlterShareGroupOffsetsResponse;
use protocol::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use protocol::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponse;
use protocol::share_group_describe_request::ShareGroupDescribeRequest;
use record::TopicPartition;

use super::groups::{Group, GroupMember, describe_as, partitions_of};
use super::offset_reset::TargetOffsets;
use crate::offset_lookup::{OffsetBounds, Offsets};
use crate::request_routing::{by_topic, first_error};
use crate::{Error, Session};

pub const KIND: &str = "share";

/// The start offset of a share partition that the group has not consumed yet.
const UNINITIALIZED_OFFSET: i64 = -1;

/// A share group's progress in one partition: all records below `start` are finished, and `lag` later records are not.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShareProgress {
    pub start: Option<i64>,
    pub lag: Option<i64>,
}

/// Describes a share group. Returns `None` if it does not exist, or if the broker does not support share groups.
pub async fn describe(session: &Session, name: &str) -> Result<Option<Group>, Error> {
    let request = ShareGroupDescribeRequest { group_ids: vec![name.to_owned()], ..Default::default() };
    let group = describe_as(session, name, &request, 1..=1, |response| {
        response.groups.into_iter().next().map(|group| (group.error_code, group.error_message.clone(), group))
    });
    let Some(group) = group.await? else { return Ok(None) };
    let members = group.members.into_iter().map(|it| {
        let topics = it.assignment.topic_partitions.iter();
        let partitions = topics.flat_map(|topic| partitions_of(&topic.topic_name, &topic.partitions)).collect();
        GroupMember { id: it.member_id, client_id: it.client_id, host: it.client_host, partitions }
    });
    let (name, state, assignor) = (group.group_id, group.group_state, group.assignor_name);
    Ok(Some(Group { name, state, kind: KIND, assignor, members: members.collect() }))
}

/// Fetches the share group's start offset and lag in every partition for which it has state.
pub async fn progress(session: &Session, name: &str) -> Result<BTreeMap<TopicPartition, ShareProgress>, Error> {
    let group = DescribeShareGroupOffsetsRequestGroup { group_id: name.to_owned(), topics: None, ..Default::default() };
    let request = DescribeShareGroupOffsetsRequest { groups: vec![group], ..Default::default() };
    let error_of =
        |response: &DescribeShareGroupOffsetsResponse| response.groups.first().map_or(0, |group| group.error_code);
    let response = session.call_coordinator(name, &request, 0..=1, error_of).await?;
    let mut places = BTreeMap::new();
    for group in response.groups {
        Error::check(&format!("the offsets of group {name}"), group.error_code, group.error_message.as_deref())?;
        for topic in group.topics {
            for partition in topic.partitions {
                let known = |number: i64| (number >= 0 && partition.error_code == 0).then_some(number);
                let place = ShareProgress { start: known(partition.start_offset), lag: known(partition.lag) };
                places.insert(TopicPartition::new(topic.topic_name.as_str(), partition.partition_index), place);
            }
        }
    }
    Ok(places)
}

/// Returns the offset below which the share group has finished all records, in each partition that it has consumed. The
/// stored start offset trails the last acknowledgement, so a group without lag counts as being at the log end. `bounds`
/// must be fetched before this call, or records appended in between would count as finished.
pub async fn positions(
    session: &Session,
    name: &str,
    bounds: &BTreeMap<TopicPartition, OffsetBounds>,
) -> Result<Offsets, Error> {
    let position = |(place, progress): (TopicPartition, ShareProgress)| {
        let finished = bounds.get(&place).filter(|_| progress.lag == Some(0)).map(|bounds| bounds.end);
        Some((place, progress.start.max(finished)?))
    };
    Ok(progress(session, name).await?.into_iter().filter_map(position).collect())
}

/// Sets the start offsets of a share group, which must be empty. Where there is no offset, `share.auto.offset.reset`
/// applies.
pub async fn seek(session: &Session, name: &str, goals: &TargetOffsets) -> Result<(), Error> {
    let partition = |one: &TopicPartition| {
        let (partition_index, start_offset) = (one.partition, goals[one].unwrap_or(UNINITIALIZED_OFFSET));
        AlterShareGroupOffsetsRequestPartition { partition_index, start_offset, ..Default::default() }
    };
    let topic =
        |topic_name, partitions| AlterShareGroupOffsetsRequestTopic { topic_name, partitions, ..Default::default() };
    let topics = by_topic(goals.keys(), partition, topic);
    let request = AlterShareGroupOffsetsRequest { group_id: name.to_owned(), topics, ..Default::default() };
    let error_of = |response: &AlterShareGroupOffsetsResponse| {
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        first_error([response.error_code].into_iter().chain(partitions.map(|partition| partition.error_code)))
    };
    let response = session.call_coordinator(name, &request, 0..=0, error_of).await?;
    Error::check(&format!("group {name}: moving its offsets"), error_of(&response), None)
}
