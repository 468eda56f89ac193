//! A failed authentication, as it is reported in the log and the audit log.
use std::fmt;

/// A failed authentication, for the log and the audit log.
#[derive(Debug)]
pub(crate) struct AuthenticationFailure {
    /// The SASL mechanism, `SASL` if the client has not chosen one that is enabled, or `TLS`.
    pub mechanism: &'static str,
    /// The user that the client has tried. It is the client's text.
    pub user: Option<String>,
    pub reason: String,
}

impl fmt::Display for AuthenticationFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.user {
            // The name is quoted and escaped, so that it cannot pass for more of the log.
            Some(user) => write!(f, "{} (user {user:?}, mechanism {})", self.reason, self.mechanism),
            None => f.write_str(&self.reason),
        }
    }
}
