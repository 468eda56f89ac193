//! A node's log directories: how they are opened and monitored, and what happens when one fails.
pub(crate) mod disk_monitor;
pub(crate) mod disk_stall_detector;
pub(crate) mod failure_handler;
pub(crate) mod log_dirs;
