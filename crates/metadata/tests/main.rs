//! The integration tests of `metadata`, in one binary so that shared code is compiled and linked only once.

mod image;
mod kafka_log;
mod shared_configs;
mod topic_configs;
