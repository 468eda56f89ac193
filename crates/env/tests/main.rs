//! The integration tests of `env`, in one binary so that shared code is compiled and linked only once.

mod harness;

mod clock_conformance;
mod disk_conformance;
mod net_conformance;
mod sim_disk;
mod sim_faults;
mod sim_limits;
mod sim_world;
mod spawn_conformance;
