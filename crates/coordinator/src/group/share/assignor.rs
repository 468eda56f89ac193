//! The `simple` assignor of share groups. Each partition is shared by as few members as is needed to give every member
//! a partition. Assignments are balanced, and sticky where the balance allows.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Uuid;

use super::group::Partitions;

pub(super) const NAME: &str = "simple";

/// A member's subscription and its previous target assignment.
#[derive(Clone, Debug, Default)]
pub(super) struct Subscriber {
    /// The member's subscribed topics that exist.
    pub topics: BTreeSet<Uuid>,
    pub target: Arc<Partitions>,
}

pub(super) type Subscribers = BTreeMap<Arc<str>, Subscriber>;
pub(super) type Targets = BTreeMap<Arc<str>, Partitions>;

/// Computes the target assignment from `assignable`, the partitions with initialized share state. Every member is in
/// the result, even if it gets nothing.
pub(super) fn assign(members: &Subscribers, assignable: &Partitions) -> Targets {
    let mut targets: Targets = members.keys().map(|member_id| (member_id.clone(), Partitions::new())).collect();
    let mut subscriptions = members.values().map(|member| &member.topics);
    let first = subscriptions.next();
    if subscriptions.all(|topics| Some(topics) == first) {
        let wanted = |(topic, _): &&(Uuid, i32)| first.is_some_and(|topics| topics.contains(topic));
        let partitions: Vec<_> = assignable.iter().filter(wanted).copied().collect();
        distribute(&partitions, &members.iter().collect::<Vec<_>>(), &mut targets);
        return targets;
    }
    // With heterogeneous subscriptions, each topic is distributed separately among its subscribers.
    let topics: BTreeSet<Uuid> = members.values().flat_map(|member| &member.topics).copied().collect();
    for topic in topics {
        let partitions: Vec<_> = assignable.range((topic, i32::MIN)..=(topic, i32::MAX)).copied().collect();
        let subscribers: Vec<_> = members.iter().filter(|(_, member)| member.topics.contains(&topic)).collect();
        distribute(&partitions, &subscribers, &mut targets);
    }
    targets
}

/// Distributes partitions among `members`, which must not be empty, and adds them to `targets`.
fn distribute(partitions: &[(Uuid, i32)], members: &[(&Arc<str>, &Subscriber)], targets: &mut Targets) {
    let (places, count) = (partitions.len(), members.len());
    if places == 0 {
        return;
    }
    let sharers = count.div_ceil(places);
    // The members' capacities add up to `sharers` times the number of partitions.
    let room_of = |member: usize| {
        let up_to = |members: usize| (sharers * places * members).div_ceil(count);
        up_to(member + 1) - up_to(member)
    };
    let mut missing: BTreeMap<(Uuid, i32), usize> = partitions.iter().map(|partition| (*partition, sharers)).collect();
    let mut open: Vec<(usize, Partitions)> = Vec::with_capacity(count);
    for (index, (_, member)) in members.iter().enumerate() {
        let mut has = Partitions::new();
        for partition in member.target.iter() {
            if has.len() == room_of(index) {
                break;
            }
            if let Some(missing) = missing.get_mut(partition).filter(|missing| **missing > 0) {
                *missing -= 1;
                has.insert(*partition);
            }
        }
        open.push((room_of(index), has));
    }
    // Assign round-robin, so that adjacent partitions go to different members.
    let mut next = 0;
    for (partition, missing) in missing {
        for _ in 0..missing {
            let takes = |index: &usize| {
                let (room, has) = &open[*index];
                has.len() < *room && !has.contains(&partition)
            };
            // If every member with spare capacity has the partition already, it is shared by one member fewer.
            let Some(taker) = (next..count).chain(0..next).find(takes) else { break };
            open[taker].1.insert(partition);
            next = (taker + 1) % count;
        }
    }
    for ((member_id, _), (_, has)) in members.iter().zip(open) {
        targets.entry(Arc::clone(member_id)).or_default().extend(has);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TOPICS: [Uuid; 2] = [Uuid([1; 16]), Uuid([2; 16])];

    fn partitions(counts: [i32; 2]) -> Partitions {
        TOPICS.iter().zip(counts).flat_map(|(topic, count)| (0..count).map(|index| (*topic, index))).collect()
    }

    fn members(count: usize, topics: &[Uuid], before: &Targets) -> Subscribers {
        let member = |index: usize| {
            let id: Arc<str> = format!("m{index:03}").into();
            let target = Arc::new(before.get(&id).cloned().unwrap_or_default());
            (id, Subscriber { topics: topics.iter().copied().collect(), target })
        };
        (0..count).map(member).collect()
    }

    fn sizes(targets: &Targets) -> Vec<usize> {
        targets.values().map(Partitions::len).collect()
    }

    fn sharers(targets: &Targets, partition: (Uuid, i32)) -> usize {
        targets.values().filter(|target| target.contains(&partition)).count()
    }

    #[test]
    fn everybody_has_as_much_as_the_others_and_every_partition_has_somebody() {
        for (count, counts) in
            [(1, [4, 0]), (2, [4, 0]), (3, [4, 0]), (3, [2, 0]), (7, [3, 0]), (5, [3, 4]), (200, [7, 0])]
        {
            let all = partitions(counts);
            let targets = assign(&members(count, &TOPICS, &Targets::new()), &all);
            let (least, most) = (sizes(&targets).into_iter().min(), sizes(&targets).into_iter().max());
            assert!(most <= least.map(|least| least + 1), "{count} members, {counts:?}: {:?}", sizes(&targets));
            assert!(least > Some(0), "{count} members, {counts:?}");
            for partition in all.iter().copied() {
                let expected = count.div_ceil(all.len());
                assert_eq!(sharers(&targets, partition), expected, "{count} members, {counts:?}, {partition:?}");
            }
        }
    }

    #[test]
    fn who_stays_keeps_what_it_had_as_far_as_it_is_even() {
        let all = partitions([6, 0]);
        let two = assign(&members(2, &TOPICS, &Targets::new()), &all);
        assert_eq!(assign(&members(2, &TOPICS, &two), &all), two, "nothing has changed, so nothing moves");
        let three = assign(&members(3, &TOPICS, &two), &all);
        assert_eq!(sizes(&three), [2, 2, 2]);
        for (member_id, before) in &two {
            assert!(three[member_id].is_subset(before), "{member_id} gave one up and got none");
        }
    }

    #[test]
    fn only_what_is_wanted_and_has_a_state_is_given() {
        let mut mixed = members(2, &TOPICS, &Targets::new());
        mixed.first_entry().expect("there are two").get_mut().topics.remove(&TOPICS[1]);
        let targets = assign(&mixed, &partitions([2, 3]));
        let of = |member: &str, topic: Uuid| targets[member].iter().filter(|(one, _)| *one == topic).count();
        assert_eq!((of("m000", TOPICS[0]), of("m001", TOPICS[0])), (1, 1));
        assert_eq!((of("m000", TOPICS[1]), of("m001", TOPICS[1])), (0, 3));
        assert_eq!(sizes(&assign(&mixed, &Partitions::new())), [0, 0]);
        assert_eq!(assign(&Subscribers::new(), &partitions([2, 3])), Targets::new());
    }
}
