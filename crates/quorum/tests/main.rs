//! The integration tests of `quorum`. They are one program, so that what they share is compiled and linked once.

mod kafka;
mod kraft;
