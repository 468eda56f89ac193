use super::*;

/// Builds an assignor's input from members with their topics, and topics with their partition counts.
fn group(members: &[(&str, &[u8])], topics: &[(u8, i32)]) -> Subscriptions {
    let members = members.iter().map(|(member_id, topics)| {
        let topics = Arc::new(topics.iter().map(|topic| Uuid([*topic; 16])).collect());
        (Arc::from(*member_id), Subscriber { topics, ..Subscriber::default() })
    });
    let topics = topics.iter().map(|(topic, count)| (Uuid([*topic; 16]), *count));
    Subscriptions { members: members.collect(), topics: topics.collect() }
}

/// Returns the same group with `targets` as its previous target assignment.
fn after(mut group: Subscriptions, targets: &Targets) -> Subscriptions {
    for (member_id, member) in &mut group.members {
        member.target = Arc::new(targets.get(member_id).cloned().unwrap_or_default());
    }
    group
}

fn sizes(targets: &Targets) -> Vec<usize> {
    targets.values().map(Partitions::len).collect()
}

fn moves(before: &Targets, after: &Targets) -> usize {
    after.iter().map(|(member_id, target)| before.get(member_id).map_or(0, |had| had.difference(target).count())).sum()
}

/// Asserts that every subscribed partition has exactly one owner, and that the owner subscribes to its topic.
fn check(group: &Subscriptions, targets: &Targets) {
    let mut assigned = Partitions::new();
    for (member_id, target) in targets {
        for partition in target {
            assert!(assigned.insert(*partition), "{partition:?} has two owners");
            assert!(group.members[member_id].topics.contains(&partition.0), "{member_id} does not want {partition:?}");
        }
    }
    let wanted = group.topics.values().map(|count| *count as usize).sum::<usize>();
    assert_eq!(assigned.len(), wanted);
}

#[test]
fn range_splits_equal_topics_alike() {
    let group = group(&[("a", &[1, 2]), ("b", &[1, 2]), ("c", &[1, 2])], &[(1, 7), (2, 7)]);
    let targets = Assignor::Range.assign(&group);
    check(&group, &targets);
    assert_eq!(sizes(&targets), [6, 4, 4]);
    for target in targets.values() {
        let of = |topic| target.iter().filter(move |(id, _)| *id == Uuid([topic; 16])).map(|(_, index)| *index);
        assert!(of(1).eq(of(2)));
    }
}

#[test]
fn range_puts_static_members_first() {
    let mut group = group(&[("a", &[1]), ("b", &[1])], &[(1, 3)]);
    group.members.get_mut("b").expect("it is there").instance_id = Some("i".to_owned());
    assert_eq!(sizes(&Assignor::Range.assign(&group)), [1, 2]);
}

#[test]
fn uniform_moves_no_more_than_it_must() {
    let two = group(&[("a", &[1, 2]), ("b", &[1, 2])], &[(1, 5), (2, 4)]);
    let first = Assignor::Uniform.assign(&two);
    check(&two, &first);
    assert_eq!(sizes(&first), [5, 4]);
    assert_eq!(Assignor::Uniform.assign(&after(two, &first)), first, "nothing has changed, and something moves");

    let three = after(group(&[("a", &[1, 2]), ("b", &[1, 2]), ("c", &[1, 2])], &[(1, 5), (2, 4)]), &first);
    let second = Assignor::Uniform.assign(&three);
    check(&three, &second);
    assert_eq!((sizes(&second), moves(&first, &second)), (vec![3, 3, 3], 3));

    // B leaves and its partitions are redistributed. No other member loses a partition.
    let left = after(group(&[("a", &[1, 2]), ("c", &[1, 2])], &[(1, 5), (2, 4)]), &second);
    let third = Assignor::Uniform.assign(&left);
    check(&left, &third);
    assert_eq!((sizes(&third), moves(&second, &third)), (vec![5, 4], 0));
}

#[test]
fn uniform_is_as_even_as_subscriptions_let_it_be() {
    // Only B can take topic 2, so A and C share topic 1.
    let mixed = group(&[("a", &[1]), ("b", &[1, 2]), ("c", &[1])], &[(1, 6), (2, 4)]);
    let targets = Assignor::Uniform.assign(&mixed);
    check(&mixed, &targets);
    assert_eq!(sizes(&targets), [3, 4, 3]);
    assert_eq!(Assignor::Uniform.assign(&after(mixed, &targets)), targets, "nothing has changed, and something moves");

    // C joins later, and the load is balanced again.
    let two = group(&[("a", &[1]), ("b", &[1, 2])], &[(1, 9), (2, 1)]);
    let first = Assignor::Uniform.assign(&two);
    assert_eq!(sizes(&first), [5, 5]);
    let three = after(group(&[("a", &[1]), ("b", &[1, 2]), ("c", &[1])], &[(1, 9), (2, 1)]), &first);
    let second = Assignor::Uniform.assign(&three);
    check(&three, &second);
    assert_eq!(sizes(&second).iter().max(), Some(&4));
}

#[test]
fn empty_groups_and_subscriptions_are_handled() {
    for assignor in [Assignor::Range, Assignor::Uniform] {
        assert_eq!(assignor.assign(&Subscriptions::default()), Targets::new());
        assert_eq!(sizes(&assignor.assign(&group(&[("a", &[]), ("b", &[])], &[]))), [0, 0]);
        assert_eq!(sizes(&assignor.assign(&group(&[("a", &[1]), ("b", &[])], &[(1, 2)]))), [2, 0]);
    }
}
