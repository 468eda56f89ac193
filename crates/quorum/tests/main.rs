//! The integration tests of `quorum`, in one binary so that shared code is compiled and linked only once.

mod kafka;
mod kraft;
