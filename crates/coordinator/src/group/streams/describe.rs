//! Handles StreamsGroupDescribe, which returns the topology and the members with their current and target assignments.

use std::collections::BTreeMap;

use env::collections::ColdSort;
use protocol::ErrorCode;
use protocol::streams_group_describe_response::{
    Assignment, DescribedGroup, Endpoint, KeyValue, Member as DescribedMember, Subtopology, TaskIds, TaskOffset,
    TopicInfo, Topology as DescribedTopology,
};
use protocol::streams_group_topology_value::{Subtopology as Known, TopicInfo as KnownTopic};

use super::StreamsGroup;
use super::config::ASSIGNOR;
use super::groups::{StreamsSoftState, TaskOffsets};
use super::member::Member;
use super::tasks::{Task, by_subtopology};
use crate::group::Groups;

impl<T> Groups<T> {
    pub fn describe_streams_group(&self, group_id: &str) -> DescribedGroup {
        let Some(group) = self.streams.get(group_id) else {
            let exists = self.find(group_id).is_some()
                || self.consumers.contains_key(group_id)
                || self.shares.contains(group_id);
            let what = if exists { "is not a streams group" } else { "not found" };
            return DescribedGroup {
                error_code: ErrorCode::GroupIdNotFound.code(),
                error_message: Some(format!("Group {group_id} {what}.")),
                group_id: group_id.to_owned(),
                ..Default::default()
            };
        };
        let soft = self.streams.soft(group_id);
        let offsets = |member_id: &str| soft?.offsets.get(member_id);
        let members = group.members.iter();
        DescribedGroup {
            group_id: group_id.to_owned(),
            group_state: group.state().name().to_owned(),
            group_epoch: group.epoch,
            assignment_epoch: group.assignment_epoch,
            topology: group.describe_topology(soft),
            members: members.map(|(id, member)| group.describe_member(id, member, offsets(id))).collect(),
            assignor_name: Some(ASSIGNOR.to_owned()),
            ..Default::default()
        }
    }
}

impl StreamsGroup {
    /// Describes the topology. Partition counts are the actual ones once all topics exist, else the application's.
    fn describe_topology(&self, soft: Option<&StreamsSoftState>) -> Option<DescribedTopology> {
        let topology = self.topology.as_ref()?;
        let configured = soft.and_then(|soft| soft.configured.as_ref()).filter(|configured| configured.is_ready());
        let partitions = configured.map(|configured| &configured.partitions);
        let subtopologies = topology.subtopologies.values().map(|known| subtopology(known, partitions));
        let subtopologies = Some(subtopologies.collect());
        Some(DescribedTopology { epoch: topology.epoch, subtopologies, ..Default::default() })
    }

    fn describe_member(&self, member_id: &str, member: &Member, offsets: Option<&TaskOffsets>) -> DescribedMember {
        let (metadata, assigned) = (&member.metadata, &member.current.assigned);
        let endpoint = metadata.user_endpoint.as_ref();
        let target = self.target(member_id).cloned().unwrap_or_default();
        let tags = metadata.client_tags.iter();
        let tags = tags.map(|tag| KeyValue { key: tag.key.clone(), value: tag.value.clone(), ..Default::default() });
        DescribedMember {
            member_id: member_id.to_owned(),
            member_epoch: member.current.epoch,
            instance_id: metadata.instance_id.clone(),
            rack_id: metadata.rack_id.clone(),
            client_id: metadata.client_id.clone(),
            client_host: metadata.client_host.clone(),
            topology_epoch: metadata.topology_epoch,
            process_id: metadata.process_id.clone(),
            user_endpoint: endpoint.map(|one| Endpoint {
                host: one.host.clone(),
                port: one.port,
                ..Default::default()
            }),
            client_tags: tags.collect(),
            task_offsets: offsets.map(|offsets| task_offsets(&offsets.reached)).unwrap_or_default(),
            task_end_offsets: offsets.map(|offsets| task_offsets(&offsets.ends)).unwrap_or_default(),
            assignment: Assignment {
                active_tasks: task_ids(assigned.active.keys()),
                standby_tasks: task_ids(&assigned.standby),
                warmup_tasks: task_ids(&assigned.warmup),
                ..Default::default()
            },
            target_assignment: Assignment {
                active_tasks: task_ids(&target.active),
                standby_tasks: task_ids(&target.standby),
                warmup_tasks: task_ids(&target.warmup),
                ..Default::default()
            },
            ..Default::default()
        }
    }
}

/// Describes a subtopology, with its topics sorted by name.
fn subtopology(known: &Known, partitions: Option<&BTreeMap<String, i32>>) -> Subtopology {
    let sorted = |names: &[String]| {
        let mut names = names.to_vec();
        names.cold_sort();
        names
    };
    let topics = |topics: &[KnownTopic]| {
        let mut topics: Vec<TopicInfo> = topics.iter().map(|topic| described_topic(topic, partitions)).collect();
        topics.cold_sort_by(|left, right| left.name.cmp(&right.name));
        topics
    };
    Subtopology {
        subtopology_id: known.subtopology_id.clone(),
        source_topics: sorted(&known.source_topics),
        repartition_sink_topics: sorted(&known.repartition_sink_topics),
        state_changelog_topics: topics(&known.state_changelog_topics),
        repartition_source_topics: topics(&known.repartition_source_topics),
        ..Default::default()
    }
}

fn described_topic(topic: &KnownTopic, partitions: Option<&BTreeMap<String, i32>>) -> TopicInfo {
    let configs = topic.topic_configs.iter();
    let configs = configs.map(|one| KeyValue { key: one.key.clone(), value: one.value.clone(), ..Default::default() });
    TopicInfo {
        name: topic.name.clone(),
        partitions: partitions.and_then(|partitions| partitions.get(&topic.name)).copied().unwrap_or(topic.partitions),
        replication_factor: topic.replication_factor,
        topic_configs: configs.collect(),
        ..Default::default()
    }
}

fn task_ids<'t>(tasks: impl IntoIterator<Item = &'t Task>) -> Vec<TaskIds> {
    let lists = by_subtopology(tasks).into_iter();
    lists.map(|(subtopology_id, partitions)| TaskIds { subtopology_id, partitions, ..Default::default() }).collect()
}

fn task_offsets(offsets: &BTreeMap<Task, i64>) -> Vec<TaskOffset> {
    let offsets = offsets.iter().map(|((subtopology_id, partition), offset)| TaskOffset {
        subtopology_id: subtopology_id.to_string(),
        partition: *partition,
        offset: *offset,
        ..Default::default()
    });
    offsets.collect()
}
