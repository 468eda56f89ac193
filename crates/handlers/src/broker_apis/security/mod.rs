//! The handlers for ACLs, SCRAM credentials, delegation tokens and SASL.
pub(crate) mod acls;
pub(crate) mod delegation_tokens;
pub(crate) mod sasl;
pub(crate) mod scram_credentials;
