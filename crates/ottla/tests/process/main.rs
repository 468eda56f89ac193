//! Tests of the whole process: startup and its errors, shutdown, and the data afterwards. Each test runs the built
//! binary with ports and directories of its own.
mod broker;
mod command_signals;
mod compaction;
mod completions;
mod open_file_limit;
mod kafka_storage_format;
mod cluster_expansion;
mod log_commands;
mod log_dirs;
mod metrics;
mod syscall_faults;
mod duplicate_broker_id;
mod earlier_releases;
mod startup_errors;
mod process_roles;
mod security_init;
mod dev_cluster;
mod resource_limits;
mod startup;
mod shutdown;
mod unexpected_input;
mod raw_client;
