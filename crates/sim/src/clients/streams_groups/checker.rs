//! Tracks the tasks and committed offsets of a streams group. No task may run on two members or be assigned twice in
//! one epoch, and committed offsets must persist. Classic and consumer groups use it too, with partitions as tasks.
use std::collections::{BTreeMap, BTreeSet};

use env::Instant;

/// A task is identified by its subtopology and partition.
pub type Task = (String, i32);

#[derive(Clone, Copy, Debug, Default, Eq, PartialEq)]
pub struct StreamsGroupCounts {
    /// How often a member was given a task that it did not have.
    pub tasks_taken: u64,
    pub members: u64,
    /// How often a member was fenced.
    pub fenced: u64,
    pub commits: u64,
}

impl std::ops::AddAssign for StreamsGroupCounts {
    fn add_assign(&mut self, other: Self) {
        self.tasks_taken += other.tasks_taken;
        self.members += other.members;
        self.fenced += other.fenced;
        self.commits += other.commits;
    }
}

#[derive(Debug, Default)]
struct MemberTasks {
    tasks: BTreeSet<Task>,
    /// The time at which the member's session expires, as far as the member knows.
    until: Instant,
}

/// The highest offsets sent and acknowledged in commits for one partition.
#[derive(Clone, Copy, Debug, Default)]
struct CommittedOffsets {
    sent: i64,
    acknowledged: i64,
}

#[derive(Default)]
pub struct TaskChecker {
    runners: BTreeMap<String, MemberTasks>,
    /// For each member epoch and task, the member to which the task was assigned.
    given: BTreeMap<(i32, Task), String>,
    committed: BTreeMap<i32, CommittedOffsets>,
    pub counts: StreamsGroupCounts,
}

impl TaskChecker {
    /// Records the member's tasks, including those being revoked, and checks that no other live member runs them. A
    /// member whose session has expired runs none.
    pub fn runs(&mut self, member: &str, tasks: &BTreeSet<Task>, until: Instant, now: Instant) {
        let is_other = |other: &String, runner: &MemberTasks| other != member && runner.until > now && until > now;
        for (other, runner) in self.runners.iter().filter(|(other, runner)| is_other(other, runner)) {
            let both = tasks.intersection(&runner.tasks).next();
            assert!(
                both.is_none(),
                "{both:?} runs on {member} and on {other}, which has a session until {:?}",
                runner.until
            );
        }
        let runner = self.runners.entry(member.to_owned()).or_default();
        self.counts.tasks_taken += tasks.difference(&runner.tasks).count() as u64;
        (runner.tasks, runner.until) = (tasks.clone(), until);
    }

    /// Records the member's assignment in this epoch, and checks that no other member got the same tasks in it.
    pub fn record_assignment(&mut self, member: &str, epoch: i32, tasks: &BTreeSet<Task>) {
        for task in tasks {
            let owner = self.given.entry((epoch, task.clone())).or_insert_with(|| member.to_owned());
            assert_eq!(owner, member, "two members were given {task:?} in epoch {epoch}");
        }
    }

    /// The highest epoch in which the task was assigned, or 0.
    pub fn last_epoch_of(&self, task: &Task) -> i32 {
        self.given.keys().rev().find(|(_, given)| given == task).map_or(0, |(epoch, _)| *epoch)
    }

    pub fn stops(&mut self, member: &str) {
        self.runners.remove(member);
    }

    pub fn running(&self, now: Instant) -> BTreeSet<Task> {
        let live = self.runners.values().filter(|runner| runner.until > now);
        live.flat_map(|runner| runner.tasks.iter().cloned()).collect()
    }

    /// Returns the next offset to commit, which is higher than all before.
    pub fn commits(&mut self, partition: i32) -> i64 {
        let committed = self.committed.entry(partition).or_default();
        committed.sent += 1;
        committed.sent
    }

    pub fn has_committed(&mut self, partition: i32, offset: i64) {
        let committed = self.committed.entry(partition).or_default();
        committed.acknowledged = offset.max(committed.acknowledged);
        self.counts.commits += 1;
    }

    /// The highest acknowledged commit, below which the group's offset must not fall.
    pub fn committed(&self, partition: i32) -> i64 {
        self.committed.get(&partition).map_or(0, |committed| committed.acknowledged)
    }

    /// Checks a fetched offset, where -1 means none. `least` was the highest acknowledged commit when the request was
    /// sent.
    pub fn check_offset(&self, partition: i32, offset: i64, least: i64) {
        let most = self.committed.get(&partition).map_or(0, |committed| committed.sent);
        assert!(
            (least..=most).contains(&offset.max(0)),
            "the offset of partition {partition} is {offset}, and {least} was acknowledged, {most} sent"
        );
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;

    fn tasks(partitions: std::ops::Range<i32>) -> BTreeSet<Task> {
        partitions.map(|partition| ("0".to_owned(), partition)).collect()
    }

    fn at(seconds: u64) -> Instant {
        Instant(0) + Duration::from_secs(seconds)
    }

    #[test]
    fn a_task_moves_once_its_member_has_stopped_it_or_is_gone() {
        let mut checker = TaskChecker::default();
        checker.runs("a", &tasks(0..3), at(3), at(0));
        checker.runs("a", &tasks(0..2), at(4), at(1));
        checker.runs("b", &tasks(2..3), at(4), at(1));
        checker.runs("c", &tasks(0..2), at(7), at(4));
        checker.stops("c");
        checker.runs("d", &tasks(0..2), at(8), at(5));
        assert_eq!(checker.running(at(5)), tasks(0..2));
    }

    #[test]
    #[should_panic(expected = "runs on b and on a")]
    fn a_task_that_runs_twice_is_noticed() {
        let mut checker = TaskChecker::default();
        checker.runs("a", &tasks(0..3), at(3), at(0));
        checker.runs("b", &tasks(2..3), at(4), at(1));
    }

    #[test]
    #[should_panic(expected = "in epoch 2")]
    fn two_who_are_given_one_task_in_one_epoch_are_noticed() {
        let mut checker = TaskChecker::default();
        checker.record_assignment("a", 2, &tasks(0..3));
        checker.record_assignment("b", 3, &tasks(0..3));
        checker.record_assignment("b", 2, &tasks(0..1));
    }

    #[test]
    #[should_panic(expected = "is 1, and 2 was acknowledged")]
    fn an_offset_that_goes_back_is_noticed() {
        let mut checker = TaskChecker::default();
        assert_eq!([checker.commits(0), checker.commits(0)], [1, 2]);
        checker.has_committed(0, 2);
        checker.check_offset(0, 2, checker.committed(0));
        checker.check_offset(0, 1, checker.committed(0));
    }
}
