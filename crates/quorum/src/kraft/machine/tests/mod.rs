//! The machine under everything that can happen to it: thousands of small clusters, each from one seed, whose messages are
//! lost, late, doubled and out of order, whose processes end at any moment, with or without what they had not synced.
//! After each event the invariants of Raft are checked, and planted bugs must break them.
mod attacks;
mod copies;
mod disk;
mod faults;
mod founding;
mod ledger;
mod membership;
mod node;
mod restores;
mod scenarios;
mod world;

pub use super::bugs::Bug;
