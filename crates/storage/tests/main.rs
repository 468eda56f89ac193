//! The integration tests of `storage`. They are one program, so that what they share is compiled and linked once.

// Helpers.
mod consumer;
mod corruption_harness;
mod crash_model;
mod harness;
mod java;
mod transaction_model;

// Tests.
mod checkpoints;
mod compacted_transactions;
mod compaction;
mod concurrency;
mod corruption;
mod crash_enumeration;
mod dump_log_segments;
mod engine;
mod follower;
mod fuzz;
mod kafka_append;
mod kafka_cleaner;
mod mutants;
mod symlinks;
mod transactions;
mod truncation;
