//! Formats responses and records as transcript lines. The n-th generated UUID is shortened to `#n`.

use super::{consumer, share, streams};
use coordinator::{GroupRecord, GroupResponse};
use protocol::ErrorCode;
use protocol::offset_commit_value::OffsetCommitValue;

pub fn response(handle: &str, answer: &GroupResponse) -> String {
    shorten(&format!("{handle}: {}", body(answer)))
}

pub fn record(record: &GroupRecord) -> String {
    let line = match record {
        GroupRecord::Consumer { group_id, change } => consumer::change(group_id, change),
        GroupRecord::GroupMetadata { group_id, value: None } => format!("log: group {group_id} deleted"),
        GroupRecord::GroupMetadata { group_id, value: Some(value) } => {
            let members = value.members.iter().map(|member| {
                let instance = member.group_instance_id.as_deref().map(|id| format!("({id})")).unwrap_or_default();
                format!("{}{instance}={}", member.member_id, assigned(&member.assignment))
            });
            format!(
                "log: group {group_id} type={:?} generation={} protocol={:?} leader={:?} since={} members=[{}]",
                value.protocol_type,
                value.generation,
                value.protocol,
                value.leader,
                value.current_state_timestamp,
                members.collect::<Vec<_>>().join(" ")
            )
        }
        GroupRecord::OffsetCommit { group_id, topic, partition, value: None } => {
            format!("log: offset {group_id} {topic}-{partition} deleted")
        }
        GroupRecord::OffsetCommit { group_id, topic, partition, value: Some(value) } => {
            format!("log: offset {group_id} {topic}-{partition} = {}", offset(value))
        }
        GroupRecord::Share { group_id, change } => share::change(group_id, change),
        GroupRecord::Streams { group_id, change } => streams::change(group_id, change),
        GroupRecord::TransactionEnd { producer_id, producer_epoch, coordinator_epoch, committed, version } => format!(
            "log: transaction of {producer_id}/{producer_epoch} {} coordinator_epoch={coordinator_epoch} version={version}",
            if *committed { "committed" } else { "aborted" }
        ),
        GroupRecord::TransactionalOffsetCommit { producer, group_id, topic, partition, value } => format!(
            "log: in transaction of {}/{} guard={}: offset {group_id} {topic}-{partition} = {}",
            producer.id,
            producer.epoch,
            producer.guard,
            offset(value)
        ),
    };
    shorten(&line)
}

fn offset(value: &OffsetCommitValue) -> String {
    format!(
        "{} epoch={} metadata={:?} at={} expires={}",
        value.offset,
        value.leader_epoch,
        short(&value.metadata),
        value.commit_timestamp,
        value.expire_timestamp
    )
}

/// Replaces the n-th UUID of `CountingRng` with `#n`.
pub fn shorten(line: &str) -> String {
    let (mut out, mut rest) = (String::new(), line);
    while let Some(at) = rest.find("00000000-0000-4000-8000-") {
        let (before, uuid) = rest.split_at(at);
        out.push_str(before);
        let number = u64::from_str_radix(&uuid[24..36], 16).expect("the rest of the UUID");
        out.push_str(&format!("#{number}"));
        rest = &uuid[36..];
    }
    out + rest
}

pub fn lengthen(text: &str) -> String {
    match text.split_once('#') {
        Some((before, number)) => {
            format!("{before}00000000-0000-4000-8000-{:012x}", number.parse::<u64>().expect("a number behind #"))
        }
        None => text.to_owned(),
    }
}

fn body(answer: &GroupResponse) -> String {
    match answer {
        GroupResponse::ConsumerGroupDescribe(groups) => consumer::described(groups),
        GroupResponse::ConsumerGroupHeartbeat(heartbeat) => consumer::heartbeat(heartbeat),
        GroupResponse::DeleteGroups(groups) => {
            let groups = groups.iter().map(|group| format!("{}={}", group.group_id, error(group.error_code)));
            format!("DeleteGroups {}", groups.collect::<Vec<_>>().join(" "))
        }
        GroupResponse::DescribeGroups(groups) => {
            let groups = groups.iter().map(|group| {
                let members = group.members.iter().map(|member| {
                    let instance = member.group_instance_id.as_deref().map(|id| format!("({id})")).unwrap_or_default();
                    let (metadata, assignment) = (text(&member.member_metadata), assigned(&member.member_assignment));
                    format!(
                        "{}{instance} {}@{} {metadata}={assignment}",
                        member.member_id, member.client_id, member.client_host
                    )
                });
                let message = group.error_message.as_deref().map(|message| format!(" {message:?}")).unwrap_or_default();
                format!(
                    "{} {}{message} {} type={:?} protocol={:?} members=[{}]",
                    group.group_id,
                    error(group.error_code),
                    group.group_state,
                    group.protocol_type,
                    group.protocol_data,
                    members.collect::<Vec<_>>().join(", ")
                )
            });
            format!("DescribeGroups {}", groups.collect::<Vec<_>>().join("; "))
        }
        GroupResponse::EndTransaction(outcome) => format!("EndTransaction {}", outcome.name()),
        GroupResponse::Heartbeat(heartbeat) => format!("Heartbeat {}", error(heartbeat.error_code)),
        GroupResponse::JoinGroup(join) if join.error_code != 0 => {
            format!("JoinGroup {} id={:?}", error(join.error_code), join.member_id)
        }
        GroupResponse::JoinGroup(join) => {
            let members = join.members.iter().map(|member| {
                let instance = member.group_instance_id.as_deref().map(|id| format!("({id})")).unwrap_or_default();
                format!("{}{instance}={}", member.member_id, text(&member.metadata))
            });
            format!(
                "JoinGroup NONE generation={} type={:?} protocol={:?} leader={} id={} members=[{}]{}",
                join.generation_id,
                join.protocol_type,
                join.protocol_name,
                join.leader,
                join.member_id,
                members.collect::<Vec<_>>().join(" "),
                if join.skip_assignment { " skip_assignment" } else { "" }
            )
        }
        GroupResponse::LeaveGroup(leave) => {
            let members = leave.members.iter().map(|member| {
                let instance = member.group_instance_id.as_deref().map(|id| format!("({id})")).unwrap_or_default();
                format!("{}{instance}={}", member.member_id, error(member.error_code))
            });
            format!("LeaveGroup {} [{}]", error(leave.error_code), members.collect::<Vec<_>>().join(" "))
        }
        GroupResponse::ListGroups(list) => {
            let groups = list.groups.iter();
            let groups = groups.map(|group| {
                format!("{} {:?} {} {}", group.group_id, group.protocol_type, group.group_state, group.group_type)
            });
            format!("ListGroups {} [{}]", error(list.error_code), groups.collect::<Vec<_>>().join(", "))
        }
        GroupResponse::OffsetCommit(commit) => {
            let partitions = commit.topics.iter().flat_map(|topic| {
                let outcome = |partition: &protocol::offset_commit_response::OffsetCommitResponsePartition| {
                    format!("{}-{}={}", topic.name, partition.partition_index, error(partition.error_code))
                };
                topic.partitions.iter().map(outcome).collect::<Vec<_>>()
            });
            format!("OffsetCommit {}", partitions.collect::<Vec<_>>().join(" "))
        }
        GroupResponse::OffsetDelete(delete) => {
            let partitions = delete.topics.iter().flat_map(|topic| {
                let outcome = |partition: &protocol::offset_delete_response::OffsetDeleteResponsePartition| {
                    format!(" {}-{}={}", topic.name, partition.partition_index, error(partition.error_code))
                };
                topic.partitions.iter().map(outcome).collect::<Vec<_>>()
            });
            format!("OffsetDelete {}{}", error(delete.error_code), partitions.collect::<String>())
        }
        GroupResponse::OffsetFetch(fetch) => {
            let partitions = fetch.topics.iter().flat_map(|topic| {
                let outcome = |partition: &protocol::offset_fetch_response::OffsetFetchResponsePartitions| {
                    format!(
                        " {}-{}={} epoch={} {:?} {}",
                        topic.name,
                        partition.partition_index,
                        partition.committed_offset,
                        partition.committed_leader_epoch,
                        short(partition.metadata.as_deref().unwrap_or("null")),
                        error(partition.error_code)
                    )
                };
                topic.partitions.iter().map(outcome).collect::<Vec<_>>()
            });
            format!("OffsetFetch {} {}:{}", error(fetch.error_code), fetch.group_id, partitions.collect::<String>())
        }
        GroupResponse::ShareGroup(answer) => format!("ShareGroup {}", share::answered(answer)),
        GroupResponse::ShareGroupDescribe(groups) => share::described(groups),
        GroupResponse::ShareGroupHeartbeat(heartbeat) => share::heartbeat(heartbeat),
        GroupResponse::StreamsGroupDescribe(groups) => streams::described(groups),
        GroupResponse::StreamsGroupHeartbeat(heartbeat) => streams::heartbeat(heartbeat),
        GroupResponse::SyncGroup(sync) if sync.error_code != 0 => format!("SyncGroup {}", error(sync.error_code)),
        GroupResponse::SyncGroup(sync) => format!(
            "SyncGroup NONE type={:?} protocol={:?} assignment={}",
            sync.protocol_type,
            sync.protocol_name,
            assigned(&sync.assignment)
        ),
        GroupResponse::TxnOffsetCommit(commit) => {
            let partitions = commit.topics.iter().flat_map(|topic| {
                let outcome = |partition: &protocol::txn_offset_commit_response::TxnOffsetCommitResponsePartition| {
                    format!("{}-{}={}", topic.name, partition.partition_index, error(partition.error_code))
                };
                topic.partitions.iter().map(outcome).collect::<Vec<_>>()
            });
            format!("TxnOffsetCommit {}", partitions.collect::<Vec<_>>().join(" "))
        }
    }
}

pub fn error(code: i16) -> &'static str {
    ErrorCode::from_code(code).map_or("no error of Kafka's", ErrorCode::name)
}

fn text(bytes: &[u8]) -> String {
    match bytes {
        // These bytes start like an encoded consumer subscription of version 0 or 1.
        [0, 0, ..] | [0, 1, ..] => "subscription".to_owned(),
        _ => String::from_utf8_lossy(bytes).into_owned(),
    }
}

fn assigned(bytes: &[u8]) -> String {
    match bytes {
        [0, 0..=3, ..] => consumer::read_embedded_assignment(bytes).unwrap_or_else(|| text(bytes)),
        _ => text(bytes),
    }
}

fn short(text: &str) -> String {
    if text.len() > 20 { format!("{}... {} bytes", &text[..3], text.len()) } else { text.to_owned() }
}

pub fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Formats the rebalances of a group, the oldest first.
pub fn rebalances(listed: Result<private_api::rebalances::Rebalances, protocol::ErrorCode>) -> String {
    let listed = match listed {
        Ok(listed) => listed,
        Err(error) => return error.name().to_owned(),
    };
    let mut lines = vec![format!("rebalances since {}", listed.since_ms)];
    for rebalance in listed.rebalances.iter().rev() {
        let outcome = rebalance.outcome.map(|it| format!("epoch={} members={}", it.epoch, it.members));
        let (outcome, moved) = (outcome.as_deref().unwrap_or("under way"), rebalance.partitions_moved);
        lines.push(format!("at={} took={} {outcome} moved={moved:?}", rebalance.started_ms, rebalance.duration_ms));
        for cause in &rebalance.causes {
            let member = cause.member.as_ref().map(|member| format!("{}: ", shorten(&member.id))).unwrap_or_default();
            lines.push(format!("  {member}{}", cause.describe()));
        }
    }
    lines.join("\n")
}
