//! Sets of Streams tasks. A task is one partition of a subtopology's source topics. It is active on one member, and
//! other members may keep standby replicas of its state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// A subtopology id and a partition.
pub(crate) type Task = (Arc<str>, i32);
pub(crate) type Tasks = BTreeSet<Task>;

/// The role in which a member has a task.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum TaskRole {
    Active,
    Standby,
    Warmup,
}

impl TaskRole {
    pub const ALL: [TaskRole; 3] = [TaskRole::Active, TaskRole::Standby, TaskRole::Warmup];
}

/// The tasks in a member's target assignment, or those that it reports as owned.
#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct TaskSet {
    pub active: Tasks,
    pub standby: Tasks,
    pub warmup: Tasks,
}

impl TaskSet {
    pub fn of(&self, role: TaskRole) -> &Tasks {
        match role {
            TaskRole::Active => &self.active,
            TaskRole::Standby => &self.standby,
            TaskRole::Warmup => &self.warmup,
        }
    }

    pub fn is_empty(&self) -> bool {
        TaskRole::ALL.iter().all(|role| self.of(*role).is_empty())
    }
}

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub(crate) struct AssignedTasks {
    /// The active tasks, each with the assignment epoch in which it was assigned.
    pub active: BTreeMap<Task, i32>,
    pub standby: Tasks,
    pub warmup: Tasks,
}

impl AssignedTasks {
    pub fn has(&self, role: TaskRole, task: &Task) -> bool {
        match role {
            TaskRole::Active => self.active.contains_key(task),
            TaskRole::Standby => self.standby.contains(task),
            TaskRole::Warmup => self.warmup.contains(task),
        }
    }

    pub fn is_empty(&self) -> bool {
        self.active.is_empty() && self.standby.is_empty() && self.warmup.is_empty()
    }

    pub fn is_same(&self, tasks: &TaskSet) -> bool {
        self.active.keys().eq(&tasks.active) && self.standby == tasks.standby && self.warmup == tasks.warmup
    }

    pub fn has_all(&self, tasks: &TaskSet) -> bool {
        TaskRole::ALL.iter().all(|role| tasks.of(*role).iter().all(|task| self.has(*role, task)))
    }

    pub fn has_any(&self, tasks: &TaskSet) -> bool {
        TaskRole::ALL.iter().any(|role| tasks.of(*role).iter().any(|task| self.has(*role, task)))
    }

    pub fn extend(&mut self, other: AssignedTasks) {
        self.active.extend(other.active);
        self.standby.extend(other.standby);
        self.warmup.extend(other.warmup);
    }
}

/// Groups sorted tasks by subtopology, which is the layout of responses and records.
pub(crate) fn by_subtopology<'t>(tasks: impl IntoIterator<Item = &'t Task>) -> Vec<(String, Vec<i32>)> {
    let mut subtopologies: Vec<(String, Vec<i32>)> = Vec::new();
    for (subtopology, partition) in tasks {
        match subtopologies.last_mut() {
            Some((last, partitions)) if **last == **subtopology => partitions.push(*partition),
            _ => subtopologies.push((subtopology.to_string(), vec![*partition])),
        }
    }
    subtopologies
}

/// Collects tasks from lists of partitions per subtopology.
pub(crate) fn tasks_of<'l>(lists: impl IntoIterator<Item = (&'l str, &'l [i32])>) -> Tasks {
    let mut tasks = Tasks::new();
    for (subtopology, partitions) in lists {
        let subtopology: Arc<str> = subtopology.into();
        tasks.extend(partitions.iter().map(|partition| (subtopology.clone(), *partition)));
    }
    tasks
}
