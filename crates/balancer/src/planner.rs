//! The planner: a pure function from a [`ClusterModel`] to the moves that heal, drain and balance the cluster.
//!
//! It starts from the present assignment and serves one goal after the other. Each move lowers the first of these that
//! it changes, so planning again comes to rest: the lost replicas, the replicas on draining brokers, the bytes above
//! the disk limit, the missing racks, the score of the replicas, and the score of the leaders (see `load`).

mod assignment_check;
mod disk_relief;
mod disk_space;
mod draft;
mod evacuation;
mod leader_balance;
mod load;
mod obstacles;
mod placement;
mod rack_repair;
mod replica_balance;

pub use assignment_check::{CheckedAssignments, check_assignments};

use crate::cluster_model::{ClusterModel, Reassignment};
use crate::plan::{Balance, Goals, Plan};
use draft::{Draft, Horizon};

/// Balancing is worth beginning once a broker is this far from the mean.
const BEGIN_PERCENT: u64 = 20;
/// Balancing stops once all brokers are this close to the mean.
const STOP_PERCENT: u64 = 10;

/// Returns the moves that can begin now. Each replaces one replica, or changes only the order.
///
/// A partition that is being reassigned gets no move. A plan that ends at `moves_max` may not name all obstacles.
pub fn plan(model: &ClusterModel, goals: &Goals) -> Plan {
    serve_goals(Draft::new(model, goals, Horizon::NextRound, STOP_PERCENT))
}

/// Returns what repeated plans would do in all, beyond the reassignments that are under way.
///
/// A move may replace several replicas, so these moves are for showing and not for running.
pub fn preview(model: &ClusterModel, goals: &Goals) -> Plan {
    serve_goals(Draft::new(model, goals, Horizon::AllRounds, STOP_PERCENT))
}

/// Whether a broker is so far from the mean that balancing should begin, and a move would help.
pub fn needs_balancing(model: &ClusterModel, goals: &Goals) -> bool {
    can_balance(model, &Goals { balance: Balance::All, ..*goals }, BEGIN_PERCENT)
}

/// Returns the new brokers that have their share, or as much of it as pins, racks and space allow.
///
/// New brokers compete for the same replicas, so none has its share while another can still get more.
pub fn new_brokers_with_share(model: &ClusterModel, goals: &Goals) -> Vec<i32> {
    let new = model.brokers.iter().filter(|broker| broker.is_new && broker.is_target);
    let mut ids: Vec<i32> = new.map(|broker| broker.id).collect();
    ids.sort_unstable();
    let is_receiving = || {
        model.partitions.iter().flat_map(|partition| &partition.replicas).any(|replica| {
            matches!(replica.reassignment, Some(Reassignment::Adding { .. }))
                && ids.binary_search(&replica.broker).is_ok()
        })
    };
    let goals = Goals { balance: Balance::NewBrokers, ..*goals };
    if ids.is_empty() || is_receiving() || can_balance(model, &goals, STOP_PERCENT) { Vec::new() } else { ids }
}

fn serve_goals(mut draft: Draft) -> Plan {
    evacuation::heal_and_drain(&mut draft);
    if draft.goals.relieve_disks {
        disk_relief::relieve(&mut draft);
    }
    if draft.goals.balance == Balance::All {
        rack_repair::repair(&mut draft);
    }
    balance(&mut draft);
    draft.into_plan()
}

/// Leaders come last, since a change of the order leaves the replicas as even as they are, but not the reverse.
fn balance(draft: &mut Draft) {
    if !draft.is_full() && (0..draft.brokers.len()).any(|broker| draft.is_receiver(broker)) {
        replica_balance::balance(draft);
        leader_balance::balance(draft);
    }
}

/// Looks beyond the next round, so that a partition which is being reassigned still counts as one that could help.
fn can_balance(model: &ClusterModel, goals: &Goals, tolerance_percent: u64) -> bool {
    let mut draft = Draft::new(model, &Goals { moves_max: 1, ..*goals }, Horizon::AllRounds, tolerance_percent);
    balance(&mut draft);
    draft.is_full()
}
