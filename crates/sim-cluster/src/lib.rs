//! The simulated cluster of `sim` and of the tests of `node` and `cli`: its machines, their configuration, the start and
//! the end of a node, and the teardown. Workloads, the choice of faults and the checks belong to its users.
mod cluster;
pub mod fault_errors;
mod launch;
mod running_node;
mod secrets;
mod teardown;
mod wait;

pub use cluster::{BROKER_PORT, CONTROLLER_PORT, Cluster, DATA, LINK_CONFIG_DIR, load_config};
pub use launch::{Launch, RESOURCES};
pub use running_node::RunningNode;
pub use teardown::{
    Teardown, add_secret, excuse_errors_from_now, expect_errors, expect_exits, note_exit, set_panic_hook, simulate,
};
pub use wait::Wait;
