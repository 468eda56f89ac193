//! The machine under everything that can happen to it: thousands of small clusters, each from one seed, whose messages are
//! lost, late, doubled and out of order, whose processes end at any moment, with or without what they had not synced.
//! After each event the invariants of Raft are checked, and planted bugs must break them.
mod cluster_formation;
mod disk;
mod duplicate_nodes;
mod faults;
mod invariants;
mod membership;
mod node;
mod planted_bugs;
mod restored_disks;
mod scenarios;
mod simulation;

pub use super::planted_bugs::Bug;
