//! Runs the built binary in a temporary directory. Every node of every test is a [`NodeProcess`], whose teardown fails
//! the test on a panic, an unexpected exit, an undeclared ERROR or a secret in its log.
mod broker;
mod commands;
mod log_rules;
mod mount_namespace;
mod network;
mod node_process;
mod node_settings;
mod node_slots;
mod output_capture;
mod teardown_tests;
mod test_dir;

use std::time::{Duration, Instant};

pub use rustix::process::Signal;

pub use self::broker::{Broker, QUIET};
pub use self::commands::{ExitResult, client, ended, member, ottla, produce, run, run_with_input, server, wrapped};
pub use self::mount_namespace::{anonymous_memory_bytes, in_mount_namespace, memory_limit_script};
pub use self::network::{address_after, free_port, has_ipv6, http, http_accepting};
pub use self::node_process::{NodeProcess, has_stopped};
pub use self::node_settings::NodeSettings;
pub use self::node_slots::reserve_nodes;
pub use self::output_capture::OutputCapture;
pub use self::test_dir::TestDir;

/// After this time a process counts as hanging. No test has a tighter bound: to show that something does not wait for a
/// timeout, a test makes that timeout longer than this one.
pub const TIMEOUT: Duration = Duration::from_secs(180);

#[track_caller]
pub fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let deadline = Instant::now() + TIMEOUT;
    while !holds() {
        assert!(Instant::now() < deadline, "not in time: {what}");
        std::thread::sleep(Duration::from_millis(50));
    }
}
