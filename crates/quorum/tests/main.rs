//! The integration tests of `quorum`, in one binary so that shared code is compiled and linked only once.

mod format1;
mod fuzz;
mod kafka;
mod kraft;
