//! The integration tests of `node`. They are one program, so that what they share is compiled and linked once.

// Helpers.
mod broker_host;
mod test_client;

// Tests.
mod api_versions;
mod audit_log;
mod authorizer;
mod clock_skew;
mod controller_fuzzing;
mod coordinator_load_failure;
mod durability;
mod failing_disks;
mod format_migration;
mod invalid_config_values;
mod log_configs;
mod log_dirs;
mod network_configs;
mod quorum_recovery;
mod sasl_authentication;
mod sasl_settings;
mod scram_unknown_users;
mod slow_disk;
mod stray_logs;
