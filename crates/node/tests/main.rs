//! The integration tests of `node`, in one program so that their shared code is compiled and linked only once.

// The test harnesses.
mod broker_host;
mod live_heap;
mod test_client;

// The tests.
mod api_versions;
mod audit_log;
mod authorizer;
mod clock_skew;
mod cluster_restore;
mod controller_fuzzing;
mod coordinator_load_failure;
mod durability;
mod failing_disks;
mod format_migration;
mod invalid_config_values;
mod journal_size;
mod log_configs;
mod log_dirs;
mod lost_wake_ups;
mod memory_under_churn;
mod network_configs;
mod quorum_recovery;
mod recreated_topics;
mod sasl_authentication;
mod sasl_settings;
mod scram_unknown_users;
mod slow_disk;
mod static_quorum;
mod stray_logs;
mod strimzi_expectations;
mod tables;
mod teardown;
mod tiering;
mod timers;
