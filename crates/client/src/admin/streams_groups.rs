//! Describes streams groups (KIP-1071), with the partitions that each member's active tasks read.
use std::collections::BTreeMap;

use env::collections::{ColdSort, Collect};
use protocol::streams_group_describe_request::StreamsGroupDescribeRequest;
use protocol::streams_group_describe_response::{DescribedGroup, Member};
use record::TopicPartition;

use super::groups::{Group, GroupMember, describe_as, partitions_of};
use crate::{Error, Session};

/// Describes a streams group. Returns `None` if it does not exist, or if the broker does not support streams groups.
pub(super) async fn describe(session: &Session, name: &str) -> Result<Option<Group>, Error> {
    let request = StreamsGroupDescribeRequest { group_ids: vec![name.to_owned()], ..Default::default() };
    let group = describe_as(session, name, &request, 0..=1, |response| {
        response.groups.into_iter().next().map(|group| (group.error_code, group.error_message.clone(), group))
    });
    let Some(group) = group.await? else { return Ok(None) };
    let topics = topics_of_subtopologies(&group);
    let mut names: Vec<String> = topics.values().flatten().cloned().collect();
    names.cold_sort();
    names.dedup();
    let cluster = session.topics(&names).await?;
    let member = |member: Member| {
        // A topic may have fewer partitions than its subtopology has tasks.
        let mut partitions = partitions(&member, &topics);
        partitions.retain(|place| cluster.leader(place) >= 0);
        GroupMember { id: member.member_id, client_id: member.client_id, host: member.client_host, partitions }
    };
    Ok(Some(Group {
        name: group.group_id,
        state: group.group_state,
        kind: "streams",
        assignor: group.assignor_name.unwrap_or_default(),
        members: group.members.into_iter().map(member).collect(),
    }))
}

fn topics_of_subtopologies(group: &DescribedGroup) -> BTreeMap<String, Vec<String>> {
    let subtopologies = group.topology.iter().flat_map(|topology| topology.subtopologies.iter().flatten());
    let topics = subtopologies.map(|one| {
        let repartitioned = one.repartition_source_topics.iter().map(|topic| &topic.name);
        (one.subtopology_id.clone(), one.source_topics.iter().chain(repartitioned).cloned().collect())
    });
    topics.collect_map()
}

fn partitions(member: &Member, topics: &BTreeMap<String, Vec<String>>) -> Vec<TopicPartition> {
    let tasks = member.assignment.active_tasks.iter();
    let partitions = tasks.flat_map(|ids| {
        let topics = topics.get(&ids.subtopology_id).into_iter().flatten();
        topics.flat_map(|topic| partitions_of(topic, &ids.partitions))
    });
    partitions.collect()
}

#[cfg(test)]
mod tests {
    use protocol::streams_group_describe_response::{Assignment, Subtopology, TaskIds, TopicInfo, Topology};

    use super::*;

    #[test]
    fn a_member_has_the_partitions_that_its_active_tasks_read() {
        let again = TopicInfo { name: "again".to_owned(), ..Default::default() };
        let subtopology = Subtopology {
            subtopology_id: "1".to_owned(),
            source_topics: vec!["in".to_owned()],
            repartition_source_topics: vec![again],
            ..Default::default()
        };
        let topology = Topology { subtopologies: Some(vec![subtopology]), ..Default::default() };
        let group = DescribedGroup { topology: Some(topology), ..Default::default() };
        let tasks = |partitions| vec![TaskIds { subtopology_id: "1".to_owned(), partitions, ..Default::default() }];
        let assignment =
            Assignment { active_tasks: tasks(vec![0, 2]), standby_tasks: tasks(vec![1]), ..Default::default() };
        let member = Member { assignment, ..Default::default() };
        let places = partitions(&member, &topics_of_subtopologies(&group));
        let places: Vec<String> = places.iter().map(|place| format!("{}-{}", place.topic, place.partition)).collect();
        assert_eq!(places, ["in-0", "in-2", "again-0", "again-2"]);
    }
}
