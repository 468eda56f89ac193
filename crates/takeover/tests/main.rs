//! The integration tests of `takeover`, in one binary so that shared code is compiled and linked only once.
mod conversion;
