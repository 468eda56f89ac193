//! Checks assignments that an operator has chosen, by the constraints that the planner keeps for its own moves.

use std::collections::{BTreeMap, BTreeSet};

use private_api::admin_messages::Assignment;

use super::disk_space::{bytes_needed, fill_percent_max};
use super::draft::{Draft, Horizon};
use super::obstacles::counted;
use crate::cluster_model::{ClusterModel, Partition};
use crate::plan::{Balance, Goals, Move, Reason};

#[derive(Clone, Debug, Default, Eq, PartialEq)]
pub struct CheckedAssignments {
    /// The valid assignments that change something.
    pub moves: Vec<Move>,
    /// Why the assignments cannot be carried out, in sentences.
    pub refusals: Vec<String>,
    /// The risks that an operator may accept, in sentences.
    pub warnings: Vec<String>,
    /// Sentences about the partitions that lose replicas, but keep as many as their min ISR.
    pub reductions: Vec<String>,
}

/// What the assignments move to one broker.
#[derive(Default)]
struct Incoming {
    size_bytes: u64,
    /// This includes what producers may write meanwhile. A forecast is a reason to warn, but not to refuse.
    forecast_bytes: u64,
}

pub fn check_assignments(model: &ClusterModel, assignments: &[Assignment], disk_percent_max: u8) -> CheckedAssignments {
    let goals = Goals { relieve_disks: false, balance: Balance::Off, disk_percent_max, moves_max: 0 };
    // The moves all begin at once, as those of one round do.
    let draft = Draft::new(model, &goals, Horizon::NextRound);
    let registered = &draft.brokers[..model.brokers.len()];
    let number = |id: i32| registered.binary_search_by_key(&id, |broker| broker.id).ok();
    let mut checked = CheckedAssignments::default();
    let mut seen = BTreeSet::new();
    let mut incoming: BTreeMap<usize, Incoming> = BTreeMap::new();

    for assignment in assignments {
        let name = format!("{}-{}", assignment.topic, assignment.partition);
        let key = (assignment.topic.as_str(), assignment.partition);
        let found = draft.partitions.binary_search_by_key(&key, |partition| {
            (model.topics[partition.model.topic].name.as_str(), partition.model.index)
        });
        let Ok(index) = found else {
            checked.refusals.push(format!("Partition {name} does not exist. Check the topic's name and partitions."));
            continue;
        };
        let partition = draft.partitions[index].model;
        let old: Vec<i32> =
            draft.partitions[index].replicas.iter().map(|slot| draft.brokers[slot.broker()].id).collect();
        let new = &assignment.replicas;
        let added: Vec<i32> = new.iter().copied().filter(|id| !old.contains(id)).collect();
        let refusal = if !seen.insert(index) {
            Some("is named twice. Give each partition one assignment.".into())
        } else if *new == old {
            continue;
        } else if let Some(id) = added.iter().find(|&&id| number(id).is_none()) {
            Some(format!("cannot move to broker {id}, which does not exist. `ottla broker list` shows the brokers."))
        } else {
            refusal(partition, new).map(String::from)
        };
        if let Some(refusal) = refusal {
            checked.refusals.push(format!("Partition {name} {refusal}"));
            continue;
        }

        let racks = |ids: &[i32]| ids.iter().filter_map(|&id| draft.rack(number(id)?)).collect::<BTreeSet<_>>().len();
        if racks(new) < racks(&old).min(new.len()) {
            let (after, before) = (counted(racks(new) as u64, "rack"), racks(&old));
            checked.warnings.push(format!("Partition {name} would be in {after} instead of {before}."));
        }
        let (replicas, min_isr) = (counted(new.len() as u64, "replica"), model.topics[partition.topic].min_isr);
        if new.len() < old.len() {
            let fewer = format!("Partition {name} would have {replicas} instead of {}", old.len());
            match new.len() < min_isr {
                true => checked.warnings.push(format!("{fewer}, which is below its min.insync.replicas of {min_isr}.")),
                false => checked.reductions.push(format!("{fewer}.")),
            }
        }
        for broker in added.iter().filter_map(|&id| number(id)) {
            let sum = incoming.entry(broker).or_default();
            sum.size_bytes = sum.size_bytes.saturating_add(partition.size_bytes);
            sum.forecast_bytes = sum.forecast_bytes.saturating_add(bytes_needed(partition, 0));
        }
        checked.moves.push(Move {
            topic: assignment.topic.clone(),
            partition: assignment.partition,
            old_replicas: old,
            new_replicas: new.clone(),
            bytes: partition.copy_bytes().saturating_mul(added.len() as u64),
            reason: Reason::Requested,
        });
    }
    incoming.into_iter().for_each(|(broker, sum)| check_target(&draft, broker, &sum, &mut checked));
    checked
}

fn refusal(partition: &Partition, new: &[i32]) -> Option<&'static str> {
    let is_in_sync = |id: &i32| partition.replicas.iter().any(|replica| replica.broker == *id && replica.is_in_sync);
    let is_added = |id: &i32| partition.replicas.iter().all(|replica| replica.broker != *id);
    if new.is_empty() {
        Some("would have no replica. Name at least one broker.")
    } else if new.iter().collect::<BTreeSet<_>>().len() < new.len() {
        Some("would have two replicas on one broker. Name each broker once.")
    } else if partition.replicas.iter().any(|replica| replica.reassignment.is_some()) {
        Some("is being reassigned. Wait for that move to end, or cancel it.")
    } else if partition.leader.is_none() {
        Some("has no leader to copy from. Start a broker that has its data first.")
    } else if !new.iter().any(|id| is_in_sync(id) || is_added(id)) {
        Some("would lose its last in-sync replica. Keep one, or wait until another replica is in sync.")
    } else {
        None
    }
}

fn check_target(draft: &Draft, broker: usize, incoming: &Incoming, checked: &mut CheckedAssignments) {
    let broker = &draft.brokers[broker];
    let id = broker.id;
    let mebibytes = incoming.size_bytes.div_ceil(1 << 20);
    let forecast = incoming.forecast_bytes;
    let percent = fill_percent_max(draft.goals.disk_percent_max);
    let has_directory = broker.space.next_directory().is_some();
    if broker.is_draining {
        checked.refusals.push(format!("Broker {id} is being drained. Choose another broker, or cancel the drain."));
    } else if has_directory && !broker.space.has_room(incoming.size_bytes, 100) {
        checked.refusals.push(format!(
            "Broker {id} has no space for {mebibytes} MiB in its emptiest log directory. Choose another broker, or \
             move fewer partitions at a time."
        ));
    } else if !broker.is_up {
        checked.warnings.push(format!("Broker {id} is down, and moves to it do not end until it is back."));
    } else if broker.space.directories.is_empty() {
        checked.warnings.push(format!("Broker {id} has not reported its disks, and may lack the {mebibytes} MiB."));
    } else if !has_directory {
        checked.refusals.push(format!(
            "Each log directory of broker {id} is full, failing or cordoned. Choose another broker, or see `ottla \
             cluster health`."
        ));
    } else if !broker.is_target {
        checked.warnings.push(format!("Broker {id} is in maintenance or shutting down."));
    } else if !broker.space.has_room(forecast, percent) && !broker.space.is_ample_for_job(forecast, forecast) {
        let growth = if forecast > incoming.size_bytes { " and what producers write meanwhile" } else { "" };
        let warning = format!(
            "With {mebibytes} MiB more{growth}, a log directory of broker {id} would be over {percent} % full."
        );
        checked.warnings.push(warning);
    }
}
