//! The integration tests of `tls`. They are one program, so that what they share is compiled and linked once.

// Helpers.
mod support;
mod test_certificates;

// Tests.
mod certificate_chains;
mod client_certificates;
mod connections;
mod error_messages;
mod keystore_reload;
mod keystores;
