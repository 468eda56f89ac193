//! The `uniform` assignor: the members' partition counts differ by at most one, and members keep their partitions where
//! possible. With heterogeneous subscriptions, the counts are as even as the subscriptions allow.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use protocol::Uuid;

use super::{Subscriber, Subscriptions, Targets};
use crate::group::consumer::member::{Partition, Partitions};

/// The maximum number of balancing passes over all topics.
const PASSES_MAX: usize = 16;

pub(super) fn assign(group: &Subscriptions) -> Targets {
    let mut subscriptions = group.members.values().map(|member| &member.topics);
    let first = subscriptions.next();
    match subscriptions.all(|topics| Some(topics) == first) {
        true => assign_homogeneous(group),
        false => assign_heterogeneous(group),
    }
}

/// Returns the partitions that each member keeps, and the unassigned ones. Of two previous owners, the first wins.
fn keep(group: &Subscriptions) -> (Targets, Partitions) {
    let partitions = group.topics.iter().flat_map(|(topic, count)| (0..*count).map(|index| (*topic, index)));
    let mut free: Partitions = partitions.collect();
    let kept = |(member_id, member): (&Arc<str>, &Subscriber)| {
        let had = member.target.iter().filter(|(topic, _)| member.topics.contains(topic));
        (member_id.clone(), had.copied().filter(|partition| free.remove(partition)).collect())
    };
    let targets = group.members.iter().map(kept).collect();
    (targets, free)
}

fn assign_homogeneous(group: &Subscriptions) -> Targets {
    let (mut targets, free) = keep(group);
    let partitions = group.topics.values().map(|count| *count as usize).sum::<usize>();
    let count = group.members.len().max(1);
    let (quota, mut one_more) = (partitions / count, partitions % count);
    let mut cut = Vec::new();
    for target in targets.values_mut().filter(|target| target.len() > quota) {
        let mut kept = quota;
        if one_more > 0 {
            (kept, one_more) = (quota + 1, one_more - 1);
        }
        if let Some(surplus) = target.iter().nth(kept).copied() {
            cut.extend(target.split_off(&surplus));
        }
    }
    let mut unassigned = free.into_iter().chain(cut);
    for target in targets.values_mut().filter(|target| target.len() <= quota) {
        let missing = quota - target.len();
        target.extend(unassigned.by_ref().take(missing));
    }
    // The remaining partitions go to members that are exactly at the quota, one each.
    for target in targets.values_mut().filter(|target| target.len() == quota) {
        target.extend(unassigned.next());
    }
    debug_assert!(unassigned.next().is_none(), "the quotas add up to all partitions");
    targets
}

fn assign_heterogeneous(group: &Subscriptions) -> Targets {
    let (mut targets, free) = keep(group);
    let subscribers = group.subscribers();
    // Assign the topics with the most partitions per subscriber first, since they leave the least choice.
    let mut topics: Vec<Uuid> = subscribers.keys().copied().collect();
    topics.sort_by_key(|topic| {
        let (partitions, members) = (group.topics[topic] as usize, subscribers[topic].len());
        (std::cmp::Reverse(partitions / members), members, *topic)
    });
    for topic in &topics {
        let mut by_load = ByLoad::of(&targets, &subscribers[topic]);
        for partition in free.range((*topic, 0)..=(*topic, i32::MAX)) {
            let (load, member_id) = by_load.0.pop_first().expect("every topic has a subscriber");
            targets.get_mut(&member_id).expect("every member is in it").insert(*partition);
            by_load.0.insert((load + 1, member_id));
        }
    }
    for _ in 0..PASSES_MAX {
        let moved = topics.iter().filter(|topic| even_out(&mut targets, **topic, &subscribers[*topic])).count();
        if moved == 0 {
            break;
        }
    }
    targets
}

/// The subscribers of a topic, the least loaded first.
struct ByLoad(BTreeSet<(usize, Arc<str>)>);

impl ByLoad {
    fn of(targets: &Targets, members: &[&Arc<str>]) -> ByLoad {
        ByLoad(members.iter().map(|member_id| (targets[*member_id].len(), Arc::clone(member_id))).collect())
    }
}

/// Moves partitions of a topic from the most loaded members to the least loaded. Returns whether any partition moved.
fn even_out(targets: &mut Targets, topic: Uuid, members: &[&Arc<str>]) -> bool {
    let mut by_load = ByLoad::of(targets, members);
    let mut of_topic: BTreeMap<Arc<str>, Vec<Partition>> = BTreeMap::new();
    for member_id in members {
        let partitions = targets[*member_id].range((topic, 0)..=(topic, i32::MAX));
        of_topic.insert(Arc::clone(member_id), partitions.copied().collect());
    }
    let mut moved = false;
    loop {
        let most = by_load.0.iter().rev().find(|(_, member_id)| !of_topic[member_id].is_empty()).cloned();
        let Some(((most, from), (least, to))) = most.zip(by_load.0.first().cloned()) else { return moved };
        if most <= least + 1 {
            return moved;
        }
        let partition = of_topic.get_mut(&from).and_then(Vec::pop).expect("it was found to have one");
        targets.get_mut(&from).expect("every member is in it").remove(&partition);
        targets.get_mut(&to).expect("every member is in it").insert(partition);
        of_topic.get_mut(&to).expect("it subscribes to the topic").push(partition);
        by_load.0.remove(&(most, from.clone()));
        by_load.0.remove(&(least, to.clone()));
        by_load.0.extend([(most - 1, from), (least + 1, to)]);
        moved = true;
    }
}
