//! What holds for every plan, checked on random clusters without the planner's own bookkeeping.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use balancer::cluster_model::{Mobility, Reassignment};
use balancer::plan::{Balance, Move, Reason};

use crate::cluster::{Cluster, MIB, Random, bytes_of, grown_cluster, lower_bound};
use crate::random_clusters::{random_cluster, shuffle};

const SEEDS: u64 = 200;
const ROUNDS_MAX: usize = 400;

macro_rules! require {
    ($condition:expr, $($message:tt)*) => {
        if !$condition {
            return Err(format!($($message)*));
        }
    };
}

#[test]
fn whole_plans_keep_the_constraints_and_come_to_rest() {
    for seed in 0..SEEDS {
        assert_eq!(run(random_cluster(seed), usize::MAX, usize::MAX), Ok(()), "seed {seed}");
    }
}

#[test]
fn plans_come_to_rest_if_each_round_begins_three_moves_and_ends_two() {
    for seed in 0..SEEDS {
        assert_eq!(run(random_cluster(seed), 3, 2), Ok(()), "seed {seed}");
    }
}

#[cfg(feature = "mutants")]
#[test]
fn the_properties_find_each_planted_bug() {
    use balancer::{Mutant, plant};

    for &mutant in Mutant::ALL {
        let expected = match mutant {
            Mutant::IgnoreIncomingBytes | Mutant::SpaceByBroker => "fills a directory",
            Mutant::NoHysteresis => "never comes to rest",
            Mutant::ReassignWithoutLeader => "has no leader",
        };
        plant(Some(mutant));
        let failure = (0..SEEDS).find_map(|seed| run(random_cluster(seed), 3, 2).err());
        plant(None);
        assert!(failure.as_ref().is_some_and(|failure| failure.contains(expected)), "{mutant:?}: {failure:?}");
    }
}

#[test]
fn shuffled_input_gives_the_same_plan() {
    for seed in 0..SEEDS {
        let mut cluster = random_cluster(seed);
        for planned in cluster.plan().moves.iter().take(2) {
            cluster.begin(planned);
        }
        let (mut shuffled, random) = (cluster.clone(), &mut Random(seed));
        shuffle(&mut shuffled.model.brokers, random);
        shuffle(&mut shuffled.model.topics, random);
        shuffle(&mut shuffled.model.partitions, random);
        for partition in &mut shuffled.model.partitions {
            let name = &cluster.model.topics[partition.topic].name;
            partition.topic = shuffled.model.topics.iter().position(|topic| topic.name == *name).unwrap();
        }
        assert_eq!(shuffled.plan(), cluster.plan(), "seed {seed}");
        assert_eq!(shuffled.preview(), cluster.preview(), "seed {seed}");
    }
}

#[test]
fn a_round_makes_no_move_that_the_rest_of_its_plan_would_undo() {
    for seed in 0..50 {
        let (mut cluster, random) = (Cluster::of(5), &mut Random(seed));
        cluster.goals.balance = Balance::All;
        for (topic, size_bytes) in [("full", MIB); 4].into_iter().chain([("empty", 0); 3]) {
            let mut ids = [1, 2, 3];
            shuffle(&mut ids, random);
            cluster.add_partition(topic, &ids, size_bytes);
        }
        let preview = cluster.preview().moves;
        for step in cluster.plan().moves {
            let whole = preview.iter().find(|whole| cluster.find(whole) == cluster.find(&step)).unwrap();
            let is_changed = |by: &Move, id| by.old_replicas.contains(&id) != by.new_replicas.contains(&id);
            assert!((1..=5).all(|id| !is_changed(&step, id) || is_changed(whole, id)), "{step:?} and {whole:?}");
        }
    }
}

#[test]
fn at_most_one_and_a_half_times_the_least_possible_bytes_move() {
    for seed in 0..24 {
        let brokers = [6, 9, 12][seed as usize / 4 % 3];
        let mut cluster = grown_cluster(brokers, 10, 24, if seed % 4 == 0 { 60 } else { 0 }, seed);
        match seed % 4 {
            0 => cluster.goals.balance = Balance::All,
            1 => {
                "abc".chars().for_each(|rack| cluster.add_broker().rack = Some(rack.into()));
                cluster.goals.balance = Balance::NewBrokers;
            }
            2 => cluster.lose(1),
            _ => (1..=3).for_each(|id| cluster.drain(id)),
        }
        let is_balanced = cluster.goals.balance != Balance::Off;
        let (bound, previewed) = (lower_bound::bytes_min(&cluster, is_balanced), bytes_of(&cluster.preview().moves));
        let moved = bytes_of(&cluster.settle());

        assert!(moved <= bound * 3 / 2, "seed {seed}: {moved} bytes moved, and {bound} must");
        // A balance may copy a fifth more than its preview says.
        assert!(moved <= previewed * 6 / 5, "seed {seed}: {moved} bytes moved, and the preview said {previewed}");
        let left = lower_bound::bytes_min(&cluster, is_balanced);
        assert!(left <= bound / 50, "seed {seed}: {left} of {bound} bytes have not moved");
    }
}

/// Plans in rounds, of which each begins and ends so many moves at most, and checks every plan.
fn run(mut cluster: Cluster, begun_max: usize, ended_max: usize) -> Result<(), String> {
    cluster.goals.moves_max = begun_max.saturating_mul(4);
    let mut under_way = VecDeque::new();
    for _ in 0..ROUNDS_MAX {
        let plan = cluster.plan();
        require!(plan.moves.len() <= cluster.goals.moves_max, "the plan is too long");
        if plan.moves.is_empty() && under_way.is_empty() {
            return check_rest(&cluster);
        }
        let mut all_begun = cluster.clone();
        for planned in &plan.moves {
            check_move(&all_begun, planned, plan.warnings.is_empty())?;
            all_begun.begin(planned);
            check_space(&all_begun, planned)?;
        }
        under_way.extend(plan.moves.iter().take(begun_max).map(|planned| cluster.begin(planned)));
        under_way.drain(..ended_max.min(under_way.len())).for_each(|index| cluster.finish(index));
    }
    Err("the cluster never comes to rest".into())
}

fn check_move(cluster: &Cluster, planned: &Move, must_keep_racks: bool) -> Result<(), String> {
    let partition = &cluster.model.partitions[cluster.find(planned)];
    let broker = |id: i32| &cluster.model.brokers[id as usize - 1];
    let (old, new) = (&planned.old_replicas, &planned.new_replicas);
    let added: Vec<i32> = new.iter().copied().filter(|id| !old.contains(id)).collect();
    let racks = |ids: &[i32]| ids.iter().map(|&id| &broker(id).rack).collect::<BTreeSet<_>>().len();

    require!(partition.leader.is_some(), "{planned:?} has no leader");
    require!(partition.replicas.iter().all(|replica| replica.reassignment.is_none()), "{planned:?} moves already");
    require!(partition.replicas.iter().map(|replica| &replica.broker).eq(old), "{planned:?} has wrong old replicas");
    require!(new.iter().collect::<BTreeSet<_>>().len() == old.len(), "{planned:?} changes the replication factor");
    require!(added.len() == usize::from(planned.reason != Reason::BalanceLeaders), "{planned:?} adds {added:?}");
    require!(planned.bytes == partition.size_bytes * added.len() as u64, "{planned:?} has wrong bytes");
    require!(
        racks(new) >= racks(old) || planned.reason == Reason::Heal && !must_keep_racks,
        "{planned:?} loses a rack"
    );
    for &id in &added {
        require!(broker(id).is_target && !partition.excluded_targets.contains(&id), "{planned:?} has no valid target");
        let is_share = planned.reason == Reason::Balance && cluster.goals.balance == Balance::NewBrokers;
        require!(broker(id).is_new || !is_share, "{planned:?} goes to an old broker");
    }
    let may_move = match partition.mobility {
        Mobility::Free => true,
        Mobility::RecentlyMoved => {
            planned.reason <= Reason::RepairRacks
                || added.first().map_or(broker(new[0]).is_new || broker(old[0]).is_new, |&id| broker(id).is_new)
        }
        Mobility::Pinned => planned.reason <= Reason::Drain,
        Mobility::Cancelled => false,
    };
    require!(may_move, "{planned:?} is {:?}", partition.mobility);
    Ok(())
}

/// Checks the directory of a move that has just begun, as it is once all copies are complete and none is deleted.
fn check_space(cluster: &Cluster, planned: &Move) -> Result<(), String> {
    let mut incoming = BTreeMap::new();
    let is_adding = |reassignment| matches!(reassignment, Some(Reassignment::Adding { .. }));
    for partition in &cluster.model.partitions {
        for replica in partition.replicas.iter().filter(|replica| is_adding(replica.reassignment)) {
            *incoming.entry((replica.broker, replica.directory)).or_insert(0) += partition.size_bytes;
        }
    }
    let replicas = &cluster.model.partitions[cluster.find(planned)].replicas;
    for replica in replicas.iter().filter(|replica| is_adding(replica.reassignment)) {
        let broker = &cluster.model.brokers[replica.broker as usize - 1];
        let directory = broker.directories[usize::from(replica.directory.unwrap())];
        let peak = directory.used_bytes + incoming[&(replica.broker, replica.directory)];
        let percent_max = if planned.reason == Reason::Heal { 90 } else { 80 };
        let capacity = directory.used_bytes + directory.free_bytes;
        let is_ample = capacity.saturating_sub(peak) >= (1 << 30) + 10 * (peak - directory.used_bytes);
        require!(
            is_ample || peak * 100 <= capacity * percent_max,
            "{planned:?} fills a directory: {peak} of {capacity} bytes"
        );
    }
    Ok(())
}

/// At rest, each replica that should have left is counted as blocked.
fn check_rest(cluster: &Cluster) -> Result<(), String> {
    let replicas = cluster.model.partitions.iter().flat_map(|partition| &partition.replicas);
    let left =
        replicas.filter(|replica| replica.is_lost || cluster.model.brokers[replica.broker as usize - 1].is_draining);
    let blocked = cluster.plan().blocked;
    let counted: u64 = blocked.iter().filter(|entry| entry.reason <= Reason::Drain).map(|entry| entry.partitions).sum();
    require!(left.count() as u64 == counted, "a replica stays without a reason: {blocked:?}");
    Ok(())
}
