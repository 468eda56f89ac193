//! Handles ShareGroupDescribe, which returns the members and their assignments.

use metadata::Image;
use protocol::ErrorCode;
use protocol::share_group_describe_response::{Assignment, DescribedGroup, Member as DescribedMember, TopicPartitions};
use record::TopicId;

use super::assignor;
use super::group::Member;
use crate::group::Groups;
use crate::group::consumer::by_topic;

impl<T> Groups<T> {
    pub fn describe_share_group(&self, group_id: &str) -> DescribedGroup {
        let Some(group) = self.shares.get(group_id) else {
            let what = if self.is_of_another_type(group_id) { "is not a share group" } else { "not found" };
            return DescribedGroup {
                error_code: ErrorCode::GroupIdNotFound.code(),
                error_message: Some(format!("Group {group_id} {what}.")),
                group_id: group_id.to_owned(),
                ..Default::default()
            };
        };
        DescribedGroup {
            group_id: group_id.to_owned(),
            group_state: group.state().to_owned(),
            group_epoch: group.epoch,
            assignment_epoch: group.assignment_epoch,
            assignor_name: assignor::NAME.to_owned(),
            members: group.members.iter().map(|(id, member)| describe(id, member, &self.image)).collect(),
            ..Default::default()
        }
    }
}

/// Describes a member. Deleted topics are omitted, because their names are unknown.
fn describe(member_id: &str, member: &Member, image: &Image) -> DescribedMember {
    let topics = by_topic(&member.assigned).into_iter().filter_map(|(topic_id, partitions)| {
        let topic_name = image.topics.by_id(TopicId(topic_id.0))?.name.to_string();
        Some(TopicPartitions { topic_id, topic_name, partitions, ..Default::default() })
    });
    DescribedMember {
        member_id: member_id.to_owned(),
        rack_id: member.metadata.rack_id.clone(),
        member_epoch: member.epoch,
        client_id: member.metadata.client_id.clone(),
        client_host: member.metadata.client_host.clone(),
        subscribed_topic_names: member.metadata.subscribed_topic_names.clone(),
        assignment: Assignment { topic_partitions: topics.collect(), ..Default::default() },
        ..Default::default()
    }
}
