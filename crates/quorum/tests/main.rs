//! The integration tests of `quorum`. They are one program, so that what they share is compiled and linked once.

mod format1;
mod fuzz;
mod kafka;
mod kraft;
