//! A node's log directories: how they are opened and monitored, and what happens when one fails.
mod call_counting_disk;
pub(crate) mod disk_monitor;
pub(crate) mod disk_stall_detector;
pub(crate) mod failure_handler;
pub(crate) mod log_dirs;
pub(crate) mod startup_timeout;
