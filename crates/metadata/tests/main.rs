//! The integration tests of `metadata`. They are one program, so that what they share is compiled and linked once.

mod image;
mod kafka_log;
mod topic_configs;
