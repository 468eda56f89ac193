//! The quorum over real sockets, disks and threads, all of them simulated: several nodes in one deterministic process.
mod cluster;
mod copies;
mod disks;
mod example;
pub mod follower;
mod nodes;
pub mod server;
mod storm;
