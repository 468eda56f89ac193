//! Assembles a node from the lower crates, starts it and stops it. Start reading at `node.rs` and
//! `service_lifecycle.rs`.
mod activity_sampler;
mod adoption;
mod auth;
mod blocking_disk_tasks;
mod broker_builder;
mod cluster;
pub mod cluster_restore;
mod cluster_time;
mod console;
mod controller_only_node;
mod disks;
mod health;
mod listeners;
mod metadata_publisher;
mod node;
mod planted_bugs;
pub mod quorum_recovery;
mod service_lifecycle;
mod settings;
mod shared_server;
mod stall_watchdog;
mod start_error;
pub mod takeover_check;
mod tiering;

pub use self::console::listener::{ApiListeners, ApiUrls};
pub use broker_builder::Tuning;
pub use controller_only_node::ControllerOnlyNode;
pub use disks::log_dirs::without_stuck;
pub use node::{Node, Resources, STOP_MAX};
pub use start_error::StartError;

#[cfg(feature = "mutants")]
pub use crate::planted_bugs::{Mutant, plant};
