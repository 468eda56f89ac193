//! The integration tests of `replication`. They are one program, so that what they share is compiled and linked once.

mod damaged_replicas;
mod partition;
