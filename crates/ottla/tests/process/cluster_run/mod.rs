//! A real cluster of three nodes under the simulator's clients and checks.
pub mod client_thread;
mod deleted_topic_offsets;
mod directory_moves;
pub mod nodes;
pub mod workload;
