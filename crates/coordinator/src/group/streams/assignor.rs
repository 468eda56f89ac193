//! The sticky task assignor, like Kafka's `StickyTaskAssignor`: a pure function that spreads tasks evenly while
//! minimizing state restoration. Where Kafka's order is unspecified, the smallest id comes first.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use super::tasks::{AssignedTasks, Task, TaskSet};

/// The input of the assignor.
#[derive(Debug, Default)]
pub(super) struct AssignorInput<'a> {
    /// The task count of each subtopology, and whether it is stateful.
    pub subtopologies: BTreeMap<Arc<str>, (i32, bool)>,
    pub members: BTreeMap<Arc<str>, MemberSpec<'a>>,
    pub standby_replicas: usize,
}

#[derive(Debug)]
pub(super) struct MemberSpec<'a> {
    pub process_id: &'a str,
    pub assigned: &'a AssignedTasks,
    /// The changelog offset that the member reports for each task's state.
    pub offsets: Option<&'a BTreeMap<Task, i64>>,
}

pub(super) type Targets = BTreeMap<Arc<str>, TaskSet>;

/// The index of a member in [`Assignment::members`].
type MemberIndex = usize;
/// The sort key of a member that has a task's state: assigned standbys come first, then the highest offsets.
type StandbyRank = (bool, std::cmp::Reverse<i64>, MemberIndex);

struct Member {
    id: Arc<str>,
    process: usize,
    tasks: usize,
    target: TaskSet,
}

#[derive(Default)]
struct Process {
    members: Vec<MemberIndex>,
    tasks: BTreeSet<Task>,
    /// The number of tasks assigned to the process. A task that is assigned twice counts twice.
    count: usize,
}

impl Process {
    /// The process's tasks per member, as a fixed-point number with 32 fractional bits.
    fn load(&self) -> u64 {
        ((self.count as u64) << 32) / self.members.len().max(1) as u64
    }
}

/// The maximum number of tasks per member. When a member reaches it, it is recomputed for the other members.
struct Quota {
    tasks: usize,
    members: usize,
    per_member: usize,
}

impl Quota {
    fn new(tasks: usize, members: usize) -> Quota {
        let per_member = if members == 0 { 0 } else { tasks.div_ceil(members) };
        Quota { tasks, members, per_member }
    }

    fn given(&mut self, count: usize) {
        if count == self.per_member {
            *self = Quota::new(self.tasks.saturating_sub(count), self.members.saturating_sub(1));
        }
    }
}

struct Assignment {
    members: Vec<Member>,
    processes: Vec<Process>,
    /// The indexes of all processes, ordered by load.
    by_load: BTreeSet<(u64, usize)>,
    active: Quota,
    all: Quota,
}

impl AssignorInput<'_> {
    pub fn assign(&self) -> Targets {
        let mut assignment = Assignment::new(self);
        let places: BTreeMap<&str, MemberIndex> =
            self.members.keys().enumerate().map(|(place, id)| (&**id, place)).collect();
        let mut owners: BTreeMap<&Task, MemberIndex> = BTreeMap::new();
        for (id, worker) in &self.members {
            owners.extend(worker.assigned.active.keys().map(|task| (task, places[&**id])));
        }
        let standbys = self.standbys(&places);
        assignment.assign_active(self.tasks(false), &owners, &standbys);
        if self.standby_replicas > 0 {
            assignment.assign_standby(self.tasks(true), self.standby_replicas, &owners, &standbys);
        }
        assignment.members.into_iter().map(|member| (member.id, member.target)).collect()
    }

    fn tasks(&self, with_state: bool) -> Vec<Task> {
        let subtopologies = self.subtopologies.iter().filter(|(_, (_, has_state))| *has_state || !with_state);
        subtopologies.flat_map(|(id, (count, _))| (0..*count).map(|partition| (id.clone(), partition))).collect()
    }

    /// The members that have local state for each task: assigned standbys first, then by descending offset.
    fn standbys(&self, places: &BTreeMap<&str, MemberIndex>) -> BTreeMap<&Task, Vec<MemberIndex>> {
        let mut ranked: BTreeMap<&Task, Vec<StandbyRank>> = BTreeMap::new();
        for (id, worker) in &self.members {
            let place = places[&**id];
            let offset = |task: &Task| worker.offsets.and_then(|offsets| offsets.get(task)).copied();
            for task in &worker.assigned.standby {
                let rank = (false, std::cmp::Reverse(offset(task).unwrap_or(0)), place);
                ranked.entry(task).or_default().push(rank);
            }
            for (task, offset) in worker.offsets.into_iter().flatten() {
                if !worker.assigned.standby.contains(task) {
                    ranked.entry(task).or_default().push((true, std::cmp::Reverse(*offset), place));
                }
            }
        }
        let standbys = ranked.into_iter().map(|(task, mut ranks)| {
            ranks.sort_unstable();
            (task, ranks.into_iter().map(|(.., place)| place).collect())
        });
        standbys.collect()
    }
}

impl Assignment {
    fn new(work: &AssignorInput<'_>) -> Assignment {
        let (mut members, mut processes) = (Vec::new(), Vec::<Process>::new());
        let mut known: BTreeMap<&str, usize> = BTreeMap::new();
        for (id, worker) in &work.members {
            let process = *known.entry(worker.process_id).or_insert_with(|| {
                processes.push(Process::default());
                processes.len() - 1
            });
            processes[process].members.push(members.len());
            members.push(Member { id: id.clone(), process, tasks: 0, target: TaskSet::default() });
        }
        let (active, with_state) = (work.tasks(false).len(), work.tasks(true).len());
        Assignment {
            by_load: (0..processes.len()).map(|process| (0, process)).collect(),
            active: Quota::new(active, members.len()),
            all: Quota::new(active + with_state * work.standby_replicas, members.len()),
            members,
            processes,
        }
    }

    fn give(&mut self, place: MemberIndex, task: &Task, is_active: bool) {
        let member = &mut self.members[place];
        let process = &mut self.processes[member.process];
        self.by_load.remove(&(process.load(), member.process));
        process.tasks.insert(task.clone());
        process.count += 1;
        self.by_load.insert((process.load(), member.process));
        member.tasks += 1;
        let tasks = if is_active { &mut member.target.active } else { &mut member.target.standby };
        tasks.insert(task.clone());
        if is_active {
            self.active.given(member.tasks);
        }
        self.all.given(member.tasks);
    }

    fn has(&self, place: MemberIndex, task: &Task) -> bool {
        self.processes[self.members[place].process].tasks.contains(task)
    }

    /// Finds the member with the fewest tasks in the least loaded eligible process.
    fn least_loaded(&self, is_possible: impl Fn(&Process) -> bool) -> Option<MemberIndex> {
        let mut processes = self.by_load.iter().map(|(_, process)| &self.processes[*process]);
        let process = processes.find(|process| is_possible(process))?;
        process.members.iter().copied().min_by_key(|place| self.members[*place].tasks)
    }

    /// Picks the first eligible member, unless a later one has both fewer tasks and a less loaded process.
    fn least_loaded_of(
        &self,
        places: &[MemberIndex],
        is_possible: impl Fn(MemberIndex) -> bool,
    ) -> Option<MemberIndex> {
        let load = |place: MemberIndex| (self.processes[self.members[place].process].load(), self.members[place].tasks);
        let places = places.iter().copied().filter(|place| is_possible(*place));
        places.reduce(|best, place| {
            let (process, member) = load(place);
            let (process_of_best, best_member) = load(best);
            if process < process_of_best && member < best_member { place } else { best }
        })
    }

    /// Assigns each active task to its previous owner, else to a member with its state, else to the least loaded one.
    fn assign_active(
        &mut self,
        mut tasks: Vec<Task>,
        owners: &BTreeMap<&Task, MemberIndex>,
        standbys: &BTreeMap<&Task, Vec<MemberIndex>>,
    ) {
        tasks.sort_by(|(left_id, left), (right_id, right)| (left, left_id).cmp(&(right, right_id)));
        tasks.retain(|task| {
            let runner = owners.get(task).filter(|place| self.members[**place].tasks < self.active.per_member);
            runner.inspect(|place| self.give(**place, task, true)).is_none()
        });
        tasks.retain(|task| {
            let keeper = standbys.get(task).and_then(|places| self.least_loaded_of(places, |_| true));
            let keeper = keeper.filter(|place| self.members[*place].tasks < self.active.per_member);
            keeper.inspect(|place| self.give(*place, task, true)).is_none()
        });
        tasks.sort();
        for task in tasks {
            let place = self.least_loaded(|_| true).expect("a group that is assigned tasks has members");
            self.give(place, &task, true);
        }
    }

    /// Assigns standby tasks to processes that do not have the task yet, as far as there are such processes.
    fn assign_standby(
        &mut self,
        mut tasks: Vec<Task>,
        replicas: usize,
        owners: &BTreeMap<&Task, MemberIndex>,
        standbys: &BTreeMap<&Task, Vec<MemberIndex>>,
    ) {
        tasks.sort_by(|(left_id, left), (right_id, right)| (right, right_id).cmp(&(left, left_id)));
        let mut left = Vec::new();
        for task in tasks {
            for given in 0..replicas {
                let has_room = |place: &MemberIndex| self.members[*place].tasks < self.all.per_member;
                let runner = owners.get(&task).copied().filter(|place| !self.has(*place, &task)).filter(has_room);
                let keeper = || {
                    let standbys = standbys.get(&task)?;
                    self.least_loaded_of(standbys, |place| !self.has(place, &task)).filter(has_room)
                };
                match runner.or_else(keeper) {
                    Some(place) => self.give(place, &task, false),
                    None => {
                        left.push((task.clone(), replicas - given));
                        break;
                    }
                }
            }
        }
        left.sort_by(|left, right| right.cmp(left));
        for (task, replicas) in left {
            for _ in 0..replicas {
                let Some(place) = self.least_loaded(|process| !process.tasks.contains(&task)) else { break };
                self.give(place, &task, false);
            }
        }
    }
}

#[cfg(test)]
mod tests;
