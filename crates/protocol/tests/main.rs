//! The integration tests of `protocol`. They are one program, so that what they share is compiled and linked once.

// Helpers.
#[path = "oracle/random_messages.rs"]
mod random_messages;

// Tests.
mod java_oracle;
mod kafka_protocol_crate;
mod malformed_input;
mod round_trips;
