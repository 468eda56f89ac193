//! The integration tests of `coordinator`. They are one program, so that what they share is compiled and linked once.

// Helpers.
#[path = "oracle/both.rs"]
mod both;
#[path = "oracle/compare.rs"]
mod compare;
#[path = "oracle/java.rs"]
mod java;
mod support;
#[path = "share_states/world.rs"]
mod world;

// Tests.
mod consumer_lives;
mod consumer_records;
mod invariants;
mod kafka_oracle;
mod migration_oracle;
mod records;
mod refusals;
mod share_lives;
mod share_partitions;
mod share_state_oracle;
mod share_states;
mod streams_lives;
mod streams_records;
mod streams_sequences;
mod transactions;
mod transcripts;
