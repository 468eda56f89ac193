//! Tasks: a task is one partition of the topics that a subtopology reads. One member runs it, others may keep a copy of its
//! state.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Subtopology and partition.
pub(crate) type Task = (Arc<str>, i32);
pub(crate) type Tasks = BTreeSet<Task>;

/// What a member does for a task.
#[derive(Clone, Copy, Debug, Eq, PartialEq)]
pub(crate) enum TaskRole {
    Active,
    Standby,
    Warmup,
}

impl TaskRole {
    pub const ALL: [TaskRole; 3] = [TaskRole::Active, TaskRole::Standby, TaskRole::Warmup];
}

/// The tasks that a member is to have, or claims to have.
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
    /// Each active task has the epoch of the target that it came with.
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

/// Groups tasks by subtopology, in the order of the set. Every list of tasks on the wire and in the log has this shape.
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

/// Collects the tasks of such lists.
pub(crate) fn tasks_of<'l>(lists: impl IntoIterator<Item = (&'l str, &'l [i32])>) -> Tasks {
    let mut tasks = Tasks::new();
    for (subtopology, partitions) in lists {
        let subtopology: Arc<str> = subtopology.into();
        tasks.extend(partitions.iter().map(|partition| (subtopology.clone(), *partition)));
    }
    tasks
}
