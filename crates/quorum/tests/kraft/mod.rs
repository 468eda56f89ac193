//! Tests of the complete quorum in the simulator, where several nodes run in one deterministic process.
mod cluster;
mod copied_directories;
mod disk_faults;
pub mod event_listener;
mod nodes;
mod random_faults;
pub mod server;
mod usage_example;
