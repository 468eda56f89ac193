//! The integration tests of `format1`. The tests of a migration need a running node, so they are in `node`.

mod fuzz;
mod log_reader;
