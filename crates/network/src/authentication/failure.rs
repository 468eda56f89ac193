//! A failed authentication, as it is reported in the log and the audit log.
use std::fmt;

#[derive(Debug)]
pub(crate) struct AuthenticationFailure {
    /// The SASL mechanism, or `SASL` if the client has not chosen an enabled one, or `TLS`.
    pub mechanism: &'static str,
    /// The user name that the client has tried. It is untrusted input.
    pub user: Option<String>,
    pub reason: String,
}

impl fmt::Display for AuthenticationFailure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.user {
            // The user name is quoted and escaped to prevent log injection.
            Some(user) => write!(f, "{} (user {user:?}, mechanism {})", self.reason, self.mechanism),
            None => f.write_str(&self.reason),
        }
    }
}
