//! The integration tests of `controller`. They are one program, so that what they share is compiled and linked once.

// Helpers.
mod support;

// Tests.
mod kafka_responses;
mod lifecycle;
