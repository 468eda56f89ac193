//! The integration tests of `protocol`, built as one binary so that shared code is compiled and linked once.

#[path = "oracle/random_messages.rs"]
mod random_messages;

mod java_oracle;
mod kafka_protocol_crate;
mod malformed_input;
mod private_fields;
mod round_trips;
