//! The integration tests of `controller`. They form one binary, so that shared code is compiled and linked once.

mod support;

mod kafka_responses;
mod lifecycle;
