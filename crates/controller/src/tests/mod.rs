//! Random sequences of decisions, without a log and without time. They are held against invariants, and against Apache
//! Kafka's own classes.

mod controlled_shutdown;
mod invariants;
#[path = "../../../storage/tests/java/jars.rs"]
mod jars;
mod kafka_differences;
mod kafka_process;
mod random_scenarios;
pub mod test_controller;
