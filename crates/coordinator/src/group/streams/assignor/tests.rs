use super::*;

/// A test group. Members are given as `id/process`, and subtopologies with an odd number are stateful.
struct ClassicGroup {
    members: Vec<(&'static str, &'static str)>,
    subtopologies: Vec<(&'static str, i32)>,
    standby_replicas: usize,
    assigned: BTreeMap<&'static str, AssignedTasks>,
    offsets: BTreeMap<&'static str, BTreeMap<Task, i64>>,
}

impl ClassicGroup {
    fn new(members: &[&'static str], subtopologies: &[(&'static str, i32)], standby_replicas: usize) -> ClassicGroup {
        let members = members.iter().map(|member| member.split_once('/').expect("id/process"));
        ClassicGroup {
            members: members.collect(),
            subtopologies: subtopologies.to_vec(),
            standby_replicas,
            assigned: BTreeMap::new(),
            offsets: BTreeMap::new(),
        }
    }

    fn assign(&self) -> Targets {
        let nothing = AssignedTasks::default();
        let members = self.members.iter().map(|(id, process_id)| {
            let assigned = self.assigned.get(id).unwrap_or(&nothing);
            (Arc::from(*id), MemberSpec { process_id, assigned, offsets: self.offsets.get(id) })
        });
        let has_state = |id: &str| id.ends_with(['1', '3', '5', '7', '9']);
        let subtopologies = self.subtopologies.iter().map(|(id, count)| (Arc::from(*id), (*count, has_state(id))));
        let (members, subtopologies) = (members.collect(), subtopologies.collect());
        AssignorInput { members, subtopologies, standby_replicas: self.standby_replicas }.assign()
    }

    /// Makes the target assignment the members' current assignment.
    fn after(&mut self, targets: &Targets) {
        for (id, _) in &self.members {
            let Some(target) = targets.get(*id) else { continue };
            let active = target.active.iter().map(|task| (task.clone(), 1)).collect();
            let assigned = AssignedTasks { active, standby: target.standby.clone(), ..AssignedTasks::default() };
            self.assigned.insert(id, assigned);
        }
    }
}

fn sizes(targets: &Targets) -> Vec<(usize, usize)> {
    targets.values().map(|target| (target.active.len(), target.standby.len())).collect()
}

#[test]
fn tasks_are_shared_out_evenly() {
    let group = ClassicGroup::new(&["a/p", "b/q", "c/r"], &[("0", 4), ("2", 3)], 1);
    assert_eq!(sizes(&group.assign()), [(3, 0), (2, 0), (2, 0)], "without state there is nothing to copy");
    let alone = ClassicGroup::new(&["a/p"], &[("0", 4)], 0);
    assert_eq!(sizes(&alone.assign()), [(4, 0)]);
}

#[test]
fn who_has_a_task_keeps_it_and_a_new_member_gets_its_share() {
    let mut group = ClassicGroup::new(&["a/p", "b/q"], &[("0", 6)], 0);
    let first = group.assign();
    group.after(&first);
    assert_eq!(group.assign(), first, "nothing has changed");
    group.members.push(("c", "r"));
    let second = group.assign();
    assert_eq!(sizes(&second), [(2, 0), (2, 0), (2, 0)]);
    for id in ["a", "b"] {
        assert!(second[id].active.is_subset(&first[id].active), "{id} gets nothing that it had not");
    }
}

#[test]
fn standby_tasks_are_on_other_processes() {
    let group = ClassicGroup::new(&["a/p", "b/p", "c/q"], &[("1", 4)], 2);
    let targets = group.assign();
    let mut places = BTreeSet::new();
    for (id, process) in &group.members {
        for task in targets[*id].active.iter().chain(&targets[*id].standby) {
            assert!(places.insert((*process, task)), "{process} has {task:?} twice: {targets:?}");
        }
    }
    assert_eq!(places.len(), 8, "two processes have no place for three");
}

#[test]
fn a_task_goes_to_who_has_its_state() {
    let mut group = ClassicGroup::new(&["a/p", "b/q", "c/r"], &[("1", 3)], 1);
    let first = group.assign();
    group.after(&first);
    let lost = first["a"].active.first().expect("one each").clone();
    let keeper = ["b", "c"].into_iter().find(|id| first[*id].standby.contains(&lost)).expect("there is a copy");
    group.members.remove(0);
    assert!(group.assign()[keeper].active.contains(&lost));
}

#[test]
fn among_members_with_leftover_state_the_most_advanced_gets_the_task() {
    let mut group = ClassicGroup::new(&["a/p", "b/q"], &[("1", 1)], 0);
    let task: Task = (Arc::from("1"), 0);
    group.offsets.insert("a", BTreeMap::from([(task.clone(), 5)]));
    group.offsets.insert("b", BTreeMap::from([(task.clone(), 9)]));
    assert!(group.assign()["b"].active.contains(&task));
}
