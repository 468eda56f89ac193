//! One step of a member towards its target: first it gives up what it shall not have, then it gets what is free. A task may
//! change its role on a member without being given up in between. Kafka's `CurrentAssignmentBuilder`.

use std::collections::BTreeMap;

use super::StreamsGroup;
use super::member::{Member, Progress};
use super::tasks::{Assigned, Role, Task, TaskSet, Tasks};
use crate::group::modern::{HeartbeatError, MemberState};
use crate::planted_bugs::{Mutant, has};

/// How the tasks that a member has in one role differ from its target.
#[derive(Debug, Default)]
struct Difference {
    keeps: Tasks,
    gives_up: Tasks,
    gets: Tasks,
    /// `gets` lacks tasks that somebody else still has.
    must_wait: bool,
}

impl StreamsGroup {
    /// `owned` are the tasks that the member claims to have, if it names them: the only proof that it gave something
    /// up.
    pub fn next_progress(
        &self,
        member: &Member,
        target: &TaskSet,
        target_epoch: i32,
        owned: Option<&TaskSet>,
    ) -> Result<Progress, HeartbeatError> {
        let progress = &member.progress;
        let has_released = |given_up: &Assigned| owned.is_some_and(|owned| !given_up.has_any(owned));
        let epoch = match progress.state {
            MemberState::Stable if progress.epoch == target_epoch => return Ok(progress.clone()),
            MemberState::Stable | MemberState::Unreleased => progress.epoch,
            MemberState::Unrevoked if !has_released(&progress.revoking) => return Ok(progress.clone()),
            MemberState::Unrevoked => progress.epoch + 1,
            MemberState::Unknown if owned.is_some_and(TaskSet::is_empty) => target_epoch,
            MemberState::Unknown => return Err(HeartbeatError::UnknownState),
        };
        let has = &progress.assigned;
        let active = difference(has.active.keys(), &target.active, |task| self.is_active_taken(task, member));
        let mut standby = difference(&has.standby, &target.standby, |task| self.is_standby_taken(task, member));
        let mut warmup = difference(&has.warmup, &target.warmup, |task| self.is_warmup_taken(task, member));
        let must_wait = active.must_wait || standby.must_wait || warmup.must_wait;

        // A member that already has a task's state goes on with it in the new role at once.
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
        let revoking = Assigned {
            active: since(&active.gives_up),
            standby: standby.gives_up.clone(),
            warmup: warmup.gives_up.clone(),
        };
        let must_give_up = !revoking.is_empty() && !has_released(&revoking);
        // A member that is to run a task keeps its copy until then.
        let is_promoted_later =
            |task: &&Task| target.active.contains(*task) && (must_give_up || !active.gets.contains(*task));
        standby.keeps.extend(has.standby.iter().filter(is_promoted_later).cloned());
        warmup.keeps.extend(has.warmup.iter().filter(is_promoted_later).cloned());

        let mut assigned = Assigned { active: since(&active.keeps), standby: standby.keeps, warmup: warmup.keeps };
        let previous_epoch = progress.epoch;
        if must_give_up {
            return Ok(Progress { epoch, previous_epoch, state: MemberState::Unrevoked, assigned, revoking });
        }
        let new: BTreeMap<Task, i32> = active.gets.into_iter().map(|task| (task, target_epoch)).collect();
        assigned.extend(Assigned { active: new, standby: standby.gets, warmup: warmup.gets });
        let state = if must_wait { MemberState::Unreleased } else { MemberState::Stable };
        Ok(Progress { epoch: target_epoch, previous_epoch, state, assigned, revoking: Assigned::default() })
    }

    /// No process has a task twice, and no task runs twice.
    fn is_active_taken(&self, task: &Task, member: &Member) -> bool {
        self.is_held(Role::Active, task, None) && !has(Mutant::TargetFreesTasks)
            || self.is_held_beside(Role::Standby, task, member)
            || self.is_held_beside(Role::Warmup, task, member)
    }

    fn is_standby_taken(&self, task: &Task, member: &Member) -> bool {
        self.is_held_beside(Role::Active, task, member)
            || self.is_held(Role::Standby, task, Some(member.process_id()))
            || self.is_held_beside(Role::Warmup, task, member)
    }

    fn is_warmup_taken(&self, task: &Task, member: &Member) -> bool {
        self.is_held(Role::Active, task, Some(member.process_id()))
            || self.is_held_beside(Role::Standby, task, member)
            || self.is_held(Role::Warmup, task, Some(member.process_id()))
    }

    /// Whether another member of the same process has the task in this role.
    fn is_held_beside(&self, role: Role, task: &Task, member: &Member) -> bool {
        !member.progress.assigned.has(role, task) && self.is_held(role, task, Some(member.process_id()))
    }
}

impl Difference {
    /// Keeps a task that was to be given. Returns whether it was.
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
) -> Difference {
    let (keeps, gives_up): (Tasks, Tasks) = has.into_iter().cloned().partition(|task| target.contains(task));
    let (taken, gets): (Tasks, Tasks) = target.difference(&keeps).cloned().partition(is_taken);
    Difference { keeps, gives_up, gets, must_wait: !taken.is_empty() }
}
