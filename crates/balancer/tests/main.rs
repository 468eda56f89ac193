//! The integration tests of `balancer`. They form one binary, so that shared helpers are compiled and linked once.

// Shared test helpers.
mod cluster;
mod random_clusters;

// The test modules.
mod assignments;
mod balancing;
mod disks;
mod healing_and_draining;
mod properties;
