//! Decides which replicas move where, to heal, drain and balance a cluster. The planner is a pure function of a
//! [`cluster_model::ClusterModel`]; the active controller builds the model and runs the moves.

pub mod cluster_model;
pub mod plan;
pub mod planner;
mod planted_bugs;

#[cfg(feature = "mutants")]
pub use crate::planted_bugs::{Mutant, plant};
