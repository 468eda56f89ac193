//! Heals, drains and balances the cluster. The metadata log has only the intent and the moves under way, so a new
//! controller just plans again. Each round has three steps: [`prepare_round`] observes and asks for a plan,
//! [`decide_round`] produces the records and may be repeated, and [`conclude_round`] takes note of what was proposed.

mod agenda;
mod intent;
mod model_builder;
mod move_history;
mod move_slots;
mod move_supervision;
mod operations;
mod replica_counts;
mod round;
mod scheduler;
mod settings;
mod status;
mod stored_state;
#[cfg(test)]
mod tests;
mod throttles;

use balancer::cluster_model::ClusterModel;

pub use self::agenda::Agenda;
pub use self::move_slots::owned_move;
pub use self::operations::run;
pub use self::round::decide as decide_round;
pub use self::scheduler::{Balancing, conclude_round, prepare_round};
pub use self::settings::Settings;
pub use self::status::{needs_plan, status};
pub use self::stored_state::records_after_recovery;
pub use self::throttles::Throttle;
use crate::controller_state::ControllerState;
use crate::exclusions::Exclusions;

/// The cluster as the planner sees it, without any replica that is to be healed or drained. No broker is excluded,
/// since an operator may choose any.
pub fn model(state: &ControllerState, balancing: &Balancing) -> ClusterModel {
    let loads = state.sessions.loads.snapshot();
    model_builder::build(state, &balancing.history, &loads, &intent::Intent::default(), &Exclusions::default())
}
