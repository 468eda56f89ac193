//! Normalizes the responses and records of both coordinators, so that they can be compared and counted.

use bytes::Bytes;
use coordinator::group::ConsumerChange;
use coordinator::{GroupRecord, GroupResponse};
use protocol::consumer_group_describe_response::ConsumerGroupDescribeResponse;
use protocol::consumer_protocol_assignment::ConsumerProtocolAssignmentView;
use protocol::delete_groups_response::DeleteGroupsResponse;
use protocol::describe_groups_response::DescribeGroupsResponse;
use protocol::offset_fetch_response::OffsetFetchResponse;
use protocol::{ApiKey, ErrorCode, Message, decode_with_version, encode_with_version};

use crate::support;

/// Formats both responses as text, after a round trip through the wire format and with their members sorted.
pub fn comparable(key: ApiKey, version: i16, ours: GroupResponse, theirs: &[u8]) -> (String, String) {
    fn texts<M: Message>(version: i16, ours: &M, theirs: &[u8], sort: impl Fn(&mut M)) -> (String, String) {
        let mut bytes = Vec::new();
        ours.encode(version, &mut bytes).unwrap_or_else(|error| panic!("{error:?}: {ours:?}"));
        let text = |bytes: &[u8]| {
            let mut message = M::decode(version, bytes).expect("a message of this version");
            sort(&mut message);
            format!("{message:?}")
        };
        (text(&bytes), text(theirs))
    }
    match key {
        ApiKey::JoinGroup => texts(version, &ours.into_join_group(version), theirs, |join| {
            join.members.sort_by(|one, other| one.member_id.cmp(&other.member_id));
        }),
        ApiKey::SyncGroup => texts(version, &ours.into_sync_group(), theirs, |sync| sort_topics(&mut sync.assignment)),
        ApiKey::Heartbeat => texts(version, &ours.into_heartbeat(), theirs, |_| {}),
        ApiKey::LeaveGroup => texts(version, &ours.into_leave_group(version), theirs, |_| {}),
        ApiKey::OffsetCommit => texts(version, &ours.into_offset_commit(), theirs, |_| {}),
        ApiKey::OffsetFetch => {
            let ours = OffsetFetchResponse { groups: vec![ours.into_offset_fetch(version)], ..Default::default() };
            texts(version, &ours, theirs, |fetch| {
                let topics = &mut fetch.groups[0].topics;
                topics.sort_by(|one, other| one.name.cmp(&other.name));
                topics.iter_mut().for_each(|topic| topic.partitions.sort_by_key(|partition| partition.partition_index));
            })
        }
        ApiKey::OffsetDelete => texts(version, &ours.into_offset_delete(), theirs, |_| {}),
        ApiKey::DescribeGroups => {
            let ours = DescribeGroupsResponse { groups: ours.into_describe_groups(), ..Default::default() };
            texts(version, &ours, theirs, |described| {
                described.groups[0].members.sort_by(|one, other| one.member_id.cmp(&other.member_id));
            })
        }
        ApiKey::ListGroups => texts(version, &ours.into_list_groups(), theirs, |list| {
            list.groups.sort_by(|one, other| one.group_id.cmp(&other.group_id));
        }),
        ApiKey::DeleteGroups => {
            let ours = DeleteGroupsResponse { results: ours.into_delete_groups(), ..Default::default() };
            texts(version, &ours, theirs, |_| {})
        }
        ApiKey::TxnOffsetCommit => texts(version, &ours.into_txn_offset_commit(), theirs, |_| {}),
        // The error messages of the two coordinators may differ.
        ApiKey::ConsumerGroupHeartbeat => texts(version, &ours.into_consumer_group_heartbeat(), theirs, |heartbeat| {
            heartbeat.error_message = None;
            // Ottla tells a member that waits for partitions to come back sooner.
            heartbeat.heartbeat_interval_ms = heartbeat.heartbeat_interval_ms.signum();
            for topics in heartbeat.assignment.iter_mut().map(|assignment| &mut assignment.topic_partitions) {
                topics.sort_by_key(|topic| topic.topic_id);
                topics.iter_mut().for_each(|topic| topic.partitions.sort());
            }
        }),
        ApiKey::ConsumerGroupDescribe => {
            let ours =
                ConsumerGroupDescribeResponse { groups: ours.into_consumer_group_describe(), ..Default::default() };
            texts(version, &ours, theirs, |described| {
                let members = &mut described.groups[0].members;
                members.sort_by(|one, other| one.member_id.cmp(&other.member_id));
                for member in members {
                    member.subscribed_topic_names.sort();
                    for assignment in [&mut member.assignment, &mut member.target_assignment] {
                        assignment.topic_partitions.sort_by_key(|topic| topic.topic_id);
                        assignment.topic_partitions.iter_mut().for_each(|topic| topic.partitions.sort());
                    }
                }
            })
        }
        other => panic!("{other:?}"),
    }
}

/// Re-encodes a record with its members and topics sorted. All other bytes must match exactly.
pub fn sorted(key: Vec<u8>, value: Option<Vec<u8>>, any_leader: bool) -> (Vec<u8>, Option<Vec<u8>>, usize) {
    let mut length = value.as_ref().map_or(0, Vec::len);
    let replayed = GroupRecord::replay(Some(&key), value.as_deref()).expect("a record of this version");
    let coordinator::group::Replayed::Record(mut record) = replayed else { return (key, value, length) };
    match &mut record {
        GroupRecord::GroupMetadata { value: Some(group), .. } => {
            group.members.sort_by(|one, other| one.member_id.cmp(&other.member_id));
            group.members.iter_mut().for_each(|member| sort_topics(&mut member.assignment));
            if any_leader {
                length -= group.leader.take().map_or(0, |leader| leader.len());
            }
        }
        GroupRecord::Consumer { change, .. } => sort_change(change),
        _ => {}
    }
    (key, record.value(), length)
}

/// Sorts the topics of a consumer's assignment. Any other assignment stays as it is.
fn sort_topics(assignment: &mut Bytes) {
    let read = decode_with_version::<ConsumerProtocolAssignmentView<'_>>(assignment);
    let Ok((version @ 0..=3, mut read)) = read.map(|(version, read)| (version, read.to_owned())) else { return };
    read.assigned_partitions.sort_by(|one, other| one.topic.cmp(&other.topic));
    *assignment = encode_with_version(&read, version).expect("it has just been read").into();
}

/// Sorts the partitions in a consumer group record, and masks the metadata hash, which has tests of its own.
fn sort_change(change: &mut ConsumerChange) {
    match change {
        ConsumerChange::Group(Some(group)) => group.metadata_hash = 7,
        ConsumerChange::Target { value: Some(target), .. } => {
            target.topic_partitions.sort_by_key(|topic| topic.topic_id);
            target.topic_partitions.iter_mut().for_each(|topic| topic.partitions.sort());
        }
        ConsumerChange::Progress { value: Some(progress), .. } => {
            for topics in [&mut progress.assigned_partitions, &mut progress.partitions_pending_revocation] {
                topics.sort_by_key(|topic| topic.topic_id);
                for topic in topics {
                    let epochs = topic.assignment_epochs.take().unwrap_or_default();
                    let mut partitions: Vec<_> = topic.partitions.drain(..).zip(epochs).collect();
                    partitions.sort();
                    let (partitions, epochs) = partitions.into_iter().unzip();
                    (topic.partitions, topic.assignment_epochs) = (partitions, Some(epochs));
                }
            }
        }
        _ => {}
    }
}

pub fn api(answer: &GroupResponse) -> &'static str {
    match answer {
        GroupResponse::ConsumerGroupDescribe(_) => "ConsumerGroupDescribe",
        GroupResponse::ConsumerGroupHeartbeat(_) => "ConsumerGroupHeartbeat",
        GroupResponse::DeleteGroups(_) => "DeleteGroups",
        GroupResponse::DescribeGroups(_) => "DescribeGroups",
        GroupResponse::EndTransaction(_) => "EndTransaction",
        GroupResponse::Heartbeat(_) => "Heartbeat",
        GroupResponse::JoinGroup(_) => "JoinGroup",
        GroupResponse::LeaveGroup(_) => "LeaveGroup",
        GroupResponse::ListGroups(_) => "ListGroups",
        GroupResponse::OffsetCommit(_) => "OffsetCommit",
        GroupResponse::OffsetDelete(_) => "OffsetDelete",
        GroupResponse::OffsetFetch(_) => "OffsetFetch",
        GroupResponse::ShareGroup(_) => "offsets of share groups",
        GroupResponse::ShareGroupDescribe(_) => "ShareGroupDescribe",
        GroupResponse::ShareGroupHeartbeat(_) => "ShareGroupHeartbeat",
        GroupResponse::StreamsGroupDescribe(_) => "StreamsGroupDescribe",
        GroupResponse::StreamsGroupHeartbeat(_) => "StreamsGroupHeartbeat",
        GroupResponse::SyncGroup(_) => "SyncGroup",
        GroupResponse::TxnOffsetCommit(_) => "TxnOffsetCommit",
    }
}

pub fn outcome(answer: &GroupResponse) -> &'static str {
    let (subscribed, unstable) = (ErrorCode::GroupSubscribedToTopic, ErrorCode::UnstableOffsetCommit);
    match answer {
        GroupResponse::JoinGroup(join) if join.skip_assignment => "skip_assignment",
        GroupResponse::JoinGroup(join) if join.members.len() > 1 => "NONE, leads another",
        GroupResponse::SyncGroup(sync) if !sync.assignment.is_empty() => "NONE, assigned",
        GroupResponse::OffsetDelete(delete)
            if delete.topics.iter().any(|topic| topic.partitions[0].error_code == subscribed.code()) =>
        {
            subscribed.name()
        }
        GroupResponse::OffsetFetch(fetch)
            if fetch
                .topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .any(|partition| partition.error_code == unstable.code()) =>
        {
            unstable.name()
        }
        GroupResponse::OffsetFetch(fetch)
            if fetch
                .topics
                .iter()
                .flat_map(|topic| &topic.partitions)
                .any(|partition| partition.committed_offset >= 0) =>
        {
            "NONE, committed"
        }
        GroupResponse::LeaveGroup(leave) if leave.members.iter().any(|member| member.error_code == 0) => "NONE, gone",
        _ => error(answer),
    }
}

fn error(answer: &GroupResponse) -> &'static str {
    ErrorCode::from_code(support::error_code(answer)).expect("an error of Kafka's").name()
}
