//! The integration tests of `legacy-metadata`. The tests of a migration need a running node, so they are in `node`.

mod fuzz;
mod log_reader;
