//! Share groups (KIP-932): their members, and their progress in each partition.
use std::collections::BTreeMap;
use std::sync::Arc;

use protocol::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::alter_share_group_offsets_response::AlterShareGroupOffsetsResponse;
use protocol::describe_share_group_offsets_request::{
    DescribeShareGroupOffsetsRequest, DescribeShareGroupOffsetsRequestGroup,
};
use protocol::describe_share_group_offsets_response::DescribeShareGroupOffsetsResponse;
use protocol::share_group_describe_request::ShareGroupDescribeRequest;
use protocol::{ApiKey, ErrorCode};
use record::TopicPartition;

use super::places::Goals;
use super::{Group, GroupMember};
use crate::connect::Session;
use crate::consume::offsets::{Bounds, Offsets};
use crate::failure::Failure;

pub const KIND: &str = "share";

/// Kafka's start offset for a partition that nobody has consumed yet.
const NOWHERE: i64 = -1;

/// The progress of a group in one partition: all records below `start` are done, and `lag` records above are left.
#[derive(Clone, Copy, Debug, Default)]
pub struct ShareProgress {
    pub start: Option<i64>,
    pub lag: Option<i64>,
}

/// `None` if there is no such share group, or the broker serves none.
pub async fn describe(session: &Session, name: &str) -> Result<Option<Group>, Failure> {
    let request = ShareGroupDescribeRequest { group_ids: vec![name.to_owned()], ..Default::default() };
    let coordinator = session.coordinator(name, session.deadline()).await?;
    if coordinator.version_of(ApiKey::ShareGroupDescribe, 1..=1).is_err() {
        return Ok(None);
    }
    let response = coordinator.call_within(&request, 1..=1, session.timeout).await?;
    let Some(group) = response.groups.into_iter().next() else { return Ok(None) };
    match ErrorCode::from_code(group.error_code) {
        Some(ErrorCode::None) => {}
        Some(ErrorCode::GroupIdNotFound | ErrorCode::UnsupportedVersion) => return Ok(None),
        _ => return Err(Failure::of_code(name, group.error_code, group.error_message.as_deref())),
    }
    let member = |member: protocol::share_group_describe_response::Member| {
        let topics = member.assignment.topic_partitions.iter();
        let partitions = topics.flat_map(|topic| {
            let name: Arc<str> = topic.topic_name.as_str().into();
            topic.partitions.iter().map(move |partition| TopicPartition::new(name.clone(), *partition))
        });
        GroupMember {
            partitions: partitions.collect(),
            id: member.member_id,
            client_id: member.client_id,
            host: member.client_host,
        }
    };
    Ok(Some(Group {
        name: group.group_id,
        state: group.group_state,
        kind: KIND,
        assignor: group.assignor_name,
        members: group.members.into_iter().map(member).collect(),
    }))
}

/// The progress in every partition of which the group has a state.
pub async fn places(session: &Session, name: &str) -> Result<BTreeMap<TopicPartition, ShareProgress>, Failure> {
    let group = DescribeShareGroupOffsetsRequestGroup { group_id: name.to_owned(), topics: None, ..Default::default() };
    let request = DescribeShareGroupOffsetsRequest { groups: vec![group], ..Default::default() };
    let error_of =
        |response: &DescribeShareGroupOffsetsResponse| response.groups.first().map_or(0, |group| group.error_code);
    let response = session.ask_coordinator(name, &request, 0..=1, error_of).await?;
    let mut places = BTreeMap::new();
    for group in response.groups {
        if group.error_code != 0 {
            let what = format!("the offsets of group {name}");
            return Err(Failure::of_code(&what, group.error_code, group.error_message.as_deref()));
        }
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

/// The offset below which the group has finished all records, in each partition that it has consumed. The stored start
/// offset trails the last acknowledgement, so a group without lag is at the end. `bounds` must be older than this call,
/// or records that came in between would count as finished.
pub async fn positions(
    session: &Session,
    name: &str,
    bounds: &BTreeMap<TopicPartition, Bounds>,
) -> Result<Offsets, Failure> {
    let position = |(place, progress): (TopicPartition, ShareProgress)| {
        let finished = bounds.get(&place).filter(|_| progress.lag == Some(0)).map(|bounds| bounds.end);
        Some((place, progress.start.max(finished)?))
    };
    Ok(places(session, name).await?.into_iter().filter_map(position).collect())
}

/// Sets where the group goes on. Without an offset, its `share.auto.offset.reset` decides. The group must have no members.
pub async fn seek(session: &Session, name: &str, goals: Goals) -> Result<(), Failure> {
    let mut topics: Vec<AlterShareGroupOffsetsRequestTopic> = Vec::new();
    for (place, goal) in goals {
        let (partition_index, start_offset) = (place.partition, goal.unwrap_or(NOWHERE));
        let partition = AlterShareGroupOffsetsRequestPartition { partition_index, start_offset, ..Default::default() };
        match topics.last_mut().filter(|topic| topic.topic_name == *place.topic) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(AlterShareGroupOffsetsRequestTopic {
                topic_name: place.topic.to_string(),
                partitions: vec![partition],
                ..Default::default()
            }),
        }
    }
    let request = AlterShareGroupOffsetsRequest { group_id: name.to_owned(), topics, ..Default::default() };
    let error_of = |response: &AlterShareGroupOffsetsResponse| {
        let partitions = response.responses.iter().flat_map(|topic| &topic.partitions);
        let codes = partitions.map(|partition| partition.error_code);
        std::iter::once(response.error_code).chain(codes).find(|code| *code != 0).unwrap_or(0)
    };
    let response = session.ask_coordinator(name, &request, 0..=0, error_of).await?;
    match error_of(&response) {
        0 => Ok(()),
        code => Err(Failure::of_code(&format!("group {name}: moving its offsets"), code, None)),
    }
}
