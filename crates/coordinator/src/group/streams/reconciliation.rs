//! Reconciles a member with its target assignment: it first revokes tasks, then gets those that others have released. A
//! task can change its role on a member without being revoked. This is Kafka's `CurrentAssignmentBuilder`.

use std::collections::BTreeMap;

use env::collections::Collect;
use planted_bugs::planted;

use super::StreamsGroup;
use super::member::{CurrentAssignment, Member};
use super::tasks::{AssignedTasks, Task, TaskRole, TaskSet, Tasks};
use crate::group::modern::{HeartbeatError, MemberState};

/// The difference between a member's current and target tasks in one role.
#[derive(Debug, Default)]
struct TaskDiff {
    keeps: Tasks,
    gives_up: Tasks,
    gets: Tasks,
    /// Whether some target tasks are missing from `gets` because other members still hold them.
    must_wait: bool,
}

impl StreamsGroup {
    /// Computes a member's next assignment. The heartbeat's `owned` tasks are the only proof of a revocation.
    pub fn next_assignment(
        &self,
        member: &Member,
        target: &TaskSet,
        target_epoch: i32,
        owned: Option<&TaskSet>,
    ) -> Result<CurrentAssignment, HeartbeatError> {
        let current = &member.current;
        let has_released = |given_up: &AssignedTasks| owned.is_some_and(|owned| !given_up.has_any(owned));
        let epoch = match current.state {
            MemberState::Stable if current.epoch == target_epoch => return Ok(current.clone()),
            MemberState::Stable | MemberState::Unreleased => current.epoch,
            MemberState::Unrevoked if !has_released(&current.revoking) => return Ok(current.clone()),
            MemberState::Unrevoked => current.epoch + 1,
            MemberState::Unknown if owned.is_some_and(TaskSet::is_empty) => target_epoch,
            MemberState::Unknown => return Err(HeartbeatError::UnknownState),
        };
        let has = &current.assigned;
        let active = difference(has.active.keys(), &target.active, |task| self.is_active_taken(task, member));
        let mut standby = difference(&has.standby, &target.standby, |task| self.is_standby_taken(task, member));
        let mut warmup = difference(&has.warmup, &target.warmup, |task| self.is_warmup_taken(task, member));
        let must_wait = active.must_wait || standby.must_wait || warmup.must_wait;

        // A member that already has a task's state switches to the new role at once.
        for task in has.active.keys() {
            standby.keep_if_due(task);
        }
        for task in &has.standby {
            if warmup.keep_if_due(task) {
                standby.gives_up.remove(task);
            }
        }
        for task in &has.warmup {
            if standby.keep_if_due(task) {
                warmup.gives_up.remove(task);
            }
        }
        standby.gives_up.retain(|task| !target.active.contains(task));
        warmup.gives_up.retain(|task| !target.active.contains(task));

        let since = |tasks: &Tasks| tasks.iter().map(|task| (task.clone(), has.active[task])).collect();
        let revoking = AssignedTasks {
            active: since(&active.gives_up),
            standby: standby.gives_up.clone(),
            warmup: warmup.gives_up.clone(),
        };
        let must_give_up = !revoking.is_empty() && !has_released(&revoking);
        // A member keeps a standby or warm-up task until it is promoted to active.
        let is_promoted_later =
            |task: &&Task| target.active.contains(*task) && (must_give_up || !active.gets.contains(*task));
        standby.keeps.extend(has.standby.iter().filter(is_promoted_later).cloned());
        warmup.keeps.extend(has.warmup.iter().filter(is_promoted_later).cloned());

        let mut assigned = AssignedTasks { active: since(&active.keeps), standby: standby.keeps, warmup: warmup.keeps };
        let previous_epoch = current.epoch;
        if must_give_up {
            return Ok(CurrentAssignment { epoch, previous_epoch, state: MemberState::Unrevoked, assigned, revoking });
        }
        let new: BTreeMap<Task, i32> = active.gets.into_iter().map(|task| (task, target_epoch)).collect_map();
        assigned.extend(AssignedTasks { active: new, standby: standby.gets, warmup: warmup.gets });
        let state = if must_wait { MemberState::Unreleased } else { MemberState::Stable };
        Ok(CurrentAssignment {
            epoch: target_epoch,
            previous_epoch,
            state,
            assigned,
            revoking: AssignedTasks::default(),
        })
    }

    /// Whether an active task is unavailable: it runs elsewhere, or the member's process has it in another role.
    fn is_active_taken(&self, task: &Task, member: &Member) -> bool {
        let runs_elsewhere = self.is_held(TaskRole::Active, task, None);
        planted!(TargetFreesTasks => let runs_elsewhere = false);
        runs_elsewhere
            || self.is_held_beside(TaskRole::Standby, task, member)
            || self.is_held_beside(TaskRole::Warmup, task, member)
    }

    fn is_standby_taken(&self, task: &Task, member: &Member) -> bool {
        self.is_held_beside(TaskRole::Active, task, member)
            || self.is_held(TaskRole::Standby, task, Some(member.process_id()))
            || self.is_held_beside(TaskRole::Warmup, task, member)
    }

    fn is_warmup_taken(&self, task: &Task, member: &Member) -> bool {
        self.is_held(TaskRole::Active, task, Some(member.process_id()))
            || self.is_held_beside(TaskRole::Standby, task, member)
            || self.is_held(TaskRole::Warmup, task, Some(member.process_id()))
    }

    /// Whether another member of the same process has the task in this role.
    fn is_held_beside(&self, role: TaskRole, task: &Task, member: &Member) -> bool {
        !member.current.assigned.has(role, task) && self.is_held(role, task, Some(member.process_id()))
    }
}

impl TaskDiff {
    /// Moves a task from `gets` to `keeps`. Returns whether it was in `gets`.
    fn keep_if_due(&mut self, task: &Task) -> bool {
        let is_due = self.gets.remove(task);
        if is_due {
            self.keeps.insert(task.clone());
        }
        is_due
    }
}

fn difference<'t>(
    has: impl IntoIterator<Item = &'t Task>,
    target: &Tasks,
    is_taken: impl Fn(&Task) -> bool,
) -> TaskDiff {
    let (keeps, gives_up): (Tasks, Tasks) = has.into_iter().cloned().partition(|task| target.contains(task));
    let (taken, gets): (Tasks, Tasks) = target.difference(&keeps).cloned().partition(is_taken);
    TaskDiff { keeps, gives_up, gets, must_wait: !taken.is_empty() }
}
