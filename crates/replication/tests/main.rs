//! The integration tests of `replication`, in one program so that they are compiled and linked once.

mod damaged_replicas;
mod interleavings;
mod partition;
