//! Whole brokers in one deterministic process: clients of our own load them, faults strike, and a ledger judges every
//! answer and every log. Knows the broker by its protocol and by what it does to its disk, not by its insides.
pub mod admin;
pub mod batches;
pub mod broker;
pub mod bugs;
pub mod calls;
pub mod checks;
pub mod cluster;
pub mod group;
pub mod group_epochs;
pub mod keyed;
pub mod leaders;
pub mod ledger;
pub mod log_dirs;

pub mod nodes;
pub mod observed;
pub mod operator;
pub mod producer;
pub mod progress;
pub mod rare;
pub mod reach;
pub mod reader;
pub mod scenario;
pub mod share_groups;
pub mod shared;
pub mod standing;
pub mod storm;
pub mod streams_groups;
pub mod summary;
pub mod transactions;
pub mod watch;
pub mod wire;
pub mod witness;
