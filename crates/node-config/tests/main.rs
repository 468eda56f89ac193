//! The integration tests of `node-config`, compiled and linked as one program.

mod configuration_page;
mod fuzz;
mod kafka_configs;
