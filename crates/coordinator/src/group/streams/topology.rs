//! The topology of a Streams application: its subtopologies with their source, repartition and changelog topics
//! (Kafka's `StreamsTopology`). The group's first member sets it.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use env::collections::Collect;
use protocol::streams_group_heartbeat_request as request;
use protocol::streams_group_topology_value::{
    CopartitionGroup, StreamsGroupTopologyValue, Subtopology, TopicConfig, TopicInfo,
};

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Topology {
    pub epoch: i32,
    pub subtopologies: BTreeMap<Arc<str>, Subtopology>,
}

impl Topology {
    pub fn from_record(value: &StreamsGroupTopologyValue) -> Topology {
        let subtopologies = value.subtopologies.iter();
        let subtopologies = subtopologies.map(|one| (one.subtopology_id.as_str().into(), one.clone()));
        Topology { epoch: value.epoch, subtopologies: subtopologies.collect() }
    }

    /// All topics that the topology requires.
    pub fn topics(&self) -> BTreeSet<&str> {
        let changelogs = self.subtopologies.values().flat_map(|one| &one.state_changelog_topics);
        let changelogs = changelogs.map(|topic| topic.name.as_str());
        self.subtopologies.values().flat_map(sources).chain(changelogs).collect_set()
    }

    /// The subtopology that reads a topic. If several do, the last one is returned.
    pub fn reader_of(&self, topic: &str) -> Option<&Arc<str>> {
        let mut readers = self.subtopologies.iter().rev();
        readers.find(|(_, subtopology)| sources(subtopology).any(|source| source == topic)).map(|(id, _)| id)
    }
}

/// The topics that a subtopology reads.
pub(crate) fn sources(subtopology: &Subtopology) -> impl Iterator<Item = &str> {
    let repartitioned = subtopology.repartition_source_topics.iter().map(|topic| topic.name.as_str());
    subtopology.source_topics.iter().map(String::as_str).chain(repartitioned)
}

/// Converts a request's topology to its record, keeping the order of the request.
pub(crate) fn to_record(topology: &request::Topology) -> StreamsGroupTopologyValue {
    let topics = |topics: &[request::TopicInfo]| topics.iter().map(topic_to_record).collect::<Vec<_>>();
    let subtopologies = topology.subtopologies.iter().map(|one| Subtopology {
        subtopology_id: one.subtopology_id.clone(),
        source_topics: one.source_topics.clone(),
        source_topic_regex: one.source_topic_regex.clone(),
        state_changelog_topics: topics(&one.state_changelog_topics),
        repartition_sink_topics: one.repartition_sink_topics.clone(),
        repartition_source_topics: topics(&one.repartition_source_topics),
        copartition_groups: one.copartition_groups.iter().map(copartition_to_record).collect(),
        ..Default::default()
    });
    StreamsGroupTopologyValue { epoch: topology.epoch, subtopologies: subtopologies.collect(), ..Default::default() }
}

fn topic_to_record(topic: &request::TopicInfo) -> TopicInfo {
    let configs = topic.topic_configs.iter();
    let configs =
        configs.map(|one| TopicConfig { key: one.key.clone(), value: one.value.clone(), ..Default::default() });
    TopicInfo {
        name: topic.name.clone(),
        partitions: topic.partitions,
        replication_factor: topic.replication_factor,
        topic_configs: configs.collect(),
        ..Default::default()
    }
}

fn copartition_to_record(group: &request::CopartitionGroup) -> CopartitionGroup {
    CopartitionGroup {
        source_topics: group.source_topics.clone(),
        source_topic_regex: group.source_topic_regex.clone(),
        repartition_source_topics: group.repartition_source_topics.clone(),
        ..Default::default()
    }
}
