//! The integration tests of `protocol`. They are one program, so that what they share is compiled and linked once.

// Helpers.
#[path = "oracle/random.rs"]
mod random;

// Tests.
mod any_bytes;
mod java_oracle;
mod kafka_protocol_crate;
mod usage;
