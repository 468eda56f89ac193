//! Random sequences of decisions, without a log and without time. They are held against invariants, and against Apache
//! Kafka's own classes.

mod differences;
mod invariants;
#[path = "../../../storage/tests/java/jars.rs"]
mod jars;
mod kafka;
mod random;
mod shutdown;
pub mod world;
