//! The integration tests of `tls`. They are one program, so that what they share is compiled and linked once.

// Helpers.
mod support;

// Tests.
mod connections;
mod stores;
mod trust;
