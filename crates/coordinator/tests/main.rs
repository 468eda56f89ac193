//! The integration tests of `coordinator`. They form one binary, so that shared code is compiled and linked once.

#[path = "oracle/coordinator_pair.rs"]
mod coordinator_pair;
#[path = "oracle/kafka_process.rs"]
mod kafka_process;
#[path = "oracle/normalization.rs"]
mod normalization;
mod support;

mod classic_group_simulation;
mod consumer_group_simulation;
mod consumer_heartbeat_intervals;
mod consumer_records;
mod error_responses;
mod group_records;
mod kafka_oracle;
mod migration_oracle;
mod runtime;
mod share_coordinator;
mod share_partition_simulation;
mod share_partitions;
mod share_state_oracle;
mod streams_group_simulation;
mod streams_heartbeats;
mod streams_records;
mod transactions;
mod transcripts;
