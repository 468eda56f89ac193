//! Test helpers for consumer groups: readable topic ids, and the transcript syntax of requests, responses and records.

use std::collections::BTreeMap;
use std::sync::Arc;

use coordinator::group::ConsumerChange;
use metadata::{Delta, Image};
use protocol::consumer_group_describe_response::DescribedGroup;
use protocol::consumer_group_heartbeat_request::{ConsumerGroupHeartbeatRequest, TopicPartitions};
use protocol::consumer_group_heartbeat_response::ConsumerGroupHeartbeatResponse;
use protocol::consumer_protocol_assignment::{
    ConsumerProtocolAssignment, ConsumerProtocolAssignmentView, TopicPartition,
};
use protocol::partition_record::PartitionRecord;
use protocol::topic_record::TopicRecord;
use protocol::{MetadataRecord, Uuid, decode_with_version, encode_with_version};

use super::formatting::{error, lengthen};

/// Builds a metadata image with these topics and partition counts.
pub fn image(topics: &[(&str, i32)]) -> Arc<Image> {
    image_with_ids(topics, topic_id)
}

pub fn image_with_ids(topics: &[(&str, i32)], id_of: impl Fn(&str) -> Uuid) -> Arc<Image> {
    let (mut image, mut delta) = (Image::default(), Delta::default());
    for (name, partitions) in topics {
        let topic_id = id_of(name);
        let topic = TopicRecord { name: (*name).to_owned(), topic_id, ..Default::default() };
        let partitions = (0..*partitions).map(|partition_id| {
            let record = PartitionRecord {
                partition_id,
                topic_id,
                replicas: vec![1],
                isr: vec![1],
                leader: 1,
                ..Default::default()
            };
            MetadataRecord::Partition(record)
        });
        for record in [MetadataRecord::Topic(topic)].into_iter().chain(partitions) {
            image.apply(record, &mut delta).expect("records in order");
        }
    }
    Arc::new(image)
}

/// Derives a topic id from the topic's name, padded with zeros.
pub fn topic_id(name: &str) -> Uuid {
    let mut id = [0; 16];
    id[..name.len()].copy_from_slice(name.as_bytes());
    Uuid(id)
}

pub fn topic_name(id: &Uuid) -> String {
    id.0.iter().take_while(|byte| **byte != 0).map(|byte| char::from(*byte)).collect()
}

/// Builds a heartbeat from transcript fields. `owns=t-0,t-1` lists partitions, `owns=` is an empty list, and a missing
/// field is null; likewise for `topics=`.
pub fn request(fields: &BTreeMap<&str, &str>) -> ConsumerGroupHeartbeatRequest {
    let text = |name: &str| fields.get(name).map(|text| lengthen(text));
    let member_epoch = fields.get("epoch").map_or(0, |epoch| epoch.parse().expect("a number"));
    let list = |name: &str| {
        let words = fields.get(name)?.split(',').filter(|word| !word.is_empty());
        Some(words.map(str::to_owned).collect::<Vec<_>>())
    };
    let owned = list("owns").or_else(|| (member_epoch == 0).then(Vec::new)).map(|partitions| {
        let partitions = partitions.iter().map(|word| word.rsplit_once('-').expect("topic-partition"));
        let partitions = partitions.map(|(topic, index)| TopicPartitions {
            topic_id: topic_id(topic),
            partitions: vec![index.parse().expect("a partition")],
            ..Default::default()
        });
        partitions.collect()
    });
    ConsumerGroupHeartbeatRequest {
        group_id: text("group").unwrap_or_else(|| "g".to_owned()),
        member_id: text("id").unwrap_or_default(),
        member_epoch,
        instance_id: text("instance"),
        rebalance_timeout_ms: match fields.get("rebalance") {
            Some(timeout) => timeout.parse().expect("milliseconds"),
            None => {
                if member_epoch == 0 {
                    60_000
                } else {
                    -1
                }
            }
        },
        subscribed_topic_names: list("topics"),
        subscribed_topic_regex: text("pattern"),
        server_assignor: text("assignor"),
        topic_partitions: owned,
        ..Default::default()
    }
}

/// Formats partitions as `t-0,1,2 u-0`.
pub fn partitions<'t>(topics: impl IntoIterator<Item = (&'t Uuid, &'t Vec<i32>)>) -> String {
    let topics = topics.into_iter().map(|(topic_id, partitions)| {
        let partitions: Vec<String> = partitions.iter().map(i32::to_string).collect();
        format!("{}-{}", topic_name(topic_id), partitions.join(","))
    });
    topics.collect::<Vec<_>>().join(" ")
}

/// Encodes a classic consumer assignment from partitions such as `t-0` and `t-1`.
pub fn embedded_assignment<'w>(partitions: impl Iterator<Item = &'w str>) -> Vec<u8> {
    let assigned = partitions.filter(|word| !word.is_empty()).map(|word| {
        let (topic, index) = word.rsplit_once('-').expect("topic-partition");
        let partitions = vec![index.parse().expect("a partition")];
        TopicPartition { topic: topic.to_owned(), partitions, ..Default::default() }
    });
    let assignment = ConsumerProtocolAssignment { assigned_partitions: assigned.collect(), ..Default::default() };
    encode_with_version(&assignment, 0).expect("a small assignment")
}

/// Formats a classic consumer assignment as `[t-0,1]`. Returns `None` if the bytes are not one.
pub fn read_embedded_assignment(assignment: &[u8]) -> Option<String> {
    let (_, read) = decode_with_version::<ConsumerProtocolAssignmentView<'_>>(assignment).ok()?;
    let topics = read.assigned_partitions.iter().map(|topic| {
        let partitions: Vec<String> = topic.partitions.iter().map(|index| index.to_string()).collect();
        format!("{}-{}", topic.topic, partitions.join(","))
    });
    Some(format!("[{}]", topics.collect::<Vec<_>>().join(" ")))
}

pub fn heartbeat(heartbeat: &ConsumerGroupHeartbeatResponse) -> String {
    let assignment = heartbeat.assignment.as_ref().map(|assignment| {
        let topics = assignment.topic_partitions.iter().map(|topic| (&topic.topic_id, &topic.partitions));
        format!(" assignment=[{}]", partitions(topics))
    });
    let member = heartbeat.member_id.as_deref().map(|id| format!(" {id} epoch={}", heartbeat.member_epoch));
    let (code, member) = (error(heartbeat.error_code), member.unwrap_or_default());
    format!("ConsumerGroupHeartbeat {code}{member}{}", assignment.unwrap_or_default())
}

pub fn described(groups: &[DescribedGroup]) -> String {
    let groups = groups.iter().map(|group| {
        let members = group.members.iter().map(|member| {
            let of = |assignment: &protocol::consumer_group_describe_response::Assignment| {
                partitions(assignment.topic_partitions.iter().map(|topic| (&topic.topic_id, &topic.partitions)))
            };
            let (has, shall) = (of(&member.assignment), of(&member.target_assignment));
            let speaks = if member.member_type == 0 { " classic" } else { "" };
            format!("{}{speaks} epoch={} has=[{has}] shall=[{shall}]", member.member_id, member.member_epoch)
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
    format!("ConsumerGroupDescribe {}", groups.collect::<Vec<_>>().join("; "))
}

pub fn change(group_id: &str, change: &ConsumerChange) -> String {
    let what = match change {
        ConsumerChange::Group(Some(value)) => format!("epoch={}", value.epoch),
        ConsumerChange::Group(None) => "deleted".to_owned(),
        ConsumerChange::Member { member_id, value: Some(value) } => {
            let pattern = value.subscribed_topic_regex.as_deref().filter(|pattern| !pattern.is_empty());
            let pattern = pattern.map(|pattern| format!(" pattern={pattern}"));
            let speaks = if value.classic_member_metadata.is_some() { " classic" } else { "" };
            let instance = value.instance_id.as_deref().map(|id| format!("({id})")).unwrap_or_default();
            let topics = value.subscribed_topic_names.join(",");
            format!("member {member_id}{instance}{speaks} topics=[{topics}]{}", pattern.unwrap_or_default())
        }
        ConsumerChange::Member { member_id, value: None } => format!("member {member_id} deleted"),
        ConsumerChange::PartitionMetadata(Some(_)) => "partition metadata".to_owned(),
        ConsumerChange::PartitionMetadata(None) => "partition metadata deleted".to_owned(),
        ConsumerChange::Pattern { pattern, value: Some(value) } => format!("pattern {pattern} = {:?}", value.topics),
        ConsumerChange::Pattern { pattern, value: None } => format!("pattern {pattern} deleted"),
        ConsumerChange::Progress { member_id, value: Some(value) } => {
            let of = |topics: &[protocol::consumer_group_current_member_assignment_value::TopicPartitions]| {
                partitions(topics.iter().map(|topic| (&topic.topic_id, &topic.partitions)))
            };
            format!(
                "member {member_id} at epoch={} previous={} state={} has=[{}] revoking=[{}]",
                value.member_epoch,
                value.previous_member_epoch,
                value.state,
                of(&value.assigned_partitions),
                of(&value.partitions_pending_revocation)
            )
        }
        ConsumerChange::Progress { member_id, value: None } => format!("member {member_id} is nowhere"),
        ConsumerChange::Target { member_id, value: Some(value) } => {
            let topics = value.topic_partitions.iter().map(|topic| (&topic.topic_id, &topic.partitions));
            format!("target of {member_id} [{}]", partitions(topics))
        }
        ConsumerChange::Target { member_id, value: None } => format!("target of {member_id} deleted"),
        ConsumerChange::TargetEpoch(Some(value)) => {
            format!("assignment_epoch={} at={}", value.assignment_epoch, value.assignment_timestamp)
        }
        ConsumerChange::TargetEpoch(None) => "assignment deleted".to_owned(),
    };
    format!("log: consumer group {group_id} {what}")
}
