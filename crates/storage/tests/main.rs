//! The integration tests of `storage`. They are one program, so that what they share is compiled and linked once.

// Helpers.
mod consumer;
mod damaged;
mod enumeration_model;
mod java;
mod rig;
mod transaction_model;

// Tests.
mod checkpoints;
mod compacted_transactions;
mod compaction;
mod damage;
mod dump_log_segments;
mod engine;
mod enumeration;
mod follower;
mod fuzz;
mod kafka_append;
mod kafka_clean;
mod links;
mod mutants;
mod threads;
mod transactions;
mod truncation;
