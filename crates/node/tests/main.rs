//! The integration tests of `node`. They are one program, so that what they share is compiled and linked once.

// Helpers.
mod home;
mod wire;

// Tests.
mod access;
mod audit;
mod clocks;
mod every_door;
mod every_version;
mod failed_load;
mod failing_disks;
mod log_dirs;
mod log_keys;
mod logins;
mod network_keys;
mod odd_requests;
mod promises;
mod quorum_recovery;
mod sasl_settings;
mod scram_decoys;
mod slow_disk;
mod strays;
mod turn_over;
