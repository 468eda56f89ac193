//! Handles ConsumerGroupDescribe, which returns the members with their current and target assignments.

use env::collections::ColdSort;
use metadata::Image;
use protocol::ErrorCode;
use protocol::consumer_group_describe_response::{
    Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions,
};
use record::TopicId;

use super::ConsumerGroup;
use super::member::{Member, Partition, by_topic};
use crate::group::Groups;

const USES_CLASSIC_PROTOCOL: i8 = 0;
const USES_CONSUMER_PROTOCOL: i8 = 1;

impl<T> Groups<T> {
    pub fn describe_consumer_group(&self, group_id: &str) -> DescribedGroup {
        let Some(group) = self.consumers.get(group_id) else {
            // Clients show this message to users, even if they fall back to DescribeGroups.
            let exists =
                self.find(group_id).is_some() || self.shares.contains(group_id) || self.streams.contains(group_id);
            let what = if exists { "is not a consumer group" } else { "not found" };
            return DescribedGroup {
                error_code: ErrorCode::GroupIdNotFound.code(),
                error_message: Some(format!("Group {group_id} {what}.")),
                group_id: group_id.to_owned(),
                ..Default::default()
            };
        };
        let default = self.config.of_consumer_group(&self.image, group_id).default_assignor();
        DescribedGroup {
            group_id: group_id.to_owned(),
            group_state: group.state().name().to_owned(),
            group_epoch: group.epoch,
            assignment_epoch: group.assignment_epoch,
            assignor_name: group.assignor(default).name().to_owned(),
            members: group.members.iter().map(|(id, member)| group.describe(id, member, &self.image)).collect(),
            ..Default::default()
        }
    }
}

impl ConsumerGroup {
    fn describe(&self, member_id: &str, member: &Member, image: &Image) -> DescribedMember {
        let (metadata, current) = (&member.metadata, &member.current);
        let mut held: Vec<&Partition> = current.assigned.keys().chain(current.revoking.keys()).collect();
        held.cold_sort();
        DescribedMember {
            member_id: member_id.to_owned(),
            instance_id: metadata.instance_id.clone(),
            rack_id: metadata.rack_id.clone(),
            member_epoch: current.epoch,
            client_id: metadata.client_id.clone(),
            client_host: metadata.client_host.clone(),
            subscribed_topic_names: metadata.subscribed_topic_names.clone(),
            // Kafka never returns null for this field.
            subscribed_topic_regex: Some(metadata.subscribed_topic_regex.clone().unwrap_or_default()),
            assignment: assignment(held, image),
            target_assignment: assignment(&*self.target(member_id), image),
            member_type: if member.classic().is_some() { USES_CLASSIC_PROTOCOL } else { USES_CONSUMER_PROTOCOL },
            ..Default::default()
        }
    }
}

/// Builds a described assignment. Deleted topics are omitted, because their names are unknown.
fn assignment<'p>(partitions: impl IntoIterator<Item = &'p Partition>, image: &Image) -> Assignment {
    let topics = by_topic(partitions).into_iter().filter_map(|(topic_id, partitions)| {
        let topic_name = image.topics.by_id(TopicId(topic_id.0))?.name.to_string();
        Some(TopicPartitions { topic_id, topic_name, partitions, ..Default::default() })
    });
    Assignment { topic_partitions: topics.collect(), ..Default::default() }
}
