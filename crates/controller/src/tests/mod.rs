//! Unit tests that run controller operations without a log or a real clock, and check them against invariants and
//! against Apache Kafka's classes.

mod controlled_shutdown;
mod invariants;
#[path = "../../../storage/tests/java/jars.rs"]
mod jars;
mod kafka_differences;
mod kafka_process;
mod older_kafka;
pub mod operated_cluster;
mod random_scenarios;
mod reserved_state;
pub mod test_controller;
