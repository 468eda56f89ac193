//! The persistent state of one streams group, as replayed from its records.

use std::collections::BTreeMap;
use std::sync::Arc;

use metadata::Image;
use protocol::streams_group_metadata_value::StreamsGroupMetadataValue;

use super::configured_topology::ConfiguredTopology;
use super::member::{CurrentAssignment, Member};
use super::record::StreamsChange;
use super::tasks::{Task, TaskRole, TaskSet, tasks_of};
use super::topology::Topology;
use crate::group::modern::Members;

/// The value of a topology epoch that is not set.
pub(crate) const NONE: i32 = -1;

/// A streams group. Members are shared between clones, so that cloning a large group for each change is cheap.
#[derive(Clone, Debug, PartialEq)]
pub(crate) struct StreamsGroup {
    /// The group epoch. It is bumped by every change that may affect the assignment.
    pub epoch: i32,
    /// The metadata hash of the topology's topics at `epoch`, or 0 if none of them exists.
    pub metadata_hash: u64,
    /// The topology epoch for which all topics existed at `epoch`, or `NONE`.
    pub validated_topology_epoch: i32,
    /// The assignment configs that the latest target assignment was computed with.
    pub configs: BTreeMap<String, String>,
    /// The topology epochs that Kafka's topology description plugin has stored and failed to store. They are only
    /// preserved for Kafka brokers.
    descriptions: [i32; 2],
    pub members: Members<Member>,
    /// The group epoch that the target assignment was computed for: `assignment_epoch <= epoch`.
    pub assignment_epoch: i32,
    /// When the target assignment was computed, or 0 if the next one need not wait for the assignment interval.
    pub assignment_ms: i64,
    targets: BTreeMap<Arc<str>, Arc<TaskSet>>,
    pub topology: Option<Arc<Topology>>,
}

#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum StreamsGroupState {
    Assigning,
    Empty,
    NotReady,
    Reconciling,
    Stable,
}

impl StreamsGroupState {
    pub fn name(self) -> &'static str {
        match self {
            StreamsGroupState::Assigning => "Assigning",
            StreamsGroupState::Empty => "Empty",
            StreamsGroupState::NotReady => "NotReady",
            StreamsGroupState::Reconciling => "Reconciling",
            StreamsGroupState::Stable => "Stable",
        }
    }

    /// The name that the state filter of ListGroups is matched against.
    pub fn name_in_filters(self) -> &'static str {
        match self {
            StreamsGroupState::Assigning => "assigning",
            StreamsGroupState::Empty => "empty",
            StreamsGroupState::NotReady => "not_ready",
            StreamsGroupState::Reconciling => "reconciling",
            StreamsGroupState::Stable => "stable",
        }
    }
}

impl Default for StreamsGroup {
    fn default() -> Self {
        StreamsGroup {
            epoch: 1,
            metadata_hash: 0,
            validated_topology_epoch: NONE,
            configs: BTreeMap::new(),
            descriptions: [NONE; 2],
            members: Members::default(),
            assignment_epoch: 1,
            assignment_ms: 0,
            targets: BTreeMap::new(),
            topology: None,
        }
    }
}

impl StreamsGroup {
    /// How many more active tasks the topology has with these topics than the target assignment.
    pub fn unassigned_tasks(&self, image: &Image) -> usize {
        let configured = self.topology.as_ref().and_then(|topology| ConfiguredTopology::of(topology, image).ok());
        let tasks: usize = configured.iter().flat_map(|it| it.tasks.values()).map(|count| *count as usize).sum();
        tasks.saturating_sub(self.targets.values().map(|target| target.active.len()).sum())
    }

    pub fn state(&self) -> StreamsGroupState {
        let topology_epoch = self.topology.as_ref().map(|topology| topology.epoch);
        match () {
            () if self.members.is_empty() => StreamsGroupState::Empty,
            () if topology_epoch != Some(self.validated_topology_epoch) => StreamsGroupState::NotReady,
            () if self.epoch > self.assignment_epoch => StreamsGroupState::Assigning,
            () if self.members.values().all(|member| member.current.is_at(self.assignment_epoch)) => {
                StreamsGroupState::Stable
            }
            () => StreamsGroupState::Reconciling,
        }
    }

    pub fn target(&self, member_id: &str) -> Option<&Arc<TaskSet>> {
        self.targets.get(member_id)
    }

    /// Whether any member, or any of `process_id`, has the task in this role, assigned or pending revocation.
    pub fn is_held(&self, role: TaskRole, task: &Task, process_id: Option<&str>) -> bool {
        let mut members = self.members.values();
        members.any(|member| {
            process_id.is_none_or(|process_id| member.process_id() == process_id)
                && (member.current.assigned.has(role, task) || member.current.revoking.has(role, task))
        })
    }

    pub fn is_subscribed_to(&self, topic: &str) -> bool {
        let topology = self.topology.as_ref().filter(|_| !self.members.is_empty());
        topology.is_some_and(|topology| topology.reader_of(topic).is_some())
    }

    /// Applies a record. A compacted log may begin with any record, and may have tombstones for records that are gone.
    pub fn apply(&mut self, change: &StreamsChange) {
        match change {
            StreamsChange::Group(Some(value)) => self.set_metadata(value),
            StreamsChange::Group(None) => *self = StreamsGroup::default(),
            StreamsChange::Member { member_id, value: Some(value) } => {
                self.members.change(member_id, |member| member.metadata = value.clone());
            }
            StreamsChange::Member { member_id, value: None } => self.members.remove(member_id),
            StreamsChange::Progress { member_id, value: Some(value) } => {
                self.members.change(member_id, |member| member.current = CurrentAssignment::from_record(value));
            }
            StreamsChange::Progress { member_id, value: None } => {
                if self.members.contains_key(member_id.as_str()) {
                    self.members.change(member_id, |member| member.current = CurrentAssignment::default());
                }
            }
            StreamsChange::Target { member_id, value: Some(value) } => {
                let lists = [&value.active_tasks, &value.standby_tasks, &value.warmup_tasks];
                let [active, standby, warmup] =
                    lists.map(|list| tasks_of(list.iter().map(|ids| (&*ids.subtopology_id, &*ids.partitions))));
                self.targets.insert(self.members.id_of(member_id), Arc::new(TaskSet { active, standby, warmup }));
            }
            StreamsChange::Target { member_id, value: None } => _ = self.targets.remove(member_id.as_str()),
            StreamsChange::TargetEpoch(Some(value)) => {
                (self.assignment_epoch, self.assignment_ms) = (value.assignment_epoch, value.assignment_timestamp);
            }
            StreamsChange::TargetEpoch(None) => (self.assignment_epoch, self.assignment_ms) = (NONE, 0),
            StreamsChange::Topology(value) => {
                self.topology = value.as_ref().map(|value| Arc::new(Topology::from_record(value)));
            }
        }
    }

    fn set_metadata(&mut self, value: &StreamsGroupMetadataValue) {
        let configs = value.last_assignment_configs.iter().flatten();
        self.epoch = value.epoch;
        self.metadata_hash = value.metadata_hash.cast_unsigned();
        self.validated_topology_epoch = value.validated_topology_epoch;
        self.configs = configs.map(|config| (config.key.clone(), config.value.clone())).collect();
        self.descriptions = [value.stored_description_topology_epoch, value.failed_description_topology_epoch];
    }

    pub fn descriptions(&self) -> [i32; 2] {
        self.descriptions
    }
}
