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
mod moves;
mod obstacles;
mod placement;
mod rack_repair;
mod replica_balance;

pub use assignment_check::{CheckedAssignments, check_assignments};

use crate::cluster_model::ClusterModel;
use crate::plan::{Goals, Plan};
use draft::{Draft, Horizon};

/// Returns the moves that can begin now. Each replaces one replica, or changes only the order.
///
/// A partition that is being reassigned gets no move. A plan that ends at `moves_max` may not name all obstacles.
pub fn plan(model: &ClusterModel, goals: &Goals) -> Plan {
    serve_goals(Draft::new(model, goals, Horizon::NextRound))
}

/// Returns what repeated plans would do in all, beyond the reassignments that are under way.
///
/// A move may replace several replicas, so these moves are for showing and not for running.
pub fn preview(model: &ClusterModel, goals: &Goals) -> Plan {
    serve_goals(Draft::new(model, goals, Horizon::AllRounds))
}

fn serve_goals(mut draft: Draft) -> Plan {
    evacuation::heal_and_drain(&mut draft);
    if draft.goals.relieve_disks {
        disk_relief::relieve(&mut draft);
    }
    rack_repair::repair(&mut draft);
    // Leaders come last, since a change of the order leaves the replicas as even as they are, but not the reverse.
    if !draft.is_full() && (0..draft.brokers.len()).any(|broker| draft.is_receiver(broker)) {
        replica_balance::balance(&mut draft);
        leader_balance::balance(&mut draft);
    }
    draft.into_plan()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::Balance;

    #[test]
    fn a_plan_that_runs_out_of_steps_says_so() {
        let model = ClusterModel::default();
        let goals = Goals { relieve_disks: false, balance: Balance::All, disk_percent_max: 85, moves_max: usize::MAX };
        assert!(!plan(&model, &goals).is_cut_short);
        let draft = Draft::new(&model, &goals, Horizon::NextRound);
        while !draft.must_stop() {
            draft.spend_step();
        }
        let plan = serve_goals(draft);
        assert!(plan.is_cut_short && plan.warnings[0].contains("limit"), "{plan:?}");
    }
}
