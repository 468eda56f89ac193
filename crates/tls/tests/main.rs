//! The integration tests of `tls`, built as one binary so that shared code is compiled and linked once.

mod support;
mod test_certificates;

mod certificate_chains;
mod client_certificates;
mod connections;
mod error_messages;
mod keystore_reload;
mod keystores;
