//! Configures a topology against the cluster's topics: derives the task count of each subtopology, the partition counts
//! of internal topics, and the internal topics to create. This is Kafka's `InternalTopicManager` and its helpers.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use env::collections::{ColdSort, Collect};
use metadata::Image;
use protocol::create_topics_request::{CreatableTopic, CreatableTopicConfig};
use protocol::streams_group_topology_value::{Subtopology, TopicInfo};

use super::heartbeat_status::Status;
use super::topology::{Topology, sources};
use crate::group::modern::HeartbeatError;

/// The maximum number of tasks in a group. Kafka has no such limit, but a small request could demand any number, and a
/// larger target assignment would not fit in a record.
const TASKS_MAX: i64 = 200_000;
/// The maximum number of topic names in a status message.
const NAMES_MAX: usize = 3;

#[derive(Clone, Debug, Default, PartialEq)]
pub(crate) struct ConfiguredTopology {
    /// The task count of each subtopology. It is empty while the counts cannot be determined.
    pub tasks: BTreeMap<Arc<str>, i32>,
    /// The partition count that each internal topic has or will be created with.
    pub partitions: BTreeMap<String, i32>,
    /// The internal topics that must still be created.
    pub missing: Vec<CreatableTopic>,
    /// The status that explains why tasks cannot be assigned yet.
    pub problem: Option<Status>,
}

/// Why a topology cannot be configured: a status to report, or an error that rejects the heartbeat.
enum TopologyError {
    Problem(Status),
    Refused(HeartbeatError),
}

impl ConfiguredTopology {
    pub fn is_ready(&self) -> bool {
        self.problem.is_none()
    }

    /// Configures a topology. Fails only if the topology itself is invalid, whichever topics exist.
    pub fn of(topology: &Topology, image: &Image) -> Result<ConfiguredTopology, HeartbeatError> {
        match (TopologyConfigurer { topology, image, decided: BTreeMap::new() }).configure() {
            Ok(configured) => Ok(configured),
            Err(TopologyError::Problem(problem)) => {
                Ok(ConfiguredTopology { problem: Some(problem), ..ConfiguredTopology::default() })
            }
            Err(TopologyError::Refused(error)) => Err(error),
        }
    }
}

struct TopologyConfigurer<'a> {
    topology: &'a Topology,
    image: &'a Image,
    /// The partition counts of internal topics that have been determined so far.
    decided: BTreeMap<&'a str, i32>,
}

impl<'a> TopologyConfigurer<'a> {
    fn configure(mut self) -> Result<ConfiguredTopology, TopologyError> {
        self.check_source_topics()?;
        self.decide_repartition_topics()?;
        self.enforce_copartitioning()?;
        for subtopology in self.subtopologies() {
            let tasks = self.tasks_of(subtopology)?;
            let changelogs = subtopology.state_changelog_topics.iter();
            self.decided.extend(changelogs.map(|topic| (topic.name.as_str(), tasks)));
        }
        let mut tasks = BTreeMap::new();
        for (id, subtopology) in &self.topology.subtopologies {
            tasks.insert(id.clone(), self.tasks_of(subtopology)?);
        }
        if tasks.values().map(|count| i64::from(*count)).sum::<i64>() > TASKS_MAX {
            return Err(TopologyError::Refused(HeartbeatError::InvalidTopology(
                "The topology has too many tasks.".to_owned(),
            )));
        }
        let (partitions, missing) = self.internal_topics()?;
        let problem = (!missing.is_empty()).then(|| {
            let names = summary(missing.iter().map(|topic| topic.name.as_str()));
            Status::MissingInternalTopics(format!("Internal topics are missing: {names}"))
        });
        Ok(ConfiguredTopology { tasks, partitions, missing, problem })
    }

    /// The subtopologies in numerical order: 2 comes before 10.
    fn subtopologies(&self) -> Vec<&'a Subtopology> {
        let mut subtopologies: Vec<&'a Subtopology> = self.topology.subtopologies.values().collect();
        subtopologies.cold_sort_by_key(|one| (one.subtopology_id.len(), &one.subtopology_id));
        subtopologies
    }

    fn existing(&self, topic: &str) -> Option<i32> {
        self.image.topics.by_name(topic).map(|topic| topic.partitions.len() as i32)
    }

    /// The partition count of a topic if it exists, or else the planned count. Mismatches are detected at the end.
    fn partitions_of(&self, topic: &str) -> Option<i32> {
        self.existing(topic).or_else(|| self.decided.get(topic).copied())
    }

    fn known_partitions_of(&self, topic: &str) -> Result<i32, TopologyError> {
        let unknown = HeartbeatError::Unexpected("A topic of the topology has no number of partitions.");
        self.partitions_of(topic).ok_or(TopologyError::Refused(unknown))
    }

    fn check_source_topics(&self) -> Result<(), TopologyError> {
        let sources = self.topology.subtopologies.values().flat_map(|one| &one.source_topics);
        let missing: BTreeSet<&str> =
            sources.map(String::as_str).filter(|name| self.existing(name).is_none()).collect_set();
        match missing.is_empty() {
            true => Ok(()),
            false => {
                let names = summary(missing.into_iter());
                Err(TopologyError::Problem(Status::MissingSourceTopics(format!("Source topics {names} are missing."))))
            }
        }
    }

    /// Gives each repartition topic without a fixed partition count as many partitions as the largest source topic of
    /// its upstream subtopology. That source may be another repartition topic, so this iterates.
    fn decide_repartition_topics(&mut self) -> Result<(), TopologyError> {
        let invalid = |reason: &str| {
            let message = format!("Failed to compute number of partitions for all repartition topics{reason}");
            Err(TopologyError::Refused(HeartbeatError::InvalidTopology(message)))
        };
        let subtopologies = self.subtopologies();
        let mut counts: BTreeMap<&'a str, i32> = BTreeMap::new();
        let read = || subtopologies.iter().flat_map(|one| &one.repartition_source_topics);
        counts
            .extend(read().filter(|topic| topic.partitions != 0).map(|topic| (topic.name.as_str(), topic.partitions)));
        loop {
            let (mut is_open, mut has_progress) = (false, false);
            for subtopology in &subtopologies {
                let sinks = subtopology.repartition_sink_topics.iter().map(String::as_str);
                let open: Vec<&str> = sinks.filter(|sink| !counts.contains_key(sink)).collect();
                if open.is_empty() {
                    continue;
                }
                let repartitioned = subtopology.repartition_source_topics.iter();
                let repartitioned = repartitioned.filter_map(|topic| counts.get(topic.name.as_str()).copied());
                let external = subtopology.source_topics.iter().filter_map(|topic| self.partitions_of(topic));
                match repartitioned.chain(external).max() {
                    Some(count) => {
                        counts.extend(open.into_iter().map(|sink| (sink, count)));
                        has_progress = true;
                    }
                    None => is_open = true,
                }
            }
            match (is_open, has_progress) {
                (false, _) => break,
                (true, false) => return invalid(". There may be loops in the topology that cannot be resolved."),
                (true, true) => {}
            }
        }
        if read().any(|topic| !counts.contains_key(topic.name.as_str())) {
            return invalid(", because a repartition source topic is never used as a sink topic.");
        }
        self.decided.extend(counts);
        Ok(())
    }

    /// Checks that co-partitioned topics have equal partition counts, and adjusts flexible repartition topics.
    fn enforce_copartitioning(&mut self) -> Result<(), TopologyError> {
        let subtopologies = self.subtopologies();
        let read = subtopologies.iter().flat_map(|one| &one.repartition_source_topics);
        let (flexible, fixed): (Vec<&TopicInfo>, Vec<&TopicInfo>) = read.partition(|topic| topic.partitions == 0);
        let names = |topics: Vec<&'a TopicInfo>| topics.into_iter().map(|topic| topic.name.as_str()).collect();
        let (flexible, fixed): (BTreeSet<&str>, BTreeSet<&str>) = (names(flexible), names(fixed));
        let mut of_fixed = None;
        for subtopology in &subtopologies {
            for group in copartition_groups(subtopology)? {
                let is_internal = |topic: &&str| fixed.contains(topic) || flexible.contains(topic);
                let (internal, external): (Vec<&str>, Vec<&str>) = group.into_iter().partition(is_internal);
                if internal.is_empty() && external.is_empty() {
                    continue;
                }
                let count = match (external.is_empty(), fixed.is_empty()) {
                    (false, _) => self.same_number(&external)?,
                    // As in Kafka, all topics with a fixed count must agree, even if they are not co-partitioned.
                    (true, false) => match of_fixed {
                        Some(count) => count,
                        None => *of_fixed.insert(self.same_number(&fixed.iter().copied().collect::<Vec<_>>())?),
                    },
                    (true, true) => {
                        let counts = internal.iter().map(|topic| self.known_partitions_of(topic));
                        counts.collect::<Result<Vec<_>, _>>()?.into_iter().max().unwrap_or(0)
                    }
                };
                for topic in internal {
                    let has = self.known_partitions_of(topic)?;
                    if fixed.contains(topic) && has != count {
                        let detail = format!(
                            "Number of partitions [{has}] of repartition topic [{topic}] doesn't match number of partitions \
                             [{count}] of the source topic."
                        );
                        return Err(TopologyError::Problem(Status::IncorrectlyPartitionedTopics(detail)));
                    }
                    self.decided.insert(topic, count);
                }
            }
        }
        Ok(())
    }

    fn same_number(&self, topics: &[&str]) -> Result<i32, TopologyError> {
        let mut counts = BTreeMap::new();
        for topic in topics {
            counts.insert(*topic, self.known_partitions_of(topic)?);
        }
        let first = counts.values().next().copied().unwrap_or(0);
        if counts.values().all(|count| *count == first) {
            return Ok(first);
        }
        let counts: Vec<String> = counts.iter().map(|(topic, count)| format!("{topic}={count}")).collect();
        let counts = counts.join(", ");
        let detail = format!("Following topics do not have the same number of partitions: [{{{counts}}}]");
        Err(TopologyError::Problem(Status::IncorrectlyPartitionedTopics(detail)))
    }

    fn tasks_of(&self, subtopology: &Subtopology) -> Result<i32, TopologyError> {
        let counts =
            sources(subtopology).map(|topic| self.known_partitions_of(topic)).collect::<Result<Vec<_>, _>>()?;
        counts.into_iter().max().ok_or_else(|| {
            let message = format!("No source topics found for subtopology {}", subtopology.subtopology_id);
            TopologyError::Refused(HeartbeatError::InvalidTopology(message))
        })
    }

    /// Returns the partition count of each internal topic, and the topics that must be created.
    fn internal_topics(&self) -> Result<(BTreeMap<String, i32>, Vec<CreatableTopic>), TopologyError> {
        let topics = self.topology.subtopologies.values();
        let topics = topics.flat_map(|one| one.repartition_source_topics.iter().chain(&one.state_changelog_topics));
        let (mut partitions, mut missing) = (BTreeMap::new(), BTreeMap::new());
        for topic in topics {
            let decided = if topic.partitions == 0 { self.decided.get(topic.name.as_str()) } else { None };
            let count = decided.copied().unwrap_or(topic.partitions);
            if count < 1 {
                let message = "An internal topic of the topology cannot have this number of partitions.";
                return Err(TopologyError::Refused(HeartbeatError::Unexpected(message)));
            }
            partitions.insert(topic.name.clone(), count);
            match self.existing(&topic.name) {
                Some(has) if has != count => {
                    let detail = format!(
                        "Existing topic {} has different number of partitions: expected {count}, found {has}",
                        topic.name
                    );
                    return Err(TopologyError::Problem(Status::IncorrectlyPartitionedTopics(detail)));
                }
                Some(_) => {}
                None => _ = missing.insert(topic.name.as_str(), creatable(topic, count)),
            }
        }
        Ok((partitions, missing.into_values().collect()))
    }
}

fn creatable(topic: &TopicInfo, num_partitions: i32) -> CreatableTopic {
    let configs = topic.topic_configs.iter().map(|config| CreatableTopicConfig {
        name: config.key.clone(),
        value: Some(config.value.clone()),
        ..Default::default()
    });
    CreatableTopic {
        name: topic.name.clone(),
        num_partitions,
        replication_factor: if topic.replication_factor == 0 { -1 } else { topic.replication_factor },
        configs: configs.collect(),
        ..Default::default()
    }
}

/// Resolves the copartition groups, which refer to topics by their indexes in the subtopology's lists.
fn copartition_groups(subtopology: &Subtopology) -> Result<Vec<BTreeSet<&str>>, TopologyError> {
    let unknown =
        || TopologyError::Refused(HeartbeatError::Unexpected("A copartition group names a topic that is not there."));
    let place = |index: &i16| usize::try_from(*index).ok();
    let mut groups = Vec::with_capacity(subtopology.copartition_groups.len());
    for group in &subtopology.copartition_groups {
        let mut topics = BTreeSet::new();
        for index in &group.source_topics {
            let topic = place(index).and_then(|index| subtopology.source_topics.get(index));
            topics.insert(topic.ok_or_else(unknown)?.as_str());
        }
        for index in &group.repartition_source_topics {
            let topic = place(index).and_then(|index| subtopology.repartition_source_topics.get(index));
            topics.insert(topic.ok_or_else(unknown)?.name.as_str());
        }
        groups.push(topics);
    }
    Ok(groups)
}

fn summary<'n>(names: impl ExactSizeIterator<Item = &'n str>) -> String {
    let more = names.len().saturating_sub(NAMES_MAX);
    let mut text = names.take(NAMES_MAX).collect::<Vec<_>>().join(", ");
    if more > 0 {
        text += &format!(" and {more} additional topics");
    }
    text
}
