//! The quorum over real sockets, disks and threads, all of them simulated: several nodes in one deterministic process.
mod cluster;
mod copied_directories;
mod disk_faults;
pub mod event_listener;
mod nodes;
mod random_faults;
pub mod server;
mod usage_example;
