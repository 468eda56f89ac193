//! Maps the members' endpoints to their partitions, for interactive queries (Kafka's `EndpointToPartitionsManager`).

use std::collections::BTreeSet;

use env::collections::Collect;
use metadata::Image;
use protocol::streams_group_heartbeat_response::{Endpoint, EndpointToPartitions, TopicPartition};

use super::StreamsGroup;
use super::member::Member;
use super::tasks::{Task, Tasks, by_subtopology};
use super::topology::{Topology, sources};

impl StreamsGroup {
    /// Lists the endpoints of all members. As in Kafka, the requesting member comes last.
    pub fn endpoints(&self, asking: &str, topology: &Topology, image: &Image) -> Vec<EndpointToPartitions> {
        let (asking, others): (Vec<_>, Vec<_>) =
            self.members.iter().partition(|(member_id, _)| ***member_id == *asking);
        let members = others.into_iter().chain(asking);
        members.filter_map(|(_, member)| endpoint(member, topology, image)).collect()
    }
}

fn endpoint(member: &Member, topology: &Topology, image: &Image) -> Option<EndpointToPartitions> {
    let endpoint = member.metadata.user_endpoint.as_ref()?;
    let assigned = &member.current.assigned;
    let replicas: Tasks = assigned.standby.union(&assigned.warmup).cloned().collect();
    Some(EndpointToPartitions {
        user_endpoint: Endpoint { host: endpoint.host.clone(), port: endpoint.port, ..Default::default() },
        active_partitions: partitions(assigned.active.keys(), topology, image),
        standby_partitions: partitions(&replicas, topology, image),
        ..Default::default()
    })
}

/// The partitions that the tasks read. A topic may have fewer partitions than its subtopology has tasks.
fn partitions<'t>(
    tasks: impl IntoIterator<Item = &'t Task>,
    topology: &Topology,
    image: &Image,
) -> Vec<TopicPartition> {
    let mut all = Vec::new();
    for (subtopology, tasks) in by_subtopology(tasks) {
        let subtopology = topology.subtopologies.get(subtopology.as_str());
        let topics: BTreeSet<&str> = subtopology.into_iter().flat_map(sources).collect_set();
        for topic in topics {
            let count = image.topics.by_name(topic).map_or(0, |topic| topic.partitions.len() as i32);
            let partitions: Vec<i32> = tasks.iter().copied().filter(|partition| *partition < count).collect();
            if !partitions.is_empty() {
                all.push(TopicPartition { topic: topic.to_owned(), partitions, ..Default::default() });
            }
        }
    }
    all
}
