//! Whole brokers in one deterministic process: clients of our own load them, faults strike, and a ledger judges every
//! answer and every log. Knows the broker by its protocol and by what it does to its disk, not by its insides.
pub mod checks;
pub mod clients;
pub mod cluster;
pub mod operator;
pub mod planted_bugs;
pub mod single;
