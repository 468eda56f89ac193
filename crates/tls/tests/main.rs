//! The integration tests of `tls`. They are one program, so that what they share is compiled and linked once.

// Helpers.
mod made;
mod support;

// Tests.
mod chains;
mod connections;
mod explanations;
mod reload;
mod stores;
mod trust;
