//! The security of a node: TLS certificates, SASL settings of listeners, OAuth signing keys, and the audit log.
pub(crate) mod audit_log;
pub(crate) mod certificate_expiry;
pub(crate) mod certificates;
pub(crate) mod connection_security;
pub(crate) mod jwks;
pub(crate) mod renewable_credentials;
