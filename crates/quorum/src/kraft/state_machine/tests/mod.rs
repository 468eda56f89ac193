//! Simulation tests of the Raft state machine. Thousands of seeded clusters run with lost, delayed, duplicated and
//! reordered messages, and with crashes that lose unsynced data. Raft's invariants are checked after every event, and
//! deliberately planted bugs must violate them.
mod cluster_formation;
mod deletions;
mod disk;
mod duplicate_nodes;
mod faults;
mod invariants;
mod kafka_identity;
mod membership;
mod node;
mod planted_bugs;
mod restored_disks;
mod scenarios;
mod simulation;
mod static_quorums;

pub use crate::planted_bugs::Mutant;
