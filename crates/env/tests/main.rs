//! The integration tests of `env`. They are one program, so that what they share is compiled and linked once.

// Helpers.
mod harness;

// Tests.
mod clock_conformance;
mod disk_conformance;
mod net_conformance;
mod sim_disk;
mod sim_faults;
mod sim_world;
mod spawn_conformance;
