//! All streams groups of one shard, with their in-memory state that is not persisted.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::Arc;

use protocol::streams_group_heartbeat_request::TaskOffset;

use super::StreamsGroup;
use super::configured_topology::ConfiguredTopology;
use super::record::StreamsChange;
use super::tasks::Task;
use crate::group::modern::HeartbeatError;

#[derive(Debug, Default)]
pub(crate) struct StreamsGroups {
    groups: BTreeMap<Arc<str>, StreamsGroup>,
    /// The in-memory state by group id. Every key is also in `groups`.
    soft: BTreeMap<Arc<str>, StreamsSoftState>,
}

/// The state of a streams group that is kept in memory only.
#[derive(Clone, Debug, Default)]
pub(super) struct StreamsSoftState {
    pub configured: Option<Arc<ConfiguredTopology>>,
    /// The task offsets that members have reported. Every key is a current member.
    pub offsets: BTreeMap<Arc<str>, TaskOffsets>,
    /// The member that requested the shutdown of the application. It is cleared when the group becomes empty.
    pub shutdown_requester: Option<Arc<str>>,
    /// The endpoint information epoch. It is bumped whenever a member's endpoint, or the tasks behind it, change.
    pub endpoints_epoch: i32,
}

/// The changelog offsets that a member has reached for its tasks, and the end offsets of those changelogs.
#[derive(Clone, Debug, Default)]
pub(super) struct TaskOffsets {
    pub reached: BTreeMap<Task, i64>,
    pub ends: BTreeMap<Task, i64>,
}

impl TaskOffsets {
    /// Stores the task offsets of a heartbeat. Null lists leave the old values unchanged.
    pub fn update(
        &mut self,
        reached: Option<&[TaskOffset]>,
        ends: Option<&[TaskOffset]>,
    ) -> Result<(), HeartbeatError> {
        if let Some(reached) = reached {
            self.reached = by_task(reached)?;
        }
        if let Some(ends) = ends {
            self.ends = by_task(ends)?;
        }
        Ok(())
    }
}

fn by_task(offsets: &[TaskOffset]) -> Result<BTreeMap<Task, i64>, HeartbeatError> {
    let mut tasks = BTreeMap::new();
    for TaskOffset { subtopology_id, partition, offset, .. } in offsets {
        if tasks.insert((Arc::from(subtopology_id.as_str()), *partition), *offset).is_some() {
            return Err(HeartbeatError::Invalid(format!(
                "Task offsets contain a duplicate entry for subtopology {subtopology_id} and partition {partition}."
            )));
        }
    }
    Ok(tasks)
}

impl StreamsGroups {
    pub fn get(&self, group_id: &str) -> Option<&StreamsGroup> {
        self.groups.get(group_id)
    }

    /// How many task offsets and configured topics all groups keep in memory only.
    pub fn soft_entries(&self) -> usize {
        let offsets = self.soft.values().flat_map(|soft| soft.offsets.values());
        let configured = self.soft.values().filter_map(|soft| soft.configured.as_ref());
        let offsets = offsets.map(|offsets| offsets.reached.len() + offsets.ends.len());
        offsets.chain(configured.map(|topology| topology.tasks.len() + topology.partitions.len())).sum()
    }

    pub fn iter(&self) -> impl Iterator<Item = (&Arc<str>, &StreamsGroup)> {
        self.groups.iter()
    }

    pub fn ids(&self) -> impl Iterator<Item = &Arc<str>> {
        self.groups.keys()
    }

    pub fn contains(&self, group_id: &str) -> bool {
        self.groups.contains_key(group_id)
    }

    pub fn first_after(&self, from: Bound<Arc<str>>) -> Option<&Arc<str>> {
        self.groups.range::<Arc<str>, _>((from, Bound::Unbounded)).next().map(|(group_id, _)| group_id)
    }

    pub(super) fn soft(&self, group_id: &str) -> Option<&StreamsSoftState> {
        self.soft.get(group_id)
    }

    pub(super) fn group_and_soft_state(&mut self, group_id: &str) -> Option<(&StreamsGroup, &mut StreamsSoftState)> {
        let (group_id, group) = self.groups.get_key_value(group_id)?;
        Some((group, self.soft.entry(group_id.clone()).or_default()))
    }

    /// Applies a record. Returns whether the group is new.
    pub fn apply(&mut self, group_id: &str, change: &StreamsChange) -> bool {
        if let StreamsChange::Group(None) = change {
            self.groups.remove(group_id);
            self.soft.remove(group_id);
            return false;
        }
        let Some(group) = self.groups.get_mut(group_id) else {
            if change.is_tombstone() {
                return false; // The record that this tombstone deletes was compacted away.
            }
            let mut group = StreamsGroup::default();
            group.apply(change);
            self.groups.insert(Arc::from(group_id), group);
            return true;
        };
        group.apply(change);
        if let StreamsChange::Member { member_id, value: None } = change
            && let Some(soft) = self.soft.get_mut(group_id)
        {
            soft.offsets.remove(member_id.as_str());
            soft.shutdown_requester.take_if(|_| group.members.is_empty());
        }
        false
    }

    /// Drops the task offsets of clients that never became members, after a write of the group has failed.
    pub fn retain_member_offsets(&mut self, group_id: &str) {
        if let Some((group, soft)) = self.group_and_soft_state(group_id) {
            soft.offsets.retain(|member_id, _| group.members.contains_key(member_id));
        }
    }

    pub fn remove(&mut self, group_id: &str) {
        self.groups.remove(group_id);
        self.soft.remove(group_id);
    }
}
