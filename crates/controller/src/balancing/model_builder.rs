//! Builds the planner's model from the metadata image, the brokers' load reports and the controller's intent.

use std::collections::{BTreeMap, BTreeSet};

use balancer::cluster_model::{self as model, ClusterModel, Mobility, Reassignment};
use metadata::load_report::DirectoryLoad;
use metadata::{Broker, Partition, PartitionId, Topic};
use planted_bugs::planted;
use protocol::Uuid;
use record::BrokerId;

use super::intent::{HealScope, Intent};
use super::move_history::MoveHistory;
use crate::broker_loads::ClusterLoad;
use crate::controller_state::ControllerState;
use crate::exclusions::Exclusions;
use crate::lost_racks;
use crate::owned_moves::cancelled_partitions;

/// Builds the model, with brokers ordered by id, topics by name and partitions by index.
pub fn build(
    state: &ControllerState,
    history: &MoveHistory,
    loads: &ClusterLoad,
    intent: &Intent,
    exclusions: &Exclusions,
) -> ClusterModel {
    let mut builder = ModelBuilder {
        state,
        history,
        loads,
        intent,
        exclusions,
        with_lost_racks: lost_racks::with_entries(&state.image).filter(|_| intent.regains_racks).collect(),
        cancelled: cancelled_partitions(&state.image).collect(),
        brokers: BTreeMap::new(),
        directory_indexes: BTreeMap::new(),
        model: ClusterModel::default(),
    };
    state.image.brokers.iter().for_each(|broker| builder.add_broker(broker));
    state.image.topics.iter().for_each(|topic| builder.add_topic(topic));
    ClusterModel { brokers: builder.brokers.into_values().collect(), ..builder.model }
}

/// Whether a broker may get new replicas, unless it is among the [`Exclusions`].
pub fn is_target(state: &ControllerState, loads: &ClusterLoad, broker: &Broker) -> bool {
    let load = loads.of(broker.id).filter(|load| load.epoch == broker.epoch);
    let has_directory = load.is_some_and(|load| load.directories.iter().any(|it| takes_replicas(state, broker, it)));
    has_directory && may_lead(state, broker)
}

/// Whether a broker may get leaderships, unless it is among the [`Exclusions`].
pub fn may_lead(state: &ControllerState, broker: &Broker) -> bool {
    let operations = &state.image.operations;
    broker.is_active()
        && operations.drain_of(broker.id).is_none()
        && operations.maintenance().is_none_or(|lease| lease.broker != broker.id)
        && !state.sessions.disks.is_wholly_demoted(broker)
}

fn takes_replicas(state: &ControllerState, broker: &Broker, directory: &DirectoryLoad) -> bool {
    let is_cordoned = broker.cordoned.as_ref().is_some_and(|cordoned| cordoned.contains(&directory.id));
    directory.takes_replicas && !is_cordoned && !state.sessions.disks.is_demoted(broker.id, directory.id)
}

/// The use of a directory, rounded up as `df` does.
pub fn percent_used(directory: &DirectoryLoad) -> u8 {
    let total = u128::from(directory.used_bytes) + u128::from(directory.free_bytes);
    (u128::from(directory.used_bytes) * 100).div_ceil(total.max(1)) as u8
}

/// The use of a broker's fullest directory.
pub fn disk_percent(loads: &ClusterLoad, broker: BrokerId) -> Option<u8> {
    loads.of(broker)?.directories.iter().map(percent_used).max()
}

/// Like [`disk_percent`], without the directories whose free space is ample for all of the broker's replicas.
pub fn scarce_disk_percent(loads: &ClusterLoad, broker: BrokerId) -> Option<u8> {
    let load = loads.of(broker)?;
    let scarce = load.directories.iter().filter(|it| !env::disk::is_ample(it.free_bytes, load.replica_bytes));
    scarce.map(percent_used).max()
}

/// The reported size of one broker's replica.
pub fn replica_bytes(loads: &ClusterLoad, broker: BrokerId, id: PartitionId) -> Option<u64> {
    Some(loads.of(broker)?.replicas.get(&id)?.size_bytes)
}

/// Accounts for bytes that a broker will write to a directory, or to the one that it picks for an incoming replica.
fn reserve(broker: &mut model::Broker, directory: Option<u16>, bytes: u64) {
    let directory = match directory {
        Some(index) => broker.directories.get_mut(usize::from(index)),
        None => broker.directories.iter_mut().filter(|it| it.is_target).max_by_key(|it| it.free_bytes),
    };
    if let Some(directory) = directory {
        let bytes = bytes.min(directory.free_bytes);
        directory.used_bytes = directory.used_bytes.saturating_add(bytes);
        directory.free_bytes -= bytes;
        directory.expected_bytes += bytes;
    }
}

struct ModelBuilder<'a> {
    state: &'a ControllerState,
    history: &'a MoveHistory,
    loads: &'a ClusterLoad,
    intent: &'a Intent,
    exclusions: &'a Exclusions,
    with_lost_racks: BTreeSet<PartitionId>,
    cancelled: BTreeSet<PartitionId>,
    brokers: BTreeMap<BrokerId, model::Broker>,
    directory_indexes: BTreeMap<(BrokerId, Uuid), u16>,
    model: ClusterModel,
}

impl ModelBuilder<'_> {
    fn add_broker(&mut self, broker: &Broker) {
        let load = self.loads.of(broker.id).filter(|_| !broker.fenced);
        // Directories on one file system share their space, so they are one directory to the planner.
        let mut file_systems: Vec<u16> = Vec::new();
        let mut directories: Vec<model::Directory> = Vec::new();
        for reported in load.iter().flat_map(|load| &load.directories) {
            let index = file_systems.iter().position(|known| *known == reported.file_system).unwrap_or_else(|| {
                let (used_bytes, free_bytes) = (reported.used_bytes, reported.free_bytes);
                file_systems.push(reported.file_system);
                directories.push(model::Directory { used_bytes, free_bytes, expected_bytes: 0, is_target: false });
                directories.len() - 1
            });
            directories[index].is_target |= takes_replicas(self.state, broker, reported);
            self.directory_indexes.insert((broker.id, reported.id), index as u16);
        }
        let modelled = model::Broker {
            id: broker.id.value(),
            rack: broker.rack.clone(),
            is_up: !broker.fenced,
            is_target: is_target(self.state, self.loads, broker) && !self.exclusions.contains(broker.id),
            is_draining: self.intent.draining.contains(&broker.id),
            is_new: self.intent.new_brokers.contains(&broker.id),
            replica_room: self.state.image.replica_room(broker.id),
            directories,
        };
        self.brokers.insert(broker.id, modelled);
    }

    fn add_topic(&mut self, topic: &Topic) {
        let min_isr = self.state.topic_rules(topic.id).map_or(1, |rules| rules.min_isr);
        let pinned = self.state.image.operations.pinned(topic.id);
        let loads: Vec<_> = topic
            .partitions
            .iter()
            .map(|(index, partition)| self.loads.partition((topic.id, index), partition))
            .collect();
        // An unknown size counts as the largest of its topic.
        let largest = loads.iter().flatten().map(|load| load.size_bytes).max().unwrap_or(0);
        for ((index, partition), load) in topic.partitions.iter().zip(loads) {
            let id = (topic.id, index);
            let size_bytes = load.map_or(largest, |load| load.size_bytes).max(self.size_while_moving(id, partition));
            let rates = load.and_then(|load| load.rates).unwrap_or_default();
            let untiered_bytes = load.and_then(|load| load.untiered_bytes);
            let is_tiered = untiered_bytes.is_some();
            planted!(SpaceOfNewReplica => let is_tiered = false);
            let mut modelled = model::Partition {
                topic: self.model.topics.len(),
                index,
                replicas: partition
                    .replicas
                    .iter()
                    .map(|it| self.replica(id, partition, *it, size_bytes, is_tiered))
                    .collect(),
                leader: partition.leader.map(BrokerId::value),
                size_bytes,
                untiered_bytes,
                write_rate: rates.write,
                read_rate: rates.read,
                mobility: match () {
                    () if self.cancelled.contains(&id) => Mobility::Cancelled,
                    () if pinned.contains(index) => Mobility::Pinned,
                    () if self.history.has_moved_enough(id, partition) => Mobility::RecentlyMoved,
                    () => Mobility::Free,
                },
                regains_rack: self.with_lost_racks.contains(&id)
                    && !pinned.contains(index)
                    && lost_racks::lacks_rack(&self.state.image, id, partition),
                excluded_targets: self.history.failed_targets(id).map(BrokerId::value).collect(),
            };
            self.mark_lost(&mut modelled, partition, min_isr);
            self.model.partitions.push(modelled);
        }
        self.model.topics.push(model::Topic {
            name: topic.name.to_string(),
            is_internal: topic.is_internal(),
            min_isr,
        });
    }

    /// The largest reported replica of a partition that moves or has just moved, and otherwise 0. Its new replica may
    /// lead already, although that broker's last report has only the part that it had copied by then.
    fn size_while_moving(&self, id: PartitionId, partition: &Partition) -> u64 {
        let history = self.history;
        if !partition.is_reassigning() && !history.has_just_moved(id) {
            return 0;
        }
        let brokers = partition.replicas.iter().chain(history.brokers_just_left(id));
        brokers.filter_map(|broker| replica_bytes(self.loads, *broker, id)).max().unwrap_or(0)
    }

    fn replica(
        &mut self,
        id: PartitionId,
        partition: &Partition,
        broker: BrokerId,
        size_bytes: u64,
        is_tiered: bool,
    ) -> model::Replica {
        let is_draining = self.intent.draining.contains(&broker);
        let unregistered = || model::Broker { id: broker.value(), is_draining, ..Default::default() };
        let modelled = self.brokers.entry(broker).or_insert_with(unregistered);
        let directory =
            partition.directory_of(broker).and_then(|it| self.directory_indexes.get(&(broker, it)).copied());
        let is_in_sync = partition.leader.is_some() && partition.isr.contains(&broker);
        let held_bytes = || replica_bytes(self.loads, broker, id).unwrap_or(0);
        let reassignment = if partition.adding.contains(&broker) {
            Some(Reassignment::Adding { copied_bytes: held_bytes() })
        } else {
            partition.removing.contains(&broker).then_some(Reassignment::Removing)
        };
        // The last report lacks what a lagging replica has yet to copy, and may be older than the end of a move. A
        // tiered replica grows until local retention is reached.
        let may_grow = !is_in_sync || is_tiered || self.history.has_just_moved(id);
        if may_grow && reassignment.is_none() && !self.state.image.is_offline(partition, broker) {
            reserve(modelled, directory, size_bytes.saturating_sub(held_bytes()));
        }
        model::Replica { broker: broker.value(), directory, is_in_sync, is_lost: false, reassignment }
    }

    fn mark_lost(&self, modelled: &mut model::Partition, partition: &Partition, min_isr: usize) {
        let mut gets_a_copy = partition.is_reassigning();
        for replica in &mut modelled.replicas {
            replica.is_lost = match self.intent.heals(&self.state.image, partition, BrokerId(replica.broker), min_isr) {
                Some(HealScope::All) => true,
                Some(HealScope::BelowMinIsr) => !gets_a_copy,
                None => false,
            };
            gets_a_copy |= replica.is_lost;
        }
    }
}
