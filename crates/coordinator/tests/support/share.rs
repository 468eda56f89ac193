//! Test helpers for share groups: the transcript syntax of requests, responses and records.

use std::collections::BTreeMap;

use coordinator::group::{ShareChange, ShareGroupRequest, ShareGroupResponse, ShareInitialization, SharePartitions};
use protocol::alter_share_group_offsets_request::{
    AlterShareGroupOffsetsRequest, AlterShareGroupOffsetsRequestPartition, AlterShareGroupOffsetsRequestTopic,
};
use protocol::delete_share_group_offsets_request::{
    DeleteShareGroupOffsetsRequest, DeleteShareGroupOffsetsRequestTopic,
};
use protocol::share_group_describe_response::DescribedGroup;
use protocol::share_group_heartbeat_request::ShareGroupHeartbeatRequest;
use protocol::share_group_heartbeat_response::ShareGroupHeartbeatResponse;
use protocol::share_group_state_partition_metadata_value::TopicPartitionsInfo;

use super::consumer::{partitions, topic_id, topic_name};
use super::formatting::error;

pub fn request(fields: &BTreeMap<&str, &str>) -> ShareGroupHeartbeatRequest {
    let text = |name: &str| fields.get(name).map(|text| (*text).to_owned());
    let topics = fields.get("topics").map(|topics| topics.split(',').filter(|topic| !topic.is_empty()));
    ShareGroupHeartbeatRequest {
        group_id: text("group").unwrap_or_else(|| "s".to_owned()),
        member_id: text("id").unwrap_or_default(),
        member_epoch: fields.get("epoch").map_or(0, |epoch| epoch.parse().expect("a number")),
        rack_id: text("rack"),
        subscribed_topic_names: topics.map(|topics| topics.map(str::to_owned).collect()),
        ..Default::default()
    }
}

pub fn alter(group_id: &str, places: Vec<(String, i32)>, start_offset: i64) -> ShareGroupRequest {
    let mut topics: Vec<AlterShareGroupOffsetsRequestTopic> = Vec::new();
    for (topic_name, partition_index) in places {
        let partition = AlterShareGroupOffsetsRequestPartition { partition_index, start_offset, ..Default::default() };
        match topics.last_mut().filter(|topic| topic.topic_name == topic_name) {
            Some(topic) => topic.partitions.push(partition),
            None => topics.push(AlterShareGroupOffsetsRequestTopic {
                topic_name,
                partitions: vec![partition],
                ..Default::default()
            }),
        }
    }
    let group_id = group_id.to_owned();
    let request = AlterShareGroupOffsetsRequest { group_id, topics, ..Default::default() };
    ShareGroupRequest::AlterOffsets(request)
}

pub fn delete_offsets(group_id: &str, topics: &[&str]) -> ShareGroupRequest {
    let topic =
        |name: &&str| DeleteShareGroupOffsetsRequestTopic { topic_name: (*name).to_owned(), ..Default::default() };
    let (group_id, topics) = (group_id.to_owned(), topics.iter().map(topic).collect());
    ShareGroupRequest::DeleteOffsets(DeleteShareGroupOffsetsRequest { group_id, topics, ..Default::default() })
}

pub fn offsets_deleted(group_id: &str, topics: &[&str]) -> ShareGroupRequest {
    let topics = topics.iter().map(|name| topic_id(name)).collect();
    ShareGroupRequest::OffsetsDeleted { group_id: group_id.to_owned(), topics }
}

pub fn heartbeat(heartbeat: &ShareGroupHeartbeatResponse) -> String {
    let assignment = heartbeat.assignment.as_ref().map(|assignment| {
        let topics = assignment.topic_partitions.iter().map(|topic| (&topic.topic_id, &topic.partitions));
        format!(" assignment=[{}]", partitions(topics))
    });
    let member = heartbeat.member_id.as_deref().map(|id| format!(" {id} epoch={}", heartbeat.member_epoch));
    let (code, member) = (error(heartbeat.error_code), member.unwrap_or_default());
    format!("ShareGroupHeartbeat {code}{member}{}", assignment.unwrap_or_default())
}

pub fn described(groups: &[DescribedGroup]) -> String {
    let groups = groups.iter().map(|group| {
        let members = group.members.iter().map(|member| {
            let topics = member.assignment.topic_partitions.iter().map(|topic| (&topic.topic_id, &topic.partitions));
            format!("{} epoch={} has=[{}]", member.member_id, member.member_epoch, partitions(topics))
        });
        format!(
            "{} {} {} epoch={} assignment_epoch={} {} members=[{}]",
            group.group_id,
            error(group.error_code),
            group.group_state,
            group.group_epoch,
            group.assignment_epoch,
            group.assignor_name,
            members.collect::<Vec<_>>().join(", ")
        )
    });
    format!("ShareGroupDescribe {}", groups.collect::<Vec<_>>().join("; "))
}

fn all(shared: &SharePartitions) -> String {
    let topics: Vec<_> = shared.iter().map(|(id, indexes)| (id, indexes.iter().copied().collect::<Vec<_>>())).collect();
    partitions(topics.iter().map(|(id, indexes)| (*id, indexes)))
}

pub fn answered(answer: &ShareGroupResponse) -> String {
    match answer {
        ShareGroupResponse::AlterOffsets(response, initialization) => {
            let partitions = response.responses.iter().flat_map(|topic| {
                topic.partitions.iter().map(|partition| {
                    format!("{}-{}={}", topic.topic_name, partition.partition_index, error(partition.error_code))
                })
            });
            format!("AlterOffsets {}; {}", partitions.collect::<Vec<_>>().join(" "), initialized(initialization))
        }
        ShareGroupResponse::Delete(groups) => {
            let groups = groups.iter().map(|(group_id, begun)| match begun {
                Ok(partitions) => format!("{group_id} forget=[{}]", all(partitions)),
                Err(error) => format!("{group_id} {}", error.name()),
            });
            format!("Delete {}", groups.collect::<Vec<_>>().join("; "))
        }
        ShareGroupResponse::DeleteOffsets(partitions, refused) => {
            let refused = refused.iter().map(|topic| format!(" {}={}", topic.topic_name, error(topic.error_code)));
            format!("DeleteOffsets forget=[{}]{}", all(partitions), refused.collect::<String>())
        }
        ShareGroupResponse::OffsetsDeleted => "OffsetsDeleted".to_owned(),
        ShareGroupResponse::Partitions(partitions) => format!("Partitions [{}]", all(partitions)),
        ShareGroupResponse::Refused(error) => format!("refused {}", error.name()),
    }
}

/// Formats an initialization request for the share coordinators.
pub fn initialized(initialization: &ShareInitialization) -> String {
    let ShareInitialization { group_id, state_epoch, partitions } = initialization;
    let partitions = partitions.iter().map(|((topic, index), start)| {
        let start = start.map_or("reset".to_owned(), |start| start.to_string());
        format!("{}-{index}@{start}", topic_name(topic))
    });
    format!("initialize {group_id} state_epoch={state_epoch} [{}]", partitions.collect::<Vec<_>>().join(" "))
}

pub fn change(group_id: &str, change: &ShareChange) -> String {
    let what = match change {
        ShareChange::Group(Some(value)) => format!("epoch={}", value.epoch),
        ShareChange::Group(None) => "deleted".to_owned(),
        ShareChange::Member { member_id, value: Some(value) } => {
            format!("member {member_id} topics=[{}]", value.subscribed_topic_names.join(","))
        }
        ShareChange::Member { member_id, value: None } => format!("member {member_id} deleted"),
        ShareChange::Progress { member_id, value: Some(value) } => {
            let topics = value.assigned_partitions.iter().map(|topic| (&topic.topic_id, &topic.partitions));
            let (epoch, previous) = (value.member_epoch, value.previous_member_epoch);
            format!("member {member_id} at epoch={epoch} previous={previous} has=[{}]", partitions(topics))
        }
        ShareChange::Progress { member_id, value: None } => format!("member {member_id} is nowhere"),
        ShareChange::Target { member_id, value: Some(value) } => {
            let topics = value.topic_partitions.iter().map(|topic| (&topic.topic_id, &topic.partitions));
            format!("target of {member_id} [{}]", partitions(topics))
        }
        ShareChange::Target { member_id, value: None } => format!("target of {member_id} deleted"),
        ShareChange::TargetEpoch(Some(value)) => {
            format!("assignment_epoch={} at={}", value.assignment_epoch, value.assignment_timestamp)
        }
        ShareChange::TargetEpoch(None) => "assignment deleted".to_owned(),
        ShareChange::Topics(Some(value)) => {
            let of = |topics: &[TopicPartitionsInfo]| {
                partitions(topics.iter().map(|topic| (&topic.topic_id, &topic.partitions)))
            };
            let deleting: Vec<&str> = value.deleting_topics.iter().map(|topic| topic.topic_name.as_str()).collect();
            let (initializing, initialized) = (of(&value.initializing_topics), of(&value.initialized_topics));
            format!("initializing=[{initializing}] initialized=[{initialized}] deleting=[{}]", deleting.join(","))
        }
        ShareChange::Topics(None) => "states deleted".to_owned(),
    };
    format!("log: share group {group_id} {what}")
}
