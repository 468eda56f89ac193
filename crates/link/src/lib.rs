//! The cluster link, which mirrors the topics, group offsets and ACLs of another cluster with equal offsets.
//!
//! The leader of each mirror fetches from the `source` ([`mirrors`]). One broker is the link's [`coordinator`]: it follows
//! the source's topics and commits recovery points. The controller stores all state, and decides every change of it.
mod batch_reads;
mod check;
mod context;
mod coordinator;
mod group_offsets;
mod mirrors;
mod planted_bugs;
mod schema_barrier;
mod served_points;
mod service;
mod shared_producer_ids;
mod source;
mod task;

pub use crate::context::LinkConfig;
#[cfg(feature = "mutants")]
pub use crate::planted_bugs::{Mutant, plant};
pub use crate::service::Links;
