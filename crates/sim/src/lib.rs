//! Deterministic simulation of whole brokers and clusters in one process. Simulated clients run while faults are
//! injected, and checkers verify every response and every log.
pub mod clients;
pub mod cluster;
pub mod invariant_checks;
pub mod operator;
pub mod planted_bugs;
pub mod process;
pub mod shape;
pub mod single_broker;
