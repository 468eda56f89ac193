//! The integration tests of `controller`. They form one binary, so that shared code is compiled and linked once.

mod support;

mod end_to_end;
mod kafka_responses;
