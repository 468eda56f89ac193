//! A member of a streams group: its metadata and its current task assignment.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use protocol::streams_group_current_member_assignment_value::{StreamsGroupCurrentMemberAssignmentValue, TaskIds};
use protocol::streams_group_member_metadata_value::StreamsGroupMemberMetadataValue;

use super::tasks::{AssignedTasks, Task, by_subtopology, tasks_of};
use crate::group::modern::{MemberState, ModernMember, STATIC_LEAVE_EPOCH};

/// The value of the member state `Stable` in records.
const STABLE: i8 = 1;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Member {
    pub metadata: StreamsGroupMemberMetadataValue,
    pub current: CurrentAssignment,
}

impl Default for Member {
    /// A new member, before its first heartbeat is applied.
    fn default() -> Self {
        let metadata = StreamsGroupMemberMetadataValue {
            instance_id: None,
            rack_id: None,
            rebalance_timeout_ms: -1,
            topology_epoch: -1,
            user_endpoint: None,
            ..Default::default()
        };
        Member { metadata, current: CurrentAssignment::default() }
    }
}

/// A member's epoch, reconciliation state and current task assignment.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct CurrentAssignment {
    pub epoch: i32,
    pub previous_epoch: i32,
    pub state: MemberState,
    pub assigned: AssignedTasks,
    /// The tasks pending revocation. Empty unless the state is `Unrevoked`.
    pub revoking: AssignedTasks,
}

impl ModernMember for Member {
    fn instance_id(&self) -> Option<&str> {
        self.metadata.instance_id.as_deref()
    }

    fn is_replaceable(&self) -> bool {
        self.current.epoch == STATIC_LEAVE_EPOCH
    }
}

impl Member {
    pub fn process_id(&self) -> &str {
        &self.metadata.process_id
    }

    pub fn rebalance_timeout(&self) -> Duration {
        Duration::from_millis(u64::try_from(self.metadata.rebalance_timeout_ms).unwrap_or(0))
    }
}

impl CurrentAssignment {
    pub fn is_at(&self, assignment_epoch: i32) -> bool {
        self.state == MemberState::Stable && self.epoch == assignment_epoch
    }

    pub fn from_record(value: &StreamsGroupCurrentMemberAssignmentValue) -> CurrentAssignment {
        let assigned = |active: &[TaskIds], standby: &[TaskIds], warmup: &[TaskIds]| AssignedTasks {
            active: active_from_record(active, value.member_epoch),
            standby: tasks_of(standby.iter().map(|ids| (&*ids.subtopology_id, &*ids.partitions))),
            warmup: tasks_of(warmup.iter().map(|ids| (&*ids.subtopology_id, &*ids.partitions))),
        };
        CurrentAssignment {
            epoch: value.member_epoch,
            previous_epoch: value.previous_member_epoch,
            state: MemberState::from_number(value.state, STABLE),
            assigned: assigned(&value.active_tasks, &value.standby_tasks, &value.warmup_tasks),
            revoking: assigned(
                &value.active_tasks_pending_revocation,
                &value.standby_tasks_pending_revocation,
                &value.warmup_tasks_pending_revocation,
            ),
        }
    }

    pub fn to_record(&self) -> StreamsGroupCurrentMemberAssignmentValue {
        StreamsGroupCurrentMemberAssignmentValue {
            member_epoch: self.epoch,
            previous_member_epoch: self.previous_epoch,
            state: self.state.number(STABLE),
            active_tasks: active_to_record(&self.assigned.active),
            standby_tasks: replicas_to_record(&self.assigned.standby),
            warmup_tasks: replicas_to_record(&self.assigned.warmup),
            active_tasks_pending_revocation: active_to_record(&self.revoking.active),
            standby_tasks_pending_revocation: replicas_to_record(&self.revoking.standby),
            warmup_tasks_pending_revocation: replicas_to_record(&self.revoking.warmup),
            ..Default::default()
        }
    }
}

/// Decodes active tasks. Records from before Kafka 4.3 lack the assignment epochs, so the member epoch is used.
fn active_from_record(lists: &[TaskIds], member_epoch: i32) -> BTreeMap<Task, i32> {
    let mut active = BTreeMap::new();
    for ids in lists {
        let subtopology: Arc<str> = ids.subtopology_id.as_str().into();
        let epochs = ids.assignment_epochs.as_deref().filter(|epochs| epochs.len() == ids.partitions.len());
        for (at, &partition) in ids.partitions.iter().enumerate() {
            active.insert((subtopology.clone(), partition), epochs.map_or(member_epoch, |epochs| epochs[at]));
        }
    }
    active
}

fn active_to_record(active: &BTreeMap<Task, i32>) -> Vec<TaskIds> {
    let mut epochs = active.values().copied();
    let lists = by_subtopology(active.keys()).into_iter().map(|(subtopology_id, partitions)| {
        let assignment_epochs = Some(epochs.by_ref().take(partitions.len()).collect());
        TaskIds { subtopology_id, partitions, assignment_epochs, ..Default::default() }
    });
    lists.collect()
}

fn replicas_to_record<'t>(tasks: impl IntoIterator<Item = &'t Task>) -> Vec<TaskIds> {
    let lists = by_subtopology(tasks).into_iter().map(|(subtopology_id, partitions)| TaskIds {
        subtopology_id,
        partitions,
        ..Default::default()
    });
    lists.collect()
}
